//! The audit log: a bounded queue in front of a thread that writes JSON lines. Recording never
//! waits. A line that cannot be queued or written is dropped and counted. What gets recorded is
//! decided in `observer`.

mod drops;
mod file;
mod line;
#[cfg(test)]
mod tests;
mod writer;

use std::io;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use kvorum_auth::rate::Bucket;

use crate::host::clock::Clock;
pub(crate) use drops::DropCause;
use drops::Drops;
use file::LogFile;
pub(super) use line::{Entry, Text, Write};
use writer::{Message, Writer};

/// Anyone who reaches a port can cause refusals, so their rate is limited: otherwise a flood would
/// fill the disk, and no further line could be written.
const REFUSALS_PER_SECOND: NonZeroU64 = NonZeroU64::new(100).expect("not zero");
const REFUSAL_BURST: Duration = Duration::from_secs(20);
/// How long a stopping node waits for a disk that does not respond.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The kinds of line. Each has its own share of the queue, so that none crowds out another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Administration,
    ClusterKey,
    Refusal,
    Data,
}

impl Class {
    fn max_queued(self) -> usize {
        match self {
            Self::Administration | Self::ClusterKey => 1024,
            Self::Refusal => 2048,
            Self::Data => 16_384,
        }
    }
}

/// The writer thread ends when this is dropped.
pub(crate) struct AuditLog {
    /// Bounded by [`Shared::queued`] and [`Shared::must_reopen`].
    queue: mpsc::Sender<Message>,
    shared: Arc<Shared>,
    refusals: Bucket,
    clock: Clock,
    path: PathBuf,
}

/// The state that the writer thread shares with the threads that record.
#[derive(Default)]
struct Shared {
    /// The number of lines in the queue, by [`Class`].
    queued: [AtomicUsize; 4],
    must_reopen: AtomicBool,
    written: AtomicU64,
    drops: Drops,
}

impl AuditLog {
    /// Opens or creates the file, and starts the writer thread.
    pub(crate) fn open(path: &Path, node: &str, clock: Clock) -> io::Result<Self> {
        let (log, writer) = Self::new(path, node, clock)?;
        std::thread::Builder::new().name("kvorum-audit".to_owned()).spawn(|| writer.run())?;
        Ok(log)
    }

    fn new(path: &Path, node: &str, clock: Clock) -> io::Result<(Self, Writer)> {
        let (queue, messages) = mpsc::channel();
        let shared = Arc::new(Shared::default());
        let writer = Writer::new(LogFile::open(path)?, node, messages, Arc::clone(&shared), clock);
        let refusals = Bucket::new(REFUSALS_PER_SECOND, REFUSAL_BURST);
        Ok((Self { queue, shared, refusals, clock, path: path.to_owned() }, writer))
    }

    /// Queues a line with the current time. `entry` is not called if the line is dropped.
    pub(super) fn record(&self, class: Class, entry: impl FnOnce() -> Entry) {
        let now = self.clock.now();
        if class == Class::Refusal && !self.refusals.try_take(now.elapsed) {
            return self.shared.drops.add(DropCause::TooManyRefusals, 1, now.elapsed);
        }
        let one_more = |queued: usize| (queued < class.max_queued()).then_some(queued + 1);
        let queued = &self.shared.queued[class as usize];
        if queued.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).is_err() {
            return self.shared.drops.add(DropCause::QueueFull, 1, now.elapsed);
        }
        if self.queue.send(Message::Line(class, now.unix_ms, entry())).is_err() {
            self.shared.drops.add(DropCause::WriteFailed, 1, now.elapsed);
        }
    }

    /// Opens the path again, after the file has been rotated.
    pub(crate) fn reopen(&self) {
        if !self.shared.must_reopen.swap(true, Ordering::Relaxed) {
            drop(self.queue.send(Message::Reopen));
        }
    }

    /// Blocks until the queued lines are on disk, or for at most [`FLUSH_TIMEOUT`].
    pub(crate) fn flush(&self) {
        let (flushed, done) = mpsc::channel();
        drop(self.queue.send(Message::Flush(flushed)));
        if done.recv_timeout(FLUSH_TIMEOUT).is_err() {
            let path = self.path.display();
            tracing::warn!("cannot flush the audit log {path} in time: its last lines may be lost");
        }
    }

    /// The number of lines written so far.
    pub(crate) fn written(&self) -> u64 {
        self.shared.written.load(Ordering::Relaxed)
    }

    /// The number of lines dropped so far.
    pub(crate) fn dropped(&self, cause: DropCause) -> u64 {
        self.shared.drops.count(cause)
    }

    /// One warning for each cause of recently dropped lines.
    pub(super) fn warnings(&self, node: &str) -> Vec<String> {
        self.shared.drops.warnings(node, &self.path, self.clock.elapsed())
    }
}
