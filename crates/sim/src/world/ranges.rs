//! The checks after the faults that only a keyspace with placement `range` needs.

use core::time::Duration;

use kvorum_journal::Row;
use kvorum_ring::PartitionId;
use prost::Message;

use super::World;
use super::journal::{RECORD, ROW};
use crate::process::Process;
use crate::strong::bank::ledger::{PREFIX, Snapshot};
use crate::strong::clients::Final;
use crate::strong::pairs::Meeting;
use crate::strong::violation::StrongViolationKind;

/// The time in which an idle cluster must have resolved all intents.
const RESOLUTION_TIMEOUT: Duration = Duration::from_secs(30);
/// The time in which it must have run a dozen conflicting transactions.
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// The value of a register with a record.
#[derive(Message)]
struct Record {
    /// One of these is set for the records that stay: the map, a tally, a source's terms, and a
    /// recent move.
    #[prost(message, optional, tag = "4")]
    ownership: Option<()>,
    #[prost(uint32, optional, tag = "6")]
    tally: Option<u32>,
    #[prost(message, optional, tag = "8")]
    terms: Option<()>,
    #[prost(message, optional, tag = "22")]
    recent_move: Option<()>,
}

fn is_temporary(register: &[u8], row: &Row) -> bool {
    let stays = |record: Record| {
        record.ownership.or(record.terms).or(record.recent_move).is_some() || record.tally.is_some()
    };
    register[0] == RECORD && !Record::decode(&row.value[..]).is_ok_and(stays)
}

impl World {
    /// The partitions of the keyspace's journals, if it has ranges.
    pub(super) fn range_partitions(&mut self) -> Option<Vec<PartitionId>> {
        let journals = self.strong_run().clients.ranges.as_ref()?.journals();
        Some(journals.into_iter().map(|journal| PartitionId(journal as u16)).collect())
    }

    /// Checks that all intents go without any request that meets them.
    pub(super) fn expect_no_intents(&mut self) {
        let intents = |world: &Self| world.processes().map(Process::intents).sum::<u64>();
        if !self.run_until(RESOLUTION_TIMEOUT, |world| intents(world) == 0) {
            let account = format!("{} intents stay in an idle cluster", intents(self));
            self.strong_run().clients.history.report(StrongViolationKind::LockStays, 0, account);
        }
    }

    /// Checks that transactions which lock the same keys in opposite orders all succeed at once.
    /// Under faults, timeouts would break their deadlock unnoticed.
    pub(super) fn expect_no_deadlock(&mut self) {
        let run = self.strong.as_mut().expect("the keyspace is strong");
        let mut sessions = Vec::new();
        for meeting in Meeting::opposing(&mut run.random) {
            let request = Final::Meeting(meeting);
            sessions.push(run.clients.ask(0, request, DEADLOCK_TIMEOUT, &mut self.env));
        }
        self.run_until(RESOLUTION_TIMEOUT, |world| world.strong_run().clients.are_idle());
        let clients = &mut self.strong_run().clients;
        if sessions.into_iter().any(|session| clients.has_succeeded(session) != Some(true)) {
            let account = "transactions across journals fail in an intact cluster".to_owned();
            clients.history.report(StrongViolationKind::LockStays, 0, account);
        }
    }

    /// Checks that each journal can lock all others, stores no intent or decision, and has and
    /// counts exactly its own keys.
    pub(super) fn expect_ranges_intact(&mut self, partitions: &[PartitionId]) {
        for partition in partitions {
            let storage_id = self.storage_id;
            let requests =
                [Final::Cut(storage_id, *partition), Final::Count(storage_id, *partition)];
            self.expect_success(requests.into_iter().map(|request| (0, request)).collect());
        }
        self.await_rows(|world, partition, rows| {
            let clients = &world.strong_run().clients;
            if let Some(record) = rows.iter().find(|(register, row)| is_temporary(register, row)) {
                return Err(format!("journal {partition} keeps the intent or decision {record:?}"));
            }
            let mut stored = 0;
            for register in rows.keys().filter(|register| register[0] == ROW) {
                if clients.partition_of(&register[1..]) != partition {
                    return Err(format!("journal {partition} has the foreign row {register:?}"));
                }
                stored += 1;
            }
            let counted = clients.counts.get(&partition).copied().unwrap_or(0);
            if counted != stored {
                return Err(format!("journal {partition} counts {counted} keys, and has {stored}"));
            }
            Ok(())
        });
        self.expect_accounts_current(partitions);
    }

    /// Checks that the rows of all journals together have the latest accounts.
    fn expect_accounts_current(&mut self, partitions: &[PartitionId]) {
        let mut accounts = Snapshot::default();
        for partition in partitions {
            // Replicas that differ have been reported.
            let Ok(rows) = self.common_rows(*partition) else { return };
            for (register, row) in &rows {
                if register.starts_with(&Row::register(PREFIX)) {
                    accounts.set(&register[1..], Some(row));
                }
            }
        }
        let storage_id = self.storage_id;
        let now = self.env.now;
        let clients = &mut self.strong_run().clients;
        let bank = clients.bank.as_mut().expect("a run with journals has a bank");
        let verdict = bank.ledger.observe(storage_id, accounts, now, now);
        clients.judge(verdict);
    }
}
