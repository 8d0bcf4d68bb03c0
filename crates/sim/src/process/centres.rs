//! Sabotages of relays, and of the moves of leaders.

use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::{Row, View};
use kvorum_node::ShardInput;
use kvorum_record::{NodeId, PeerShard, RowVersion};
use kvorum_wire::v1::{self, frame::Message};

use crate::environment::packet::message_in;

/// Acknowledgements of a relayed proposal from all replicas that it is meant for.
pub(super) fn vouch(relay: PeerShard, frame: &v1::Frame) -> Vec<ShardInput> {
    let Some(Message::StrongRelay(request)) = &frame.message else { return Vec::new() };
    let acknowledge = |node| {
        let message = Some(Message::WriteReply(v1::WriteReply::default()));
        ShardInput::Peer {
            from: PeerShard { node, ..relay },
            row: RowVersion(frame.row),
            until: Duration::MAX,
            message: message_in(v1::Frame { message, ..*frame }),
        }
    };
    request.to.iter().copied().map(NodeId).chain([relay.node]).map(acknowledge).collect()
}

/// Returns a copy of the view in which every replica set still has its first version.
pub(super) fn without_versions(view: &View) -> Arc<View> {
    let mut view = view.clone();
    if let Some(layout) = view.layout.take() {
        let rows = layout.all_partitions().map(|partition| layout.row(partition));
        let rows = rows.map(|row| Row { since: RowVersion::default(), ..row });
        view.layout = Some(Arc::new(layout.as_ref().clone().with_rows(rows)));
    }
    Arc::new(view)
}
