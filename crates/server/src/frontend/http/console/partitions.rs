//! `api/partitions`: the holders, moves and sync state of all partitions.

use bytes::Bytes;
use kvorum_cluster::Layout;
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
    let status = admin.status().await?;
    let progress = admin.repair(RepairChange::default()).await?.progress;
    let report = match status.snapshot.view.layout {
        Some(_) => Some(admin.layout().await?),
        None => None,
    };
    let node = admin.node_name();
    render(move || {
        let layout = report.as_ref().map(|report| &*report.layout);
        let count = layout.map_or(0, |layout| layout.partitions().count());
        let members = layout.map_or_default(Layout::members);
        let holders = layout.iter().flat_map(|it| it.partitions().iter().map(|at| it.holders(at)));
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
            "sync": sync(count, &status.snapshot.in_step),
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

/// One character per partition: `s` if this node has all data of the other replicas, `u` if that is
/// not known, and `-` if it is not one of several replicas.
fn sync(count: u32, in_step: &[(PartitionId, Option<u64>)]) -> String {
    let mut states = vec!['-'; count as usize];
    for (partition, since) in in_step {
        if let Some(state) = states.get_mut(usize::from(partition.0)) {
            *state = if since.is_some() { 's' } else { 'u' };
        }
    }
    states.into_iter().collect()
}
