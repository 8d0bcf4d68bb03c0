//! Rolls single journals back around moves and transactions, and checks that no loss is silent.
//!
//! Each journal has one replica, on a node of its own, so restoring a disk rolls back one journal.
//! Each transaction writes the same new *mark* into two places, and nothing deletes a mark. So the
//! keys alone show whether anything is torn or lost.

use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::{CopyState, KeyspaceChange};
use kvorum_journal::PeerRequest;
use kvorum_node::ShardInput;
use kvorum_node::strong::history::HistoryChoice;
use kvorum_node::strong::{Step, Transaction};
use kvorum_ring::PartitionId;

use super::super::World;
use super::TIMEOUT;
use crate::disk::store::CrashKind;
use crate::environment::event::{HostIndex, Local};
use crate::random::{Purpose, Random};
use crate::strong::ranges::draw_moving_range;
use crate::strong::violation::StrongViolationKind;

/// The prefixes of the marks. Every run begins with boundaries between most of them.
const PLACES: [&str; 6] = ["a", "count-", "m", "permanent{1}-", "t", "~"];
/// Long enough for a restart, for the comparisons, and for the recovery of a few ranges.
const SETTLE_TIME: Duration = Duration::from_secs(25);
/// How often an operator accepts the losses, and waits, before all must be gone.
const MAX_ACCEPTANCES: usize = 3;

struct Mark {
    keys: [Bytes; 2],
    /// Whether it was acknowledged, and not between a snapshot and its restore.
    must_stay: bool,
}

struct Run<'a> {
    world: &'a mut World,
    random: Random,
    marks: Vec<Mark>,
    is_after_snapshot: bool,
    /// The per-mille shares of marks with two places, and of moves among the steps.
    pairs: u16,
    moves: u16,
}

impl World {
    pub(in crate::world) fn run_range_rollbacks(&mut self) {
        let mut random = Random::stream(self.config.seed, Purpose::Fault);
        // A torn transaction is reported for the whole journal, and would hide a lost move.
        let [pairs, moves] = [[0, 300], [500, 0], [100, 100]][random.index(3)];
        let marks = Vec::new();
        let mut run = Run { world: self, random, marks, is_after_snapshot: false, pairs, moves };
        let outcome = run.restore_snapshots().and_then(|()| run.restore_snapshots());
        if let Err(account) = outcome {
            self.strong_run().clients.history.report(StrongViolationKind::SilentLoss, 0, account);
        }
        self.env.watch.repair.clear();
        self.env.watch.purges.violations.clear();
    }
}

