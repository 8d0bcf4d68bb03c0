//! Estimates the rest of a rebalancing from the progress that this node has seen since its start.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_cluster::Layout;
use kvorum_gossip::State;
use kvorum_record::NodeId;

use super::Inspector;
use crate::UsageUnit;
use crate::topology::Topology;

/// A move takes about as long as streaming this much, besides its data.
const MOVE_BYTES: f64 = 1e6;
/// Gossip has the sizes of the stores no sooner.
const MIN_OBSERVED: Duration = Duration::from_secs(4);
/// A move that is not committed counts as at most this far.
const MAX_UNCOMMITTED: f64 = 0.8;

/// The expected end of a rebalancing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveForecast {
    /// The name of the node that will finish last.
    pub node: String,
    /// The time that it needs at its pace so far.
    pub remaining: Duration,
    /// What it is doing or waiting for.
    pub held_up_by: String,
}

/// The state when the targets or the transfer rate last changed.
#[derive(Debug)]
pub(crate) struct MoveStart {
    at: Duration,
    layout: Arc<Layout>,
    store_bytes: BTreeMap<NodeId, u64>,
    /// The last layout that was compared with it.
    checked: Arc<Layout>,
}

impl MoveStart {
    pub(crate) fn watch(start: &mut Option<Self>, topo: Topology<'_>) {
        let Some(layout) = topo.current().and_then(|state| state.layout.clone()) else { return };
        if let Some(start) = start
            && (Arc::ptr_eq(&start.checked, &layout) || start.continues_in(&layout))
        {
            start.checked = layout;
            return;
        }
        let store_bytes =
            topo.members.iter().map(|(member, meta)| (*member.id(), meta.bytes)).collect();
        *start = Some(Self { at: topo.now, checked: Arc::clone(&layout), layout, store_bytes });
    }

    fn continues_in(&self, layout: &Layout) -> bool {
        let moves = |layout: &Layout| -> BTreeSet<_> {
            layout.moves().map(|step| (step.partition, step.to)).collect()
        };
        layout.transfer_rate() == self.layout.transfer_rate()
            && moves(layout).is_subset(&moves(&self.checked))
    }
}

/// The moves to one node, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Work {
    at_start: f64,
    left: f64,
    /// The data of the moves that are committed, and of those that are being streamed.
    committed_data: f64,
    begun_data: f64,
}

impl Work {
    /// The node's store has `grown` during the time `observed`.
    fn remaining(self, grown: u64, observed: Duration) -> Duration {
        let streamed =
            (grown as f64 - self.committed_data).clamp(0.0, MAX_UNCOMMITTED * self.begun_data);
        let done = (self.at_start - self.left + streamed).max(MOVE_BYTES);
        observed.mul_f64((self.left - streamed) / done)
    }
}

impl Inspector<'_> {
    pub(crate) fn move_forecast(&self, start: &MoveStart) -> Option<MoveForecast> {
        let layout = self.topo.layout()?;
        let observed = self.topo.now.saturating_sub(start.at);
        if observed < MIN_OBSERVED || !start.continues_in(layout) {
            return None;
        }
        let spread = self.spread(layout, UsageUnit::Bytes);
        let data = |partition| spread.of(partition) / layout.holders(partition).len() as f64;
        let mut works = BTreeMap::<Option<NodeId>, Work>::new();
        for step in start.layout.moves() {
            let work = works.entry(step.to).or_default();
            work.at_start += MOVE_BYTES + data(step.partition);
            work.committed_data += data(step.partition);
        }
        for step in layout.moves() {
            let work = works.entry(step.to).or_default();
            work.left += MOVE_BYTES + data(step.partition);
            work.committed_data -= data(step.partition);
            if step.has_begun {
                work.begun_data += data(step.partition);
            }
        }
        let times =
            works.into_iter().filter(|(_, work)| work.left > 0.0).filter_map(|(node, work)| {
                let bytes = self.topo.members.meta_of(&node?)?.bytes;
                let grown = bytes.saturating_sub(*start.store_bytes.get(&node?)?);
                Some((work.remaining(grown, observed), node?))
            });
        let (remaining, id) = times.max()?;
        let node = self.topo.members.meta_of(&id)?.name.to_string();
        let held_up_by = self.waiting_move(layout, id).unwrap_or_else(|| {
            let begun: Vec<_> = layout.to_fill(id).map(|(partition, _)| partition).collect();
            let megabytes = begun.iter().map(|partition| data(*partition)).sum::<f64>() / 1e6;
            let what = match begun[..] {
                [] => return "waits for other moves of its partitions".to_owned(),
                [partition] => format!("partition {}", partition.0),
                _ => format!("{} partitions", begun.len()),
            };
            let busiest = self.topo.members.iter().map(|(_, meta)| meta.load.operations).max();
            match busiest.unwrap_or(0) {
                0 => format!("streams {what} with {megabytes:.0} MB"),
                load => format!(
                    "streams {what} with {megabytes:.0} MB, beside up to {load} requests a second \
                     on a node"
                ),
            }
        });
        Some(MoveForecast { held_up_by: format!("{node} {held_up_by}"), node, remaining })
    }

    /// What a node waits for, if it has streamed all its pending replicas.
    fn waiting_move(&self, layout: &Layout, id: NodeId) -> Option<String> {
        self.topo
            .members
            .meta_of(&id)
            .filter(|meta| meta.to_pull > 0 && meta.pulled == meta.to_pull)?;
        let needed = layout.to_fill(id).map(|(_, row)| row.0).max()?;
        let mut up = self.topo.members.iter().filter(|(member, _)| member.state() == State::Up);
        Some(match up.find(|(_, meta)| meta.version.number < needed) {
            Some((_, behind)) => format!("waits for {} to adopt the layout", behind.name),
            None => "waits for the voters to record its moves".to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forecast_follows_committed_moves_and_the_growth_of_the_store() {
        let after_a_minute =
            |work: Work, grown| work.remaining(grown, Duration::from_secs(60)).as_secs();
        let empty = Work { at_start: 40e6, left: 30e6, ..Work::default() };
        assert_eq!(after_a_minute(empty, 0), 180);
        let one_large = Work { at_start: 1001e6, left: 1001e6, begun_data: 1e9, ..Work::default() };
        assert_eq!(after_a_minute(one_large, 250_000_000), 180);
        assert_eq!(after_a_minute(one_large, u64::MAX), 15);
    }
}
