//! A node stays down while a second fault comes and goes. What needs neither node must go on:
//! requests, moves, recovery and purging. When the node returns, `health` must not pass before the
//! replicas are in sync.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{Consistency, Layout};
use kvorum_control::{ClusterChange, LayoutRequest, NodeChange};
use kvorum_history::{Moment, OpId, Outcome};
use kvorum_quorum::Level;
use kvorum_ring::PartitionId;

use crate::config::outage::{CLOCK_ERROR_MS, SecondFault};
use crate::disk::store::CrashKind;
use crate::environment::event::{Event, HostIndex};
use crate::environment::network::{Cut, HostSet, Weather};
use crate::faults::{Fault, Trouble};
use crate::verdict::Violation;
use crate::verdict::watch::moment;
use crate::workload::KeyIndex;
use crate::world::World;
use crate::world::heal::TIMEOUT;

const SECOND: Duration = Duration::from_secs(1);
/// The time before the outage, in which each node takes a few steps of garbage collection.
const PRELUDE: Duration = Duration::from_secs(8);
/// The time in which the voters replace one that is down.
const UNTIL_SECOND_FAULT: Duration = Duration::from_secs(15);
/// The time in which the second fault is detected.
const DETECTION: Duration = Duration::from_secs(4);
/// How often a request is tried, each time through another node.
const ATTEMPTS: usize = 3;
const SECOND_FAULT_LASTS: Duration = Duration::from_secs(12);
/// The time allowed for moves, for purging, and for becoming healthy.
const WORK_TIMEOUT: Duration = Duration::from_secs(90);
/// How long the returning node's repair is held up: longer than gossip needs to show it as up.
const REPAIR_DELAY: Duration = Duration::from_secs(4);
const HEALTH_INTERVAL: Duration = Duration::from_millis(100);
/// The time in which a record that a replica has received reaches its disk.
const SYNC_DELAY: Duration = Duration::from_millis(100);

impl World {
    pub(in crate::world) fn run_outage(&mut self) {
        let second = SecondFault::of(self.config.seed);
        // In two data centres, the victim is in that of the absent node on every other round.
        let round = self.config.seed / SecondFault::ALL.len() as u64;
        let absent = self.hosts.len() - 1;
        let victim = absent - 1 - (round % 2) as usize;
        if self.env.gc.is_some() {
            self.env.queue.push(self.env.now, Event::Audit);
        }
        self.clients.start(&mut self.env);
        self.run_to(self.env.now + PRELUDE);
        self.take_down(absent, CrashKind::PowerLost);
        self.run_to(self.env.now + UNTIL_SECOND_FAULT);

        let fault = self.fault_of(second, victim);
        let (at, lasts) = (self.env.now, SECOND_FAULT_LASTS);
        let trouble = fault.map(|fault| Trouble { id: 0, at, lasts, fault });
        if let Some(trouble) = trouble {
            self.schedule.push(trouble);
            self.begin(trouble);
        }
        self.run_to(at + DETECTION);
        if let Some(change) = change_of(second, victim) {
            self.change_layout(&change);
        }
        let is_victim_sick = trouble.is_some() && second != SecondFault::Storm;
        let sick = HostSet::single(absent);
        self.expect_service(if is_victim_sick { sick.with(victim) } else { sick });
        self.run_to(self.env.now.max(at + lasts));
        self.clients.stop();
        if let Some(trouble) = trouble {
            self.end(trouble);
        }

        self.expect_unrelated_moves(absent);
        if self.env.gc.is_some() && !second.may_lose_hints() {
            self.expect_unrelated_purges(absent);
        }
        self.slow_repair = Some((HostSet::single(absent), self.env.now + REPAIR_DELAY));
        self.release(absent);
        self.expect_honest_health();
        self.await_rebalancing();
    }

