//! The operator who changes the replicas of keyspaces, and the checks of the disks afterwards.

mod departure;
mod neighbours;
mod scripts;

use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::{Catalog, KeyspaceChange, Layout, OwnReplication, PoolId, Relocation};
use kvorum_record::{KeyRange, StoredKey};

use super::heal::QUIET;
use super::placement::FIRST_FAULT_ID;
use super::{Host, World};
use crate::config::pools::{Factors, PoolConfig, PoolScenario, replication_of};
use crate::environment::event::{Event, HostIndex};
use crate::environment::network::HostSet;
use crate::faults::{Fault, Trouble};
use crate::process::Process;
use crate::random::{Purpose, Random};

/// The interval between the operator's turns.
const TURN_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between searches of the disks, which also follow the end of each relocation.
const AUDIT_INTERVAL: Duration = Duration::from_secs(2);
/// The time for a change of replicas without faults. It may wait for hints, whose delivery backs
/// off.
const ALTER_TIMEOUT: Duration = Duration::from_secs(180);
/// The time for both passes that delete retired storage ids, and for a replica that has missed the
/// trimming of a log to be repaired.
const DELETION_TIMEOUT: Duration = Duration::from_secs(90);
/// The faults of conversions and relocations have the ids below.
const FIRST_OUTAGE_ID: u32 = 2 * FIRST_FAULT_ID;

pub(super) struct PoolRun {
    random: Random,
    /// The pool of the clients' keyspace in the newest cluster state.
    pub(super) pool: PoolId,
    /// That keyspace's relocation in the same state.
    relocation: Option<Relocation>,
    departure: Option<departure::Pass>,
    turns: u32,
    next_alter_at: Duration,
    next_audit_at: Duration,
    has_ended: bool,
}

impl PoolRun {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: Random::stream(seed, Purpose::Pools),
            pool: PoolId::SHARED,
            relocation: None,
            departure: None,
            turns: 0,
            next_alter_at: Duration::ZERO,
            next_audit_at: Duration::ZERO,
            has_ended: false,
        }
    }
}

impl World {
    /// The replicas with which the clients' keyspace is created.
    pub(super) fn first_replication(&self) -> Option<OwnReplication> {
        self.config.pools?.first_replication()
    }

    pub(super) fn run_pool_scenario(&mut self, pools: PoolConfig) {
        self.follow_pools();
        // The partitions that the creation named have become their counterparts in the pool.
        if let Some(state) = self.env.agreement.newest() {
            let keyspace = self.config.workload_keyspace();
            match &mut self.strong {
                Some(run) => run.clients.ranges = state.catalog.ranges(keyspace).cloned(),
                None => self.clients.placement = Some(state.catalog.placement(keyspace)),
            }
        }
        self.env.after(TURN_INTERVAL, Event::PoolOperator);
        match pools.scenario {
            PoolScenario::Alters => {
                self.pools.next_alter_at = self.env.now + self.pools.random.millis(1000, 5000);
                if self.config.converts_at_random() {
                    self.env.after(self.pools.random.millis(2000, 20_000), Event::Convert);
                }
                self.run_fault_phase();
            }
            PoolScenario::CentreDown => self.write_while_centre_is_down(),
            PoolScenario::DeadPool => self.truncate_beside_dead_pool(),
        }
    }

    /// Does what is due, and schedules the next turn.
    pub(super) fn run_pool_operator(&mut self) {
        let Some(pools) = self.config.pools.filter(|_| !self.pools.has_ended) else { return };
        self.pools.turns += 1;
        if self.config.alters_at_random() && !self.env.faults_ended {
            if self.env.now >= self.pools.next_alter_at {
                let factors = pools.draw_factors(&mut self.pools.random);
                self.submit_anywhere(self.alter(factors));
                self.pools.next_alter_at = self.env.now + self.pools.random.millis(500, 9000);
            }
            if self.pools.random.permille(50) {
                self.change_neighbour(pools);
            }
            if self.pools.random.permille(4) {
                self.schedule_centre_outage();
            }
            self.write_to_neighbour();
        }
        self.advance_departure();
        if self.env.now >= self.pools.next_audit_at {
            self.pools.next_audit_at = self.env.now + AUDIT_INTERVAL;
            self.audit_residency();
        }
        self.env.after(TURN_INTERVAL, Event::PoolOperator);
    }

