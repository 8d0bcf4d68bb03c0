//! Fault scheduling: which call crashes the machine, which calls fail, the disk capacity, and which
//! syncs are ignored. This module also numbers the calls, since faults refer to them by number. The
//! effects on file data are in `content`.

use core::fmt;
use std::io;
use std::path::{Path, PathBuf};

use super::random::Random;

/// A kind of disk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Operation {
    /// Create a file.
    Create,
    /// Open an existing file.
    Open,
    /// Rename a file.
    Rename,
    /// Create a hard link.
    Link,
    /// Unlink a file.
    Remove,
    /// Create a directory.
    CreateDir,
    /// List a directory.
    List,
    /// Sync a directory.
    SyncDir,
    /// Read a file's data or length.
    Read,
    /// Write to a file.
    Write,
    /// Preallocate space for a file.
    Allocate,
    /// Truncate a file.
    Truncate,
    /// Sync a file.
    Sync,
}

impl Operation {
    /// Returns whether the operation can modify the disk. Only mutating calls are numbered, because
    /// a crash at any other call is equivalent to a crash at the next mutating one.
    #[must_use]
    pub fn changes_something(self) -> bool {
        !matches!(self, Self::Open | Self::List | Self::Read)
    }

    fn is_sync(self) -> bool {
        matches!(self, Self::Sync | Self::SyncDir)
    }
}

/// A recorded call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The number of this call if it is mutating, otherwise that of the previous mutating call.
    pub number: u64,
    /// The kind of operation.
    pub operation: Operation,
    /// The file or directory.
    pub path: PathBuf,
    /// The offset, or the new file length.
    pub offset: u64,
    /// The number of bytes.
    pub len: u64,
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, operation, path, offset, len } = self;
        write!(f, "{number} {operation:?} {} at {offset}, {len} bytes", path.display())
    }
}

/// A sync call, as passed to the filter of [`SimDisk::ignore_syncs`](super::SimDisk::ignore_syncs).
#[derive(Clone, Copy, Debug)]
pub struct SyncCall<'a> {
    /// The number of earlier syncs.
    pub number: u64,
    /// [`Operation::Sync`] or [`Operation::SyncDir`].
    pub operation: Operation,
    /// The most recent path of the file, or the path of the directory.
    pub path: &'a Path,
}

/// The outcome of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The call succeeds.
    Done,
    /// The call reports success but has no effect.
    Ignored,
    /// The call fails with this error.
    Failed(io::ErrorKind),
    /// The machine crashes during the call.
    Torn,
}

type SyncFilter = Box<dyn Fn(&SyncCall<'_>) -> bool + Send + Sync>;

pub(super) struct Faults {
    pub(super) calls: u64,
    pub(super) syncs: u64,
    pub(super) bytes_written: u64,
    pub(super) crash_at: Option<u64>,
    pub(super) crashed: bool,
    /// Scheduled failures: the operation, the number of calls that still succeed, and the error.
    pub(super) failures: Vec<(Operation, u64, io::ErrorKind)>,
    /// Limit on the sum of the file lengths, in bytes.
    pub(super) capacity: u64,
    pub(super) ignored: Option<SyncFilter>,
    pub(super) log: Option<Vec<Call>>,
    /// Determines the effects of failed calls.
    pub(super) random: Random,
}

impl Faults {
    pub(super) fn none(seed: u64) -> Self {
        Self {
            calls: 0,
            syncs: 0,
            bytes_written: 0,
            crash_at: None,
            crashed: false,
            failures: Vec::new(),
            capacity: u64::MAX,
            ignored: None,
            log: None,
            random: Random::new(seed, u64::MAX),
        }
    }

    /// Counts a call and decides its outcome.
    pub(super) fn decide(
        &mut self,
        operation: Operation,
        path: &Path,
        offset: u64,
        len: u64,
    ) -> io::Result<Outcome> {
        if self.crashed {
            return Err(crashed());
        }
        self.calls += u64::from(operation.changes_something());
        if let Some(log) = &mut self.log {
            log.push(Call { number: self.calls, operation, path: path.to_owned(), offset, len });
        }
        let sync = SyncCall { number: self.syncs, operation, path };
        self.syncs += u64::from(operation.is_sync());
        if operation.changes_something() && self.crash_at.is_some_and(|number| self.calls >= number)
        {
            self.crashed = true;
            return Ok(Outcome::Torn);
        }
        if let Some(kind) = self.failure(operation) {
            return Ok(Outcome::Failed(kind));
        }
        let ignored =
            operation.is_sync() && self.ignored.as_ref().is_some_and(|ignores| ignores(&sync));
        Ok(if ignored { Outcome::Ignored } else { Outcome::Done })
    }

    /// Returns the error of a scheduled failure that is now due.
    fn failure(&mut self, operation: Operation) -> Option<io::ErrorKind> {
        let mut due = None;
        self.failures.retain_mut(|(of, good, kind)| {
            if *of != operation {
                return true;
            }
            if *good > 0 {
                *good -= 1;
                return true;
            }
            due = due.or(Some(*kind));
            false
        });
        due
    }
}

/// The error that every call returns after a crash.
pub(super) fn crashed() -> io::Error {
    io::Error::other("the simulated machine has crashed")
}
