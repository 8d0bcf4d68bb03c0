//! Takes committed writes from a majority of a journal's replicas, and brings old copies back.
//!
//! The usual checkers assume that this never happens. So one client runs one request at a time, and
//! expects to find every write that was acknowledged since the last rollback.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::CopyState;
use kvorum_control::NodeChange;
use kvorum_lsm::{Batch, Durability};
use kvorum_node::ShardInput;
use kvorum_node::strong::history::HistoryChoice;
use kvorum_ring::PartitionId;

use super::World;
use crate::disk::store::CrashKind;
use crate::environment::event::{HostIndex, Local};
use crate::random::{Purpose, Random};
use crate::strong::clients::Final;
use crate::strong::history::History;
use crate::strong::violation::StrongViolationKind;
use crate::workload::KeyIndex;

const TIMEOUT: Duration = Duration::from_secs(2);
/// Long enough for the others to find a node down, and to replace it as a voter.
const OUTAGE: Duration = Duration::from_secs(25);
/// How long an operator waits before choosing a history, and how often.
const PATIENCE: Duration = Duration::from_secs(40);
const MAX_CHOICES: usize = 5;
/// Long enough for the floor to pass all writes.
const CHECKPOINTS: Duration = Duration::from_secs(150);

struct Run<'a> {
    world: &'a mut World,
    random: Random,
    /// The versions that must stay.
    acknowledged: BTreeMap<KeyIndex, u64>,
    history: History,
}

impl World {
    pub(super) fn run_rollbacks(&mut self) {
        let random = Random::stream(self.config.seed, Purpose::Fault);
        let history = History::new(self.config.keys);
        let mut run = Run { world: self, random, acknowledged: BTreeMap::new(), history };
        run.work(20);
        if run.world.hosts.len() > usize::from(run.world.config.replication) {
            run.lose_replicas();
            run.settle();
        } else if run.world.config.seed % 12 == 1 {
            run.lose_row();
            run.settle();
        } else {
            for _ in 0..2 {
                run.restore_snapshots();
                run.settle();
            }
        }
        let history = run.history;
        self.strong_run().clients.history = history;
        for host in &mut self.hosts {
            // Disks that are restored together need not notice that, and then do not resync.
            host.disk.mark_resynced();
        }
        self.await_rows(|_, _, _| Ok(()));
        let copies: Vec<_> =
            self.processes().flat_map(|node| node.journal_copies.clone()).collect();
        let adopted = copies.iter().filter(|copy| copy.state == CopyState::Adopted);
        self.env.coverage.adopted_copies = adopted.count() as u64;
        self.env.coverage.abandoned_copies = copies.len() as u64;
        self.env.watch.repair.clear();
        self.env.watch.purges.violations.clear();
    }

    /// The replicas of the first partition, in order of preference.
    pub(super) fn first_replicas(&self) -> Vec<HostIndex> {
        let Some(process) = self.processes().next() else { return Vec::new() };
        let replicas = process.view().replicas(PartitionId(0));
        replicas.map(|replica| self.env.host_of(replica.id)).collect()
    }
}

