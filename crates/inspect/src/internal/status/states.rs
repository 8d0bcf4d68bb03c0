//! Explanations of the member states, for operators.

/// Returns `None` for states that need no explanation.
pub fn meaning(state: &str) -> Option<&'static str> {
    Some(match state {
        "suspect" => "one node cannot reach it, not yet confirmed by a second; it is still used",
        "unreachable" => {
            "this node cannot reach it, and has no other node to ask: either it is down, or this \
             node is partitioned"
        }
        "down" => "at least two nodes cannot reach it; restart it, and it will catch up",
        "joining" => "it is up, and waiting for its first partitions",
        "leaving" => "it is being decommissioned, and is handing off its data",
        "left" => "it holds no data, and can be stopped",
        "removed" => "it was removed as lost, and the cluster does not wait for it",
        _ => return None,
    })
}
