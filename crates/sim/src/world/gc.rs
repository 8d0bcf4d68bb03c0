//! Executes the faults that are specific to garbage collection. Unlike the network's faults, they
//! select messages by their content.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_ring::PartitionId;

use super::{Host, World};
use crate::environment::event::{Event, HostIndex, Local, Route};
use crate::environment::network::HostSet;
use crate::faults::{Fault, Trouble};
use crate::gc::GcScenario;
use crate::gc::faults::{Flow, GcFault, GcTrouble, Schedule, Traffic};
use crate::random::{Purpose, Random};
use crate::verdict::Violation;

/// The timeout of the truncation.
const TRUNCATE_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of those faults.
pub(super) struct GcFaults {
    random: Random,
    pub(super) schedule: Vec<GcTrouble>,
    /// The active faults by id, each with the events that it holds back.
    active: BTreeMap<u32, (GcFault, Vec<Event>)>,
}

impl GcFaults {
    pub(super) fn new(seed: u64) -> Self {
        let random = Random::stream(seed, Purpose::GcNetwork);
        Self { random, schedule: Vec::new(), active: BTreeMap::new() }
    }
}

impl World {
    pub(super) fn gc_scenario(&self) -> Option<GcScenario> {
        self.env.gc?.scenario
    }

    /// By default in a third of the runs, truncates the keyspace before the workload starts, so
    /// that its keys are stored under another id than its own.
    pub(super) fn truncate_keyspace(&mut self) {
        if self.gc_scenario().is_none() || !self.config.has_truncations(3) {
            return;
        }
        let keyspace = self.config.keyspace();
        let storage_id = |host: &Host| host.process.as_ref()?.view().catalog.storage_id(keyspace);
        let is_truncated = |world: &mut Self| {
            let first = storage_id(&world.hosts[0]).filter(|id| *id != keyspace);
            first.is_some() && world.hosts.iter().all(|host| storage_id(host) == first)
        };
        // Retry, because saving the cluster state may fail.
        for ticket in 100..110 {
            let (process, disk) = self.hosts[0].running();
            process.truncate(ticket, keyspace, TRUNCATE_TIMEOUT, disk, &mut self.env);
            if self.run_until(2 * TRUNCATE_TIMEOUT, is_truncated) {
                self.storage_id = storage_id(&self.hosts[0]).expect("the keyspace exists");
                return;
            }
        }
        self.violations.extend((0..self.hosts.len()).map(|node| Violation::NotReady { node }));
    }

    /// Schedules the scenario's specific faults, and adds its other faults to the schedule.
    pub(super) fn schedule_gc_faults(&mut self, until: Duration) {
        let Some(scenario) = self.gc_scenario() else { return };
        let Schedule { general, specific } =
            Schedule::new(scenario, &self.config, self.env.now, until);
        self.schedule.extend(general);
        for trouble in &specific {
            self.env.queue.push(trouble.at, Event::GcBegins(*trouble));
            self.env.queue.push(until.min(trouble.at + trouble.lasts), Event::GcEnds(trouble.id));
        }
        self.gc_faults.schedule = specific;
    }

    pub(super) fn begin_gc_fault(&mut self, GcTrouble { id, fault, .. }: GcTrouble) {
        self.env.trace.record(self.env.now, format_args!("{fault:?} begins"));
        self.gc_faults.active.insert(id, (fault, Vec::new()));
    }

    pub(super) fn end_gc_fault(&mut self, id: u32) {
        for event in self.remove_gc_fault(id) {
            self.release_event(event);
        }
    }

    /// Ends a fault, and returns the events that it has held back.
    pub(super) fn remove_gc_fault(&mut self, id: u32) -> Vec<Event> {
        let Some((fault, held)) = self.gc_faults.active.remove(&id) else { return Vec::new() };
        self.env.trace.record(self.env.now, format_args!("{fault:?} ends"));
        held
    }