impl Run<'_> {
    /// Restores most disks from snapshots of different times. One node starts late.
    fn restore_snapshots(&mut self) {
        let hosts = self.world.hosts.len();
        let first = self.random.index(hosts);
        let restored = hosts - usize::from(self.random.permille(400));
        for host in (first..first + restored).map(|host| host % hosts) {
            self.world.hosts[host].disk.back_up(0);
            let requests = self.random.below(40);
            self.work(requests);
        }
        for host in 0..hosts {
            self.world.take_down(host, CrashKind::PowerLost);
        }
        for host in (first..first + restored).map(|host| host % hosts) {
            self.world.hosts[host].disk.restore(0);
            self.world.env.stats.restored_disks += 1;
        }
        self.acknowledged.clear();
        let late = (first + self.random.index(hosts + 2).min(hosts - 1)) % hosts;
        for host in (0..hosts).filter(|host| *host != late) {
            self.world.release(host);
        }
        self.wait(Duration::from_secs(8));
        let requests = self.random.below(20);
        self.work(requests);
        // The copy that returns then meets only one of the others.
        let absent = self.random.permille(300).then_some((late + 1) % hosts);
        if let Some(absent) = absent {
            self.world.take_down(absent, CrashKind::Killed);
        }
        self.world.release(late);
        self.work(10);
        if let Some(absent) = absent {
            self.world.release(absent);
        }
    }

    /// Removes all replicas as lost, and later adds one again.
    fn lose_replicas(&mut self) {
        let name = |host: HostIndex| Arc::from(format!("n{host}"));
        let lost = self.world.first_replicas();
        self.wait(OUTAGE);
        for host in &lost {
            self.world.take_down(*host, CrashKind::Killed);
            self.wait(OUTAGE);
        }
        for host in &lost {
            self.operate(NodeChange::Remove { name: name(*host), is_forced: true });
        }
        let before = core::mem::take(&mut self.acknowledged);
        if self.random.permille(500) {
            self.work(10);
        } else {
            // A read begins a new history too. Without a write, all old values must come back.
            if self.random.permille(700) {
                self.request(Final::Read(0));
            }
            self.acknowledged = before;
        }
        let back = lost[self.random.index(lost.len())];
        self.world.release(back);
        self.wait(OUTAGE);
        self.operate(NodeChange::Add { name: name(back), weight: None });
    }

    /// Deletes a row below the floor from one replica, and gives verification time to notice.
    fn lose_row(&mut self) {
        self.wait(CHECKPOINTS);
        let host = self.any_host();
        let mut batch = Batch::new();
        if let Some((key, _)) = self.world.rows(host, PartitionId(0)).into_iter().next() {
            batch.delete(key.as_bytes()).expect("a stored key is valid");
        }
        let store = &mut self.world.hosts[host].disk.store;
        store.write(vec![batch], Durability::Always).expect("the disk has no faults");
        self.world.env.repair.verify_rate = 1 << 20;
        self.world.env.repair.verify_interval = OUTAGE;
        self.world.take_down(host, CrashKind::Killed);
        self.world.release(host);
        self.wait(CHECKPOINTS);
    }

    /// Waits until all replicas are complete and undisputed, and checks the keys under each leader.
    fn settle(&mut self) {
        for _ in 0..MAX_CHOICES {
            self.wait(PATIENCE);
            if !self.choose_history() {
                break;
            }
        }
        for host in self.world.first_replicas() {
            self.world.take_down(host, CrashKind::Killed);
            for key in 0..self.world.config.keys {
                if !(0..10).any(|_| self.read(key)) {
                    let account = format!("no read succeeds while only n{host} is down");
                    self.history.report(StrongViolationKind::NoProgress, key, account);
                    break;
                }
            }
            self.world.release(host);
            self.wait(OUTAGE);
        }
    }

    /// Keeps the first copy that is in dispute, and returns whether there is one.
    fn choose_history(&mut self) -> bool {
        let mut processes = self.world.processes();
        let kept = processes.find(|node| node.journal_copies.iter().any(|copy| copy.id == 0));
        let Some(kept) = kept.map(|node| node.view().me) else { return false };
        drop(processes);
        self.acknowledged.clear();
        for host in self.running() {
            let input = ShardInput::History(HistoryChoice::Keep(kept, None));
            self.world.env.local(host, Duration::ZERO, Local::Shard { shard: 0, input });
        }
        true
    }

    /// Reads and writes, with a pause or a restart now and then.
    fn work(&mut self, requests: u64) {
        for _ in 0..requests {
            let key = self.random.index(self.world.config.keys);
            match self.random.below(30) {
                0 => {
                    let host = self.any_host();
                    self.world.take_down(host, CrashKind::Killed);
                    self.world.release(host);
                }
                1..4 => {
                    let pause = self.random.millis(100, 3000);
                    self.wait(pause);
                }
                4..10 => drop(self.read(key)),
                _ => self.write(key),
            }
        }
    }

    fn write(&mut self, key: KeyIndex) {
        self.acknowledged.remove(&key);
        if self.request(Final::Write(key))
            && let Some(version) = self.world.strong_run().clients.last_version(key)
        {
            self.acknowledged.insert(key, version);
        }
    }

    /// Returns whether the read has succeeded.
    fn read(&mut self, key: KeyIndex) -> bool {
        if !self.request(Final::Read(key)) {
            self.wait(TIMEOUT);
            return false;
        }
        let found = self.world.strong_run().clients.last_version(key);
        if let Some(version) =
            self.acknowledged.get(&key).filter(|version| found != Some(**version))
        {
            let now = self.world.env.now;
            let account =
                format!("key-{key} was written as {version}, and is {found:?} at {now:?}");
            self.history.report(StrongViolationKind::WrongHistory, key, account);
            self.acknowledged.clear();
        }
        true
    }

    /// Returns whether it has succeeded.
    fn request(&mut self, what: Final) -> bool {
        let host = self.any_host();
        let World { strong, env, .. } = &mut *self.world;
        let clients = &mut strong.as_mut().expect("the keyspace is strong").clients;
        let session = clients.ask(host, what, TIMEOUT, env);
        self.world.run_until(OUTAGE, |world| world.strong_run().clients.are_idle());
        self.world.strong_run().clients.has_succeeded(session) == Some(true)
    }

    fn operate(&mut self, change: NodeChange) {
        let host = self.any_host();
        self.world.command(host, change);
        self.wait(OUTAGE);
    }

    fn running(&self) -> Vec<HostIndex> {
        (0..self.world.hosts.len()).filter(|host| self.world.env.is_up(*host)).collect()
    }

    fn any_host(&mut self) -> HostIndex {
        let running = self.running();
        running[self.random.index(running.len())]
    }

    fn wait(&mut self, time: Duration) {
        self.world.run_to(self.world.env.now + time);
    }
}
