//! Random fault injection, including outages and crashes of nodes.

use kvorum_vclock::Timestamp;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

use super::super::super::*;
use super::world::{Call, World};

/// A seeded generator.
pub(super) struct Random(SplitMix64);

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    pub(super) fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    pub(super) fn below(&mut self, n: usize) -> usize {
        (self.next() % n as u64) as usize
    }

    pub(super) fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }
}

/// The faults enabled in a run.
#[derive(Clone, Copy, Default)]
pub(super) struct Faults {
    pub(super) loss: bool,
    pub(super) repetition: bool,
    /// Up to two nodes are temporarily unreachable. A fifth node is added as a second fallback.
    pub(super) absence: bool,
    /// Some of the unreachable nodes crash.
    pub(super) crashes: bool,
}

impl World {
    /// Makes a random node unreachable, or brings it back.
    pub(super) fn toggle_outage(&mut self) {
        let node = self.random.below(self.nodes.len());
        if self.nodes[node].is_down {
            self.nodes[node].is_down = false;
        } else if self.nodes.iter().filter(|node| node.is_down).count() < 2 {
            self.nodes[node].is_down = true;
            if self.faults.crashes && self.random.one_in(2) {
                self.crash(node);
            }
        }
    }

    /// Restarts a node with only its durable data.
    fn crash(&mut self, node: usize) {
        let some = self.random.below(self.nodes[node].log.len() + 1);
        self.store(node, some);
        let floor = Timestamp::from_parts(self.now(node).unix_ms + 1000, 0);
        let view_spec = self.nodes[node].view_spec.clone();
        self.nodes[node].shard = self.process(&view_spec, floor);
        self.nodes[node].log.clear();
        self.nodes[node].loads.clear();
        self.nodes[node].scans.clear();
        let lost = |call: &&mut Call| call.node == node && call.completed.is_none();
        self.calls.iter_mut().filter(lost).for_each(|call| call.is_lost = true);
        self.handle(node, ShardInput::Started);
    }

    /// Updates a node's view of which nodes are reachable.
    pub(super) fn look(&mut self, node: usize) {
        let away = (1..).zip(&self.nodes).filter(|(_, node)| node.is_down).map(|(id, _)| id);
        let down: Vec<u64> = away.filter(|id| *id != node as u64 + 1).collect();
        let view_spec = &mut self.nodes[node].view_spec;
        if view_spec.down != down {
            view_spec.down = down;
            let view = view_spec.view();
            self.handle(node, ShardInput::View(view));
        }
    }
}
