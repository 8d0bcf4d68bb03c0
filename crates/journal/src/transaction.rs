//! What an evaluator sees.

pub(crate) mod across;
pub(crate) mod foreign;

use std::sync::Arc;

use bytes::Bytes;
use indexmap::map::Entry;
use kvorum_commit::Claim;

use self::foreign::{Access, Location, Wants};
use crate::capacity::Sketch;
use crate::format::{Commit, Kind, State, decode};
use crate::log::Tail;
use crate::range::report::Calls;
use crate::table::{Rows, Table, weight};
use crate::writes::Writes;
use crate::{Activity, Cache, Cursor, Fill, Page, Range, Replaced, Row};

/// The commands of a batch read the same pages again and again, and return little of them.
const PAGE_READ_DIVISOR: usize = 16;

/// The evaluator cannot go on yet. It returns this, and is called again, without its writes so far.
#[derive(Debug, thiserror::Error)]
#[error("the transaction has to wait")]
pub struct Miss(pub(crate) Need);

#[derive(Debug)]
pub(crate) enum Need {
    /// These registers have to be loaded or expired.
    Rows(Vec<Bytes>),
    Page(Box<Range>),
    Caller,
    /// It writes, and a flush has to make room for that.
    Room,
    /// It adds data, and eviction has to make room for that.
    Eviction,
    /// Other transactions have to release these keys.
    Unlocked(Box<Claim>),
    /// Other journals have to lock and send these rows.
    Foreign(Wants),
    /// These journals have to deliver their notices.
    Notices(Vec<u32>),
}

impl Miss {
    /// The work goes on elsewhere. Later transactions wait, and each
    /// [`advance`](crate::Journal::advance) calls the evaluator again.
    pub const BUSY: Self = Self(Need::Caller);

    /// Has the rows of both misses loaded, or locked, together. If they differ in kind, one is
    /// dropped, and the next evaluation meets it again.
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
            // It is cheaper to wait without locks in other journals.
            (Need::Foreign(_), locked @ Need::Unlocked(_)) => return Self(locked),
            _ => {}
        }
        self
    }

    /// Whether the transaction waits for a lock or for another journal. Later ones run meanwhile,
    /// so an evaluator that does the work of several clients should leave this part out.
    #[must_use]
    pub fn steps_aside(&self) -> bool {
        matches!(self.0, Need::Unlocked(_) | Need::Foreign(_) | Need::Notices(_))
    }
}

/// The number of rows in a journal, including expired ones that are not deleted yet.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Counts {
    /// All rows.
    #[prost(uint64, tag = "1")]
    pub keys: u64,
    /// Those with an expiry.
    #[prost(uint64, tag = "2")]
    pub expiring: u64,
    /// The rows that have expired and are deleted.
    #[prost(uint64, tag = "3")]
    pub expired: u64,
    /// `None` without a limit.
    #[prost(message, optional, tag = "4")]
    pub fill: Option<Fill>,
}

/// The rows in memory, newest first: what the open batch and the one in flight have written, what
/// the open one has loaded, and the two unflushed tables.
pub(crate) type Layers<'a> = [&'a Rows; 5];

