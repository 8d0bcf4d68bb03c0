//! Records a history in the format that `kvbench check` reads. A separate thread writes the file,
//! and callers block if the disk cannot keep up.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use crate::Error;

/// The number of events that may be queued for the writer thread.
const QUEUE_CAPACITY: usize = 16 * 1024;

/// A history that is being written.
#[derive(Debug)]
pub(crate) struct HistoryFile {
    pub(crate) events: Events,
    thread: JoinHandle<io::Result<()>>,
    path: PathBuf,
}

/// A handle for recording events. Clones write to the same file. Events after `finish` are dropped.
#[derive(Debug, Clone)]
pub(crate) struct Events(SyncSender<Option<String>>);

/// How an operation ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Done,
    /// The operation definitely had no effect.
    Failed,
    /// The outcome is indeterminate.
    Unknown,
}

impl HistoryFile {
    pub(crate) fn create(path: &Path) -> Result<HistoryFile, Error> {
        let file = File::create(path).map_err(|error| failure(path, &error))?;
        let (events, waiting) = sync_channel(QUEUE_CAPACITY);
        let thread = std::thread::spawn(move || write(file, &waiting));
        Ok(HistoryFile { events: Events(events), thread, path: path.to_owned() })
    }

    /// Waits until everything is written.
    pub(crate) fn finish(self) -> Result<(), Error> {
        let HistoryFile { events, thread, path } = self;
        // The writer may already have exited with an error.
        let _ = events.0.send(None);
        let written = thread.join().expect("writing a history does not panic");
        written.map_err(|error| failure(&path, &error))
    }
}

impl Events {
    /// Records an invocation. `value` is JSON: the value to write, or `null`.
    pub(crate) fn begin(&self, process: usize, function: &str, key: &str, value: &str) {
        self.add(format!(
            "{{\"process\":{process},\"type\":\"invoke\",\"f\":\"{function}\",\"key\":\"{key}\",\
             \"value\":{value}}}\n"
        ));
    }

    /// Records the completion of the process's operation. `value` is the value written or read.
    pub(crate) fn end(&self, process: usize, function: &str, end: End, value: &str) {
        let kind = match end {
            End::Done => "ok",
            End::Failed => "fail",
            End::Unknown => "info",
        };
        self.add(format!(
            "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{function}\",\"value\":{value}}}\n"
        ));
    }

    /// Records the completion of a compare-and-set whose outcome is known.
    pub(crate) fn end_cas(&self, process: usize, is_swapped: bool) {
        self.add(format!(
            "{{\"process\":{process},\"type\":\"ok\",\"f\":\"cas\",\"swapped\":{is_swapped}}}\n"
        ));
    }

    fn add(&self, line: String) {
        // If the writer has failed, `finish` reports the error.
        let _ = self.0.send(Some(line));
    }
}

fn write(file: File, lines: &Receiver<Option<String>>) -> io::Result<()> {
    let mut file = BufWriter::new(file);
    lines.iter().map_while(|line| line).try_for_each(|line| file.write_all(line.as_bytes()))?;
    file.flush()
}

fn failure(path: &Path, error: &io::Error) -> Error {
    Error::Other(format!(
        "cannot write the history to {}: {error}; choose another path with --record",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use kvorum_history::jsonl::{Object, read};

    use super::*;

    #[test]
    fn a_recorded_history_can_be_checked() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("history.jsonl");
        let file = HistoryFile::create(&path).unwrap();
        let events = file.events.clone();
        events.begin(0, "write", "k", "1");
        events.begin(1, "read", "k", "null");
        events.end(0, "write", End::Unknown, "1");
        events.end(1, "read", End::Done, "1");
        events.begin(0, "write", "k", "2");
        events.end(0, "write", End::Failed, "2");
        file.finish().unwrap();
        let recording = read(&std::fs::read(&path).unwrap()[..], Object::Register).unwrap();
        let counts = (recording.operations(), recording.unknown(), recording.failed());
        assert_eq!(counts, (3, 1, 1));
        assert!(recording.keys()[0].check().is_ok());
    }
}
