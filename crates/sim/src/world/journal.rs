//! Checks the rows that journals have flushed, and simulates disks that are almost full.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_control::ControlInput;
use kvorum_journal::Row;
use kvorum_node::{DiskSpace, ShardInput};
use kvorum_ring::{PartitionId, Placement};
use prost::Message;

use super::World;
use crate::environment::clock::exact_unix_ms;
use crate::environment::event::{HostIndex, Local};
use crate::gc::marks::value;
use crate::strong::bank::ledger::{PREFIX, Snapshot};
use crate::strong::violation::StrongViolationKind;

/// Longer than the TTLs that end within a run, as set by any clock.
const EXPIRY_HORIZON: Duration = Duration::from_secs(90);
/// The time allowed for those TTLs, an election, a flush and a checkpoint.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(240);

/// The first bytes of the registers that hold a [`Row`].
pub(super) const ROW: u8 = 0;
const PAGE: u8 = 4;
const UNOWNED: u8 = 5;
/// A part of an intent or a decision.
pub(super) const RECORD: u8 = 7;

/// By register.
pub(super) type Rows = BTreeMap<Bytes, Row>;

impl World {
    /// Tells a running node whether its disk is almost full, as the server does.
    pub(super) fn set_disk_low(&mut self, host: HostIndex, is_low: bool) {
        if !self.env.is_up(host) {
            return;
        }
        self.env.local(host, Duration::ZERO, Local::Control(ControlInput::DiskLow(is_low)));
        for shard in 0..usize::from(self.hosts[host].settings.shards) {
            let input =
                ShardInput::DiskSpace(if is_low { DiskSpace::Low } else { DiskSpace::Enough });
            self.env.local(host, Duration::ZERO, Local::Shard { shard, input });
        }
    }

    /// Checks that expired rows and their pages leave all replicas without any request.
    pub(super) fn expect_rows_expired(&mut self) {
        let horizon_ms = exact_unix_ms(self.env.now + EXPIRY_HORIZON);
        self.await_rows(|_, _, rows| {
            let is_due = |row: &Row| row.expires_at_ms.is_some_and(|at_ms| at_ms < horizon_ms);
            let due = rows.iter().find(|(_, row)| is_due(row));
            due.map_or(Ok(()), |found| Err(format!("{found:?} has expired")))?;
            check_pages(rows)
        });
    }

    /// Checks that all replicas have what the final reads have found, and the latest accounts.
    pub(super) fn expect_rows_current(&mut self) {
        self.await_rows(|world, partition, rows| {
            let storage_id = world.storage_id;
            let now = world.env.now;
            let clients = &mut world.strong_run().clients;
            for (key, seen) in clients.last_seen(partition) {
                let stored = rows.get(&Row::register(&key)).map(|row| (row.version, &row.value));
                if stored != seen {
                    return Err(format!("{key:?} is stored as {stored:?}, but read as {seen:?}"));
                }
            }
            // With ranges, no journal has all accounts. `expect_ranges_intact` checks them.
            let has_bank = clients.ranges.is_none() && clients.partition_of(PREFIX) == partition;
            let Some(bank) = clients.bank.as_mut().filter(|_| has_bank) else { return Ok(()) };
            let mut accounts = Snapshot::default();
            for (key, row) in rows.iter().filter(|(key, _)| key.starts_with(&Row::register(PREFIX)))
            {
                accounts.set(&key[1..], Some(row));
            }
            // The ledger reports a contradiction only once, so this cannot wait for a retry.
            let verdict = bank.ledger.observe(storage_id, accounts, now, now);
            clients.judge(verdict);
            Ok(())
        });
    }

    /// Waits until the replicas of each journal have the same rows, which pass a check.
    pub(super) fn await_rows(
        &mut self,
        check: impl Fn(&mut Self, PartitionId, &Rows) -> Result<(), String>,
    ) {
        if self.strong_run().clients.placement == Placement::Key {
            return;
        }
        let until = self.env.now + SETTLE_TIMEOUT;
        for partition in self.partitions() {
            while let Err(why) =
                self.common_rows(partition).and_then(|rows| check(self, partition, &rows))
            {
                if self.env.now >= until {
                    let history = &mut self.strong_run().clients.history;
                    return history.report(StrongViolationKind::WrongRows, 0, why);
                }
                self.run_to(self.env.now + Duration::from_secs(1));
            }
        }
    }

    pub(super) fn common_rows(&mut self, partition: PartitionId) -> Result<Rows, String> {
        let hosts = self.complete_replicas(partition);
        let mut copies: Vec<Rows> =
            hosts.iter().map(|host| self.flushed_rows(*host, partition)).collect();
        copies.dedup();
        if copies.len() != 1 {
            return Err(format!("nodes {hosts:?} differ in partition {partition}: {copies:?}"));
        }
        Ok(copies.remove(0))
    }

    fn flushed_rows(&mut self, host: HostIndex, partition: PartitionId) -> Rows {
        let records = self.rows(host, partition).into_iter();
        records
            .filter(|(key, _)| matches!(key.key()[..], [ROW | PAGE | UNOWNED | RECORD, ..]))
            .filter_map(|(key, record)| {
                let row = Row::decode(value(&record)?).expect("a stored row must decode");
                Some((key.key(), row))
            })
            .collect()
    }
}

/// Each page must belong to exactly one row or unowned extent.
pub(super) fn check_pages(rows: &Rows) -> Result<(), String> {
    let mut unclaimed: BTreeSet<_> = rows.keys().filter(|key| key[0] == PAGE).cloned().collect();
    for extent in rows.values().filter_map(|row| row.extent) {
        for number in 0..extent.count {
            let page = [&[PAGE][..], &extent.id().to_be_bytes(), &number.to_be_bytes()].concat();
            if !unclaimed.remove(&page[..]) {
                return Err(format!("page {number} of {extent:?} is missing or shared"));
            }
        }
    }
    unclaimed.first().map_or(Ok(()), |page| Err(format!("the page {page:?} is leaked")))
}
