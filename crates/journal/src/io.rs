//! The interface between a journal and its caller: settings and clocks go in, effects come out.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;

use crate::history::Progress;
use crate::log::slice::Discard;
use crate::{Capacity, Mutant, Notice, PeerRequest, Range, Reply, Row};

/// The settings of a journal. Only `slots` and `paged_bytes` must be the same for all leaders.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The number of registers that entries cycle through. At most half of them hold entries that
    /// are flushed, and retained only for feeds and retries.
    pub slots: u32,
    /// Roughly the size limit of a batch, and of a page of a scan. Unless `bulk_bytes` is higher,
    /// it is also the limit of an entry, and roughly that of one write of a flush.
    pub entry_bytes: usize,
    /// If above `entry_bytes`, the size limit of the entries of a large commit, and of the writes
    /// that flush it. Each of those takes a round trip, so larger ones finish sooner.
    pub bulk_bytes: usize,
    /// The most bytes that one transaction may load, and the most that it may write. This must not
    /// exceed what an eighth of the `slots` can hold.
    pub transaction_bytes: usize,
    /// The most rows in one [`Io::Get`].
    pub load_keys: usize,
    /// A scan that [finds](Found::tombstones) this many tombstones in a row lets later scans skip
    /// them. Each such gap costs those scans one more [`Io::Scan`].
    pub min_gap_tombstones: usize,
    /// The usual interval between flushes. One starts sooner if it is needed, as when memory is
    /// short. A busy journal with [lazy flushes](Conditions::flushes_lazily) waits up to ten times
    /// as long.
    pub flush_interval: Duration,
    /// For how long entries are kept, for feeds and retries. They are trimmed sooner if they exceed
    /// the limit on [`Usage::retained_bytes`], or half of the `slots`.
    pub retention: Duration,
    /// For how long a journal keeps the copy of a large value that is being renamed to one of its
    /// keys, if no more pages and no transaction come for it. No result depends on this.
    pub copy_lifetime: Duration,
    /// How long a journal that evicts collects the [uses](crate::Transaction::touch) of keys before
    /// it commits them for its next leader; by default a second. Each such commit covers 16,000
    /// keys or a 64th of all, whichever is more.
    pub save_uses_after: Duration,
    /// Whether the journal asks for an [`Io::Link`] before its first write.
    pub adds_link: bool,
    /// Returns the size of the data in a row's pages, which counts towards the [`Capacity`]; by
    /// default 0. It must be the same function for all leaders.
    pub paged_bytes: fn(&Row) -> u64,
    /// Returns the Unix time in milliseconds at which a version was issued; by default 0. It gives
    /// eviction the age of the rows that were written before a limit or a move.
    pub time_of_version: fn(u64) -> u64,
    /// Roughly the most rows of a large commit that one call handles, where each KiB that is copied
    /// counts as another row. An [`Io::Yield`] follows each such *slice*, so that the thread can do
    /// other work. By default there is no limit, and the journal never yields.
    pub slice_rows: usize,
    /// Drops a value that has more rows than a slice. A caller whose thread must stay responsive
    /// should send the value to another thread. By default it is dropped at once.
    pub discard: fn(Box<dyn Send>),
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
            min_gap_tombstones: 256,
            flush_interval: Duration::from_secs(1),
            retention: Duration::from_secs(300),
            copy_lifetime: Duration::from_secs(600),
            save_uses_after: Duration::from_secs(1),
            adds_link: false,
            paged_bytes: |_| 0,
            time_of_version: |_| 0,
            slice_rows: usize::MAX,
            discard: drop,
            mutant: None,
        }
    }
}

impl Config {
    /// The size limit of one write: exactly for an entry, and roughly for the rows of a flush.
    pub(crate) fn write_bytes(&self) -> usize {
        self.entry_bytes.max(self.bulk_bytes)
    }

    /// The function that drops a value with this many rows, unless the journal can do that itself.
    pub(crate) fn discard_for(&self, rows: usize) -> Option<Discard> {
        if rows > self.slice_rows { Some(self.discard) } else { None }
    }

    /// Switches off one safety rule, for a test.
    #[doc(hidden)]
    #[cfg(feature = "mutants")]
    pub fn set_mutant(&mut self, mutant: Option<Mutant>) {
        self.mutant = mutant;
    }

