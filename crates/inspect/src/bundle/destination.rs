//! The file that a bundle is written to: private, atomic, and never replaced by accident.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// A path that was writable when it was checked. Create it before collecting a bundle, so that a
/// mistake in the path shows at once.
#[derive(Debug)]
pub struct Destination {
    path: PathBuf,
    may_replace: bool,
}

/// Why a bundle cannot be written. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The file exists, and may not be replaced.
    #[error("the file exists")]
    Exists,
    /// The path names a directory, a device or a symbolic link, which is never replaced.
    #[error("it is not a regular file")]
    NotAFile,
    /// The file's directory does not exist.
    #[error("its directory does not exist")]
    NoDirectory,
    /// The file system refused.
    #[error("{}", .0.kind())]
    Io(#[from] io::Error),
}

impl Destination {
    /// A file that must not exist yet.
    ///
    /// # Errors
    /// If the path exists, or its directory is not writable.
    pub fn new(path: impl Into<PathBuf>) -> Result<Self, WriteError> {
        Self { path: path.into(), may_replace: false }.checked()
    }

    /// A file that is replaced if it exists.
    ///
    /// # Errors
    /// If the path is not a regular file, or its directory is not writable.
    pub fn replacing(path: impl Into<PathBuf>) -> Result<Self, WriteError> {
        Self { path: path.into(), may_replace: true }.checked()
    }

    fn checked(self) -> Result<Self, WriteError> {
        match self.path.symlink_metadata() {
            Ok(existing) if !existing.is_file() => return Err(WriteError::NotAFile),
            Ok(_) if !self.may_replace => return Err(WriteError::Exists),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
            Ok(_) | Err(_) => {}
        }
        // Not kept, so that an interrupted collection leaves no file behind.
        match self.temporary() {
            Ok(_) => Ok(self),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(WriteError::NoDirectory),
            Err(error) => Err(error.into()),
        }
    }

    /// Fills a temporary file, and renames it. Returns its size.
    pub(super) fn write(
        &self,
        fill: impl FnOnce(&File) -> io::Result<()>,
    ) -> Result<u64, WriteError> {
        let temporary = self.temporary()?;
        fill(temporary.as_file())?;
        temporary.as_file().sync_all()?;
        let bytes = temporary.as_file().metadata()?.len();
        let persisted = if self.may_replace {
            temporary.persist(&self.path)
        } else {
            temporary.persist_noclobber(&self.path)
        };
        match persisted {
            Ok(_) => Ok(bytes),
            Err(it) if it.error.kind() == io::ErrorKind::AlreadyExists => Err(WriteError::Exists),
            Err(it) => Err(it.error.into()),
        }
    }

    fn temporary(&self) -> io::Result<NamedTempFile> {
        let parent = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
        tempfile::Builder::new()
            .prefix(".kvorum-debug")
            .permissions(Permissions::from_mode(0o600))
            .tempfile_in(parent.unwrap_or(Path::new(".")))
    }
}