    /// Applies the active faults to an event. Returns the event if it happens now.
    pub(super) fn intercept(&mut self, event: Event) -> Option<Event> {
        if self.gc_faults.active.is_empty() {
            return Some(event);
        }
        for (fault, held) in self.gc_faults.active.values_mut() {
            match (*fault, &event) {
                (GcFault::Drop(flow), _) if carries(flow, &event) => {
                    self.env.stats.dropped += 1;
                    return None;
                }
                (GcFault::Delay(flow), _) if carries(flow, &event) => {}
                (GcFault::StalledLog(stalled), Event::Local { host, local, .. })
                    if stalled == *host && matches!(local, Local::LogFlushed) => {}
                _ => continue,
            }
            held.push(event);
            return None;
        }
        if let Event::Peer { route, lane, packet, .. } = &event
            && Traffic::Checkpoints.includes(*lane, packet)
            && let Some(partition) = packet.first().partition
        {
            self.release_into_checkpoint(route.to.0, partition);
            return self.disturb_checkpoint(*route, event);
        }
        Some(event)
    }

    /// Releases some of the delayed writes that the checkpoint in progress on `host` covers.
    fn release_into_checkpoint(&mut self, host: HostIndex, partition: PartitionId) {
        if !self.env.is_up(host) {
            return;
        }
        let closed_ms = self.hosts[host].disk.marks(partition).closed;
        let GcFaults { random, active, .. } = &mut self.gc_faults;
        let mut is_released = |event: &mut Event| {
            let Event::Peer { route, packet, .. } = event else { return false };
            let is_covered = packet
                .parts
                .iter()
                .any(|part| part.writes_to(partition) && part.time_ms() <= closed_ms);
            route.to.0 == host && is_covered && random.permille(300)
        };
        let mut released = Vec::new();
        for (_, held) in active.values_mut() {
            released.extend(held.extract_if(.., &mut is_released));
        }
        for event in released {
            self.release_event(event);
        }
    }

    /// Delivers an event that was held back, even if its sender or receiver has restarted.
    fn release_event(&mut self, mut event: Event) {
        if let Event::Peer { route, .. } = &mut event {
            *route = self.env.route(route.from.0, route.to.0);
        }
        let delay = self.gc_faults.random.micros(0, 3000);
        self.env.after(delay, Event::Released(Box::new(event)));
    }

    fn disturb_checkpoint(&mut self, route: Route, event: Event) -> Option<Event> {
        let GcFaults { random, active, .. } = &mut self.gc_faults;
        if !active.values().any(|(fault, _)| matches!(fault, GcFault::DisturbedCheckpoints)) {
            return Some(event);
        }
        match random.below(100) {
            0..4 => return None,
            4..8 => {
                // The copy arrives during a later checkpoint.
                if let Event::Peer { route, from, lane, sent, ref packet } = event {
                    let copy = Event::Peer { route, from, lane, sent, packet: packet.clone() };
                    self.env.after(random.millis(1, 12_000), Event::Released(Box::new(copy)));
                }
            }
            8 => {
                let host = if random.permille(500) { route.from.0 } else { route.to.0 };
                let fault = match random.permille(250) {
                    true => Fault::LostDisk(host),
                    false => Fault::Crash(HostSet::single(host)),
                };
                // Avoid the ids of scheduled faults.
                let id = random.next() as u32 | 1 << 31;
                let (delay, lasts) = (random.micros(0, 5000), random.millis(1, 1000));
                let trouble = Trouble { id, at: self.env.now + delay, lasts, fault };
                self.env.coverage.crashes_in_checkpoints += 1;
                self.env.after(delay, Event::Begins(trouble));
                self.env.after(delay + lasts, Event::Ends(trouble));
            }
            _ => {}
        }
        Some(event)
    }
}

fn carries(flow: Flow, event: &Event) -> bool {
    let Event::Peer { route, lane, packet, .. } = event else { return false };
    flow.from.contains(route.from.0)
        && flow.to.contains(route.to.0)
        && flow.traffic.includes(*lane, packet)
}
