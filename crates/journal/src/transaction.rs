//! [`Transaction`]: the interface through which the caller's *evaluator* reads and writes rows.

pub(crate) mod across;
pub(crate) mod foreign;
pub(crate) mod guess;
pub(crate) mod relocation;
pub(crate) mod timeline;

use std::sync::Arc;

use bytes::Bytes;
use indexmap::map::Entry;
use kvorum_commit::Claim;

use self::foreign::{Access, Location, Wants};
use self::relocation::Original;
use self::timeline::Timeline;
use crate::capacity::Sketch;
use crate::format::{Commit, Kind, State, decode};
use crate::log::Tail;
use crate::log::slice::Bulky;
use crate::range::report::Calls;
use crate::table::{Rows, Table, weight};
use crate::writes::{Changeset, Writes};
use crate::{Activity, Cache, Config, Cursor, Detail, Fill, Page, Range, Replaced, Row};

/// Reading a page of a large value counts only this fraction of its size towards the batch. The
/// commands of a batch read the same pages again and again, and return little of them.
const PAGE_READ_DIVISOR: usize = 16;

/// The evaluator needs something that is not available yet, such as a row that is not loaded. It
/// returns the miss, its writes so far are discarded, and it is called again later.
#[derive(Debug, thiserror::Error)]
#[error("the transaction has to wait")]
pub struct Miss(pub(crate) Need);

/// What a job has to wait for.
#[derive(Debug)]
pub(crate) enum Need {
    /// These registers have to be loaded, or their expired rows deleted.
    Rows(Vec<Bytes>),
    /// The first page of this range has to be read.
    Page(Box<Range>),
    /// The caller is still working on the transaction, on another thread.
    Caller,
    /// The job has done a slice of its work, and goes on after the thread's other work.
    Yield,
    /// The job writes, and a flush has to make room first.
    Room,
    /// The job adds data, and eviction has to make room first.
    Eviction,
    /// Other transactions have to release these keys.
    Unlocked(Box<Claim>),
    /// Other journals have to lock and send these rows.
    Foreign(Wants),
    /// These journals have to deliver their notices.
    Notices(Vec<u32>),
    /// These large values have to be copied to other journals.
    Copies(Vec<Original>),
}

impl Miss {
    /// The caller is still working on the transaction, for example on another thread. Later
    /// transactions wait, and each [`advance`](crate::Journal::advance) calls the evaluator again.
    pub const BUSY: Self = Self(Need::Caller);

    /// Combines two misses, so that their rows are loaded or locked together. If they differ in
    /// kind, one is dropped, and the next evaluation runs into it again.
    #[must_use]
    pub fn and(mut self, later: Self) -> Self {
        match (&mut self.0, later.0) {
            (Need::Rows(registers), Need::Rows(more)) => registers.extend(more),
            (Need::Unlocked(claim), Need::Unlocked(more)) => claim.merge(*more),
            (Need::Foreign(wants), Need::Foreign(more)) => {
                for (journal, wanted) in more {
                    wants.entry(journal).or_default().merge(wanted);
                }
            }
            // Wait for the local lock first. Locks in other journals would block their keys during
            // that wait, and might have to be released again.
            (Need::Foreign(_), locked @ Need::Unlocked(_)) => return Self(locked),
            _ => {}
        }
        self
    }

    /// Whether the transaction has to wait for a lock or for another journal, while later ones run.
    /// An evaluator that does the work of several clients should skip the command that has caused
    /// such a miss, so that the other clients do not wait with it.
    #[must_use]
    pub fn steps_aside(&self) -> bool {
        matches!(self.0, Need::Unlocked(_) | Need::Foreign(_) | Need::Notices(_) | Need::Copies(_))
    }
}

/// The number of rows in a journal, including expired ones that are not deleted yet.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Counts {
    /// All rows.
    #[prost(uint64, tag = "1")]
    pub keys: u64,
    /// The rows that have an expiry.
    #[prost(uint64, tag = "2")]
    pub expiring: u64,
    /// The total number of rows that were deleted because they had expired.
    #[prost(uint64, tag = "3")]
    pub expired: u64,
    /// The journal's size; `None` without a size limit.
    #[prost(message, optional, tag = "4")]
    pub fill: Option<Fill>,
}

/// The rows in memory, in the order in which a read searches them: the writes of the open batch,
/// the writes of the batch in flight, the rows loaded for the open batch, the committed changes
/// since the last flush began, and those of the flush in progress.
pub(crate) type Layers<'a> = [&'a Rows; 5];

