//! Which requests have no quorum, by the consistency levels that their keyspaces use. Health, its
//! metric and the check before a stop all use this rule.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_quorum::{Level, ReplicaSet, Requirement};
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use crate::{Keyspace, Mode, Replica, View};

/// The requests that fail for lack of a quorum, if they name no consistency level.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostQuorums<'a> {
    /// The affected keyspaces, each with the number of its partitions that are affected.
    pub keyspaces: BTreeMap<&'a str, usize>,
    /// The partitions in which the reads of some keyspace fail.
    pub reads: BTreeSet<PartitionId>,
    /// The partitions in which the writes of some keyspace fail.
    pub writes: BTreeSet<PartitionId>,
    /// The replicas of those partitions that do not serve the failing requests.
    pub causes: BTreeSet<NodeId>,
}

impl LostQuorums<'_> {
    /// The number of partitions in which reads or writes fail.
    #[must_use]
    pub fn partitions(&self) -> usize {
        self.reads.union(&self.writes).count()
    }
}

/// What the requests of one kind need if they name no level.
#[derive(Clone, Copy, PartialEq)]
struct Need {
    level: Level,
    min_replicas: u8,
    is_read: bool,
}

impl View {
    /// The default reads and writes that fail without the `absent` members and those that are down.
    ///
    /// `local_quorum` is judged for the clients of each data centre that has a member up, even an
    /// `absent` one. A centre that is down altogether has no clients left to fail.
    #[must_use]
    pub fn lost_quorums(&self, absent: &BTreeSet<NodeId>) -> LostQuorums<'_> {
        let mut lost = LostQuorums::default();
        let Some(layout) = &self.layout else { return lost };
        let members = layout.members().iter().filter_map(|member| self.standing_of(member.id));
        let surviving_centres =
            members.filter(|member| member.up).map(|member| member.centre).collect();
        let judge = Judge { view: self, absent, surviving_centres };
        // Most keyspaces have the same needs.
        let mut judged: Vec<(Need, Vec<PartitionId>)> = Vec::new();
        for keyspace in self.catalog.keyspaces() {
            let storage_id = self.catalog.storage_id(keyspace.id).unwrap_or(keyspace.id);
            let mut affected = BTreeSet::new();
            for need in self.needs(keyspace) {
                let known = judged.iter().position(|(known, _)| *known == need);
                let index = known.unwrap_or_else(|| {
                    let all = layout.all_partitions();
                    judged.push((need, all.filter(|id| !judge.meets(*id, need)).collect()));
                    judged.len() - 1
                });
                let failing = if need.is_read { &mut lost.reads } else { &mut lost.writes };
                let unmet = judged[index].1.iter().copied();
                for partition in unmet.filter(|id| self.catalog.needs_partition(storage_id, *id)) {
                    affected.insert(partition);
                    if failing.insert(partition) {
                        let replicas = self.replicas(partition);
                        let missing = replicas.filter(|replica| !judge.serves(replica, need));
                        lost.causes.extend(missing.map(|replica| replica.id));
                    }
                }
            }
            if !affected.is_empty() {
                lost.keyspaces.insert(&keyspace.name, affected.len());
            }
        }
        lost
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
}

/// Decides for one partition at a time whether a need is met.
struct Judge<'a> {
    view: &'a View,
    absent: &'a BTreeSet<NodeId>,
    surviving_centres: BTreeSet<u8>,
}

impl Judge<'_> {
    fn serves(&self, replica: &Replica, need: Need) -> bool {
        let is_useless = if need.is_read {
            replica.silent && !replica.joins
        } else {
            self.view.is_disk_full(replica.id)
        };
        replica.up && !self.absent.contains(&replica.id) && !is_useless
    }

    /// While a partition moves, both its old and its new replicas must meet the need.
    fn meets(&self, partition: PartitionId, need: Need) -> bool {
        let replicas = self.view.replicas(partition);
        // Nothing is lost while all replicas serve, even if a level asks for more than there are.
        if replicas.clone().all(|replica| self.serves(&replica, need)) {
            return true;
        }
        let old: Vec<Replica> = replicas.clone().filter(|replica| !replica.joins).collect();
        let new: Vec<Replica> = replicas.filter(|replica| !replica.leaves).collect();
        self.is_met_by(&old, need) && self.is_met_by(&new, need)
    }

    fn is_met_by(&self, replicas: &[Replica], need: Need) -> bool {
        let centres: Vec<u8> = replicas.iter().map(|replica| replica.centre).collect();
        let serving: ReplicaSet = (0..replicas.len())
            .filter(|position| self.serves(&replicas[*position], need))
            .collect();
        if serving.len() < need.min_replicas.max(1).into() {
            return false;
        }
        // A replica serves, so at least its own centre is judged.
        let mut with_clients =
            centres.iter().filter(|centre| self.surviving_centres.contains(centre));
        with_clients.all(|local| {
            let requirement = Requirement::resolve(need.level, &centres, *local);
            requirement.is_ok_and(|requirement| requirement.is_met(serving))
        })
    }
}
