//! Monitors consensus from outside: each version of the cluster state must have a single value, and
//! an acknowledged change must never be lost.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_cluster::{ChangeId, Cluster, ClusterVersion};
use kvorum_control::ChangeOutcome;

use crate::environment::event::HostIndex;

#[derive(Debug, Default)]
pub(crate) struct Agreement {
    /// The states that nodes considered decided.
    states: BTreeMap<ClusterVersion, Arc<Cluster>>,
    /// The versions that had more than one value.
    split: BTreeSet<ClusterVersion>,
    /// The acknowledged changes, each with the version that made it.
    made: Vec<(ChangeId, u64)>,
    /// The number of changes that returned an error.
    pub(crate) refused: u64,
    /// Pending changes that may remove a host, by ticket, with the host and a deadline.
    pub(crate) pending_removals: BTreeMap<u64, (HostIndex, Duration)>,
}

impl Agreement {
    /// Records that a node adopted this state. Returns whether it is the first to do so.
    pub(crate) fn adopted(&mut self, cluster: &Arc<Cluster>) -> bool {
        let is_first = !self.states.contains_key(&cluster.version);
        let known = self.states.entry(cluster.version).or_insert_with(|| Arc::clone(cluster));
        if !Arc::ptr_eq(known, cluster) && known != cluster {
            self.split.insert(cluster.version);
        }
        is_first
    }

    /// Records the response to an operator's change.
    pub(crate) fn on_change_outcome(&mut self, id: ChangeId, outcome: &ChangeOutcome) {
        self.pending_removals.remove(&id.ticket);
        match outcome {
            Ok(changed) => self.made.push((id, changed.version)),
            Err(_) => self.refused += 1,
        }
    }

    pub(crate) fn newest(&self) -> Option<&Arc<Cluster>> {
        self.states.values().next_back()
    }

    /// The version that the change with this ticket was acknowledged in.
    pub(crate) fn acknowledged(&self, ticket: u64) -> Option<u64> {
        self.made.iter().find(|(id, _)| id.ticket == ticket).map(|(_, version)| *version)
    }

    /// Whether a decided state contains the change with this ticket.
    pub(crate) fn is_decided(&self, ticket: u64) -> bool {
        self.states.values().any(|state| state.changes.iter().any(|it| it.ticket == ticket))
    }

    /// The pairs of consecutive decided states.
    pub(crate) fn steps(&self) -> impl Iterator<Item = (&Arc<Cluster>, &Arc<Cluster>)> {
        self.states
            .values()
            .filter_map(|state| Some((state, self.states.get(&state.version.next())?)))
    }

    /// The number of acknowledged changes.
    pub(crate) fn made(&self) -> u64 {
        self.made.len() as u64
    }

    /// Whether an id has left a full list of recent changes, which continues the one that had it.
    fn has_aged_out(&self, id: &ChangeId) -> bool {
        const RECENT_CHANGES: usize = 256;
        let lists = self.states.values().map(|state| &state.changes);
        lists.clone().zip(lists.skip(1)).any(|(before, after)| {
            let Some(position) = before.iter().position(|other| other == id) else { return false };
            after.len() == RECENT_CHANGES
                && (position + 1..before.len()).any(|first| after.starts_with(&before[first..]))
        })
    }

    /// Describes each violation.
    pub(crate) fn wrong(&self) -> Vec<String> {
        let split = self
            .split
            .iter()
            .map(|version| format!("{version:?} was decided with two different values"));
        let Some(newest) = self.newest() else { return split.collect() };
        let lost = self.made.iter().filter(|(id, version)| {
            // A no-op change creates no version and is not recorded.
            let mut states = self.states.values().filter(|state| state.version.number == *version);
            states.any(|state| state.changes.contains(id))
                && !newest.changes.contains(id)
                && !self.has_aged_out(id)
        });
        let lost = lost.map(|(id, version)| {
            format!(
                "{id:?} was acknowledged in version {version}, but is missing from {:?}",
                newest.version
            )
        });
        split.chain(lost).collect()
    }
}
