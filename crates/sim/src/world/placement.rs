//! The operator and the faults of a keyspace with a placement, and the checks of its conversions.

mod scripts;

use core::time::Duration;

use kvorum_cluster::{Conversion, KeyspaceChange, KeyspaceOptions, Layout, PoolId};
use kvorum_control::ClusterChange;
use kvorum_record::{Record, StoredKey, Version, merge};
use kvorum_ring::{PartitionId, Placement};

use super::heal::QUIET;
use super::{Host, READY_TIMEOUT, World};
use crate::config::placement::{PlacementScenario, draw_placement};
use crate::environment::clock::exact_unix_ms;
use crate::environment::event::{Event, HostIndex};
use crate::environment::network::{HostSet, Weather};
use crate::faults::{Fault, Trouble, draw_cut};
use crate::gc::faults::{Flow, GcFault, GcTrouble, Traffic};
use crate::process::Process;
use crate::random::{Purpose, Random};
use crate::strong::StrongScenario;

const KEYSPACE: &str = "placed";
const SECOND: Duration = Duration::from_secs(1);
/// The time for a conversion without faults. It may wait for hints, whose delivery backs off.
const CONVERSION_TIMEOUT: Duration = Duration::from_secs(120);
/// Lower ids belong to the other schedules.
pub(super) const FIRST_FAULT_ID: u32 = 1_000_000;

pub(super) struct PlacementRun {
    random: Random,
    /// The conversion in the newest cluster state.
    running: Option<Conversion>,
    /// One line for each change of that, for failure messages.
    pub(super) log: Vec<String>,
}

impl PlacementRun {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: Random::stream(seed, Purpose::Placement), running: None, log: Vec::new() }
    }
}

impl World {
    /// Creates the keyspace, and waits until every node knows it.
    pub(super) fn create_placed_keyspace(&mut self, scenario: PlacementScenario) {
        let keyspace = self.config.workload_keyspace();
        let placement = scenario.first_placement(&self.config, &mut self.placement.random);
        self.clients.use_placement(keyspace, placement);
        self.placement.log.push(format!("the keyspace starts with {placement:?}"));
        let change = KeyspaceChange::Create {
            name: KEYSPACE.into(),
            mode: self.config.mode,
            placement,
            ranges: None,
            options: KeyspaceOptions::default(),
            replication: self.first_replication(),
        };
        self.submit_until(&change, |process| process.view().keyspace(keyspace).is_some());
    }

    pub(super) fn run_placement_scenario(&mut self, scenario: PlacementScenario) {
        match scenario {
            PlacementScenario::Ranges => {
                self.schedule_lagging_replicas();
                self.run_fault_phase();
            }
            PlacementScenario::Conversions => {
                self.env.after(3 * SECOND, Event::Convert);
                self.run_fault_phase();
            }
            PlacementScenario::MissedWrites => self.convert_after_missed_writes(),
            PlacementScenario::LateSwitch => self.convert_with_late_switch(),
            PlacementScenario::LateCopies => self.convert_with_late_copies(),
        }
    }

    /// For most of each second, one node gets no writes, hints or read repairs.
    fn schedule_lagging_replicas(&mut self) {
        for second in 0..(self.config.ticks / 1000) as u32 {
            let flow = Flow {
                traffic: Traffic::ReplicaWrites,
                from: HostSet::first(self.hosts.len()),
                to: HostSet::single(self.placement.random.index(self.hosts.len())),
            };
            let trouble = GcTrouble {
                id: FIRST_FAULT_ID + second,
                at: self.env.now + second * SECOND,
                lasts: self.placement.random.millis(500, 999),
                fault: GcFault::Drop(flow),
            };
            if self.config.injects(trouble.id) {
                self.env.queue.push(trouble.at, Event::GcBegins(trouble));
                self.env.queue.push(trouble.at + trouble.lasts, Event::GcEnds(trouble.id));
                self.gc_faults.schedule.push(trouble);
            }
        }
    }

    /// Asks for a random placement, and schedules the next request.
    pub(super) fn submit_conversion(&mut self) {
        let mut placement = draw_placement(self.config.partitions, &mut self.placement.random);
        // The workload of ranges needs transactions over any keys.
        if self.env.strong.is_some_and(|strong| strong.has_ranges) {
            let partition = self.placement.random.below(self.config.partitions.into());
            placement = Placement::Single(PartitionId(partition as u16));
        }
        self.request_placement(placement);
        self.env.after(self.placement.random.millis(500, 12_000), Event::Convert);
    }

    pub(super) fn request_placement(&mut self, placement: Placement) {
        self.submit_anywhere(KeyspaceChange::Convert {
            name: self.keyspace_name().into(),
            placement,
        });
    }

