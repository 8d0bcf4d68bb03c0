//! The verdict that `kvctl health` and `top` share.

/// The line that describes a healthy cluster.
pub fn summary(nodes: usize, partitions: u32, is_moving: bool) -> String {
    let nodes = match nodes {
        1 => "the node is up".to_owned(),
        _ => format!("all {nodes} nodes are up"),
    };
    if is_moving {
        return format!("healthy: {nodes}, rebalancing in progress; see kvctl layout show\n");
    }
    format!("healthy: {nodes}, all {partitions} partitions are fully replicated\n")
}
