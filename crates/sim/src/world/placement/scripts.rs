//! Conversions in the situations in which a single rule protects the data.

use core::time::Duration;

use kvorum_cluster::{ConversionPhase, KeyspaceChange};
use kvorum_ring::{PartitionId, Placement};

use super::{CONVERSION_TIMEOUT, KEYSPACE, SECOND};
use crate::environment::network::{Cut, HostSet};
use crate::faults::{Fault, Trouble};
use crate::gc::faults::{Flow, GcFault, GcTrouble, Traffic};
use crate::world::World;

impl World {
    pub(super) fn convert_after_missed_writes(&mut self) {
        let all = HostSet::first(self.hosts.len());
        let replicas = self.hosts[0].running().0.view().replicas(PartitionId(0));
        let replicas: Vec<_> = replicas.map(|replica| self.env.host_of(replica.id)).collect();
        let copier = HostSet::single(replicas[0]);
        let from = replicas.into_iter().fold(HostSet::EMPTY, HostSet::with);
        let fault = Fault::Cut(Cut { from, to: all.without(from), both_ways: true, reset: true });
        let cut = Trouble { id: 0, at: self.env.now, lasts: Duration::ZERO, fault };

        let writes = self.obstruct(GcFault::Drop, Traffic::ReplicaWrites, copier);
        let hints = self.obstruct(GcFault::Drop, Traffic::Hints, all);
        let pulls = self.obstruct(GcFault::Drop, Traffic::Pulls, all);
        self.begin(cut);
        self.run_clients();
        self.end(cut);
        self.end_gc_fault(writes);

        self.convert(Placement::Tag);
        self.run_to(self.env.now + 5 * SECOND);
        self.end_gc_fault(hints);
        self.await_conversion();
        self.end_gc_fault(pulls);
    }

    pub(super) fn convert_with_late_switch(&mut self) {
        self.clients.start(&mut self.env);
        self.run_to(self.env.now + SECOND);
        self.convert(Placement::Single(PartitionId(0)));
        self.await_phase(ConversionPhase::Copying, self.hosts.len());
        let late = self.placement.random.index(self.hosts.len());
        self.hosts[late].disk.state_saves_fail = true;
        self.await_phase(ConversionPhase::Switching, 1);
        self.run_to(self.env.now + 3 * SECOND);
        self.hosts[late].disk.state_saves_fail = false;
        self.await_conversion();
    }

    pub(super) fn convert_with_late_copies(&mut self) {
        self.run_clients();
        let all = HostSet::first(self.hosts.len());
        let writes = self.obstruct(GcFault::Delay, Traffic::ReplicaWrites, all);
        self.convert(Placement::Tag);
        self.await_phase(ConversionPhase::Copying, self.hosts.len());
        self.run_to(self.env.now + SECOND);
        let copies = self.remove_gc_fault(writes);
        self.await_conversion();

        self.run_clients();
        self.await_purge();
        for copy in copies {
            self.env.after(Duration::ZERO, copy);
        }
    }

    /// Runs the workload for a second, and lets its requests end.
    pub(in crate::world) fn run_clients(&mut self) {
        self.clients.start(&mut self.env);
        self.run_to(self.env.now + SECOND);
        self.clients.stop();
        self.run_to(self.env.now + 2 * SECOND);
    }

    /// Starts a fault of some traffic to these hosts, and returns its id.
    fn obstruct(&mut self, fault: fn(Flow) -> GcFault, traffic: Traffic, to: HostSet) -> u32 {
        let id = traffic as u32;
        let fault = fault(Flow { traffic, from: HostSet::first(self.hosts.len()), to });
        self.begin_gc_fault(GcTrouble { id, at: self.env.now, lasts: Duration::ZERO, fault });
        id
    }

    fn convert(&mut self, placement: Placement) {
        let change = KeyspaceChange::Convert { name: KEYSPACE.into(), placement };
        self.submit_until(&change, |process| process.view().catalog.conversion().is_some());
    }

    /// Waits until this many nodes are in a phase.
    fn await_phase(&mut self, phase: ConversionPhase, nodes: usize) {
        let is_reached = self.run_until(CONVERSION_TIMEOUT, |world| {
            let known = world.processes().filter_map(|process| process.view().catalog.conversion());
            known.filter(|running| running.phase == phase).count() >= nodes
        });
        if !is_reached {
            self.env.report_placement(format!("fewer than {nodes} nodes have reached {phase:?}"));
        }
    }
}
