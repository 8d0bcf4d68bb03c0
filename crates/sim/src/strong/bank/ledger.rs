//! The oracle for transactions. Each transfer counts itself and stores its id, so any snapshot
//! tells its own place in the history, and no search is needed.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_journal::Row;
use kvorum_node::strong::{Step, Test, Transaction};
use kvorum_record::KeyspaceId;

use super::lease;

pub(crate) const PREFIX: &[u8] = b"{bank}";
pub(super) const ACCOUNTS: usize = 3;
/// The rows after the accounts: the number of transfers, and the id of the last one.
const COUNT: usize = ACCOUNTS;
const LAST: usize = ACCOUNTS + 1;
/// Exists if the last transfer was refused.
const REFUSED: usize = ACCOUNTS + 2;
const ROWS: usize = ACCOUNTS + 3;
const OVERDRAFT: i64 = 10;

fn key(index: usize) -> Bytes {
    [PREFIX, &[b'0' + index as u8]].concat().into()
}

pub(super) fn number(row: &Row) -> i64 {
    String::from_utf8_lossy(&row.value).parse().expect("the bank stores only numbers")
}

/// The version and the number in each row.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Snapshot([Option<(u64, i64)>; ROWS]);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub(super) id: i64,
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) amount: i64,
}

#[derive(Default)]
pub(crate) struct Ledger {
    /// If so, a new storage id continues the history. If not, it comes from a truncation.
    pub(super) is_converted: bool,
    /// The transfers that may have run, by id.
    pub(super) transfers: BTreeMap<i64, Transfer>,
    have_run: BTreeSet<i64>,
    /// The snapshots of each history by their count, with the time at which they were first seen.
    histories: BTreeMap<Option<KeyspaceId>, BTreeMap<i64, (Snapshot, Duration)>>,
}

impl Snapshot {
    /// A transaction that reads all rows.
    pub(super) fn read() -> Transaction {
        let mut transaction = Transaction::default();
        transaction.then.extend((0..ROWS).map(key).map(Step::get));
        transaction
    }

    /// What a transaction that begins like [`Self::read`] has found.
    pub(super) fn of(rows: &[Option<Row>]) -> Self {
        let mut snapshot = Self::default();
        for (index, row) in rows[..ROWS].iter().enumerate() {
            snapshot.set(&key(index), row.as_ref());
        }
        snapshot
    }

    pub(crate) fn set(&mut self, key: &[u8], row: Option<&Row>) {
        if key == lease::KEY {
            return;
        }
        self.0[usize::from(key[PREFIX.len()] - b'0')] = row.map(|row| (row.version, number(row)));
    }

    /// Takes the rows that a page has found.
    pub(super) fn add_page(&mut self, page: Self) {
        for (row, found) in self.0.iter_mut().zip(page.0) {
            *row = found.or(*row);
        }
    }

    fn number(&self, index: usize) -> i64 {
        self.0[index].map_or(0, |(_, number)| number)
    }

    fn version(&self) -> u64 {
        self.0[COUNT].map_or(0, |(version, _)| version)
    }
}

impl Transfer {
    pub(super) fn transaction(self) -> Transaction {
        let add = |index, amount| Step::increment(key(index), amount, None);
        let sign = |index| Step::put(key(index), self.id.to_string().into(), None);
        let mut transaction = Snapshot::read();
        transaction.require(key(self.from), Test::AtLeast(self.amount - OVERDRAFT));
        transaction.then.extend([add(COUNT, 1), sign(LAST)]);
        if self.id % 4 == 0 {
            transaction.then.push(Step::increment(lease::KEY.into(), 1, Some(lease::TTL_MS)));
        }
        transaction.otherwise.clone_from(&transaction.then);
        transaction.otherwise.push(sign(REFUSED));
        transaction.then.extend([add(self.from, -self.amount), add(self.to, self.amount)]);
        transaction.then.push(Step::delete(key(REFUSED)));
        transaction
    }

    pub(super) fn is_covered(self, before: Snapshot) -> bool {
        before.number(self.from) >= self.amount - OVERDRAFT
    }

    pub(super) fn apply(self, mut rows: Snapshot, version: u64) -> Snapshot {
        rows.0[COUNT] = Some((version, rows.number(COUNT) + 1));
        rows.0[LAST] = Some((version, self.id));
        rows.0[REFUSED] = rows.0[LAST];
        if self.is_covered(rows) {
            rows.0[self.from] = Some((version, rows.number(self.from) - self.amount));
            rows.0[self.to] = Some((version, rows.number(self.to) + self.amount));
            rows.0[REFUSED] = None;
        }
        rows
    }
}

impl Ledger {
    /// Adds a snapshot, which must be as new as all that were seen before `invoked`.
    pub(crate) fn observe(
        &mut self,
        storage_id: KeyspaceId,
        rows: Snapshot,
        invoked: Duration,
        now: Duration,
    ) -> Result<(), String> {
        let history = self.histories.entry((!self.is_converted).then_some(storage_id)).or_default();
        let count = rows.number(COUNT);
        if let Some((_, newer)) = history.range(count + 1..).find(|(_, (_, at))| *at < invoked) {
            return Err(format!("a request at {invoked:?} finds {rows:?}, after {newer:?}"));
        }
        match history.get(&count) {
            Some((known, _)) if *known == rows => return Ok(()),
            Some(known) => return Err(format!("{rows:?} contradicts {known:?}")),
            None => {}
        }
        if (0..ACCOUNTS).map(|account| rows.number(account)).sum::<i64>() != 0 {
            return Err(format!("the accounts of {rows:?} do not balance"));
        }
        if count > 0 && !self.have_run.insert(rows.number(LAST)) {
            return Err(format!("the last transfer of {rows:?} has run twice"));
        }
        history.insert(count, (rows, now));
        let adjacent: Vec<Snapshot> =
            history.range(count - 1..=count + 1).map(|(_, (rows, _))| *rows).collect();
        adjacent.windows(2).try_for_each(|pair| self.check_step(pair[0], pair[1]))
    }

    /// Checks that no row of a page is older than in a snapshot that was seen before `invoked`.
    pub(super) fn check_page(
        &self,
        storage_id: KeyspaceId,
        page: Snapshot,
        invoked: Duration,
    ) -> Result<(), String> {
        let history = self.histories.get(&Some(storage_id)).into_iter().flat_map(BTreeMap::values);
        let Some((known, _)) = history.rev().find(|(_, at)| *at < invoked) else { return Ok(()) };
        for (found, known_row) in page.0.into_iter().zip(known.0) {
            if found.is_some() && found < known_row {
                return Err(format!("a page at {invoked:?} has {page:?}, after {known:?}"));
            }
        }
        Ok(())
    }

    /// Checks that exactly one transfer, with a higher version, leads from one snapshot to another.
    pub(super) fn check_step(&self, before: Snapshot, after: Snapshot) -> Result<(), String> {
        let transfer = self.transfers.get(&after.number(LAST));
        let expected = transfer.map(|transfer| transfer.apply(before, after.version()));
        if expected != Some(after) || after.version() <= before.version() {
            return Err(format!("{transfer:?} does not lead from {before:?} to {after:?}"));
        }
        Ok(())
    }

    /// Notes that all attempts of a transfer were rejected.
    pub(crate) fn reject(&mut self, transfer: Transfer) -> Result<(), String> {
        self.transfers.remove(&transfer.id);
        if self.have_run.contains(&transfer.id) {
            return Err(format!("{transfer:?} was rejected, but has run"));
        }
        Ok(())
    }
}
