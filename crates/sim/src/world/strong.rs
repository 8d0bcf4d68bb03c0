//! The parts of a run that differ for a strong keyspace: its creation, the operator's truncations
//! and growth from one node, and the checks after the faults.

mod version_floor;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{KeyspaceChange, KeyspaceOptions, Mode};
use kvorum_control::{ClusterChange, LayoutRequest, NodeChange};
use kvorum_history::convergence::{Divergence, divergences};
use kvorum_history::model::versioned::{Command, Output};
use kvorum_node::Limits;
use kvorum_ring::{PartitionId, Placement};

use self::version_floor::Raises;
use super::heal::{QUIET, RETRY_TIMEOUT, TIMEOUT};
use super::{Host, READY_TIMEOUT, World};
use crate::config::sabotage::Sabotage;
use crate::environment::event::{Event, HostIndex};
use crate::faults::Fault;
use crate::random::{Purpose, Random};
use crate::strong::StrongScenario;
use crate::strong::clients::{Final, StrongClients};
use crate::strong::history::Entry;
use crate::strong::violation::{StrongViolation, StrongViolationKind};
use crate::verdict::Violation;

pub(super) const KEYSPACE: &str = "strong";
/// The timeout of a truncation.
const TRUNCATE_TIMEOUT: Duration = Duration::from_secs(3);
/// A node may not notice the restore of a younger backup, which the guarantee excludes.
const DETECTABLE_AGE: Duration = Duration::from_secs(6);
/// Long enough for an election. If frequent faults lasted longer, there would rarely be a quorum.
const BRIEF_FAULT: Duration = Duration::from_millis(700);
/// The time allowed for a checkpoint or for anti-entropy to make the replicas equal.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(90);

/// The state of a run on a strong keyspace.
pub(super) struct StrongRun {
    pub(super) clients: StrongClients,
    pub(super) random: Random,
    pub(super) raises: Raises,
    /// When each truncation was submitted, and when it was reported complete, by ticket.
    truncations: BTreeMap<u64, (Duration, Option<Duration>)>,
}

impl StrongRun {
    pub(super) fn new(clients: StrongClients, seed: u64) -> Self {
        let random = Random::stream(seed, Purpose::StrongOperator);
        Self { clients, random, raises: Raises::default(), truncations: BTreeMap::new() }
    }
}

impl World {
    pub(super) fn strong_run(&mut self) -> &mut StrongRun {
        self.strong.as_mut().expect("the keyspace is strong")
    }

    pub(super) fn is_in(&self, scenario: StrongScenario) -> bool {
        let own = self.env.strong.and_then(|strong| strong.scenario);
        own == Some(scenario)
            || own == Some(StrongScenario::Calls)
                && StrongScenario::with_calls(self.config.seed) == scenario
    }

    pub(super) fn starts_alone(&self) -> bool {
        self.is_in(StrongScenario::FromOneNode)
    }

    /// Creates the keyspace, and waits until every node knows it.
    pub(super) fn create_strong_keyspace(&mut self) {
        let id = |host: &Host| Some(host.process.as_ref()?.view().catalog.by_name(KEYSPACE)?.id);
        let all_know = |world: &mut Self| world.hosts.iter().all(|host| id(host).is_some());
        let placement = self.config.strong_placement();
        self.strong_run().clients.placement = placement;
        let ranges = self.config.range_map().map(Arc::new);
        self.strong_run().clients.ranges.clone_from(&ranges);
        // Retry, because saving the cluster state may fail.
        for ticket in 1..=30 {
            let change = KeyspaceChange::Create {
                name: KEYSPACE.into(),
                mode: Mode::Strong,
                placement,
                ranges: ranges.clone(),
                options: KeyspaceOptions::default(),
                replication: self.first_replication(),
            };
            if let Host { disk, process: Some(process), .. } = &mut self.hosts[0] {
                let change = ClusterChange::Keyspace(change);
                process.propose(ticket, change, READY_TIMEOUT, disk, &mut self.env);
            }
            if self.run_until(Duration::from_secs(1), all_know) {
                self.storage_id = id(&self.hosts[0]).expect("every node knows the keyspace");
                self.strong_run().clients.keyspace = self.storage_id;
                return;
            }
        }
        self.violations.extend((0..self.hosts.len()).map(|node| Violation::NotReady { node }));
    }

