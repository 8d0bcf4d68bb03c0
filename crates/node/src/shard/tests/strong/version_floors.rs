//! Versions stay above a keyspace's floor, even at a leader that has not heard of it.

use std::sync::Arc;

use kvorum_cluster::{KeyspaceChange, Mode};
use kvorum_ring::Placement;
use kvorum_vclock::Timestamp;

use super::cluster::*;
use crate::FailureKind;

/// Raises the floor to an hour ahead, and tells these nodes. Returns the floor.
fn raise(cluster: &mut Cluster, told: &[u64]) -> u64 {
    let version = Timestamp::from_parts(cluster.now(A).unix_ms + 3_600_000, 0).to_bits();
    let change = KeyspaceChange::RaiseVersionFloor { name: "locks".into(), version };
    let layout = cluster.spec.view().layout.clone().unwrap();
    cluster.spec.row.0 += 1;
    cluster.spec.layout = Some(Arc::new(layout.renewed(cluster.spec.row)));
    cluster.spec.catalog = Arc::new(cluster.spec.catalog.apply(&change).unwrap().0);
    told.iter().for_each(|node| cluster.publish_to(*node));
    version
}

#[test]
fn new_versions_are_above_the_floor_and_old_ones_stay() {
    let mut cluster = Cluster::led();
    let old = cluster.put(A, "old", "v");
    let floor = raise(&mut cluster, &NODES);
    assert_eq!(cluster.get(B, "old").unwrap(), "v");
    assert_eq!(cluster.stored(A, "old").unwrap().version(), old);
    let first = cluster.put(B, "k", "v");
    cluster.truncate();
    cluster.kill(A);
    assert!(floor < first && first < cluster.put(B, "k", "v"));
}

#[test]
fn what_a_leader_proposed_before_it_heard_is_never_acknowledged() {
    let mut cluster = Cluster::led();
    raise(&mut cluster, &[B, C]);
    let stale = cluster.ask(A, attempt(increment("k"), 1, None));
    cluster.wait(ms(50));
    assert_eq!(cluster.reply(stale), None);
    cluster.publish();
    for response in [cluster.finish(stale), cluster.call(B, attempt(increment("k"), 1, Some(99)))] {
        assert_eq!(failure(&response).kind, FailureKind::Indeterminate);
        assert!(failure(&response).message.contains("version floor"), "{response:?}");
    }
    assert_eq!(cluster.get(B, "k").unwrap(), "1");
}

/// The keyspaces of a partition share its highest version, so one's floor makes the other's jump.
#[test]
fn a_jump_of_the_versions_expires_no_receipt() {
    let mut cluster = Cluster::led();
    let create = KeyspaceChange::create("other", Mode::Strong, Placement::Key);
    let (catalog, other) = cluster.spec.catalog.apply(&create).unwrap();
    cluster.spec.catalog = Arc::new(catalog);
    raise(&mut cluster, &NODES);
    let add = |cluster: &mut Cluster, id, retried_after_ms| {
        let ticket = cluster.ask_in(A, other.id, attempt(increment("k"), id, retried_after_ms));
        sum(cluster.finish(ticket))
    };
    assert_eq!(add(&mut cluster, 1, None), 1);
    cluster.put(A, "jump", "v");
    assert_eq!(add(&mut cluster, 2, None), 2);
    assert_eq!(add(&mut cluster, 1, Some(100)), 1);
}
