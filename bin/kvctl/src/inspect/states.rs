//! What the states of a member mean, in the words of somebody who meets them at night.

/// Nothing for those that need no explanation.
pub(crate) fn meaning(state: &str) -> Option<&'static str> {
    Some(match state {
        "suspect" => "one node does not hear it, and a second has yet to agree; it is still used",
        "unreachable" => {
            "this node does not hear it, and there is no other to ask: it may be down, or this \
             node cut off"
        }
        "down" => "two nodes or more do not hear it; start it, and it gets what it missed",
        "joining" => "it is there, and waits for its first data",
        "leaving" => "it hands its data over",
        "left" => "it holds no data any more, and may be stopped",
        _ => return None,
    })
}
