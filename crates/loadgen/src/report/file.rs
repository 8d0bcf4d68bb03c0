//! The report file. It is created before the run starts, receives each interval as it ends, and is
//! always valid JSON, so a killed run keeps its results.
//!
//! The intervals come first in the file. Each update appends the new intervals and rewrites the
//! remaining fields after them.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::Error;

const HEAD: &[u8] = b"{\n  \"intervals\": [";

/// An open report.
#[derive(Debug)]
pub(crate) struct ReportFile {
    path: PathBuf,
    file: File,
    /// False for a pipe or a terminal, which receives the report once, at the end.
    is_regular: bool,
    /// Whether `open` created the file and it is still empty.
    is_fresh: bool,
    /// The offset of the end of the last interval written.
    end: u64,
    has_intervals: bool,
    /// Serialised intervals that are not yet written. `rest` holds the remaining fields.
    intervals: Vec<u8>,
    rest: Vec<u8>,
}

impl ReportFile {
    /// Opens the file for writing. Existing contents are kept until the first update.
    pub(crate) fn open(path: &Path) -> Result<ReportFile, Error> {
        let is_fresh = !path.exists();
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path);
        let opened = file.and_then(|file| Ok((file.metadata()?.is_file(), file)));
        let (is_regular, file) = opened.map_err(|error| failure(path, &error))?;
        let (path, intervals, rest) = (path.to_owned(), HEAD.to_vec(), Vec::new());
        Ok(ReportFile {
            path,
            file,
            is_regular,
            is_fresh,
            end: 0,
            has_intervals: false,
            intervals,
            rest,
        })
    }

    /// Appends `intervals`, and replaces the remaining fields with `rest`.
    pub(crate) fn update(
        &mut self,
        intervals: &[impl Serialize],
        rest: &impl Serialize,
    ) -> Result<(), Error> {
        const STRING_KEYS: &str = "a report has only string keys";
        for interval in intervals {
            let has_others = std::mem::replace(&mut self.has_intervals, true);
            self.intervals.extend_from_slice(if has_others { b",\n    " } else { b"\n    " });
            serde_json::to_writer(&mut self.intervals, interval).expect(STRING_KEYS);
        }
        let rest = serde_json::to_vec_pretty(rest).expect(STRING_KEYS);
        let rest = rest.strip_prefix(b"{").expect("a report is an object");
        self.rest = [b"\n  ],", rest, b"\n"].concat();
        if !self.is_regular {
            return Ok(());
        }
        self.write().map_err(|error| failure(&self.path, &error))?;
        self.end += self.intervals.len() as u64;
        self.intervals.clear();
        Ok(())
    }

    fn write(&mut self) -> io::Result<()> {
        if self.end == 0 {
            // Discard an earlier report, or a partial first write.
            self.file.set_len(0)?;
        }
        self.is_fresh = false;
        let mut text = [&self.intervals[..], &self.rest].concat();
        let (length, before) = (self.end + text.len() as u64, self.file.metadata()?.len());
        // Pad with spaces to the old length, so the JSON is valid even if the process is killed
        // before the truncation.
        text.resize(text.len() + before.saturating_sub(length) as usize, b' ');
        self.file.write_all_at(&text, self.end)?;
        self.file.set_len(length)
    }

    /// Writes the buffered report if the destination is not a regular file.
    pub(crate) fn finish(mut self) -> Result<(), Error> {
        if self.is_regular {
            return Ok(());
        }
        let text = [&self.intervals[..], &self.rest].concat();
        match self.file.write_all(&text) {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                Err(failure(&self.path, &error))
            }
            _ => Ok(()),
        }
    }
}

impl Drop for ReportFile {
    /// Removes the empty file of a run that never started.
    fn drop(&mut self) {
        if self.is_fresh && self.is_regular {
            // Leaving an empty file behind is harmless.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

fn failure(path: &Path, error: &io::Error) -> Error {
    Error::Other(format!(
        "cannot write the report to {}: {error}; choose another path with --report",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(path: &Path) -> Value {
        serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
    }

    #[test]
    fn the_file_is_valid_json_after_every_write() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("report.json");
        std::fs::write(&path, "an earlier report, longer than what comes first".repeat(20))
            .unwrap();
        let mut file = ReportFile::open(&path).unwrap();
        let intervals: Vec<Value> = (0..5).map(|at| json!({ "at": at })).collect();
        for new in [0..0, 0..1, 1..1, 1..5] {
            // The rest may become shorter, too.
            let rest = json!({ "text": "x".repeat(100 - 20 * new.end) });
            file.update(&intervals[new.clone()], &rest).unwrap();
            let text = &rest["text"];
            assert_eq!(read(&path), json!({ "intervals": intervals[..new.end], "text": text }));
        }
        file.finish().unwrap();
        assert_eq!(read(&path)["intervals"], json!(intervals));
    }

    #[test]
    fn a_run_that_never_started_changes_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let (new, old) = (directory.path().join("new"), directory.path().join("old"));
        std::fs::write(&old, "kept").unwrap();
        drop((ReportFile::open(&new).unwrap(), ReportFile::open(&old).unwrap()));
        assert!(!new.exists());
        assert_eq!(std::fs::read(&old).unwrap(), b"kept");
        assert!(ReportFile::open(&directory.path().join("no/such/place")).is_err());
    }
}