/// One evaluation's view of the journal: the state after all earlier transactions, plus its own
/// writes.
#[derive(Debug)]
pub struct Transaction<'a> {
    pub(crate) earlier: Earlier<'a>,
    /// The tables of committed but unflushed rows, newest first, for a snapshot to share.
    pub(crate) unflushed: [&'a Arc<Table>; 2],
    pub(crate) replaced: Option<Replaced>,
    /// The caller's cache of stored rows, for a snapshot to detach.
    pub(crate) stored: Option<&'a dyn Cache>,
    pub(crate) version: u64,
    pub(crate) page: Page,
    /// The range that `page` was read from, if there is one.
    pub(crate) range: Option<&'a Range>,
    pub(crate) tail: &'a Tail,
    pub(crate) timeline: &'a Timeline,
    /// The commits of the open batch and of the batch in flight.
    pub(crate) uncommitted: [&'a Commit; 2],
    pub(crate) state: &'a State,
    pub(crate) read_epoch: u64,
    pub(crate) earliest_expiry_ms: Option<u64>,
    pub(crate) messages: Vec<Bytes>,
    pub(crate) writes: Writes,
    /// The writes and messages, if they were [prepared](crate::Prepared) on another thread.
    pub(crate) prepared: Option<Bulky<Changeset>>,
    /// Whether the evaluator has given up prepared writes, even if they were rolled back since.
    pub(crate) has_taken_prepared: bool,
    pub(crate) config: &'a Config,
    pub(crate) adoption: Option<u64>,
    pub(crate) output: Option<Bytes>,
    pub(crate) read_bytes: usize,
    /// Moved out of the journal for this evaluation, and moved back afterwards, like `activity`.
    pub(crate) sketch: Sketch,
    pub(crate) activity: Activity,
    pub(crate) is_exempt: bool,
    pub(crate) paged_bytes: fn(&Row) -> u64,
    /// Whether the batch must end after this transaction, so that no later write shares its commit.
    pub(crate) closes_batch: bool,
    pub(crate) is_rolled_back: bool,
    pub(crate) calls: Calls,
}

impl Transaction<'_> {
    /// The row of a key.
    ///
    /// # Errors
    /// The row is not loaded, has expired and must first be deleted, is locked by a writer, or has
    /// yet to come from another journal.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<&Row>, Miss> {
        self.read(Row::register(key))
    }

    /// From now on, this journal's rows have their values even for [`Detail::Metadata`]. This is
    /// for an evaluator that needs their sizes.
    pub fn keep_values(&mut self) {
        self.earlier.summaries = None;
    }

    pub(crate) fn read(&mut self, register: Bytes) -> Result<Option<&Row>, Miss> {
        self.read_with(register, Detail::Value)
    }

    pub(crate) fn read_with(
        &mut self,
        register: Bytes,
        detail: Detail,
    ) -> Result<Option<&Row>, Miss> {
        let key_bytes = register.len();
        let divisor = if Kind::Page.holds(&register) { PAGE_READ_DIVISOR } else { 1 };
        let row = match self.writes.get(&register) {
            Some(row) => row,
            None => self.earlier.get_with(register, detail)?,
        };
        self.read_bytes += (key_bytes + weight(&[], row)) / divisor;
        if let Some(row) = row {
            note_expiry(&mut self.earliest_expiry_ms, row);
        }
        Ok(row)
    }

    /// Stores a row. If its version is 0, it gets the transaction's version. A row that is copied
    /// from elsewhere can thus keep its own.
    pub fn put(&mut self, key: impl AsRef<[u8]>, mut row: Row) {
        debug_assert_eq!(row.omitted_bytes, 0, "a summary is never written back");
        if row.version == 0 {
            row.version = self.version;
        }
        note_expiry(&mut self.earliest_expiry_ms, &row);
        self.writes.insert(Row::register(key.as_ref()), Some(Box::new(row)));
    }

    /// Deletes a row, if there is one. If this transaction has created it, feeds and
    /// [`deleted_since`](Self::deleted_since) still show the delete.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.writes.insert(Row::register(key.as_ref()), None);
    }

    /// Like [`delete`](Self::delete), but feeds and [`deleted_since`](Self::deleted_since) show it
    /// even if the row is absent. This is for an evaluator with a working copy of its own, in which
    /// it may have created the row.
    pub fn delete_and_log(&mut self, key: impl AsRef<[u8]>) {
        self.writes.insert_logged_delete(Row::register(key.as_ref()));
    }

    /// Starts a new *step*, whose writes get the next version, unless nothing is written yet. This
    /// is for a transaction that does the work of several clients. Feeds show the writes of every
    /// step, except for a row with pages that a later step replaces.
    pub fn next_step(&mut self) {
        if !self.writes.is_empty() {
            self.writes.step += 1;
            self.version += 1;
        }
    }

    /// The version of this transaction's writes. It is above all earlier versions of the journal.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Where a watch must start to see this transaction and all later ones.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        self.page.cursor
    }

    /// The first page of the request's range, without this transaction's writes. After a miss of
    /// [`scan`](Self::scan), this can be the page of the scanned range instead.
    #[must_use]
    pub fn page(&self) -> &Page {
        &self.page
    }

    /// Like [`page`](Self::page), for any range. Later transactions wait while a page of this
    /// journal is read. If journals share the keys, a page ends at the next boundary between their
    /// ranges.
    ///
    /// # Errors
    /// The page is not read yet. A page of this journal is kept only for the next evaluation.
    pub fn scan(&self, range: &Range) -> Result<&Page, Miss> {
        if let Some(page) = self.foreign_page(range)? {
            Ok(page)
        } else if self.range == Some(range) {
            Ok(&self.page)
        } else {
            Err(Miss(Need::Page(Box::new(range.clone()))))
        }
    }

    /// The number of rows before this transaction.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts {
            keys: self.state.keys,
            expiring: self.state.expiring,
            expired: self.state.expired_keys,
            fill: self.state.fill(),
        }
    }

    /// The highest version before this transaction.
    #[must_use]
    pub fn last_version(&self) -> u64 {
        self.state.version
    }

    /// The keys that were deleted at a version above `version`, each with the version of its
    /// delete. This covers all unflushed commits, and the flushed ones that are still in memory. It
    /// is complete if `version` is at least [`forgotten_version`](Self::forgotten_version).
    pub fn deleted_since(&self, version: u64) -> impl Iterator<Item = (&[u8], u64)> {
        let uncommitted =
            self.uncommitted.into_iter().flat_map(move |commit| commit.deleted_since(version));
        self.tail.deleted_since(version).chain(uncommitted)
    }

    /// An upper bound for the versions of the deletes that [`deleted_since`](Self::deleted_since)
    /// lacks. It is at most the [last version](Self::last_version).
    #[must_use]
    pub fn forgotten_version(&self) -> u64 {
        self.tail.forgotten_version.max(self.state.forgotten_by_sources)
    }

    /// The *read epoch*: a counter that rises whenever rows may have changed. An evaluator may
    /// reuse what it has read in earlier evaluations of the same request only if this is unchanged.
    #[must_use]
    pub fn turn(&self) -> u64 {
        self.read_epoch
    }

    /// Whether this evaluation has read or written a row with an expiry, and so depends on the
    /// clock.
    #[must_use]
    pub fn has_expiry(&self) -> bool {
        self.earliest_expiry_ms.is_some()
    }

    /// The earliest expiry among the rows that this evaluation has read or written.
    #[must_use]
    pub fn earliest_expiry_ms(&self) -> Option<u64> {
        self.earliest_expiry_ms
    }

    /// Adds a message for [`Io::Announce`](crate::Io::Announce).
    pub fn announce(&mut self, message: Bytes) {
        self.messages.push(message);
    }

    /// Set during an *adoption*: the import, over several transactions, of the values from a copy
    /// that was set aside after a rollback. It is the id of that copy. The journal stores the id,
    /// and suspends its size limit meanwhile. It is up to the evaluator to refuse other requests.
    #[must_use]
    pub fn adoption(&self) -> Option<u64> {
        self.adoption
    }

    /// Begins or ends an [adoption](Self::adoption). That counts as a write.
    pub fn set_adoption(&mut self, id: Option<u64>) {
        self.adoption = id;
    }

    /// Sets the output for the receipt, which a retry gets instead of running again. An
    /// [attempt](crate::Attempt) leaves a receipt if it writes, or is itself a retry with an
    /// output.
    pub fn set_output(&mut self, output: Bytes) {
        self.output = Some(output);
    }

    /// Counts work towards the size of the batch, as if the transaction had read this many bytes. A
    /// batch of expensive transactions then ends sooner.
    pub fn charge(&mut self, bytes: usize) {
        self.read_bytes += bytes;
    }

    /// Discards the writes, the messages and the output. Unless it then writes or sets an output
    /// again, the transaction leaves no receipt, and a retry can still run.
    pub fn roll_back(&mut self) {
        self.writes = Writes::default();
        self.prepared = None;
        self.adoption = self.state.adoption;
        self.messages.clear();
        self.output = None;
        self.is_rolled_back = true;
    }
}

