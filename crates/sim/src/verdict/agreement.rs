//! What nodes agree on, watched from outside: each version must have one content, and what an
//! operator was told to be done must stay done. It also says which disk may lose its votes.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_node::control::ChangeOutcome;
use kvorum_node::{ChangeId, Cluster, ClusterVersion};

use crate::environment::event::HostIndex;

#[derive(Debug, Default)]
pub(crate) struct Agreement {
    /// The states that nodes took for decided.
    states: BTreeMap<ClusterVersion, Arc<Cluster>>,
    /// The versions that had more than one content.
    split: BTreeSet<ClusterVersion>,
    /// The changes that operators were told to be made, and the version that each was made in.
    made: Vec<(ChangeId, u64)>,
    /// How many were answered otherwise.
    pub(crate) refused: u64,
    /// By their tickets, the unanswered changes that may give up a host, and until when.
    pub(crate) giving_up: BTreeMap<u64, (HostIndex, Duration)>,
}

impl Agreement {
    /// A node keeps this state. Whether it is the first to.
    pub(crate) fn adopted(&mut self, cluster: &Arc<Cluster>) -> bool {
        let is_first = !self.states.contains_key(&cluster.version);
        let known = self.states.entry(cluster.version).or_insert_with(|| Arc::clone(cluster));
        if !Arc::ptr_eq(known, cluster) && known != cluster {
            self.split.insert(cluster.version);
        }
        is_first
    }

    /// An operator is answered.
    pub(crate) fn answered(&mut self, id: ChangeId, outcome: &ChangeOutcome) {
        self.giving_up.remove(&id.ticket);
        match outcome {
            Ok(changed) => self.made.push((id, changed.version)),
            Err(_) => self.refused += 1,
        }
    }

    pub(crate) fn newest(&self) -> Option<&Arc<Cluster>> {
        self.states.values().next_back()
    }

    /// Each state that was decided, behind the one that it has followed.
    pub(crate) fn steps(&self) -> impl Iterator<Item = (&Arc<Cluster>, &Arc<Cluster>)> {
        self.states
            .values()
            .filter_map(|state| Some((state, self.states.get(&state.version.next())?)))
    }

    /// How many changes were made.
    pub(crate) fn made(&self) -> u64 {
        self.made.len() as u64
    }

    /// What must not have happened, in words.
    pub(crate) fn wrong(&self) -> Vec<String> {
        let split = self.split.iter().map(|version| format!("{version:?} has two contents"));
        let Some(newest) = self.newest() else { return split.collect() };
        let lost = self.made.iter().filter(|(id, version)| {
            // What changed nothing made no version, and is not remembered.
            let mut states = self.states.values().filter(|state| state.version.number == *version);
            states.any(|state| state.changes.contains(id)) && !newest.changes.contains(id)
        });
        let lost = lost.map(|(id, version)| {
            format!(
                "{id:?} was answered as made in version {version}, and {:?} lacks it",
                newest.version
            )
        });
        split.chain(lost).collect()
    }
}