    fn fault_of(&self, second: SecondFault, victim: HostIndex) -> Option<Fault> {
        let alone = HostSet::single(victim);
        Some(match second {
            SecondFault::Growth | SecondFault::Decommission => return None,
            SecondFault::Crash | SecondFault::Removal => Fault::Crash(alone),
            SecondFault::Cut => {
                let rest = HostSet::first(self.hosts.len()).without(alone);
                Fault::Cut(Cut { from: alone, to: rest, both_ways: true, reset: false })
            }
            SecondFault::Storm => Fault::Storm(Weather { drop: 5, repeat: 50, late: 10 }),
            SecondFault::Pause => Fault::Pause(alone),
            SecondFault::ClockJump => Fault::ClockJump { host: victim, by_ms: CLOCK_ERROR_MS },
            SecondFault::SlowDisk => Fault::SlowDisk(victim),
            SecondFault::FullDisk => Fault::FullDisk(victim),
            SecondFault::FailedSync => Fault::FailedSync(victim),
            SecondFault::FailedWrite => Fault::FailedWrite(victim),
            SecondFault::StuckState => Fault::StuckState(victim),
            SecondFault::LostDisk => Fault::LostDisk(victim),
        })
    }

    /// Repeats an operator's command until the layout changes.
    fn change_layout(&mut self, change: &NodeChange) {
        let epoch = self.newest_layout().epoch();
        for _ in 0..WORK_TIMEOUT.as_secs() / 2 {
            let request = LayoutRequest::from(change.clone()).confirming_loss().forced();
            let ticket = self.env.identities.next();
            let (process, disk) = self.hosts[0].running();
            process.propose(ticket, ClusterChange::Layout(request), SECOND, disk, &mut self.env);
            if self.run_until(2 * SECOND, |world| world.newest_layout().epoch() > epoch) {
                return;
            }
        }
        self.fail_stage("moves", &format!("{change:?} is not accepted"));
    }

    /// Checks that each key whose partition has a quorum without the `sick` nodes can be written
    /// and read.
    fn expect_service(&mut self, sick: HostSet) {
        let hosts: Vec<_> = (0..self.hosts.len()).filter(|host| !sick.contains(*host)).collect();
        let levels = self.config.levels;
        let mut unserved: Vec<KeyIndex> = (0..self.clients.keys().len()).collect();
        let mut has_asked = false;
        for attempt in 0..ATTEMPTS {
            let mut asked: Vec<(KeyIndex, [OpId; 2])> = Vec::new();
            for key in unserved {
                let host = hosts[(key + attempt) % hosts.len()];
                if self.has_healthy_quorum(key, host, sick) {
                    let Self { clients, env, .. } = self;
                    let write = clients.write_once(host, key, levels.write, TIMEOUT, env);
                    let strict = Consistency::Strict;
                    let read = clients.read_once(host, key, levels.read, strict, TIMEOUT, env);
                    asked.push((key, [write, read]));
                }
            }
            has_asked |= !asked.is_empty();
            self.run_to(self.env.now + 2 * TIMEOUT);
            let has_succeeded = |id: &OpId| {
                matches!(self.clients.outcome(*id), Outcome::Written { .. } | Outcome::Read(_))
            };
            asked.retain(|(_, requests)| !requests.iter().all(has_succeeded));
            unserved = asked.into_iter().map(|(key, _)| key).collect();
        }
        assert!(has_asked, "some partition has a quorum without two nodes");
        if !unserved.is_empty() {
            let what = format!("the keys {unserved:?} are not served, but have healthy quorums");
            self.fail_stage("availability", &what);
        }
    }

    fn has_healthy_quorum(&self, key: KeyIndex, coordinator: HostIndex, sick: HostSet) -> bool {
        let view = self.hosts[0].process.as_ref().expect("n0 has no fault").published_view();
        let name = self.clients.keys()[key].as_bytes();
        let partition = view.partition_in(self.storage_id, name).expect("there is a layout");
        let is_counted = |host: HostIndex| {
            self.config.levels.write != Level::LocalQuorum
                || self.config.centre(host) == self.config.centre(coordinator)
        };
        let has_majority = |hosts: Vec<HostIndex>| {
            let counted = hosts.into_iter().filter(|host| is_counted(*host));
            2 * counted.clone().filter(|host| !sick.contains(*host)).count() > counted.count()
        };
        let replicas = view.replicas(partition);
        let old = replicas.clone().filter(|replica| !replica.joins);
        let new = replicas.filter(|replica| !replica.leaves);
        has_majority(old.map(|replica| self.env.host_of(replica.id)).collect())
            && has_majority(new.map(|replica| self.env.host_of(replica.id)).collect())
    }

