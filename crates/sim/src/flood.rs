//! Saturated runs: their configuration, and the state of the flood of reads that overloads them.
//!
//! `process::flood` sends the reads, and `world::heal::background` checks that background work
//! finishes meanwhile. The reads are not part of the history: their keys are never written.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_cluster::DEFAULT_KEYSPACE;
use kvorum_node::Limits;
use kvorum_record::StoredKey;
use kvorum_ring::{PartitionId, Partitions, Placement};

use crate::config::SimConfig;
use crate::config::placement::PlacementScenario;
use crate::environment::event::HostIndex;
use crate::strong::StrongScenario;

/// The limit on operations of each shard. It is small, so that few events reach it.
const OPERATIONS: usize = 8;
const KEY_PREFIX: &str = "flood-";

#[derive(Debug, Default)]
pub(crate) struct Flood {
    pub(crate) is_on: bool,
    /// One key for each partition.
    keys: Vec<Bytes>,
    /// The number of reads sent.
    pub(crate) reads: u64,
    /// The number of those that were rejected as overload.
    pub(crate) rejections: u64,
    /// The bulk reads that have not succeeded yet, by their node and partition.
    pub(crate) missing_bulk_reads: BTreeSet<(HostIndex, PartitionId)>,
}

impl Flood {
    pub(crate) fn start(&mut self, partitions: Partitions) {
        let key_in = |partition| {
            let mut keys = (0u64..).map(|number| Bytes::from(format!("{KEY_PREFIX}{number}")));
            keys.find(|key| Placement::Key.partition_of(partitions, key) == partition)
                .expect("every partition has keys")
        };
        self.keys = partitions.iter().map(key_in).collect();
        self.is_on = true;
    }

    pub(crate) fn key(&self, partition: PartitionId) -> Bytes {
        self.keys[usize::from(partition.0)].clone()
    }

    /// Whether a key belongs to the flood.
    pub(crate) fn has_key(&self, key: &StoredKey) -> bool {
        self.is_on
            && key.keyspace() == DEFAULT_KEYSPACE
            && key.key().starts_with(KEY_PREFIX.as_bytes())
    }
}

impl SimConfig {
    /// Keeps every shard at its limit on operations, from the first fault until all background work
    /// has finished, which must happen in bounded time. Call this after choosing the scenarios.
    ///
    /// # Panics
    /// If the run does not [allow it](Self::allows_saturation).
    #[must_use]
    pub fn with_saturation(self) -> Self {
        assert!(self.allows_saturation(), "a script cannot be saturated; choose another scenario");
        Self { saturates: true, limits: Limits { operations: OPERATIONS, ..self.limits }, ..self }
    }

    /// Whether the run has a phase of random faults. A script needs its requests to succeed.
    #[must_use]
    pub fn allows_saturation(&self) -> bool {
        let has_strong_script = self.strong.is_some_and(|strong| {
            use StrongScenario::{RangeRollbacks, Rollbacks};
            strong.script.is_some() || matches!(strong.scenario, Some(Rollbacks | RangeRollbacks))
        });
        let has_placement_script = !matches!(
            self.placement,
            None | Some(PlacementScenario::Ranges | PlacementScenario::Conversions)
        );
        let is_staged = self.scenario.is_some_and(crate::Scenario::is_staged);
        !has_strong_script && !has_placement_script && !is_staged
    }
}