    /// Removes the excluded faults from the schedule, and starts the truncations. A fifth of the
    /// seeds have a few.
    pub(super) fn prepare_strong_faults(&mut self) {
        if self.has_moves() {
            self.env.after(Duration::from_millis(500), Event::MoveRange);
        }
        if self.is_in(StrongScenario::HungDisk)
            || self.is_in(StrongScenario::WideArea)
            || self.is_in(StrongScenario::SlowLeaderDisk)
        {
            return;
        }
        self.schedule
            .retain(|it| !matches!(it.fault, Fault::RestoredDisk(_)) || it.lasts >= DETECTABLE_AGE);
        let has_own_workload = self.is_in(StrongScenario::Redis)
            || self.is_in(StrongScenario::Cache)
            || self.is_in(StrongScenario::Pairs);
        if self.is_in(StrongScenario::Elections)
            || self.is_in(StrongScenario::Pairs)
            || self.is_in(StrongScenario::Delays)
            || has_own_workload && self.config.seed % 3 == 2
            || self.is_in(StrongScenario::VersionFloors) && self.config.seed.is_multiple_of(2)
        {
            let brief = self.schedule.iter_mut();
            for trouble in brief.filter(|it| !matches!(it.fault, Fault::RestoredDisk(_))) {
                trouble.lasts = trouble.lasts.min(BRIEF_FAULT);
            }
        }
        if self.is_in(StrongScenario::Conversions) {
            self.env.after(Duration::from_secs(2), Event::Convert);
        } else if self.is_in(StrongScenario::Truncations)
            || self.config.has_truncations(5) && !has_own_workload
        {
            self.schedule_truncation();
        }
        if self.is_in(StrongScenario::VersionFloors) {
            self.schedule_floor_raise();
        }
        if self.is_in(StrongScenario::Cache) {
            self.env.after(Duration::from_secs(1), Event::ChangeLimit);
        }
        if self.env.strong.is_some_and(|strong| strong.moves_leaders(self.config.seed)) {
            self.env.after(Duration::from_secs(1), Event::MoveLeaders);
        }
    }

    /// Names a random leading centre, or none, and schedules the next.
    pub(super) fn move_leaders(&mut self) {
        if self.env.faults_ended {
            return;
        }
        let hosts = self.hosts.len();
        let random = &mut self.strong_run().random;
        let host = random.index(hosts);
        let centre = [None, Some("dc1"), Some("dc2")][random.index(3)];
        let ticket = random.next();
        let pause = random.millis(200, 3000);
        if self.env.is_up(host) {
            let (process, disk) = self.hosts[host].running();
            let request = LayoutRequest::leading_centre(centre.map(Arc::from));
            process.propose(ticket, ClusterChange::Layout(request), TIMEOUT, disk, &mut self.env);
        }
        self.env.after(pause, Event::MoveLeaders);
    }

    fn schedule_truncation(&mut self) {
        let longest = match self.gc_scenario() {
            _ if self.is_in(StrongScenario::Truncations) => 2500,
            None => 10_000,
            Some(_) => 100_000,
        };
        let pause = self.strong_run().random.millis(100, longest);
        self.env.after(pause, Event::Truncate);
    }

    /// Submits a truncation through a random node, and schedules the next.
    pub(super) fn submit_truncation(&mut self) {
        if self.env.faults_ended {
            return;
        }
        let hosts = self.hosts.len();
        let host = self.strong_run().random.index(hosts);
        self.truncate_through(host);
        self.schedule_truncation();
    }

    /// Submits a truncation through a node, and returns whether it completes in time.
    pub(super) fn truncate_and_wait(&mut self, host: HostIndex) -> bool {
        let ticket = self.truncate_through(host);
        self.run_until(TRUNCATE_TIMEOUT, |world| {
            let (_, completed) = world.strong_run().truncations[&ticket];
            completed.is_some()
        })
    }

    /// Returns the ticket of the truncation.
    fn truncate_through(&mut self, host: HostIndex) -> u64 {
        let now = self.env.now;
        let run = self.strong_run();
        let ticket = run.random.next();
        let keyspace = run.clients.keyspace;
        run.truncations.insert(ticket, (now, None));
        if self.env.is_up(host) {
            let (process, disk) = self.hosts[host].running();
            process.truncate(ticket, keyspace, TRUNCATE_TIMEOUT, disk, &mut self.env);
            self.poll_truncation(host, ticket);
        }
        ticket
    }

