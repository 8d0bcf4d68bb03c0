//! What a journal takes from its caller, and asks of it.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;

use crate::history::Progress;
use crate::{Capacity, Mutant, Notice, PeerRequest, Range, Reply, Row};

/// The settings of a journal. Only `slots` and `paged_bytes` must be the same for all leaders.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The number of registers that entries cycle through. At most half of them hold flushed ones.
    pub slots: u32,
    /// The size of an entry, and roughly the limit of a batch, a page and a step of a flush.
    pub entry_bytes: usize,
    /// If larger: the size of the entries of a large commit, and of the steps that flush it. Each
    /// takes a round trip.
    pub bulk_bytes: usize,
    /// What one transaction may load, and what it may write: at most an eighth of all slots.
    pub transaction_bytes: usize,
    /// The most rows in one [`Io::Get`].
    pub load_keys: usize,
    /// The interval between flushes, unless memory is short. A busy journal with
    /// [lazy flushes](Conditions::flushes_lazily) waits up to ten times as long.
    pub flush_interval: Duration,
    /// For how long entries are kept, for feeds and retries.
    pub retention: Duration,
    /// Whether it asks for an [`Io::Link`] before its first write.
    pub adds_link: bool,
    /// The size of the data in a row's pages, for its [`Capacity`]; by default 0. It must be the
    /// same function for all leaders.
    pub paged_bytes: fn(&Row) -> u64,
    pub(crate) mutant: Option<Mutant>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            slots: 1 << 20,
            entry_bytes: 256 << 10,
            bulk_bytes: 0,
            transaction_bytes: 16 << 20,
            load_keys: 256,
            flush_interval: Duration::from_secs(1),
            retention: Duration::from_secs(300),
            adds_link: false,
            paged_bytes: |_| 0,
            mutant: None,
        }
    }
}

impl Config {
    /// The limit of an entry, and roughly that of a step of a flush.
    pub(crate) fn write_bytes(&self) -> usize {
        self.entry_bytes.max(self.bulk_bytes)
    }

    /// Switches off one rule.
    #[doc(hidden)]
    #[cfg(feature = "mutants")]
    pub fn set_mutant(&mut self, mutant: Option<Mutant>) {
        self.mutant = mutant;
    }

    /// The rule that is switched off. Without the feature, the compiler knows that there is none.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn mutant(&self) -> Option<Mutant> {
        self.mutant.filter(|_| cfg!(feature = "mutants"))
    }

    pub(crate) fn omits(&self, rule: Mutant) -> bool {
        self.mutant() == Some(rule)
    }
}

/// The clocks and the limits at one moment.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Conditions {
    /// A monotonic time.
    pub now: Duration,
    /// Milliseconds since the Unix epoch. This decides only retention.
    pub unix_ms: u64,
    /// Rows expire up to this time; `None` while the clock is in doubt.
    pub expired_ms: Option<u64>,
    /// The lowest version that a transaction may get.
    pub min_version: u64,
    /// Whether each expired or evicted key becomes a [`Notice`].
    pub announces_expiry: bool,
    /// Whether a journal with a [backlog](crate::Journal::has_backlog) may work on it.
    /// Journals that share a thread should take turns.
    pub may_sweep_backlog: bool,
    /// Whether commits may leave memory before their flush, so that it can wait for more rewrites
    /// of the same rows. The caller must support [`Io::ScanEntries`].
    pub flushes_lazily: bool,
    /// Whether an entry may hold only the changed part of a page. No later leader may then run
    /// a version of this crate that lacks this field. The caller must support [`Io::ScanEntries`].
    pub logs_splices: bool,
    /// A flush starts when changed rows take half of the unflushed bytes, or commits a quarter.
    /// Writes wait at the limit.
    pub limits: Usage,
    /// The limit on its size.
    pub capacity: Capacity,
    /// The rate at which it may copy a range from another journal; 0 pauses that.
    pub move_bytes_per_second: u64,
}

impl Conditions {
    /// A trusted clock, 16 MiB for each use of memory, and 256 MiB of retained entries.
    #[must_use]
    pub fn new(now: Duration, unix_ms: u64) -> Self {
        let limits = Usage {
            unflushed_bytes: 16 << 20,
            cached_bytes: 16 << 20,
            retained_bytes: 256 << 20,
            sketch_bytes: 16 << 20,
        };
        Self {
            now,
            unix_ms,
            expired_ms: Some(unix_ms),
            min_version: 0,
            announces_expiry: false,
            may_sweep_backlog: true,
            flushes_lazily: false,
            logs_splices: false,
            capacity: Capacity::default(),
            move_bytes_per_second: u64::MAX,
            limits,
        }
    }
}

