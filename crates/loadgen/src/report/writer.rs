//! Writes the report on a separate thread during the run, so that a slow disk delays no operation.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use crate::report::file::ReportFile;
use crate::report::schema::{Interval, Report};
use crate::{Error, Observer};

/// A handle that sends updates to the writer thread, one at a time.
pub(crate) struct ReportWriter {
    updates: SyncSender<Update>,
    thread: JoinHandle<Result<(), Error>>,
}

struct Update {
    intervals: Vec<Interval>,
    report: Report,
}

impl ReportWriter {
    pub(crate) fn start(file: ReportFile, progress: Arc<dyn Observer>) -> ReportWriter {
        let (updates, receiver) = sync_channel(1);
        let thread = std::thread::spawn(move || write(file, &receiver, &*progress));
        ReportWriter { updates, thread }
    }

    /// Queues an update, unless the previous one is still queued. Returns whether it was accepted.
    pub(crate) fn offer(&self, intervals: &[Interval], report: Report) -> bool {
        self.updates.try_send(Update { intervals: intervals.to_vec(), report }).is_ok()
    }

    /// Sends the final update, and waits until it is written.
    pub(crate) fn finish(self, intervals: &[Interval], report: Report) -> Result<(), Error> {
        let ReportWriter { updates, thread } = self;
        // The send cannot fail: the thread runs until the sender is dropped.
        let _ = updates.send(Update { intervals: intervals.to_vec(), report });
        drop(updates);
        thread.join().expect("writing a report does not panic")
    }
}

/// Returns the result of the last write, which includes any data that earlier writes failed to
/// store.
fn write(
    mut file: ReportFile,
    updates: &Receiver<Update>,
    progress: &dyn Observer,
) -> Result<(), Error> {
    let mut last = Ok(());
    for Update { intervals, report } in updates {
        let is_first_failure = last.is_ok();
        last = file.update(&intervals, &report);
        if let (true, Err(error)) = (is_first_failure, &last) {
            progress.warn(&error.to_string());
        }
    }
    last.and(file.finish())
}
