//! Turns the writes of a large transaction into a [`Changeset`] on the thread that has computed
//! them, so that the journal's thread need not look at each before it accepts the transaction.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_commit::Mode;

use super::{OldRow, Snapshot};
use crate::extent::page_key;
use crate::log::slice::Bulky;
use crate::transaction::Need;
use crate::transaction::across::ForeignWrites;
use crate::writes::{Changeset, Writes};
use crate::{Miss, Row, Transaction};

/// All writes and messages of a transaction, from [`Snapshot::prepare`].
#[derive(Debug)]
pub struct Prepared {
    read_epoch: u64,
    earliest_expiry_ms: Option<u64>,
    changeset: Bulky<Changeset>,
}

impl Snapshot {
    /// Whether to [`prepare`](Self::prepare) a transaction that writes `rows`, and has `others`
    /// pages and messages. That is so if it exceeds a [slice](crate::Config::slice_rows), needs no
    /// further lock, takes no stored pages to another journal, and this snapshot can read stored
    /// rows.
    #[must_use]
    pub fn should_prepare(&self, rows: &[(Bytes, Option<Box<Row>>)], others: usize) -> bool {
        rows.len() + others > self.config.slice_rows
            && self.stored.is_some()
            && self.may_write(rows)
            && !self.may_relocate_pages(rows)
    }

    fn may_write(&self, rows: &[(Bytes, Option<Box<Row>>)]) -> bool {
        let Some(access) = self.access() else { return true };
        // The journal does not check the locks of prepared writes. This check stays valid, because
        // no lock is taken and no range is given away while the read epoch is unchanged.
        rows.iter().all(|(key, _)| {
            if access.site.ranges.owner(key) == access.site.number {
                !access.site.locks.is_locked(key, Mode::Exclusive, access.own)
            } else {
                access.locate_metadata(&Row::register(key)).is_ok()
            }
        })
    }

    /// Whether a root may get a key in another journal than the one that stores its pages.
    fn may_relocate_pages(&self, rows: &[(Bytes, Option<Box<Row>>)]) -> bool {
        let Some(access) = self.access() else { return false };
        let here = access.site.number;
        // The extents that leave this journal, unless they are new.
        let mut leaving = BTreeSet::new();
        for (key, row) in rows {
            let Some(extent) = row.as_ref().and_then(|row| row.extent) else { continue };
            let source = access.journal_of_pages(extent);
            if source != access.site.ranges.owner(key) {
                if source != here {
                    return true;
                }
                leaving.insert(extent.id());
            }
        }
        let may_own_one = |key: &Bytes| match self.get(key) {
            Ok(old) => {
                old.and_then(|old| old.extent).is_some_and(|old| leaving.contains(&old.id()))
            }
            Err(_) => true,
        };
        !leaving.is_empty()
            && rows.iter().any(|(key, _)| access.site.ranges.owner(key) == here && may_own_one(key))
    }

    /// Prepares the effects of a transaction for [`Transaction::set_prepared`]: its `rows`, where
    /// `None` is a [logged delete](Transaction::delete_and_log); its `pages`, by extent and number;
    /// and its `messages`.
    ///
    /// `get` reads the current row of a key: with [`Self::get`], or if that fails, with
    /// [`Transaction::get`] on the journal's thread.
    ///
    /// # Errors
    /// The first error of `get`.
    ///
    /// # Panics
    /// If the transaction has to wait for a lock, as
    /// [`should_prepare`](Self::should_prepare) tells.
    pub fn prepare<E>(
        &self,
        rows: Vec<(Bytes, Option<Box<Row>>)>,
        pages: impl IntoIterator<Item = ((u128, u32), Bytes)>,
        messages: Vec<Bytes>,
        mut get: impl FnMut(&Bytes) -> Result<Option<Row>, E>,
    ) -> Result<Prepared, E> {
        assert!(self.may_write(&rows), "prepared writes need no further lock");
        let expiries = rows.iter().filter_map(|(_, row)| row.as_ref()?.expires_at_ms);
        let earliest_expiry_ms = expiries.min();
        let mut writes = Writes::default();
        for (key, row) in rows {
            match row {
                Some(row) => writes.insert(Row::register(&key), Some(row)),
                None => writes.insert_logged_delete(Row::register(&key)),
            }
        }
        for ((id, number), page) in pages {
            writes.insert(page_key(id, number), Some(Box::new(Row::new(page))));
        }
        let foreign =
            self.access().map(|access| ForeignWrites::take(&mut writes, access, self.paged_bytes));
        // The transaction's version is not known yet. The journal puts it in place of the 0.
        let changes = writes.into_changes(0, &self.config, |register| {
            let key = register.slice(1..);
            Ok(get(&key)?.map(|row| OldRow::of(&key, &row, self.paged_bytes)))
        })?;
        let mut changeset = Changeset::new(changes, messages);
        changeset.foreign = foreign.unwrap_or_default();
        // The weights stay valid, because a new eviction policy starts a new read epoch.
        changeset.growth = self.ledger.map(|ledger| changeset.weigh(&ledger, self.paged_bytes));
        let rows = changeset.rows();
        Ok(Prepared {
            read_epoch: self.read_epoch,
            earliest_expiry_ms,
            changeset: Bulky::new(changeset, rows, &self.config),
        })
    }
}

impl Transaction<'_> {
    /// Makes `prepared` the effects of this evaluation, in constant time. The evaluation must have
    /// no other writes or messages, and its reads do not see the prepared ones.
    ///
    /// If the request is evaluated again after this call, the [read epoch](Self::turn) has changed.
    ///
    /// # Errors
    /// The writes were prepared in an earlier read epoch. The evaluator has to start again.
    pub fn set_prepared(&mut self, prepared: Prepared) -> Result<(), Miss> {
        self.has_taken_prepared = true;
        if prepared.read_epoch != self.read_epoch {
            return Err(Miss(Need::Rows(Vec::new())));
        }
        let expiries = self.earliest_expiry_ms.into_iter().chain(prepared.earliest_expiry_ms);
        self.earliest_expiry_ms = expiries.min();
        self.prepared = Some(prepared.changeset);
        Ok(())
    }
}
