//! A resumable output file: `FILE.partial`, which is renamed to `FILE` when it is complete, and its
//! checkpoint in `FILE.partial.cursor`.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
#[cfg(unix)]
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::OutputFormat;

/// Maximum bytes read from a cursor file, which holds only one key and a few names.
const MAX_CHECKPOINT_BYTES: u64 = 64 * 1024;
#[cfg(unix)]
const PRIVATE_MODE: u32 = 0o600;

/// An output file that gets its name only when it is complete. A lock excludes a second writer. On
/// Unix, it has mode 600, even if it replaces a file that others could read.
#[derive(Debug)]
pub struct PartialFile {
    name: PathBuf,
    path: PathBuf,
    file: File,
    written: u64,
}

/// The progress of an export: the first `length` bytes of the file are durable, and hold every
/// record before `cursor`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Checkpoint {
    /// Where the source continues; opaque to this crate.
    pub cursor: String,
    /// The length of the file, in bytes.
    #[serde(rename = "bytes")]
    pub length: u64,
    /// The number of records in it.
    #[serde(rename = "pairs")]
    pub records: u64,
    /// The size of their keys and values.
    #[serde(rename = "carried")]
    pub record_bytes: u64,
    /// The name of the exported keyspace.
    pub keyspace: String,
    /// The name of the [`OutputFormat`].
    pub format: String,
    /// The ids of the cluster and of the keyspace; absent in checkpoints of earlier versions.
    #[serde(default)]
    pub origin: Option<(String, u32)>,
}

impl Checkpoint {
    /// Whether an export of this keyspace in this format may resume from the checkpoint.
    #[must_use]
    pub fn matches(&self, keyspace: &str, origin: &(String, u32), format: OutputFormat) -> bool {
        self.keyspace == keyspace
            && self.format == format.to_string()
            && self.origin.as_ref().is_none_or(|its| its == origin)
    }
}

impl PartialFile {
    /// Starts an empty file, and discards any unfinished one of that name.
    ///
    /// # Errors
    /// If it cannot be created; [`io::ErrorKind::ResourceBusy`] if another writer has it open.
    pub fn create(name: &Path) -> io::Result<PartialFile> {
        PartialFile::open(name, |_| Ok(None)).map(|(partial, _)| partial)
    }

    /// Reopens an unfinished file, truncated to its last checkpoint. Starts an empty one if there
    /// is no checkpoint, or if `is_usable` rejects it.
    ///
    /// # Errors
    /// As [`PartialFile::create`].
    pub fn resume(
        name: &Path,
        is_usable: impl FnOnce(&Checkpoint) -> bool,
    ) -> io::Result<(PartialFile, Option<Checkpoint>)> {
        PartialFile::open(name, |partial| Ok(partial.read_checkpoint()?.filter(is_usable)))
    }