    /// The rule that is switched off. Without the feature `mutants` this is a constant `None`, so
    /// the compiler removes all checks for mutants.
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

/// The clocks and the limits that the caller passes to each [`advance`](crate::Journal::advance).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Conditions {
    /// A monotonic time.
    pub now: Duration,
    /// Milliseconds since the Unix epoch, for the retention of entries. Expiry uses `expired_ms`.
    pub unix_ms: u64,
    /// Rows with an expiry up to this time have expired. `None` while the caller does not trust its
    /// clock; nothing expires then.
    pub expired_ms: Option<u64>,
    /// The lowest version that this journal may give to a transaction. One that another journal
    /// coordinates keeps the version that it got there.
    pub min_version: u64,
    /// Whether each expired or evicted key becomes a [`Notice`].
    pub announces_expiry: bool,
    /// Whether a journal with a [backlog](crate::Journal::has_backlog) may work on it. Among
    /// journals that share a thread, the caller should allow that for one at a time. The others
    /// still sweep enough to keep up with their new writes.
    pub may_sweep_backlog: bool,
    /// Whether commits may be dropped from memory before they are flushed. A flush can then wait
    /// longer, and writes a row that changes often only once. The caller must support
    /// [`Io::ScanEntries`].
    pub flushes_lazily: bool,
    /// Whether an entry may hold a *splice*, only the changed bytes of a page. No later leader may
    /// then run a version of this crate that lacks this field. The caller must support
    /// [`Io::ScanEntries`].
    pub logs_splices: bool,
    /// Whether all journals that share the keys run at least this version of the crate, and no
    /// later leader will run an older one. All must then set it before long, and their first map
    /// must have no versions. It turns on what an older version would not understand:
    ///
    /// - A transaction across journals waits for older ones instead of starting again, and
    ///   [`Transaction::lock_if_free`](crate::Transaction::lock_if_free) has an effect.
    /// - Large transactions travel in parts.
    /// - The journals look for moves and transactions that a rollback has left on only one side.
    /// - A move that begins now is *traced*: [followers](crate::Follower) continue across it, and
    ///   pages keep their [lineage](crate::Extent::lineage).
    /// - The eviction queue records when each key was last used, so that eviction can go by age.
    /// - The uses of keys are [saved](Config::save_uses_after) for the next leader.
    pub peers_are_current: bool,
    /// The limits on memory and disk space. A flush starts at half of `unflushed_bytes`, or when
    /// the commits that must stay in memory take a quarter of it. Writes wait at the limit.
    pub limits: Usage,
    /// The limit on the total size of the journal's rows.
    pub capacity: Capacity,
    /// The size of one write of a flush, where a row counts as at least 4 KiB. A write is
    /// larger if the flush would otherwise end too late.
    pub flush_bytes: usize,
    /// Whether the uses of keys may be [saved](Config::save_uses_after). The caller should forbid
    /// that while disks are full, because reads would wait for those commits.
    pub may_save_uses: bool,
    /// Whether a move of a range to this journal may go on.
    pub may_move: bool,
    /// The most rows that such a move may copy with its next request. With 0, it only follows the
    /// changes of the rows that it has. See also [`take_copied_bytes`].
    ///
    /// [`take_copied_bytes`]: crate::Journal::take_copied_bytes
    pub move_rows: u32,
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
            peers_are_current: false,
            capacity: Capacity::default(),
            flush_bytes: 1 << 20,
            may_save_uses: true,
            may_move: true,
            move_rows: u32::MAX,
            limits,
        }
    }
}

/// The resources of a journal, or the limits on them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The memory that only a flush frees: changed rows, and commits that must stay in memory until
    /// they are flushed.
    pub unflushed_bytes: u64,
    /// The memory of the commits that are only cached, and of the index of receipts.
    pub cached_bytes: u64,
    /// The size of the flushed entries that are still stored.
    pub retained_bytes: u64,
    /// The memory that records when each key was last used. With less than a byte for each
    /// evictable key, eviction gets less exact. A journal that does not evict keeps such a record
    /// for a later limit, if it may use at least two bytes for each key.
    pub sketch_bytes: u64,
}

/// Synchronous access to the registers that the caller has in memory. A transaction that finds its
/// rows here need not wait for an [`Io::Get`], and then be evaluated again.
pub trait Cache: core::fmt::Debug + Send + Sync + core::panic::RefUnwindSafe {
    /// The value that an [`Io::Get`] would find: `Some(None)` for an absent register, and `None` if
    /// the answer is not known without waiting.
    fn get(&self, register: &[u8]) -> Option<Option<Bytes>>;