    /// Reports a truncation as complete when the server would.
    pub(super) fn poll_truncation(&mut self, host: HostIndex, ticket: u64) {
        let Some(process) = &self.hosts[host].process else { return };
        let version = self.env.agreement.acknowledged(ticket);
        let keyspace = self.strong.as_ref().expect("the keyspace is strong").clients.keyspace;
        let view = process.published_view();
        let is_complete = version.is_some_and(|version| match self.env.sabotage {
            Some(Sabotage::AllPoolsAwaited) => view.quorums_have_catalog(version),
            _ => view.keyspace_has_catalog(keyspace, version),
        });
        let now = self.env.now;
        let (submitted, completed) = self.strong_run().truncations.entry(ticket).or_default();
        if is_complete {
            *completed = Some(now);
        } else if now < *submitted + TRUNCATE_TIMEOUT {
            self.env.coverage.truncation_wait_ms += u64::from(version.is_some());
            self.env.after(Duration::from_millis(1), Event::Truncating { host, ticket });
        }
    }

    /// Points the checks of the disks at the keyspace's newest storage id.
    pub(super) fn follow_truncations(&mut self) {
        let keyspace = self.strong_run().clients.keyspace;
        let newest = self.env.agreement.newest().and_then(|it| it.catalog.storage_id(keyspace));
        self.storage_id = newest.unwrap_or(keyspace);
    }

    /// Draws a layout change for a cluster that began as one node. `members` hold data.
    pub(super) fn change_from_one_node(&mut self, members: &[String]) -> Option<NodeChange> {
        let mut outside: Vec<String> = (0..self.hosts.len()).map(|it| format!("n{it}")).collect();
        outside.retain(|name| !members.contains(name));
        let random = &mut self.strong_run().random;
        let (kind, index) = (random.below(8), random.index(members.len().max(1)));
        match (kind, outside.first()) {
            (0, _) if members.len() > 1 => {
                let names = vec![members[index].as_str().into()];
                Some(NodeChange::Leave { names, is_forced: false })
            }
            (_, Some(name)) if kind < 4 || members.len() < 2 => {
                Some(NodeChange::Add { name: name.as_str().into(), weight: None })
            }
            _ => {
                let factor = if kind < 6 { members.len() } else { 1 + index };
                (factor > 0).then(|| NodeChange::Replicate(self.config.by_centre(factor as u8)))
            }
        }
    }

    /// Checks that garbage is purged, that requests succeed, and that the replicas converge.
    pub(super) fn heal_strong(&mut self) {
        self.run_to(self.env.now + TRUNCATE_TIMEOUT);
        self.follow_truncations();
        if self.is_in(StrongScenario::Cache) {
            self.raise_limit();
        }
        if self.has_moves() {
            self.finish_moves();
        }
        let range_partitions = self.range_partitions();
        if range_partitions.is_some() {
            self.expect_no_intents();
        }
        self.expect_rows_expired();
        self.await_purge();
        if self.config.repairs {
            self.expect_equal_records();
        }
        let (hosts, keys) = (self.hosts.len(), self.config.keys);
        // The garbage collection scenarios have hundreds of keys, each read through one node.
        let readers = if self.gc_scenario().is_some() { 1 } else { hosts };
        let reads: Vec<_> = (0..readers)
            .flat_map(|turn| (0..keys).map(move |key| ((key + turn) % hosts, Final::Read(key))))
            .collect();
        self.expect_success(reads.clone());
        let partitions: Vec<_> = match self.strong_run().clients.placement {
            // One scan goes through all ranges.
            Placement::Range(first) => vec![first],
            _ => self.hash_space().iter().collect(),
        };
        let partitions = partitions.into_iter();
        let scans = partitions.flat_map(|it| (0..hosts).map(move |host| (host, Final::Scan(it))));
        self.expect_success(scans.collect());
        self.expect_success((0..keys).map(|key| (key % hosts, Final::Write(key))).collect());
        self.run_to(self.env.now + QUIET);
        self.expect_equal_records();
        self.expect_nothing_left();
        if self.grows() {
            self.expect_cleared();
        }
        self.expect_success(reads);
        if self.config.uses_redis() {
            self.expect_success(vec![(0, Final::RedisLog)]);
        }
        if self.is_in(StrongScenario::Pairs) {
            self.expect_no_deadlock();
        }
        self.expect_rows_current();
        if let Some(partitions) = range_partitions {
            self.expect_ranges_intact(&partitions);
            self.expect_no_intents();
        }
        if self.is_in(StrongScenario::Cache) {
            self.expect_eviction();
        }
        // Nothing is owed to a node that has left.
        if !self.grows() {
            (0..hosts).for_each(|host| self.env.messages.expect_settled(host));
        }
        // With Redis clients, the nodes run no other procedures.
        if self.is_in(StrongScenario::Cache) && !self.config.uses_redis() {
            self.expect_hot_keys_kept();
        }
    }