    pub(super) fn keyspace_name(&self) -> &'static str {
        if self.strong.is_some() { super::strong::KEYSPACE } else { KEYSPACE }
    }

    pub(super) fn abort_conversion(&mut self) {
        self.submit_anywhere(KeyspaceChange::AbortConversion { name: self.keyspace_name().into() });
    }

    pub(super) fn submit_anywhere(&mut self, change: KeyspaceChange) {
        let ticket = self.placement.random.next();
        let host = self.placement.random.index(self.hosts.len());
        if let Host { disk, process: Some(process), .. } = &mut self.hosts[host] {
            let change = ClusterChange::Keyspace(change);
            process.propose(ticket, change, 2 * SECOND, disk, &mut self.env);
        }
    }

    /// Repeats a change until it shows on all nodes.
    pub(super) fn submit_until(
        &mut self,
        change: &KeyspaceChange,
        shows: impl Fn(&Process) -> bool,
    ) {
        for _ in 0..READY_TIMEOUT.as_secs() {
            self.submit_anywhere(change.clone());
            if self.run_until(SECOND, |world| world.processes().all(&shows)) {
                return;
            }
        }
        self.env.report_placement(format!("{change:?} did not reach all nodes"));
    }

    pub(super) fn processes(&self) -> impl Iterator<Item = &Process> {
        self.hosts.iter().filter_map(|host| host.process.as_ref())
    }

    /// Observes a decision, before any shard knows it.
    pub(super) fn follow_conversion(&mut self) {
        let Some(state) = self.env.agreement.newest().cloned() else { return };
        let running = state.catalog.conversion().copied();
        if core::mem::replace(&mut self.placement.running, running) == running {
            return;
        }
        let seconds = self.env.now.as_secs_f64();
        self.placement.log.push(format!("conversion at {seconds:>9.6} s  {running:?}"));
        let Some((running, layout)) = running.zip(state.layout.as_ref()) else { return };
        if let Some(run) = &mut self.strong {
            let placement = state.catalog.placement(running.keyspace);
            self.env.coverage.strong_conversions += u64::from(run.clients.placement != placement);
            run.clients.placement = placement;
            if state.catalog.ranges(running.keyspace).is_none() {
                run.clients.ranges = None;
            }
        } else if state.catalog.storage_id(running.keyspace) != Some(self.storage_id)
            && let Some(before) = self.clients.placement.replace(running.placement)
        {
            for name in self.clients.keys().to_vec() {
                self.check_copies(name.as_bytes(), layout, before, running);
            }
            self.storage_id = running.storage_id;
        }
        let is_random = self.config.converts_at_random()
            || self.config.alters_at_random()
            || self.is_in(StrongScenario::Conversions);
        if is_random && !self.env.faults_ended {
            self.disturb_phase(FIRST_FAULT_ID + state.version.number as u32);
        }
    }

    /// Checks that each new replica has exactly the live versions of all old ones together.
    fn check_copies(&mut self, name: &[u8], layout: &Layout, before: Placement, to: Conversion) {
        let key = |id, pool: PoolId, placement: Placement| {
            let part = placement.partition_of(layout.hash_space(), name);
            StoredKey::new(id, pool.counterpart(part, layout.hash_space()), name)
        };
        let old = key(self.storage_id, self.pools.pool, before);
        let new = key(to.storage_id, to.pool, to.placement);
        let sources = self.complete_records(&old);
        // With pruned contexts, a merge depends on its order.
        if sources.len() < layout.holders(old.partition()).len() || self.env.stats.pruned > 0 {
            return;
        }
        let latest_ms = exact_unix_ms(self.env.now + self.config.clocks.max_offset());
        let live = |record: &Option<Record>| -> Vec<Version> {
            record.iter().flat_map(|record| record.live_versions(latest_ms)).collect()
        };
        let wanted = live(&sources.iter().map(|(_, record)| record.clone()).fold(None, merge));
        for (host, copy) in self.complete_records(&new) {
            let floor_ms = self.hosts[host].disk.marks(new.partition()).floor;
            self.env.coverage.copies_below_floor +=
                u64::from(wanted.iter().any(|version| version.dot.time.millis() <= floor_ms));
            if live(&copy) != wanted {
                self.env.report_placement(format!(
                    "the switch finds {new:?} on n{host} as {copy:?}, but {old:?} as {sources:?}"
                ));
            }
        }
    }

    fn complete_records(&mut self, key: &StoredKey) -> Vec<(HostIndex, Option<Record>)> {
        let hosts = self.complete_replicas(key.partition()).into_iter();
        hosts.filter_map(|host| Some((host, self.hosts[host].disk.store.load(key).ok()?))).collect()
    }

    /// Phases are short, so the scheduled faults would rarely begin in one.
    pub(super) fn disturb_phase(&mut self, id: u32) {
        let random = &mut self.placement.random;
        let host = random.index(self.hosts.len());
        // Most records are copied in the first milliseconds.
        let latest_ms = [40, 400][random.index(2)];
        let at = self.env.now + random.millis(0, latest_ms);
        let lasts = random.millis(1, 2000);
        let fault = match random.below(16) {
            0 => return self.env.queue.push(at, Event::AbortConversion),
            1 => Fault::LostDisk(host),
            2 => Fault::Cut(draw_cut(self.hosts.len(), random)),
            3 => Fault::Storm(Weather { drop: 50, repeat: 250, late: 250 }),
            4 => Fault::StuckState(host),
            5..8 => Fault::Crash(HostSet::single(host)),
            _ => return,
        };
        if self.config.injects(id) {
            let trouble = Trouble { id, at, lasts, fault };
            self.env.queue.push(at, Event::Begins(trouble));
            self.env.queue.push(at + lasts, Event::Ends(trouble));
            self.schedule.push(trouble);
        }
    }

    /// Whether a conversion runs, or a node has not heard of its end.
    pub(super) fn is_converting(&self) -> bool {
        self.placement.running.is_some()
            || self.processes().any(|process| process.view().catalog.conversion().is_some())
    }

    /// Waits until all nodes know that no conversion runs. Returns whether they do.
    pub(super) fn await_conversion(&mut self) -> bool {
        // An operator's request may be in flight.
        self.run_to(self.env.now + QUIET);
        let has_ended = self.run_until(CONVERSION_TIMEOUT, |world| !world.is_converting());
        if !has_ended {
            let nodes: Vec<String> = self.processes().map(Process::describe_conversion).collect();
            self.env.report_placement(format!("the conversion is stuck\n  {}", nodes.join("\n  ")));
        }
        has_ended
    }
}
