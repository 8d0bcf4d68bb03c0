//! Lets a long transaction read rows on another thread, without a round trip to the journal's
//! thread for each.

mod prepared;

use std::sync::Arc;

use bytes::Bytes;
use kvorum_commit::TransactionId;

use crate::capacity::{Ledger, Weighed};
use crate::extent::page_key;
use crate::format::Kind;
use crate::table::{Rows, Table};
use crate::transaction::foreign::{Access, Foreign, Location, Site};
use crate::transaction::{Need, cached};
use crate::{Cache, Config, Detail, Extent, Guesses, Miss, Row, Transaction};

pub use prepared::Prepared;

/// The rows as a transaction sees them, without its own writes. The snapshot holds the unflushed
/// rows, and reads all others from the [detached](Cache::detach) cache.
///
/// Its results are valid only while the [read epoch](Transaction::turn) is unchanged. No other
/// transaction runs during that time. A flush may, but it changes only registers whose rows the
/// snapshot holds itself.
#[derive(Debug)]
pub struct Snapshot {
    read_epoch: u64,
    expired_ms: Option<u64>,
    of_batch: Rows,
    /// The tables of committed but unflushed rows, newest first.
    unflushed: [Arc<Table>; 2],
    stored: Option<Arc<dyn Cache>>,
    paged_bytes: fn(&Row) -> u64,
    /// Set if the journal has a size limit.
    ledger: Option<Ledger>,
    config: Config,
    across: Option<Box<OwnedAccess>>,
}

/// A copy of an [`Access`] for another thread. It misses no lock, because no job takes a lock while
/// the read epoch is unchanged.
#[derive(Debug)]
struct OwnedAccess {
    site: Site,
    own: Option<TransactionId>,
    foreign: Arc<Foreign>,
}

/// The metadata of the rows that a transaction overwrites or deletes: their sizes, pages and expiry
/// times. A commit needs these to update its counters, but does not need the old values.
#[derive(Clone, Debug)]
pub struct Replaced {
    read_epoch: u64,
    /// Sorted by key. `None` is an absent row.
    rows: Arc<Vec<(Bytes, Option<OldRow>)>>,
}

#[derive(Clone, Debug)]
pub(crate) struct OldRow {
    pub(crate) due_ms: Option<u64>,
    pub(crate) pages: Option<Box<Extent>>,
    pub(crate) weighed: Weighed,
}

impl OldRow {
    pub(crate) fn of(key: &[u8], row: &Row, paged_bytes: fn(&Row) -> u64) -> Self {
        Self {
            due_ms: row.due_ms,
            pages: row.pages().map(Box::new),
            weighed: Weighed::of(key, row, paged_bytes),
        }
    }
}

impl Snapshot {
    /// The row of a key. This may wait for a disk.
    ///
    /// # Errors
    ///
    /// The snapshot cannot answer, for example because the row has expired or is locked. Call
    /// [`Transaction::get`] on the journal's thread instead.
    pub fn get(&self, key: &[u8]) -> Result<Option<Row>, Miss> {
        let row = self.read(Row::register(key))?;
        // Leave two cases to the journal's thread. An expired row has to be deleted in the log, so
        // that it cannot reappear. And while the clock is not trusted, the evaluator has to learn
        // that the transaction has read a row with an expiry.
        if let Some(row) = &row
            && row.expires_at_ms.is_some()
            && (self.expired_ms.is_none() || row.is_expired(self.expired_ms))
        {
            return Err(Miss(Need::Rows(vec![Row::register(key)])));
        }
        Ok(row)
    }

    /// Like [`Transaction::get_or_guess`].
    ///
    /// # Errors
    ///
    /// As for [`get`](Self::get).
    pub fn get_or_guess(
        &self,
        key: &Bytes,
        detail: Detail,
        guesses: &mut Guesses,
    ) -> Result<Option<Row>, Miss> {
        let Some(access) = self.access() else { return self.get(key) };
        if detail == Detail::Metadata
            && let Some(described) = access.foreign.described.get(&Row::register(key))
        {
            return Ok(Some(described.row.clone()));
        }
        self.get(key).or_else(|miss| guesses.replace(miss, access, key, detail))
    }