    /// Repeats requests until they succeed, and reports those that do not in time.
    pub(super) fn expect_success(&mut self, mut missing: Vec<(HostIndex, Final)>) {
        let Limits { operations, undurable_bytes, .. } = self.config.limits;
        let at_once = (operations / 4).min(undurable_bytes / self.config.max_entry_bytes()).max(1);
        let until = self.env.now + RETRY_TIMEOUT;
        while !missing.is_empty() && self.env.now < until {
            for chunk in core::mem::take(&mut missing).chunks(at_once) {
                let clients = &mut self.strong.as_mut().expect("the keyspace is strong").clients;
                let sessions: Vec<_> = chunk
                    .iter()
                    .map(|(host, what)| clients.ask(*host, *what, TIMEOUT, &mut self.env))
                    .collect();
                self.run_until(RETRY_TIMEOUT, |world| world.strong_run().clients.are_idle());
                let clients = &self.strong_run().clients;
                let failed = chunk.iter().zip(sessions);
                let failed = failed.filter(|(_, it)| clients.has_succeeded(*it) != Some(true));
                missing.extend(failed.map(|(request, _)| *request));
            }
        }
        self.violations.extend(missing.into_iter().map(|(node, what)| match what {
            Final::Read(key) => Violation::Unreadable { node, key },
            Final::RedisLog | Final::Meeting(_) | Final::Access(_) => {
                Violation::Unreadable { node, key: 0 }
            }
            Final::Write(key) => Violation::Unwritable { node, key },
            Final::Scan(PartitionId(partition))
            | Final::Fill(PartitionId(partition))
            | Final::Cut(_, PartitionId(partition))
            | Final::Count(_, PartitionId(partition)) => Violation::Unscannable { node, partition },
        }));
    }

    /// Waits until the replicas of each key have the same record, or none but tombstones.
    fn expect_equal_records(&mut self) {
        let until = self.env.now + CONVERGENCE_TIMEOUT;
        while self.env.now < until && !self.unequal_records().is_empty() {
            self.run_to(self.env.now + Duration::from_secs(1));
        }
        let left = self.unequal_records();
        self.violations.extend(left.into_iter().map(Violation::Divergence));
    }

    pub(super) fn unequal_records(&mut self) -> Vec<Divergence<Arc<str>, HostIndex>> {
        let copies = self.copies().into_iter();
        divergences(copies.map(|(key, host, it)| (key, host, it.filter(|it| it.is_live(0)))))
    }

    /// Adds the truncations that were decided to the history, and checks it.
    pub(super) fn check_strong(&mut self) -> Vec<StrongViolation> {
        let Some(StrongRun { clients, truncations, .. }) = self.strong.take() else {
            return Vec::new();
        };
        let mut history = clients.history;
        let has_rollbacks =
            self.is_in(StrongScenario::Rollbacks) || self.is_in(StrongScenario::RangeRollbacks);
        if self.env.coverage.history_alarms > 0 && !has_rollbacks {
            let account = "a copy was reported, although no majority has lost data".to_owned();
            history.report(StrongViolationKind::WrongHistory, 0, account);
        }
        for account in self.env.messages.violations.drain(..) {
            history.report(StrongViolationKind::WrongMessages, 0, account);
        }
        for (ticket, (at, completed)) in truncations {
            let returned = completed.map(|at| (at, Output::Cleared));
            if returned.is_some() || self.env.agreement.is_decided(ticket) {
                self.env.coverage.truncations += 1;
                history.add_to_all(Entry { returned, ..Entry::background(Command::Clear, at) });
            }
        }
        history.check()
    }
}