    fn open(
        name: &Path,
        find: impl FnOnce(&PartialFile) -> io::Result<Option<Checkpoint>>,
    ) -> io::Result<(PartialFile, Option<Checkpoint>)> {
        // Resolve symlinks, so that the target is replaced and the link is preserved.
        let name = if name.exists() { fs::canonicalize(name)? } else { name.to_owned() };
        let path = with_suffix(&name, ".partial");
        let is_left_over = path.exists();
        let file = private_file().truncate(false).read(true).open(&path)?;
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::new(
                io::ErrorKind::ResourceBusy,
                "another export to this file is in progress",
            ),
            TryLockError::Error(error) => error,
        })?;
        if is_left_over {
            make_private(&file)?;
        }
        let mut partial = PartialFile { name, path, file, written: 0 };
        let checkpoint = find(&partial)?;
        if checkpoint.is_none() {
            // Remove the checkpoint before truncating, so that it never outlives its data.
            remove(&partial.checkpoint_path())?;
        }
        partial.written = checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.length);
        partial.file.set_len(partial.written)?;
        partial.file.seek(SeekFrom::Start(partial.written))?;
        Ok((partial, checkpoint))
    }

    /// The path of the unfinished file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The file's length in bytes, excluding the remains of a failed write.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Appends bytes. After an error, call [`PartialFile::discard_failed_write`].
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.written += bytes.len() as u64;
        Ok(())
    }

    /// Truncates the file to the end of the last successful write.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn discard_failed_write(&mut self) -> io::Result<()> {
        self.file.set_len(self.written)?;
        self.file.seek(SeekFrom::Start(self.written)).map(drop)
    }

    /// Syncs the file, then replaces its checkpoint atomically.
    ///
    /// # Errors
    /// If the file cannot be written.
    ///
    /// # Panics
    /// If the checkpoint's length is not [`PartialFile::written`].
    pub fn checkpoint(&self, checkpoint: &Checkpoint) -> io::Result<()> {
        assert_eq!(checkpoint.length, self.written, "a checkpoint covers all written bytes");
        self.file.sync_data()?;
        let path = self.checkpoint_path();
        let new = with_suffix(&path, ".new");
        // The cursor has a key.
        let mut file = private_file().truncate(true).open(&new)?;
        file.write_all(&serde_json::to_vec(checkpoint)?)?;
        file.sync_data()?;
        fs::rename(&new, &path)
    }

    /// Syncs the file, gives it its final name, and removes the checkpoint.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn finish(self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, &self.name)?;
        remove(&self.checkpoint_path())?;
        let parent = self.name.parent().filter(|parent| !parent.as_os_str().is_empty());
        File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
    }

    /// Removes the file and its checkpoint, for a dump that cannot be completed.
    ///
    /// # Errors
    /// If either cannot be removed.
    pub fn discard(&mut self) -> io::Result<()> {
        remove(&self.checkpoint_path())?;
        remove(&self.path)
    }

    /// Returns the checkpoint, if there is one and the file is at least as long as it records.
    fn read_checkpoint(&self) -> io::Result<Option<Checkpoint>> {
        let mut text = Vec::new();
        match File::open(self.checkpoint_path()) {
            Ok(file) => file.take(MAX_CHECKPOINT_BYTES).read_to_end(&mut text)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let checkpoint: Option<Checkpoint> = serde_json::from_slice(&text).ok();
        let length = self.file.metadata()?.len();
        Ok(checkpoint.filter(|checkpoint| checkpoint.length <= length))
    }

    fn checkpoint_path(&self) -> PathBuf {
        with_suffix(&self.path, ".cursor")
    }
}

/// Takes away the rights of other users to an open file, before data or a secret is written to it.
/// Does nothing to a pipe, a terminal or a device, or outside Unix.
///
/// # Errors
/// If other users have rights that cannot be taken away, because the file belongs to one of them.
pub fn make_private(file: &File) -> io::Result<()> {
    let metadata = file.metadata()?;
    #[cfg(unix)]
    if metadata.is_file() && metadata.permissions().mode() & 0o077 != 0 {
        file.set_permissions(fs::Permissions::from_mode(PRIVATE_MODE))?;
    }
    Ok(())
}