/// Reads the rows as they were before a transaction, without its own writes.
#[derive(Debug)]
pub(crate) struct Earlier<'a> {
    pub(crate) layers: Layers<'a>,
    /// The caller's cache, if the batch has room for more loaded rows.
    pub(crate) cache: Option<&'a dyn Cache>,
    /// The rows that the transaction has read from `cache`.
    pub(crate) cached: Rows,
    /// The [summaries](Row::summary) that it has read from there; `None` if it must read none. They
    /// end with the evaluation. Among the loaded rows, a later read would take one for an empty
    /// value.
    pub(crate) summaries: Option<Rows>,
    /// How many more bytes the transaction may read from `cache`.
    pub(crate) cache_bytes: usize,
    pub(crate) expired_ms: Option<u64>,
    /// Set if other journals share the keys.
    pub(crate) access: Option<Access<'a>>,
    /// The keys of this journal that the transaction has read, and not locked, while it holds locks
    /// in other journals. If it has to ask those again, it tries to lock these keys, so that they
    /// do not change meanwhile.
    pub(crate) read_here: Claim,
}

impl Earlier<'_> {
    pub(crate) fn get(&mut self, register: Bytes) -> Result<Option<&Row>, Miss> {
        self.get_with(register, Detail::Value)
    }

    pub(crate) fn get_with(
        &mut self,
        register: Bytes,
        detail: Detail,
    ) -> Result<Option<&Row>, Miss> {
        let mut expired_ms = self.expired_ms;
        if let Some(access) = self.access {
            match access.locate(&register)? {
                Location::Foreign(row) => return Ok(row),
                Location::Held => expired_ms = None,
                Location::Here if access.own.is_some() && Kind::Row.holds(&register) => {
                    self.read_here.add_key(register.slice(1..));
                }
                Location::Here => {}
            }
        }
        let miss = |register: &Bytes| Miss(Need::Rows(vec![register.clone()]));
        let is_expired = |register: &Bytes, row: Option<&Row>| {
            Kind::Row.holds(register) && row.is_some_and(|row| row.is_expired(expired_ms))
        };
        if let Some(row) = lookup(self.layers, &register) {
            return if is_expired(&register, row) { Err(miss(&register)) } else { Ok(row) };
        }
        let unknown = match self.cached.entry(register) {
            Entry::Occupied(known) => return Ok(known.into_mut().as_deref()),
            Entry::Vacant(unknown) => unknown,
        };
        let register = unknown.key();
        let allows_summary = detail == Detail::Metadata && Kind::Row.holds(register);
        let summaries = self.summaries.as_mut().filter(|_| allows_summary);
        let row = match &summaries {
            Some(summaries) => {
                summaries.get(register).cloned().or_else(|| cached_summary(self.cache, register))
            }
            None => cached(self.cache, register),
        };
        let row = row.ok_or_else(|| miss(register))?;
        let bytes = weight(register, row.as_deref());
        if bytes > self.cache_bytes || is_expired(register, row.as_deref()) {
            return Err(miss(register));
        }
        self.cache_bytes -= bytes;
        match summaries {
            Some(summaries) if row.as_ref().is_some_and(|row| row.omitted_bytes > 0) => {
                Ok(summaries.entry(unknown.into_key()).or_insert(row).as_deref())
            }
            _ => Ok(unknown.insert(row).as_deref()),
        }
    }
}

fn note_expiry(earliest_ms: &mut Option<u64>, row: &Row) {
    if let Some(at_ms) = row.expires_at_ms {
        *earliest_ms = Some(earliest_ms.map_or(at_ms, |earlier_ms| earlier_ms.min(at_ms)));
    }
}

/// Reads and decodes a register from the caller's cache. Returns `None` if it is not cached, and
/// also if it is corrupt: the load that follows reports that.
pub(crate) fn cached(cache: Option<&dyn Cache>, register: &[u8]) -> Option<Option<Box<Row>>> {
    cache?.get(register)?.map(decode).transpose().ok()
}

/// Like [`cached`], but the result may be a [summary](Row::summary).
fn cached_summary(cache: Option<&dyn Cache>, register: &[u8]) -> Option<Option<Box<Row>>> {
    cache?.get_summary(register)?.map(decode).transpose().ok()
}

/// Finds a register in memory. Returns `None` if it is not loaded, and `Some(None)` if it is
/// absent.
pub(crate) fn lookup<'a>(layers: Layers<'a>, key: &[u8]) -> Option<Option<&'a Row>> {
    layers.into_iter().find_map(|rows| rows.get(key)).map(Option::as_deref)
}