    /// Adds to `guesses` those of the written `keys` that other journals have yet to lock.
    pub fn require_locked<'a>(&self, keys: impl Iterator<Item = &'a Bytes>, guesses: &mut Guesses) {
        let Some(access) = self.access() else { return };
        for key in keys.filter(|key| access.site.ranges.owner(key) != access.site.number) {
            if access.locate_metadata(&Row::register(key)).is_err() {
                guesses.add(access, key, Detail::Metadata);
            }
        }
    }

    /// A page of an extent. This may wait for a disk.
    ///
    /// # Errors
    ///
    /// The snapshot cannot answer. Call [`Transaction::get_page`] on the journal's thread instead.
    pub fn get_page(&self, id: u128, number: u32) -> Result<Option<Bytes>, Miss> {
        Ok(self.read(page_key(id, number))?.map(|row| row.value))
    }

    /// Looks up the current rows of the keys that the transaction will write, for
    /// [`Transaction::set_replaced`].
    #[must_use]
    pub fn replaced<'a>(&self, keys: impl Iterator<Item = &'a Bytes>) -> Replaced {
        let mut rows = Vec::with_capacity(keys.size_hint().0);
        for key in keys {
            if let Ok(row) = self.get(key) {
                rows.push((key.clone(), row.map(|row| OldRow::of(key, &row, self.paged_bytes))));
            }
        }
        rows.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
        Replaced { read_epoch: self.read_epoch, rows: Arc::new(rows) }
    }

    fn access(&self) -> Option<Access<'_>> {
        let OwnedAccess { site, own, foreign } = self.across.as_deref()?;
        Some(Access { site, own: *own, foreign, may_try_optional: false })
    }

    fn read(&self, register: Bytes) -> Result<Option<Row>, Miss> {
        if let Some(access) = self.access()
            && let Location::Foreign(row) = access.locate(&register)?
        {
            return Ok(row.cloned());
        }
        let [dirty, flushing] = &self.unflushed;
        for rows in [&self.of_batch, dirty.rows(), flushing.rows()] {
            if let Some(row) = rows.get(&register) {
                return Ok(row.as_deref().cloned());
            }
        }
        match cached(self.stored.as_deref(), &register) {
            Some(row) => Ok(row.map(|row| *row)),
            None => Err(Miss(Need::Rows(vec![register]))),
        }
    }
}

impl Transaction<'_> {
    /// Takes a snapshot for work on another thread. Until that work is done, the evaluator should
    /// return [`Miss::BUSY`].
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        let [written, sent, loaded, ..] = self.earlier.layers;
        let mut of_batch = loaded.clone();
        of_batch.extend(sent.clone());
        of_batch.extend(written.clone());
        Snapshot {
            read_epoch: self.read_epoch,
            expired_ms: self.earlier.expired_ms,
            of_batch,
            unflushed: self.unflushed.map(Arc::clone),
            stored: self.stored.and_then(Cache::detach),
            paged_bytes: self.paged_bytes,
            ledger: self.state.ledger.filter(|ledger| ledger.policy.is_some()),
            config: *self.config,
            across: self.earlier.access.map(|Access { site, own, foreign, .. }| {
                Box::new(OwnedAccess { site: site.clone(), own, foreign: Arc::clone(foreign) })
            }),
        }
    }

    /// Supplies the metadata of the rows that this evaluation overwrites. The journal then need not
    /// load those rows, so their size does not count towards the transaction's limit. Metadata from
    /// an earlier [read epoch](Self::turn) is ignored.
    pub fn set_replaced(&mut self, replaced: &Replaced) {
        if replaced.read_epoch == self.read_epoch {
            self.replaced = Some(replaced.clone());
        }
    }

    pub(crate) fn old_row(&mut self, register: &Bytes) -> Result<Option<OldRow>, Miss> {
        if let Some(Replaced { rows, .. }) = &self.replaced
            && Kind::Row.holds(register)
            && let Ok(index) = rows.binary_search_by(|(key, _)| key[..].cmp(&register[1..]))
        {
            return Ok(rows[index].1.clone());
        }
        let row = self.earlier.get_with(register.clone(), Detail::Metadata)?;
        Ok(row.map(|row| OldRow::of(&register[1..], row, self.paged_bytes)))
    }
}