/// Opens a file for writing, and creates it for its owner alone.
fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.create(true).write(true);
    #[cfg(unix)]
    options.mode(PRIVATE_MODE);
    options
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkpoint(bytes: u64) -> Checkpoint {
        let (cursor, keyspace, format) = ("3.6b".into(), "default".into(), "tsv".into());
        let origin = Some(("4f2a".into(), 1));
        Checkpoint {
            cursor,
            length: bytes,
            records: 1,
            record_bytes: bytes,
            keyspace,
            format,
            origin,
        }
    }

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        let mut names: Vec<_> =
            entries.map(|one| one.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn a_file_is_renamed_only_when_complete() {
        let directory = tempfile::tempdir().unwrap();
        let name = directory.path().join("dump.tsv");
        fs::write(&name, "old").unwrap();
        let mut partial = PartialFile::create(&name).unwrap();
        partial.write(b"new").unwrap();
        partial.checkpoint(&checkpoint(3)).unwrap();
        assert_eq!(fs::read(&name).unwrap(), b"old");
        assert_eq!(
            names(directory.path()),
            ["dump.tsv", "dump.tsv.partial", "dump.tsv.partial.cursor"]
        );
        partial.finish().unwrap();
        assert_eq!(fs::read(&name).unwrap(), b"new");
        assert_eq!(names(directory.path()), ["dump.tsv"]);
    }

    #[test]
    fn resuming_truncates_to_the_checkpoint() {
        let directory = tempfile::tempdir().unwrap();
        let name = directory.path().join("dump.tsv");
        let (mut partial, _) = PartialFile::resume(&name, |_| true).unwrap();
        partial.write(b"marked,").unwrap();
        partial.checkpoint(&checkpoint(7)).unwrap();
        partial.write(b"torn").unwrap();
        drop(partial);
        let (mut partial, found) = PartialFile::resume(&name, |_| true).unwrap();
        assert_eq!(found, Some(checkpoint(7)));
        partial.write(b"again").unwrap();
        partial.finish().unwrap();
        assert_eq!(fs::read(&name).unwrap(), b"marked,again");
    }

    #[test]
    fn an_invalid_checkpoint_or_a_new_export_starts_empty() {
        let directory = tempfile::tempdir().unwrap();
        let name = directory.path().join("dump.tsv");
        let mut partial = PartialFile::create(&name).unwrap();
        partial.write(b"marked,").unwrap();
        partial.checkpoint(&checkpoint(7)).unwrap();
        partial.file.set_len(6).unwrap();
        drop(partial);
        let (mut partial, found) = PartialFile::resume(&name, |_| true).unwrap();
        assert_eq!(found, None);
        partial.write(b"12345678").unwrap();
        partial.checkpoint(&checkpoint(8)).unwrap();
        drop(partial);
        assert_eq!(PartialFile::create(&name).unwrap().written(), 0);
        assert_eq!(names(directory.path()), ["dump.tsv.partial"]);
    }

    #[test]
    fn a_checkpoint_matches_only_its_cluster_and_keyspace() {
        let (here, format) = (("4f2a".to_owned(), 1), OutputFormat::Tsv);
        assert!(checkpoint(1).matches("default", &here, format));
        for elsewhere in [("9c1d".to_owned(), 1), ("4f2a".to_owned(), 2)] {
            assert!(!checkpoint(1).matches("default", &elsewhere, format));
        }
        let earlier = r#"{"cursor":"3.6b","bytes":1,"pairs":1,"carried":1,"keyspace":"default",
                          "format":"tsv"}"#;
        assert!(
            serde_json::from_str::<Checkpoint>(earlier).unwrap().matches("default", &here, format)
        );
    }

    #[test]
    fn only_the_owner_can_read_the_files_whatever_was_there_before() {
        let directory = tempfile::tempdir().unwrap();
        let name = directory.path().join("dump.tsv");
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        for old in ["other", "dump.tsv", "dump.tsv.partial"] {
            let old = directory.path().join(old);
            fs::write(&old, "old").unwrap();
            fs::set_permissions(&old, fs::Permissions::from_mode(0o644)).unwrap();
            let partial = PartialFile::create(&name).unwrap();
            partial.checkpoint(&checkpoint(0)).unwrap();
            assert_eq!((mode(partial.path()), mode(&partial.checkpoint_path())), (0o600, 0o600));
            partial.finish().unwrap();
            assert_eq!(mode(&name), 0o600);
        }
    }

    #[test]
    fn an_oversized_cursor_file_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let name = directory.path().join("dump.tsv");
        let partial = PartialFile::create(&name).unwrap();
        partial.checkpoint(&Checkpoint { keyspace: "k".repeat(100_000), ..checkpoint(0) }).unwrap();
        drop(partial);
        assert!(PartialFile::resume(&name, |_| true).unwrap().1.is_none());
    }

    #[test]
    fn a_second_writer_is_locked_out() {
        let directory = tempfile::tempdir().unwrap();
        let name = directory.path().join("dump.tsv");
        let mut first = PartialFile::create(&name).unwrap();
        first.write(b"first").unwrap();
        assert_eq!(PartialFile::create(&name).unwrap_err().kind(), io::ErrorKind::ResourceBusy);
        first.finish().unwrap();
        assert_eq!(fs::read(&name).unwrap(), b"first");
    }
}
