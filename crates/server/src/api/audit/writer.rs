//! The thread that encodes audit lines and writes them in batches.

use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use super::file::{LogFile, WriteError};
use super::line::{self, Entry};
use super::{Class, DropCause, Shared};
use crate::host::clock::Clock;

const BATCH_BYTES: usize = 64 << 10;
/// The pause after the queue was emptied. Lines collect meanwhile, so a busy shard does not have to
/// wake this thread for each one.
const LINGER: Duration = Duration::from_millis(5);
/// How often dropped lines are noted in the log.
const GAP_INTERVAL: Duration = Duration::from_secs(1);
/// How often a failing disk is reported in the node's log.
const COMPLAINT_INTERVAL: Duration = Duration::from_secs(60);

pub(super) enum Message {
    /// An entry, and its time in milliseconds since the Unix epoch.
    Line(Class, u64, Entry),
    Reopen,
    Flush(mpsc::Sender<()>),
}

pub(super) struct Writer {
    file: LogFile,
    node: String,
    messages: mpsc::Receiver<Message>,
    shared: Arc<Shared>,
    clock: Clock,
    batch: Vec<u8>,
    batch_lines: usize,
    /// Whether an administration line has been added since the last sync.
    must_sync: bool,
    /// The dropped lines that the log already accounts for, by [`DropCause`].
    noted: [u64; 3],
    next_gap_note: Duration,
    next_complaint: Duration,
}

impl Writer {
    pub(super) fn new(
        file: LogFile,
        node: &str,
        messages: mpsc::Receiver<Message>,
        shared: Arc<Shared>,
        clock: Clock,
    ) -> Self {
        Self {
            file,
            node: node.to_owned(),
            messages,
            shared,
            clock,
            batch: Vec::new(),
            batch_lines: 0,
            must_sync: false,
            noted: [0; 3],
            next_gap_note: Duration::ZERO,
            next_complaint: Duration::ZERO,
        }
    }

    /// Runs until the queue is closed and empty.
    pub(super) fn run(mut self) {
        loop {
            match self.messages.recv_timeout(GAP_INTERVAL) {
                Ok(message) => self.handle(message),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
            while let Ok(message) = self.messages.try_recv() {
                self.handle(message);
            }
            self.write_batch();
            std::thread::sleep(LINGER);
        }
    }

    fn handle(&mut self, message: Message) {
        match message {
            Message::Line(class, unix_ms, entry) => {
                self.shared.queued[class as usize].fetch_sub(1, Ordering::Relaxed);
                entry.encode(unix_ms, &self.node, &mut self.batch);
                self.batch_lines += 1;
                self.must_sync |= class == Class::Administration;
                if self.batch.len() >= BATCH_BYTES {
                    self.write_batch();
                }
            }
            Message::Reopen => {
                self.shared.must_reopen.store(false, Ordering::Relaxed);
                self.flush();
                self.reopen();
            }
            Message::Flush(flushed) => {
                self.flush();
                let _ = flushed.send(());
            }
        }
    }

    fn flush(&mut self) {
        (self.must_sync, self.next_gap_note) = (true, Duration::ZERO);
        self.write_batch();
    }

    fn reopen(&mut self) {
        let path = self.file.path().to_owned();
        match LogFile::open(&path) {
            Ok(file) => {
                self.file = file;
                tracing::info!("reopened the audit log {}", path.display());
            }
            Err(error) => tracing::error!(
                "cannot reopen the audit log {}: {error}; lines still go to the previous file; fix \
                 the path and send SIGHUP again",
                path.display()
            ),
        }
    }

    fn write_batch(&mut self) {
        let now = self.clock.now();
        if self.batch_lines > 0 {
            if let Err(WriteError { lost, cause }) = self.file.append(&self.batch) {
                self.batch_lines -= lost;
                self.shared.drops.add(DropCause::WriteFailed, lost as u64, now.elapsed);
                self.complain("write", &cause, now.elapsed);
            }
            self.shared.written.fetch_add(self.batch_lines as u64, Ordering::Relaxed);
            self.batch.clear();
            self.batch_lines = 0;
        }
        if now.elapsed >= self.next_gap_note {
            self.next_gap_note = now.elapsed + GAP_INTERVAL;
            self.note_gaps(now.unix_ms);
        }
        if std::mem::take(&mut self.must_sync)
            && let Err(error) = self.file.sync()
        {
            self.complain("sync", &error, now.elapsed);
        }
    }

    /// Records dropped lines in the log itself, so that its reader knows that it is incomplete.
    fn note_gaps(&mut self, unix_ms: u64) {
        for cause in DropCause::ALL {
            let (dropped, noted) =
                (self.shared.drops.count(cause), &mut self.noted[cause as usize]);
            if dropped > *noted {
                let note = line::gap(unix_ms, &self.node, cause, dropped - *noted);
                if !self.file.append(&note).is_err_and(|error| error.lost > 0) {
                    *noted = dropped;
                }
            }
        }
    }

    fn complain(&mut self, verb: &str, error: &std::io::Error, now: Duration) {
        if now >= self.next_complaint {
            self.next_complaint = now + COMPLAINT_INTERVAL;
            tracing::error!(
                "cannot {verb} the audit log {}: {error}; requests are served, but their lines are \
                 lost until this is fixed",
                self.file.path().display()
            );
        }
    }
}
