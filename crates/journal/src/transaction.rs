//! What an evaluator sees.

use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;

use crate::format::{Commit, Kind, State, decode};
use crate::log::Tail;
use crate::table::{Rows, Table, weight};
use crate::{Cache, Cursor, Page, Range, Replaced, Row};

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
}

impl Miss {
    /// The work goes on elsewhere. Later transactions wait, and each
    /// [`advance`](crate::Journal::advance) calls the evaluator again.
    pub const BUSY: Self = Self(Need::Caller);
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
}

/// The state after all earlier transactions, and this one's writes.
#[derive(Debug)]
pub struct Transaction<'a> {
    /// Newest first.
    pub(crate) layers: [&'a Rows; 4],
    /// The tables of the last two layers.
    pub(crate) unflushed: [&'a Arc<Table>; 2],
    pub(crate) replaced: Option<Replaced>,
    /// The journal's cache, and the same if the batch has room for more of its rows.
    pub(crate) stored: Option<&'a dyn Cache>,
    pub(crate) cache: Option<&'a dyn Cache>,
    /// What it has read from there.
    pub(crate) cached: Rows,
    /// How much more it may read from there.
    pub(crate) cache_bytes: usize,
    pub(crate) expired_ms: Option<u64>,
    pub(crate) version: u64,
    pub(crate) page: Page,
    /// The range of `page`.
    pub(crate) range: Option<&'a Range>,
    pub(crate) tail: &'a Tail,
    pub(crate) batch: &'a Commit,
    pub(crate) state: &'a State,
    pub(crate) turn: u64,
    pub(crate) has_expiry: bool,
    pub(crate) messages: Vec<Bytes>,
    pub(crate) writes: Rows,
    pub(crate) adoption: Option<u64>,
    pub(crate) output: Option<Bytes>,
    pub(crate) read_bytes: usize,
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
        if !self.writes.contains_key(&register) {
            self.before(&register)?;
        }
        let own = self.writes.get(&register).or_else(|| self.cached.get(&register));
        let row = own.map(Option::as_deref).or_else(|| lookup(self.layers, &register)).flatten();
        self.read_bytes += weight(&register, row)
            / if Kind::Page.holds(&register) { PAGE_READ_DIVISOR } else { 1 };
        self.has_expiry |= row.is_some_and(|row| row.expires_at_ms.is_some());
        Ok(row)
    }

    /// Stores a row. It gets the transaction's version, unless it has one, as a copy does.
    pub fn put(&mut self, key: impl AsRef<[u8]>, mut row: Row) {
        if row.version == 0 {
            row.version = self.version;
        }
        self.has_expiry |= row.expires_at_ms.is_some();
        self.writes.insert(Row::register(key.as_ref()), Some(Box::new(row)));
    }

    /// Deletes a row, if there is one.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.writes.insert(Row::register(key.as_ref()), None);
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

    /// The same for any range. Later transactions wait while it is read.
    ///
    /// # Errors
    /// It is not read yet. Only the next evaluation gets it.
    pub fn scan(&self, range: &Range) -> Result<&Page, Miss> {
        if self.range == Some(range) {
            Ok(&self.page)
        } else {
            Err(Miss(Need::Page(Box::new(range.clone()))))
        }
    }

    /// The number of rows before this transaction.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts { keys: self.state.keys, expiring: self.state.expiring }
    }

    /// The highest version before this transaction.
    #[must_use]
    pub fn last_version(&self) -> u64 {
        self.state.version
    }

    /// The keys that were deleted after a version, and when, as far as the commits in memory reach.
    pub fn deleted_since(&self, version: u64) -> impl Iterator<Item = (&[u8], u64)> {
        let commits =
            self.tail.newest_first().take_while(move |commit| commit.state.version > version);
        let changes = commits.chain([self.batch]).flat_map(|commit| &commit.changes);
        changes
            .filter(move |change| change.version > version && Kind::Row.holds(&change.key))
            .map(|change| (&change.key[1..], change.version))
    }

    /// While this stays the same, so does all that earlier evaluations of the request have read.
    #[must_use]
    pub fn turn(&self) -> u64 {
        self.turn
    }

    /// Whether this evaluation has met a row with an expiry, and so depends on the clock.
    #[must_use]
    pub fn has_expiry(&self) -> bool {
        self.has_expiry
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
        self.writes.clear();
        self.adoption = self.state.adoption;
        self.messages.clear();
        self.output = None;
    }

    pub(crate) fn before(&mut self, register: &Bytes) -> Result<Option<&Row>, Miss> {
        let miss = || Miss(Need::Rows(vec![register.clone()]));
        let row = match lookup(self.layers, register) {
            Some(row) => row,
            None => match self.cached.entry(register.clone()) {
                Entry::Occupied(known) => known.into_mut().as_deref(),
                Entry::Vacant(unknown) => {
                    let row = cached(self.cache, register).ok_or_else(miss)?;
                    self.cache_bytes = self
                        .cache_bytes
                        .checked_sub(weight(register, row.as_deref()))
                        .ok_or_else(miss)?;
                    unknown.insert(row).as_deref()
                }
            },
        };
        if Kind::Row.holds(register) && row.is_some_and(|row| row.is_expired(self.expired_ms)) {
            Err(miss())
        } else {
            Ok(row)
        }
    }
}

/// `None` also for a corrupt register, which a load then reports.
pub(crate) fn cached(cache: Option<&dyn Cache>, register: &[u8]) -> Option<Option<Box<Row>>> {
    cache?.get(register)?.map(decode).transpose().ok()
}

/// `None` if the key is not loaded.
pub(crate) fn lookup<'a>(layers: [&'a Rows; 4], key: &[u8]) -> Option<Option<&'a Row>> {
    layers.into_iter().find_map(|rows| rows.get(key)).map(Option::as_deref)
}
