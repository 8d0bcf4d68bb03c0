//! Owns the thread that writes the report while the run goes on: a disk may take its time, and no
//! operation is to wait for it.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use crate::report::file::ReportFile;
use crate::report::schema::{Interval, Report};
use crate::{Error, Observer};

/// Takes what is new of a run, one piece at a time.
pub(crate) struct ReportWriter {
    news: SyncSender<News>,
    thread: JoinHandle<Result<(), Error>>,
}

struct News {
    intervals: Vec<Interval>,
    report: Report,
}

impl ReportWriter {
    pub(crate) fn start(file: ReportFile, progress: Arc<dyn Observer>) -> ReportWriter {
        let (news, receiver) = sync_channel(1);
        let thread = std::thread::spawn(move || write(file, &receiver, &*progress));
        ReportWriter { news, thread }
    }

    /// Takes what is new, unless it is still busy with what was; whether it did.
    pub(crate) fn offer(&self, intervals: &[Interval], report: Report) -> bool {
        self.news.try_send(News { intervals: intervals.to_vec(), report }).is_ok()
    }

    /// Writes the last ones, and waits until everything is there.
    pub(crate) fn finish(self, intervals: &[Interval], report: Report) -> Result<(), Error> {
        let ReportWriter { news, thread } = self;
        // It ends when nobody can send any more, not before.
        let _ = news.send(News { intervals: intervals.to_vec(), report });
        drop(news);
        thread.join().expect("writing a report does not panic")
    }
}

/// What became of the last write, which holds everything that an earlier one could not.
fn write(
    mut file: ReportFile,
    news: &Receiver<News>,
    progress: &dyn Observer,
) -> Result<(), Error> {
    let mut last = Ok(());
    for News { intervals, report } in news {
        let is_first_failure = last.is_ok();
        last = file.update(&intervals, &report);
        if let (true, Err(error)) = (is_first_failure, &last) {
            progress.warn(&error.to_string());
        }
    }
    last.and(file.finish())
}
