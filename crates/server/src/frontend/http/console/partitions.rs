//! `api/partitions`: the holders, moves and sync state of all partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use kvorum_cluster::{Layout, View};
use kvorum_monitor::MemberStats;
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;
use serde_json::{Value, json};

use super::error::ApiError;
use super::render;
use crate::api::admin::Admin;
use crate::runtime::control_loop::RepairChange;

/// The maximum number of moves that are listed. Those in progress come first.
const MAX_MOVES: usize = 8192;

pub(super) async fn build(admin: &Admin) -> Result<Bytes, ApiError> {
    let stats = admin.stats(Duration::ZERO).await?;
    let status = admin.status().await?;
    let progress = admin.repair(RepairChange::default()).await?.progress;
    let report = match status.snapshot.view.layout {
        Some(_) => Some(admin.layout().await?),
        None => None,
    };
    let node = admin.node_name();
    render(move || {
        let layout = report.as_ref().map(|report| &*report.layout);
        let count = layout.map_or(0, Layout::partition_count);
        let members = layout.map_or_default(Layout::members);
        let holders = layout.iter().flat_map(|it| it.all_partitions().map(|at| it.holders(at)));
        json!({
            "now_ms": status.unix_ms,
            "node": node,
            "epoch": layout.map_or(0, Layout::epoch),
            "count": count,
            "nodes": members.iter().map(|member| &*member.name).collect::<Vec<_>>(),
            "holders": holders.collect::<Vec<_>>(),
            "moves": layout.map_or_default(moves),
            "move_count": layout.map_or(0, |layout| layout.moves().count()),
            "bytes_to_move": report.as_ref().map_or(0, |report| report.bytes_to_move),
            "sync": sync(count, &status.snapshot.view, &stats.members),
            "repair": {
                "waiting": progress.waiting,
                "compared": progress.compared,
                "keys": progress.rows,
                "bytes": progress.bytes,
            },
        })
    })
    .await
}

fn moves(layout: &Layout) -> Vec<Value> {
    let index = |id: Option<NodeId>| layout.members().iter().position(|it| Some(it.id) == id);
    let begun = layout.moves().filter(|it| it.has_begun);
    let moves = begun.chain(layout.moves().filter(|it| !it.has_begun)).take(MAX_MOVES);
    let moves = moves.map(|it| {
        let (from, to) = (index(it.from), index(it.to));
        json!({ "partition": it.partition.0, "from": from, "to": to, "begun": it.has_begun })
    });
    moves.collect()
}

/// One character per partition:
///
/// - `s`: each replica has confirmed that it has all data of the others.
/// - `x`: a replica is down or recovering, or is behind and has not confirmed that.
/// - `u`: a replica has not answered, or has not compared the latest writes yet.
/// - `-`: there is only one replica.
fn sync(count: u32, view: &View, members: &[MemberStats]) -> String {
    let mut unconfirmed: BTreeMap<NodeId, BTreeSet<u32>> = BTreeMap::new();
    for placed in view.layout.iter().flat_map(|layout| layout.members()) {
        let id = placed.id.to_string();
        let stats = members.iter().find(|stats| stats.member.id == id);
        if let Some(gauges) = stats.and_then(|stats| stats.gauges.as_ref()) {
            unconfirmed.insert(placed.id, gauges.out_of_sync.iter().copied().collect());
        }
    }
    let state = |number: u32| {
        let replicas = view.replicas(PartitionId(number as u16)).filter(|replica| !replica.joins);
        if replicas.clone().count() < 2 {
            return '-';
        }
        let mut state = 's';
        for replica in replicas {
            let has_confirmed =
                unconfirmed.get(&replica.id).is_some_and(|own| !own.contains(&number));
            let is_behind = !has_confirmed && view.conditions.behind.contains(&replica.id);
            if !replica.up || !replica.is_complete() || is_behind {
                return 'x';
            }
            if !has_confirmed {
                state = 'u';
            }
        }
        state
    };
    (0..count).map(state).collect()
}

#[cfg(test)]
mod tests {
    use kvorum_monitor::NodeGauges;

    use super::*;
    use crate::report::fixtures::view_of;

    fn answer(number: u64, out_of_sync: &[u32]) -> MemberStats {
        let mut gauges = NodeGauges::default();
        gauges.out_of_sync = out_of_sync.to_vec();
        let mut stats = MemberStats::default();
        stats.member.id = NodeId(number).to_string();
        stats.gauges = Some(gauges);
        stats
    }

    #[test]
    fn a_partition_is_in_sync_only_if_every_replica_says_so() {
        let mut view = view_of(&["dc1"; 3], &[]);
        let members = [answer(1, &[]), answer(2, &[1, 2]), answer(3, &[])];
        assert_eq!(sync(8, &view, &members), "suusssss");
        assert_eq!(sync(8, &view, &members[..2]), "uuuuuuuu");
        view.conditions.behind.insert(NodeId(2));
        assert_eq!(sync(8, &view, &members), "sxxsssss");
        assert_eq!(sync(8, &view_of(&["dc1"; 3], &[2, 3]), &members[..1]), "xxxxxxxx");
    }
}