/// The resources of a journal, or the limits on them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The memory that only a flush frees: changed rows, and commits that must stay until then.
    pub unflushed_bytes: u64,
    /// The memory of the other commits, and of the index of receipts.
    pub cached_bytes: u64,
    /// The size of the flushed entries that are still stored.
    pub retained_bytes: u64,
    /// The memory that tells which keys are in use. With less than a byte for each evictable key,
    /// eviction gets less exact.
    pub sketch_bytes: u64,
}

/// The registers that can be read at once. That saves evaluating a transaction again.
pub trait Cache: core::fmt::Debug + Send + Sync + core::panic::RefUnwindSafe {
    /// What an [`Io::Get`] would find, if that is known without waiting.
    fn get(&self, register: &[u8]) -> Option<Option<Bytes>>;

    /// The same registers for a [`Snapshot`](crate::Snapshot). There, `get` may wait for a disk.
    fn detach(&self) -> Option<Arc<dyn Cache>> {
        None
    }
}

/// What the requests of a journal are waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wait {
    /// The entries of earlier leaders are being replayed.
    Recovery,
    /// A quorum has yet to accept an entry, or to confirm the term.
    Quorum,
    /// Rows or pages are being read.
    Load,
    /// A flush has to make room for more writes.
    Flush,
    /// A transaction is being evaluated.
    Evaluation,
    /// Eviction has to make room for more data.
    Eviction,
    /// A transaction of another journal has locked keys.
    Lock,
    /// Another journal has yet to lock its keys.
    OtherJournal,
}

/// Identifies an [`Io`] of one journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub(crate) u64);

/// An action for the caller.
#[derive(Debug)]
#[non_exhaustive]
pub enum Effect<C> {
    /// Do this, then call [`Journal::complete`](crate::Journal::complete). It cannot fail: repeat
    /// it, or close the journal.
    Io(Ticket, Io),
    /// A request has ended.
    Reply(C, Reply),
}

/// An operation on the registers, under the journal's term.
///
/// A read returns the record with the highest ballot among a quorum that has promised the term.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Io {
    /// Read these sorted registers, or at least the first, if all would be too large.
    Get(Vec<Bytes>),
    /// Read the start of a range: at least one register or tombstone, and a bounded amount.
    Scan(Range),
    /// Have a quorum accept these values, or deletes. That need not be atomic.
    #[non_exhaustive]
    Write {
        /// The registers and their values.
        records: Vec<(Bytes, Option<Bytes>)>,
        /// At least the highest version in them, and [`Conditions::min_version`].
        version: u64,
        /// Whether later reads must see this write and all earlier ones. That matters to a caller
        /// that reads its own replica, which need not be in the quorum.
        must_be_readable: bool,
        /// Whether it is a new entry, and not part of a flush or a recovery.
        is_entry: bool,
        /// What the replicas' [stamps](crate::history::Stamp::admit_write) must cover first.
        progress: Progress,
    },
    /// Have a quorum accept a chain that ends with this leader's [link](crate::history::Link).
    #[non_exhaustive]
    Link {
        /// The position of the last entry that was found.
        start: u64,
    },
    /// Have a quorum confirm, from now on, that it has promised no later term.
    Confirm,
    /// Deliver the notices of a commit, after the earlier ones. Until that is complete, no flush
    /// passes the commit, so the next leader announces it again.
    #[non_exhaustive]
    Announce {
        /// Counts a journal's announcements from 1, so that receivers can tell repeats and gaps.
        number: u64,
        /// In the order of their transactions.
        notices: Vec<Notice>,
    },
    /// Like [`Scan`](Self::Scan), but it must see all completed writes, even those that did not
    /// have to be readable. Only lazy flushes and splices need it.
    ScanEntries(Range),
    /// Have the leader of another journal [receive](crate::Journal::receive) a request. Unlike the
    /// others, this may fail, and ends with [`complete_send`](crate::Journal::complete_send).
    #[non_exhaustive]
    Send {
        /// Its number in the [`RangeMap`](crate::RangeMap).
        journal: u32,
        /// The request.
        request: PeerRequest,
    },
}

/// The result of an [`Io`]; empty unless that is a read.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Found {
    /// The registers that have a value; for a scan, in its order.
    pub records: Vec<(Bytes, Bytes)>,
    /// The last key that the read has examined, unless it has finished.
    pub resume_after: Option<Bytes>,
}