    /// Like [`get`](Self::get), but it may return the [summary](Row::summary) of a row.
    fn get_summary(&self, register: &[u8]) -> Option<Option<Bytes>> {
        self.get(register)
    }

    /// A handle on the same registers for a [`Snapshot`](crate::Snapshot) on another thread. Its
    /// `get` may wait for a disk.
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
    /// Rows, pages or earlier entries are being read.
    Load,
    /// A flush has to make room for more writes.
    Flush,
    /// None of the other reasons applies, so a transaction is probably being evaluated.
    Evaluation,
    /// Eviction has to make room for more data.
    Eviction,
    /// A transaction across journals has locked keys.
    Lock,
    /// Another journal has yet to respond, usually to a request for locks.
    OtherJournal,
}

/// Identifies an [`Io`] of one journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub(crate) u64);

/// An action for the caller.
#[derive(Debug)]
#[non_exhaustive]
pub enum Effect<C> {
    /// Carry out this I/O, and then call [`Journal::complete`](crate::Journal::complete) with the
    /// ticket. A failure cannot be reported: repeat the I/O, or close the journal. [`Io::Send`] is
    /// the exception to both rules.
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
    /// Read these registers, which are sorted. If the result would be too large, read only the
    /// first ones, but at least one, and set [`Found::resume_after`].
    Get(Vec<Bytes>),
    /// Read the first registers of a range, which may be empty. The caller bounds the amount, but
    /// must examine at least one register or tombstone if there is one.
    Scan(Range),
    /// Have a quorum accept these records, where `None` is a delete. They need not be written
    /// atomically.
    #[non_exhaustive]
    Write {
        /// The registers and their values.
        records: Vec<(Bytes, Option<Bytes>)>,
        /// The version for the caller to store with each record, so that it can track the highest
        /// version without decoding them. It is at least every version within their values, and at
        /// least [`Conditions::min_version`].
        version: u64,
        /// Whether later reads must see this write and all earlier ones. A caller that reads its
        /// own replica must then wait for that replica too, even if a quorum is complete without
        /// it.
        must_be_readable: bool,
        /// Whether this is a new entry, and not part of a flush or a recovery.
        is_entry: bool,
        /// The committed position that each replica must record in its
        /// [stamp](crate::history::Stamp::admit_write) before it stores the records.
        progress: Progress,
    },
    /// Have a quorum accept a chain that ends with this leader's [link](crate::history::Link).
    #[non_exhaustive]
    Link {
        /// The position of the last entry that the replay has found.
        start: u64,
    },
    /// Have a quorum confirm that it has promised no later term. The replicas must be asked after
    /// this effect was returned; an earlier confirmation does not count.
    Confirm,
    /// Deliver the notices of a commit, after those of earlier commits. Until this is complete, no
    /// flush covers the commit, so after a failover the next leader announces it again.
    #[non_exhaustive]
    Announce {
        /// Numbers a journal's announcements from 1, so that receivers can detect repeats and gaps.
        number: u64,
        /// The notices, in the order of their transactions.
        notices: Vec<Notice>,
    },
    /// Like [`Scan`](Self::Scan), but it must see all completed writes, even those without
    /// `must_be_readable`. Only lazy flushes and splices need it.
    ScanEntries(Range),
    /// Have the leader of another journal [receive](crate::Journal::receive) a request. Unlike
    /// other I/O, this may fail, and ends with [`complete_send`](crate::Journal::complete_send).
    #[non_exhaustive]
    Send {
        /// The other journal's number in the [`RangeMap`](crate::RangeMap).
        journal: u32,
        /// The request.
        request: PeerRequest,
    },
    /// Let the thread do its other work, such as polling sockets, and then complete this. The
    /// journal does its next [slice](Config::slice_rows) of work in that call.
    Yield,
}

/// The result of an [`Io`]; empty unless that is a read.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Found {
    /// The registers that have a value, with their values. For a scan, they are in its direction.
    pub records: Vec<(Bytes, Bytes)>,
    /// If the read has stopped early, the last key that it has examined.
    pub resume_after: Option<Bytes>,
    /// For a scan, the deleted registers that it has examined, in its direction. They only help
    /// later scans to skip those, so the caller may leave them out.
    pub tombstones: Vec<Bytes>,
}
