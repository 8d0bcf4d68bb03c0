//! Which keyspaces would lose a quorum without some members.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_quorum::{Level, ReplicaSet, Requirement};
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use crate::{Keyspace, Mode, Replica, View};

/// What the requests of one kind need if they name no level.
#[derive(Clone, Copy, PartialEq)]
struct Need {
    level: Level,
    min_replicas: u8,
    is_read: bool,
}

impl View {
    /// The keyspaces whose default reads or writes would fail without the `absent` members and
    /// those that are down, each with the number of its partitions that are affected.
    #[must_use]
    pub fn keyspaces_without_quorum(&self, absent: &BTreeSet<NodeId>) -> BTreeMap<&str, usize> {
        let Some(layout) = &self.layout else { return BTreeMap::new() };
        // Most keyspaces have the same needs.
        let mut judged: Vec<(Need, Vec<PartitionId>)> = Vec::new();
        let mut affected = BTreeMap::new();
        for keyspace in self.catalog.keyspaces() {
            let storage_id = self.catalog.storage_id(keyspace.id).unwrap_or(keyspace.id);
            let mut partitions = BTreeSet::new();
            for need in self.needs(keyspace) {
                let known = judged.iter().position(|(known, _)| *known == need);
                let index = known.unwrap_or_else(|| {
                    let all = layout.partitions().iter();
                    judged.push((need, all.filter(|id| !self.meets(*id, need, absent)).collect()));
                    judged.len() - 1
                });
                let unmet = judged[index].1.iter().copied();
                partitions.extend(unmet.filter(|id| self.catalog.uses_partition(storage_id, *id)));
            }
            if !partitions.is_empty() {
                affected.insert(&*keyspace.name, partitions.len());
            }
        }
        affected
    }

    fn needs(&self, keyspace: &Keyspace) -> [Need; 2] {
        let level = |own: Option<Level>| match keyspace.mode {
            Mode::Strong => Level::Quorum,
            Mode::Lww | Mode::Causal => own.unwrap_or_else(|| self.default_level()),
        };
        let settings = &keyspace.settings;
        [
            Need { level: level(settings.read), min_replicas: settings.min_read, is_read: true },
            Need { level: level(settings.write), min_replicas: settings.min_write, is_read: false },
        ]
    }

    /// While a partition moves, both its old and its new replicas must meet the need.
    fn meets(&self, partition: PartitionId, need: Need, absent: &BTreeSet<NodeId>) -> bool {
        let serves = |replica: &Replica| {
            let is_useless = if need.is_read {
                replica.silent && !replica.joins
            } else {
                self.conditions.full_disks.contains(&replica.id)
            };
            replica.up && !absent.contains(&replica.id) && !is_useless
        };
        let old = self.replicas(partition).filter(|replica| !replica.joins).collect();
        let new = self.replicas(partition).filter(|replica| !replica.leaves).collect();
        [old, new].into_iter().all(|replicas: Vec<Replica>| {
            let centres: Vec<u8> = replicas.iter().map(|replica| replica.centre).collect();
            let serving: ReplicaSet =
                (0..replicas.len()).filter(|position| serves(&replicas[*position])).collect();
            // `local_quorum` must work for the clients of every data centre.
            let is_met_from = |local: &u8| {
                let requirement = Requirement::resolve(need.level, &centres, *local);
                requirement.is_ok_and(|requirement| requirement.is_met(serving))
            };
            serving.len() >= need.min_replicas.into() && centres.iter().all(is_met_from)
        })
    }
}
