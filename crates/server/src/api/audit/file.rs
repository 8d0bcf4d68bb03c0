//! The audit log's file, which only ever gains whole lines.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{OFlags, fcntl_setfl};

/// Where lines go. A seam for tests of a disk that fills up in the middle of a write.
pub(super) trait Output: Write {
    /// Removes the last `bytes` that were written.
    fn unwrite(&mut self, bytes: usize) -> io::Result<()>;
}

impl Output for File {
    fn unwrite(&mut self, bytes: usize) -> io::Result<()> {
        self.set_len(self.metadata()?.len().saturating_sub(bytes as u64))
    }
}

pub(super) struct LogFile<O = File> {
    output: O,
    path: PathBuf,
    /// The rest of a line whose start could not be removed. It is written before any other line.
    unfinished: Vec<u8>,
}

/// A write that failed, at least in part.
#[derive(Debug)]
pub(super) struct WriteError {
    /// The number of lines, counted from the end, that are not in the file.
    pub(super) lost: usize,
    pub(super) cause: io::Error,
}

impl LogFile {
    /// Opens a file for appending. A new file is readable only by its owner; an existing one keeps
    /// its mode.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        // Opening a named pipe that nobody reads must fail instead of blocking.
        let nonblocking = OFlags::NONBLOCK.bits().cast_signed();
        let mut options = File::options();
        let output =
            options.append(true).create(true).mode(0o600).custom_flags(nonblocking).open(path)?;
        fcntl_setfl(&output, OFlags::APPEND)?;
        // A machine that crashed may have left half a line, which must not spoil the next one.
        let is_torn = last_byte(&output, path).is_some_and(|byte| byte != b'\n');
        let unfinished = if is_torn { vec![b'\n'] } else { Vec::new() };
        Ok(Self { output, path: path.to_owned(), unfinished })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        if self.output.metadata()?.is_file() { self.output.sync_data() } else { Ok(()) }
    }
}

impl<O: Output> LogFile<O> {
    /// Appends `lines`, each of which ends with a newline.
    pub(super) fn append(&mut self, lines: &[u8]) -> Result<(), WriteError> {
        let count = |lines: &[u8]| lines.iter().filter(|byte| **byte == b'\n').count();
        let (written, result) = write(&mut self.output, &self.unfinished);
        self.unfinished.drain(..written);
        result.map_err(|cause| WriteError { lost: count(lines), cause })?;

        let (written, Err(cause)) = write(&mut self.output, lines) else { return Ok(()) };
        let (kept, mut rest) = lines.split_at(written);
        let torn = kept.iter().rev().take_while(|byte| **byte != b'\n').count();
        // Pipes and append-only files cannot be truncated.
        if torn > 0 && self.output.unwrite(torn).is_err() {
            let end = rest.iter().position(|byte| *byte == b'\n').map_or(rest.len(), |at| at + 1);
            self.unfinished = rest[..end].to_vec();
            rest = &rest[end..];
        }
        Err(WriteError { lost: count(rest), cause })
    }
}

/// Like [`Write::write_all`], but also returns how many bytes were written before an error.
fn write(output: &mut impl Write, bytes: &[u8]) -> (usize, io::Result<()>) {
    let mut written = 0;
    while written < bytes.len() {
        match output.write(&bytes[written..]) {
            Ok(0) => return (written, Err(io::ErrorKind::WriteZero.into())),
            Ok(more) => written += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return (written, Err(error)),
        }
    }
    (written, Ok(()))
}

/// `None` unless this is a regular, readable file that is not empty.
fn last_byte(file: &File, path: &Path) -> Option<u8> {
    let offset = file.metadata().ok().filter(std::fs::Metadata::is_file)?.len().checked_sub(1)?;
    let mut byte = [0];
    File::open(path).ok()?.read_exact_at(&mut byte, offset).ok()?;
    Some(byte[0])
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const LINES: &[u8] = b"one\ntwo\nthree\n";

    struct SmallDisk {
        bytes: Vec<u8>,
        capacity: usize,
        can_truncate: bool,
    }

    impl Write for SmallDisk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            match bytes.len().min(self.capacity - self.bytes.len()) {
                0 => Err(io::ErrorKind::StorageFull.into()),
                fits => self.bytes.write(&bytes[..fits]),
            }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl Output for SmallDisk {
        fn unwrite(&mut self, bytes: usize) -> io::Result<()> {
            if !self.can_truncate {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            self.bytes.truncate(self.bytes.len() - bytes);
            Ok(())
        }
    }

    #[test]
    fn a_disk_that_fills_at_any_byte_tears_no_line() {
        for (capacity, can_truncate) in (0..LINES.len()).flat_map(|n| [(n, true), (n, false)]) {
            let output = SmallDisk { bytes: Vec::new(), capacity, can_truncate };
            let mut file = LogFile { output, path: PathBuf::new(), unfinished: Vec::new() };
            let lost = file.append(LINES).unwrap_err().lost;
            file.output.capacity = file.output.bytes.len();
            assert_eq!(file.append(b"still full\n").unwrap_err().lost, 1);
            file.output.capacity = 100;
            file.append(b"four\n").unwrap();
            let expected = ["one\n", "two\n", "three\n"][..3 - lost].concat() + "four\n";
            let text = String::from_utf8(file.output.bytes).unwrap();
            assert_eq!(text, expected, "{capacity} bytes, {can_truncate}");
        }
    }

    #[test]
    fn a_new_file_is_private_and_half_a_line_is_ended_or_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        LogFile::open(&path).unwrap().append(b"one\ntw").unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        LogFile::open(&path).unwrap().append(b"three\n").unwrap();
        let mut file = LogFile::open(&path).unwrap();
        file.append(b"four\nfi").unwrap();
        file.output.unwrite(2).unwrap();
        file.append(b"six\n").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "one\ntw\nthree\nfour\nsix\n");
    }
}