    /// Checks that the partitions without the absent node finish their moves and their recovery.
    fn expect_unrelated_moves(&mut self, absent: HostIndex) {
        let unfinished = |world: &Self| -> BTreeSet<PartitionId> {
            let layout = world.newest_layout();
            let recovering = world.partitions().filter(|id| !layout.row(*id).silent.is_empty());
            let all = layout.moves().map(|step| step.partition).chain(recovering);
            all.filter(|partition| !world.needs(*partition, absent)).collect()
        };
        let deadline = self.env.now + WORK_TIMEOUT;
        // A node that has lost its disk reports that first.
        self.run_to(self.env.now + DETECTION);
        while !unfinished(self).is_empty() {
            if self.env.now >= deadline {
                let what = format!("{:?} still move or recover", unfinished(self));
                return self.fail_stage("moves", &what);
            }
            self.run_to(self.env.now + SECOND);
        }
    }

    /// Checks that the partitions without the absent node purge all their garbage.
    fn expect_unrelated_purges(&mut self, absent: HostIndex) {
        let since = self.env.now;
        loop {
            let garbage = self.due_garbage(since).left;
            let left = garbage.iter().find(|(_, key, _)| !self.needs(key.partition(), absent));
            let Some((host, key, _)) = left else { return };
            if self.env.now >= since + WORK_TIMEOUT {
                return self.fail_stage("purges", &format!("n{host} has not purged {key:?}"));
            }
            self.run_to(self.env.now + 2 * SECOND);
        }
    }

    /// Waits until `health` passes on all members. Each replica must then have the writes that were
    /// acknowledged before this wait. Pending replicas are exempt: `health` passes during a move,
    /// and they serve no reads.
    pub(super) fn expect_honest_health(&mut self) {
        let since = self.env.now;
        while let Some(problem) = self.first_problem() {
            if self.env.now >= since + WORK_TIMEOUT {
                return self.fail_stage("liveness", &format!("`health` still says: {problem}"));
            }
            self.run_to(self.env.now + HEALTH_INTERVAL);
        }
        self.run_to(self.env.now + SYNC_DELAY);
        let returned: Option<Moment> = Some(moment(since));
        for missing in self.missing_writes() {
            if let Violation::NotHandedOver { node, write } = missing
                && write.completed <= returned
                && !self.is_pending_replica(node, &write.key)
            {
                return self.fail_stage("health", &format!("n{node} is healthy without {write}"));
            }
        }
    }

    fn is_pending_replica(&self, host: HostIndex, key: &str) -> bool {
        // `missing_writes` takes the replicas from the same view.
        let view = self.hosts[0].process.as_ref().expect("n0 has no fault").view();
        let partition = self.stored_key(key).expect("there is a layout").partition();
        view.replicas(partition).any(|replica| replica.joins && replica.id == self.env.id(host))
    }

    /// A problem that `health` reports on some node with replicas.
    fn first_problem(&self) -> Option<String> {
        let layout = self.newest_layout();
        let mut members = (0..self.hosts.len()).filter(|host| {
            let id = self.env.id(*host);
            layout.share(id) > 0 && !layout.is_removed(id)
        });
        members.find_map(|host| match &self.hosts[host].process {
            Some(process) => process.problems(&self.env).pop().map(|problem| problem.message),
            None => Some(format!("n{host} does not run")),
        })
    }

    /// Whether `host` is or will be a replica of the partition.
    fn needs(&self, partition: PartitionId, host: HostIndex) -> bool {
        let layout = self.newest_layout();
        let index = layout.index_of(self.env.id(host)).expect("the absent node stays a member");
        layout.table().replicas(partition).contains(&index)
            || layout.wanted(partition).contains(&index)
    }

    fn newest_layout(&self) -> &Layout {
        let state = self.env.agreement.newest();
        state.and_then(|state| state.layout.as_deref()).expect("the cluster has bootstrapped")
    }
}

/// The operator's command that belongs to a fault.
fn change_of(second: SecondFault, victim: HostIndex) -> Option<NodeChange> {
    let name: Arc<str> = format!("n{victim}").into();
    match second {
        SecondFault::Growth => {
            Some(NodeChange::Set { name, weight: Some(3), dc: None, rack: None })
        }
        SecondFault::Decommission => {
            Some(NodeChange::Leave { names: vec![name], is_forced: false })
        }
        SecondFault::Removal => Some(NodeChange::Remove { name, is_forced: false }),
        _ => None,
    }
}
