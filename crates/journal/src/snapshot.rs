//! Lets another thread read for a transaction, without asking its evaluator for each row.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_commit::TransactionId;

use crate::capacity::Weighed;
use crate::extent::page_key;
use crate::format::Kind;
use crate::table::{Rows, Table};
use crate::transaction::foreign::{Access, Foreign, Location, Site};
use crate::transaction::{Need, cached};
use crate::{Cache, Extent, Miss, Row, Transaction};

/// The rows as a transaction sees them, without its writes. It holds the unflushed ones, and reads
/// the others from the [detached](Cache::detach) cache.
///
/// What it returns counts only while the transaction's [turn](Transaction::turn) lasts. No other
/// transaction runs meanwhile, so a flush changes only registers that the snapshot holds itself.
#[derive(Debug)]
pub struct Snapshot {
    turn: u64,
    expired_ms: Option<u64>,
    of_batch: Rows,
    /// Newest first.
    unflushed: [Arc<Table>; 2],
    stored: Option<Arc<dyn Cache>>,
    paged_bytes: fn(&Row) -> u64,
    across: Option<Box<OwnedAccess>>,
}

/// An [`Access`] for another thread. No lock is taken during the turn.
#[derive(Debug)]
struct OwnedAccess {
    site: Site,
    own: Option<TransactionId>,
    foreign: Arc<Foreign>,
}

/// What a commit has to know about the rows that a transaction overwrites or deletes.
#[derive(Clone, Debug)]
pub struct Replaced {
    turn: u64,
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
    fn of(key: &[u8], row: &Row, paged_bytes: fn(&Row) -> u64) -> Self {
        Self {
            due_ms: row.due_ms,
            pages: row.pages().map(Box::new),
            weighed: Weighed::of(key, row, paged_bytes),
        }
    }
}

impl Snapshot {
    /// The row of a key. It may wait for a disk.
    ///
    /// # Errors
    /// Only [`Transaction::get`] can tell.
    pub fn get(&self, key: &[u8]) -> Result<Option<Row>, Miss> {
        let row = self.read(Row::register(key))?;
        // A key that was seen as expired must stay away, so the journal has to log its expiry. And
        // while the clock is in doubt, the evaluator has to learn that it depends on that.
        if let Some(row) = &row
            && row.expires_at_ms.is_some()
            && (self.expired_ms.is_none() || row.is_expired(self.expired_ms))
        {
            return Err(Miss(Need::Rows(vec![Row::register(key)])));
        }
        Ok(row)
    }

    /// A page of an extent. It may wait for a disk.
    ///
    /// # Errors
    /// Only [`Transaction::get_page`] can tell.
    pub fn get_page(&self, id: u128, number: u32) -> Result<Option<Bytes>, Miss> {
        Ok(self.read(page_key(id, number))?.map(|row| row.value))
    }

    /// Reads the keys that the transaction will write, for [`Transaction::set_replaced`].
    #[must_use]
    pub fn replaced<'a>(&self, keys: impl Iterator<Item = &'a Bytes>) -> Replaced {
        let mut rows = Vec::with_capacity(keys.size_hint().0);
        for key in keys {
            if let Ok(row) = self.get(key) {
                rows.push((key.clone(), row.map(|row| OldRow::of(key, &row, self.paged_bytes))));
            }
        }
        rows.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
        Replaced { turn: self.turn, rows: Arc::new(rows) }
    }

    fn read(&self, register: Bytes) -> Result<Option<Row>, Miss> {
        if let Some(OwnedAccess { site, own, foreign }) = self.across.as_deref() {
            let access = Access { site, own: *own, foreign };
            if let Location::Foreign(row) = access.locate(&register)? {
                return Ok(row.cloned());
            }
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
    /// The rows for work on another thread, during which the evaluator returns [`Miss::BUSY`].
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        let [written, sent, loaded, ..] = self.earlier.layers;
        let mut of_batch = loaded.clone();
        of_batch.extend(sent.clone());
        of_batch.extend(written.clone());
        Snapshot {
            turn: self.turn,
            expired_ms: self.earlier.expired_ms,
            of_batch,
            unflushed: self.unflushed.map(Arc::clone),
            stored: self.stored.and_then(Cache::detach),
            paged_bytes: self.paged_bytes,
            across: self.earlier.access.map(|Access { site, own, foreign }| {
                Box::new(OwnedAccess { site: site.clone(), own, foreign: Arc::clone(foreign) })
            }),
        }
    }

    /// Spares the journal loading the rows that this evaluation writes, so that their size does not
    /// count towards its limit. Those of an earlier turn are ignored.
    pub fn set_replaced(&mut self, replaced: &Replaced) {
        if replaced.turn == self.turn {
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
        let row = self.earlier.get(register.clone())?;
        Ok(row.map(|row| OldRow::of(&register[1..], row, self.paged_bytes)))
    }
}