/// The state after all earlier transactions, and this one's writes.
#[derive(Debug)]
pub struct Transaction<'a> {
    pub(crate) earlier: Earlier<'a>,
    /// The tables of the last two layers.
    pub(crate) unflushed: [&'a Arc<Table>; 2],
    pub(crate) replaced: Option<Replaced>,
    /// The journal's cache.
    pub(crate) stored: Option<&'a dyn Cache>,
    pub(crate) version: u64,
    pub(crate) page: Page,
    /// The range of `page`.
    pub(crate) range: Option<&'a Range>,
    pub(crate) tail: &'a Tail,
    /// The changes of the open batch, and of the one in flight.
    pub(crate) uncommitted: [&'a Commit; 2],
    pub(crate) state: &'a State,
    pub(crate) turn: u64,
    pub(crate) earliest_expiry_ms: Option<u64>,
    pub(crate) messages: Vec<Bytes>,
    pub(crate) writes: Writes,
    pub(crate) adoption: Option<u64>,
    pub(crate) output: Option<Bytes>,
    pub(crate) read_bytes: usize,
    /// The journal lends these two for one evaluation.
    pub(crate) sketch: Sketch,
    pub(crate) activity: Activity,
    pub(crate) is_exempt: bool,
    pub(crate) paged_bytes: fn(&Row) -> u64,
    /// Whether no later transaction may share its commit.
    pub(crate) closes_batch: bool,
    pub(crate) is_rolled_back: bool,
    pub(crate) calls: Calls,
}

impl Transaction<'_> {
    /// The row of a key.
    ///
    /// # Errors
    /// It is not loaded.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<&Row>, Miss> {
        self.read(Row::register(key))
    }

    pub(crate) fn read(&mut self, register: Bytes) -> Result<Option<&Row>, Miss> {
        let key_bytes = register.len();
        let divisor = if Kind::Page.holds(&register) { PAGE_READ_DIVISOR } else { 1 };
        let row = match self.writes.get(&register) {
            Some(row) => row,
            None => self.earlier.get(register)?,
        };
        self.read_bytes += (key_bytes + weight(&[], row)) / divisor;
        if let Some(row) = row {
            note_expiry(&mut self.earliest_expiry_ms, row);
        }
        Ok(row)
    }

    /// Stores a row. It gets the transaction's version, unless it has one, as a copy does.
    pub fn put(&mut self, key: impl AsRef<[u8]>, mut row: Row) {
        if row.version == 0 {
            row.version = self.version;
        }
        note_expiry(&mut self.earliest_expiry_ms, &row);
        self.writes.insert(Row::register(key.as_ref()), Some(Box::new(row)));
    }

    /// Deletes a row, if there is one.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.writes.insert(Row::register(key.as_ref()), None);
    }

    /// Gives the later writes the next version, for a transaction that does the work of several
    /// clients. Feeds show each step's writes, except a row with pages that a later step replaces.
    pub fn next_step(&mut self) {
        if !self.writes.is_empty() {
            self.writes.step += 1;
            self.version += 1;
        }
    }

    /// The version of this transaction's writes. It is above all earlier ones.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Where a watch must start to see this transaction and all later ones.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        self.page.cursor
    }

    /// The start of the request's range, without this transaction's writes.
    #[must_use]
    pub fn page(&self) -> &Page {
        &self.page
    }

    /// The same for any range. Later transactions wait while it is read. A page never leaves the
    /// range of one journal.
    ///
    /// # Errors
    /// It is not read yet. Only the next evaluation gets it.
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

    /// The keys that were deleted after a version, and when. That covers all unflushed commits,
    /// and the others that are still in memory.
    pub fn deleted_since(&self, version: u64) -> impl Iterator<Item = (&[u8], u64)> {
        let uncommitted =
            self.uncommitted.into_iter().flat_map(move |commit| commit.deleted_since(version));
        self.tail.deleted_since(version).chain(uncommitted)
    }

    /// While this stays the same, so does all that earlier evaluations of the request have read.
    #[must_use]
    pub fn turn(&self) -> u64 {
        self.turn
    }

    /// Whether this evaluation has met a row with an expiry, and so depends on the clock.
    #[must_use]
    pub fn has_expiry(&self) -> bool {
        self.earliest_expiry_ms.is_some()
    }

    /// The earliest expiry among those rows.
    #[must_use]
    pub fn earliest_expiry_ms(&self) -> Option<u64> {
        self.earliest_expiry_ms
    }

    /// Adds a message for [`Io::Announce`](crate::Io::Announce).
    pub fn announce(&mut self, message: Bytes) {
        self.messages.push(message);
    }

    /// The id of the copy whose values are being brought back, in several transactions. The journal
    /// only stores it, and the evaluator should refuse other requests meanwhile.
    #[must_use]
    pub fn adoption(&self) -> Option<u64> {
        self.adoption
    }

    /// Begins or ends an [adoption](Self::adoption). That counts as a write.
    pub fn set_adoption(&mut self, id: Option<u64>) {
        self.adoption = id;
    }

    /// Sets what later attempts get instead of running.
    pub fn set_output(&mut self, output: Bytes) {
        self.output = Some(output);
    }

    /// Counts work towards the size of the batch, like this many bytes.
    pub fn charge(&mut self, bytes: usize) {
        self.read_bytes += bytes;
    }

    /// Discards the writes and the output. Unless an output is set again, a retry can still run.
    pub fn roll_back(&mut self) {
        self.writes = Writes::default();
        self.adoption = self.state.adoption;
        self.messages.clear();
        self.output = None;
        self.is_rolled_back = true;
    }
}

/// The rows before a transaction.
#[derive(Debug)]
pub(crate) struct Earlier<'a> {
    pub(crate) layers: Layers<'a>,
    /// The journal's cache, if the batch has room for more of its rows.
    pub(crate) cache: Option<&'a dyn Cache>,
    /// What the transaction has read from there, and how much more it may.
    pub(crate) cached: Rows,
    pub(crate) cache_bytes: usize,
    pub(crate) expired_ms: Option<u64>,
    /// Set if other journals share the keys.
    pub(crate) access: Option<Access<'a>>,
    /// What to keep unchanged if it has to ask those again.
    pub(crate) read_here: Claim,
}

impl Earlier<'_> {
    pub(crate) fn get(&mut self, register: Bytes) -> Result<Option<&Row>, Miss> {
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
        let row = cached(self.cache, register).ok_or_else(|| miss(register))?;
        let bytes = weight(register, row.as_deref());
        if bytes > self.cache_bytes || is_expired(register, row.as_deref()) {
            return Err(miss(register));
        }
        self.cache_bytes -= bytes;
        Ok(unknown.insert(row).as_deref())
    }
}

fn note_expiry(earliest_ms: &mut Option<u64>, row: &Row) {
    if let Some(at_ms) = row.expires_at_ms {
        *earliest_ms = Some(earliest_ms.map_or(at_ms, |earlier_ms| earlier_ms.min(at_ms)));
    }
}

/// `None` also for a corrupt register, which a load then reports.
pub(crate) fn cached(cache: Option<&dyn Cache>, register: &[u8]) -> Option<Option<Box<Row>>> {
    cache?.get(register)?.map(decode).transpose().ok()
}

/// `None` if the key is not loaded.
pub(crate) fn lookup<'a>(layers: Layers<'a>, key: &[u8]) -> Option<Option<&'a Row>> {
    layers.into_iter().find_map(|rows| rows.get(key)).map(Option::as_deref)
}