    /// Observes a decision, before any shard knows it.
    pub(super) fn follow_pools(&mut self) {
        let newest = self.env.agreement.newest().filter(|_| self.config.pools.is_some());
        let Some(state) = newest.cloned() else { return };
        let keyspace = self.config.workload_keyspace();
        let pool = state.catalog.pool(keyspace);
        self.pools.pool = pool;
        if let Some(run) = &mut self.strong {
            run.clients.pool = pool;
            run.clients.placement = state.catalog.placement(keyspace);
        }
        let relocation = state.catalog.relocation(keyspace);
        let before = core::mem::replace(&mut self.pools.relocation, relocation);
        let Some(layout) = state.layout.as_ref().filter(|_| before != relocation) else { return };
        self.placement.log.push(format!(
            "relocation at {:>9.6} s  {relocation:?}, pool {pool} with {}",
            self.env.now.as_secs_f64(),
            layout.pools().replication(pool)
        ));
        let is_calm = self.env.faults_ended;
        let coverage = &mut self.env.coverage;
        match (before, relocation) {
            (_, None) => {
                coverage.alters_ended_under_faults += u64::from(!is_calm);
                return self.audit_residency();
            }
            (None, Some(first)) if first.awaits_ranges => coverage.alters_by_range_moves += 1,
            (None, Some(first)) if first.former_storage_id.is_some() => {
                coverage.alters_by_conversion += 1;
            }
            _ => coverage.alters_by_replica_moves += u64::from(layout.is_pool_moving(pool)),
        }
        // The phases of a conversion get their own faults.
        if self.config.alters_at_random() && !is_calm && state.catalog.conversion().is_none() {
            self.disturb_phase(FIRST_FAULT_ID + state.version.number as u32);
        }
    }

    /// Waits until all nodes know that every change of replicas has finished. Returns whether they
    /// do.
    pub(super) fn await_alters(&mut self) -> bool {
        let is_settled = |catalog: &Catalog, layout: Option<&Layout>| {
            catalog.conversion().is_none()
                && catalog.relocations().next().is_none()
                && layout.is_some_and(|layout| !layout.is_moving())
        };
        let has_finished = self.run_until(ALTER_TIMEOUT, |world| {
            let newest = world.env.agreement.newest();
            let mut views = world.processes().map(Process::view);
            newest.is_some_and(|state| is_settled(&state.catalog, state.layout.as_deref()))
                && views.all(|view| is_settled(&view.catalog, view.layout.as_deref()))
        });
        if !has_finished {
            let nodes: Vec<String> = self.processes().map(Process::describe_relocations).collect();
            self.fail_stage("relocation", &format!("an alter is stuck\n  {}", nodes.join("\n  ")));
        }
        has_finished
    }

    /// Whether a check of pools has failed, so that healing could add nothing.
    pub(super) fn has_pool_violation(&self) -> bool {
        self.env.residency.as_ref().is_some_and(|residency| !residency.violations.is_empty())
    }

    /// Checks that no forbidden copy is left under any storage id, and collects the violations.
    pub(super) fn finish_pool_checks(&mut self) {
        self.pools.has_ended = true;
        let has_failed = self.has_pool_violation() || !self.violations.is_empty();
        if let Some(residency) = self.env.residency.as_mut().filter(|_| !has_failed) {
            residency.include_lingering_copies();
            let until = self.env.now + DELETION_TIMEOUT;
            while self.env.now < until && !self.forbidden_records().is_empty() {
                self.run_to(self.env.now + QUIET);
            }
            self.audit_residency();
        }
        if let Some(residency) = &mut self.env.residency {
            self.violations.splice(0..0, residency.violations.drain(..));
        }
    }

    /// The request that gives the clients' keyspace these replicas.
    fn alter(&self, factors: Factors) -> KeyspaceChange {
        KeyspaceChange::Replicate {
            name: self.keyspace_name().into(),
            replication: replication_of(factors),
            may_reject_writes: true,
        }
    }

    fn hosts_in_centre(&self, centre: usize) -> HostSet {
        let hosts = (centre..self.hosts.len()).step_by(self.config.centres);
        hosts.fold(HostSet::EMPTY, HostSet::with)
    }

    fn schedule_centre_outage(&mut self) {
        let centre = self.pools.random.index(self.config.centres);
        let trouble = Trouble {
            id: FIRST_OUTAGE_ID + self.pools.turns,
            at: self.env.now,
            lasts: self.pools.random.millis(500, 4000),
            fault: Fault::Crash(self.hosts_in_centre(centre)),
        };
        if self.config.injects(trouble.id) {
            self.env.queue.push(trouble.at, Event::Begins(trouble));
            self.env.queue.push(trouble.at + trouble.lasts, Event::Ends(trouble));
            self.schedule.push(trouble);
        }
    }

    fn audit_residency(&mut self) {
        for (host, key) in self.forbidden_records() {
            let residency = self.env.residency.as_mut().expect("it has found the record");
            residency.report(self.env.now, host, "still has", &key);
        }
    }

    /// The records that running hosts store, but must not. Read errors are reported elsewhere.
    fn forbidden_records(&mut self) -> Vec<(HostIndex, StoredKey)> {
        let mut found = Vec::new();
        let Some(residency) = &self.env.residency else { return found };
        let everything = KeyRange { start: Bytes::new(), after_start: false, end: None };
        for (host, Host { disk, process, .. }) in self.hosts.iter_mut().enumerate() {
            if process.is_none() {
                continue;
            }
            for (key, record) in disk.store.scan(&everything, u32::MAX).unwrap_or_default().rows {
                if residency.forbids(host, &key, &record) {
                    found.push((host, key));
                }
            }
        }
        found
    }
}
