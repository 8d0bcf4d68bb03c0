//! Writes files atomically and durably: a reader sees all of a file or none of it.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use tempfile::NamedTempFile;

use crate::Error;

/// The mode of keys.
pub(super) const SECRET: u32 = 0o600;
/// The mode of certificates.
pub(super) const PUBLIC: u32 = 0o644;

/// Creates the directory if necessary, and locks it until the result is dropped, so that two
/// programs cannot mix their keys and certificates.
pub(super) fn lock(dir: &Path) -> Result<File, Error> {
    let locked = || {
        fs::create_dir_all(dir)?;
        let handle = File::open(dir)?;
        // Some network file systems cannot lock a directory. `create` never overwrites even there.
        let _ = handle.lock();
        Ok(handle)
    };
    locked().map_err(|cause| Error::write(dir, cause))
}

/// Also true for a dangling symbolic link.
pub(super) fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// Fails if the file exists.
pub(super) fn create(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    write(path, text, mode, |staged| Ok(staged.persist_noclobber(path)?))
}

pub(super) fn replace(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    write(path, text, mode, |staged| Ok(staged.persist(path)?))
}

fn write(
    path: &Path,
    text: &str,
    mode: u32,
    rename: impl FnOnce(NamedTempFile) -> io::Result<File>,
) -> Result<(), Error> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let written = || {
        // Created with mode 0600, so a key is never readable by others.
        let mut staged = NamedTempFile::new_in(dir)?;
        staged.write_all(text.as_bytes())?;
        staged.as_file().set_permissions(Permissions::from_mode(mode))?;
        staged.as_file().sync_all()?;
        rename(staged)?;
        File::open(dir)?.sync_all()
    };
    written().map_err(|cause| Error::write(path, cause))
}
