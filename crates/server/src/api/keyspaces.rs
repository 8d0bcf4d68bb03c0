//! Looks keyspaces up by name. A node calls a keyspace missing only if it has no reason to doubt
//! its catalog, because a client does not retry that error.

use kvorum_cluster::{Bar, Keyspace, OLDEST_PROTOCOL, View};
use kvorum_node::{FailureKind, RequestError};

/// Looks up a keyspace by name.
pub(super) fn keyspace<'a>(view: &'a View, name: &str) -> Result<&'a Keyspace, RequestError> {
    if let Some(keyspace) = view.catalog.by_name(name) {
        return Ok(keyspace);
    }
    check_has_started(view)?;
    if awaits_first_version(view) {
        let message = "not ready: this node has not yet compared its keyspaces with a peer's";
        return Err(RequestError::new(FailureKind::Rejected, message));
    }
    if view.members.values().any(|member| member.catalog > view.catalog.version()) {
        let message = format!(
            "this node does not know the keyspace `{name}`, but its keyspace list is out of date; \
             retry"
        );
        return Err(RequestError::new(FailureKind::Rejected, message));
    }
    let message = format!("there is no keyspace `{name}`; see `kvctl keyspace list`");
    Err(RequestError::new(FailureKind::Invalid, message))
}

/// Fails while a starting node has no cluster state, or has not reached its peers with one.
pub(crate) fn check_has_started(view: &View) -> Result<(), RequestError> {
    // A node that waits for an upgrade has a catalog, although its view has no layout.
    let has_no_state = view.layout.is_none() && view.protocol() >= OLDEST_PROTOCOL;
    if has_no_state || view.fitness().bar == Some(Bar::ComparingNotes) {
        let message = format!("not ready: {}", view.not_ready_because());
        return Err(RequestError::new(FailureKind::Rejected, message));
    }
    Ok(())
}

/// Whether peers are up, but gossip has not yet brought the catalog version of any.
fn awaits_first_version(view: &View) -> bool {
    let members = view.layout.iter().flat_map(|layout| layout.members());
    let mut peers = members
        .filter(|member| member.id != view.me)
        .filter_map(|member| view.members.get(&member.id))
        .filter(|peer| peer.is_usable())
        .peekable();
    peers.peek().is_some() && peers.all(|peer| peer.catalog == 0)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use kvorum_record::NodeId;

    use super::*;

    #[test]
    fn a_node_without_a_cluster_state_is_not_ready_to_call_a_keyspace_missing() {
        let view = View::new(NodeId(1), None, None, Arc::default(), BTreeMap::new(), "dc1", None);
        let error = keyspace(&view, "carts").unwrap_err();
        assert_eq!(error.kind, FailureKind::Rejected);
        assert!(error.message.starts_with("not ready: "), "{}", error.message);
    }
}
