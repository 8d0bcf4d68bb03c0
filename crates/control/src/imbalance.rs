//! Notices a member that stays much busier than the others of its data centre.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_record::NodeId;

use super::context::due;
use super::topology::Topology;

/// How many times its share a member must have. Gossip rounds a load by up to a quarter.
pub(super) const FACTOR: f64 = 1.5;
/// Fewer operations per second are harmless, however they are spread.
const MIN_OPERATIONS: f64 = 100.0;
const LASTING: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Imbalance {
    checked_at: Option<Duration>,
    busy: BTreeMap<NodeId, Excess>,
}

#[derive(Debug)]
struct Excess {
    since: Duration,
    times_its_share: f64,
}

impl Imbalance {
    pub(super) fn watch(&mut self, topo: Topology<'_>) {
        if !due(&mut self.checked_at, topo.now, CHECK_INTERVAL) {
            return;
        }
        let operations =
            |id| topo.members.meta_of(&id).map_or(0.0, |meta| meta.load.operations as f64);
        let before = core::mem::take(&mut self.busy);
        for (id, times_its_share) in relative_to_shares(topo, operations) {
            if times_its_share >= FACTOR && operations(id) >= MIN_OPERATIONS {
                let since = before.get(&id).map_or(topo.now, |excess| excess.since);
                self.busy.insert(id, Excess { since, times_its_share });
            }
        }
    }

    /// The busiest member whose excess has lasted, and how many times its share it serves.
    pub(super) fn worst(&self, now: Duration) -> Option<(NodeId, f64)> {
        let lasting = self.busy.iter().filter(|(_, excess)| now >= excess.since + LASTING);
        lasting.map(|(id, excess)| (*id, excess.times_its_share)).max_by(|a, b| a.1.total_cmp(&b.1))
    }
}

/// Divides each live member's amount by its weighted share of its data centre's.
pub(super) fn relative_to_shares(
    topo: Topology<'_>,
    amount: impl Fn(NodeId) -> f64,
) -> BTreeMap<NodeId, f64> {
    let mut centres: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for member in topo.current().map_or_default(|current| current.members()) {
        if member.weight > 0 && topo.members.is_live(member.id) {
            centres.entry(&member.dc).or_default().push(member);
        }
    }
    let mut ratios = BTreeMap::new();
    for members in centres.values() {
        let total: f64 = members.iter().map(|member| amount(member.id)).sum();
        let weights: f64 = members.iter().map(|member| f64::from(member.weight)).sum();
        for member in members.iter().filter(|_| total > 0.0) {
            let share = total * f64::from(member.weight) / weights;
            ratios.insert(member.id, amount(member.id) / share);
        }
    }
    ratios
}