impl Run<'_> {
    fn restore_snapshots(&mut self) -> Result<(), String> {
        let alarms = self.world.env.coverage.history_alarms;
        self.work(30);
        self.restart(&[]);
        self.wait(SETTLE_TIME);
        self.work(10);
        if self.world.env.coverage.history_alarms > alarms {
            return Err("a loss is reported without a rollback".to_owned());
        }

        let hosts = self.world.hosts.len();
        let first = self.random.index(hosts);
        let count = [1, 1, 2, hosts - 1][self.random.index(4)];
        let restored: Vec<_> = (first..first + count).map(|host| host % hosts).collect();
        self.is_after_snapshot = true;
        let gap = [1, 4, 12][self.random.index(3)];
        for host in &restored {
            self.world.hosts[*host].disk.back_up(0);
            let steps = self.random.below(gap);
            self.work(steps);
        }
        let steps = self.random.below(8);
        self.work(steps);
        if count > 1 {
            // Most voters may be restored, so the other nodes must have learnt their decisions.
            self.wait(Duration::from_secs(1));
        }
        self.restart(&restored);
        self.is_after_snapshot = false;

        // Whatever is served from the first moment on must have the old marks.
        self.run_until_ready();
        self.check_marks(false)?;
        self.work(10);
        self.settle();
        if self.is_loss_reported() {
            self.world.env.coverage.reported_losses += 1;
            self.accept_losses()?;
        } else if self.world.env.coverage.history_alarms > alarms {
            self.world.env.coverage.recovered_losses += 1;
        }
        for place in 0..PLACES.len() {
            self.mark([place; 2]);
        }
        self.check_marks(true)?;
        self.check_counts()
    }

    /// Stops all nodes at once, restores some of their disks, and starts them.
    fn restart(&mut self, restored: &[HostIndex]) {
        let hosts = self.world.hosts.len();
        for host in 0..hosts {
            self.world.take_down(host, CrashKind::Killed);
        }
        for host in restored {
            self.world.hosts[*host].disk.restore(0);
            // Disks that are restored together need not notice that, and then do not resync.
            self.world.hosts[*host].disk.mark_resynced();
            self.world.env.stats.restored_disks += 1;
        }
        for host in 0..hosts {
            self.world.release(host);
        }
    }

    /// Waits, and meanwhile records the journals' maps in the catalog, as the nodes do each second.
    fn settle(&mut self) {
        for _ in 0..3 {
            self.world.poll_moves();
            self.wait(SETTLE_TIME / 4);
        }
    }

    fn run_until_ready(&mut self) {
        self.world.run_until(SETTLE_TIME, |world| world.all_ready());
    }

    fn is_loss_reported(&self) -> bool {
        let mut copies = self.world.processes().flat_map(|node| node.journal_copies.iter());
        copies.any(|copy| copy.state == CopyState::Incomplete)
    }

    fn accept_losses(&mut self) -> Result<(), String> {
        self.marks.clear();
        for _ in 0..MAX_ACCEPTANCES {
            for host in 0..self.world.hosts.len() {
                for shard in 0..usize::from(self.world.hosts[host].settings.shards) {
                    let input = ShardInput::History(HistoryChoice::AcceptLoss);
                    self.world.env.local(host, Duration::ZERO, Local::Shard { shard, input });
                }
            }
            self.settle();
            if !self.is_loss_reported() {
                return Ok(());
            }
        }
        Err("a loss stays although it is accepted".to_owned())
    }

    /// Reads all marks. Before the journals have compared their logs, a read may fail or find half
    /// of a mark.
    fn check_marks(&mut self, is_settled: bool) -> Result<(), String> {
        for index in 0..self.marks.len() {
            let keys = self.marks[index].keys.clone();
            let mut found = Vec::new();
            for key in &keys {
                let attempts = if is_settled { 5 } else { 1 };
                match (0..attempts).find_map(|_| self.read(key)) {
                    Some(is_present) => found.push(is_present),
                    None if is_settled => return Err(format!("{key:?} is never served")),
                    None => {}
                }
            }
            let is_torn = is_settled && found[0] != found[1];
            let is_lost = self.marks[index].must_stay && found.contains(&false);
            // An old resolution may be missing for a moment, until its loss is found.
            let has_one_place = keys[0] == keys[1];
            if is_torn || is_lost && (is_settled || has_one_place) {
                let now = self.world.env.now;
                return Err(format!("at {now:?}, the marks {keys:?} exist as {found:?}"));
            }
        }
        Ok(())
    }

    /// Checks that the journals count exactly the rows that they store, and store only their own.
    fn check_counts(&mut self) -> Result<(), String> {
        self.world.finish_moves();
        self.wait(SETTLE_TIME);
        for partition in self.world.partitions() {
            let storage_id = self.world.storage_id;
            let rows = self.world.common_rows(partition)?;
            let clients = &self.world.strong_run().clients;
            let keys = rows.keys().filter_map(|row| kvorum_journal::Row::key_of_register(row));
            let owners: Vec<_> = keys.map(|key| clients.partition_of(key)).collect();
            let counted = clients.reports.get(&(storage_id, partition)).map(|report| report.keys);
            if owners.iter().any(|owner| *owner != partition)
                || counted != Some(owners.len() as u64)
            {
                return Err(format!("journal {partition} counts {counted:?}, and has {rows:?}"));
            }
        }
        Ok(())
    }

    fn work(&mut self, steps: u64) {
        for _ in 0..steps {
            if self.random.permille(self.moves) {
                self.start_move();
            } else {
                let first = self.random.index(PLACES.len());
                let is_pair = self.random.permille(self.pairs);
                let second = if is_pair { self.random.index(PLACES.len()) } else { first };
                self.mark([first, second]);
            }
        }
    }

    /// Starts a move, which may still run when the next snapshot is taken.
    fn start_move(&mut self) {
        let Some((storage_id, ranges)) = self.world.newest_ranges() else { return };
        let range = draw_moving_range(&ranges, &mut self.random);
        let target = self.random.below(self.world.config.partitions.into()) as u32;
        self.world.claim(storage_id, target);
        let pull = PeerRequest::pull(&range, ranges.owner(&range.start));
        for request in [pull, PeerRequest::report(false)] {
            let host = self.any_host();
            let World { strong, env, .. } = &mut *self.world;
            let clients = &mut strong.as_mut().expect("the keyspace is strong").clients;
            let journal = (storage_id, PartitionId(target as u16));
            clients.ask_journal(host, journal, request, TIMEOUT, env);
            let longest = [5, 30, 200][self.random.index(3)];
            let pause = self.random.millis(1, longest);
            self.wait(pause);
        }
        let known = self.world.with_reports(storage_id, &ranges);
        self.world.submit_anywhere(KeyspaceChange::RecordMoves { storage_id, ranges: known });
    }

    fn mark(&mut self, places: [usize; 2]) {
        let id = self.random.next();
        let keys = places.map(|place| Bytes::from(format!("{}{id:x}", PLACES[place])));
        let mut transaction = Transaction::default();
        transaction.then.extend(keys.iter().map(|key| Step::put(key.clone(), "x".into(), None)));
        transaction.then.dedup();
        let is_acknowledged = self.transact(transaction).is_some();
        self.marks.push(Mark { keys, must_stay: is_acknowledged && !self.is_after_snapshot });
    }

    /// Whether a key exists; `None` if the read fails.
    fn read(&mut self, key: &Bytes) -> Option<bool> {
        let mut transaction = Transaction::default();
        transaction.then.push(Step::get(key.clone()));
        self.transact(transaction).map(|rows| rows > 0)
    }

    /// Returns the number of rows that a transaction has found; `None` if it fails.
    fn transact(&mut self, transaction: Transaction) -> Option<usize> {
        let host = self.any_host();
        let World { strong, env, .. } = &mut *self.world;
        let clients = &mut strong.as_mut().expect("the keyspace is strong").clients;
        let session = clients.transact(host, transaction, TIMEOUT, env);
        self.world.run_until(SETTLE_TIME, |world| {
            world.strong_run().clients.has_succeeded(session).is_some()
        });
        self.world.strong_run().clients.found_rows.remove(&session)
    }

    fn any_host(&mut self) -> HostIndex {
        self.random.index(self.world.hosts.len())
    }

    fn wait(&mut self, time: Duration) {
        self.world.run_to(self.world.env.now + time);
    }
}
