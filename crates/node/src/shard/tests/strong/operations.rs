//! Gets, puts and updates: their results, versions and expiry, and what is refused.

use kvorum_cluster::{Consistency, DEFAULT_KEYSPACE};
use kvorum_quorum::Level;

use super::cluster::*;
use crate::shard::tests::bench::{self, CARTS};
use crate::strong::{Condition, Expiry, Update};
use crate::{Cause, ClientOperation, FailureKind};

#[test]
fn every_node_serves_every_operation() {
    serve_every_operation(&mut Cluster::new());
}

fn serve_every_operation(cluster: &mut Cluster) {
    for (count, node) in (1..).zip([D, B, A, C, E]) {
        let key = &format!("k{node}");
        assert_eq!(cluster.get(node, key), None);
        let version = cluster.put(node, key, "old");
        assert_eq!(cluster.get(node, key).unwrap(), "old");

        let unmet = cluster.update(node, set_if(key, Condition::Absent, "new")).unwrap();
        assert_eq!((unmet.is_applied, unmet.version), (false, version));
        assert_eq!(unmet.current.unwrap(), "old");
        let met = cluster.update(node, set_if(key, Condition::Version(version), "new")).unwrap();
        assert!(met.is_applied && met.version > version, "{met:?}");
        assert_eq!(NODES.map(|node| cluster.get(node, key).unwrap()), ["new"; 5]);

        cluster.call(node, delete(key));
        assert_eq!(NODES.map(|node| cluster.get(node, key)), [const { None }; 5]);
        assert_eq!(sum(cluster.call(node, increment("count"))), count);
    }
    assert_eq!(cluster.leaders(), [A]);
}

#[test]
fn values_survive_restarts_a_lost_disk_and_a_move() {
    let mut cluster = Cluster::led();
    assert_eq!(sum(cluster.call(A, increment("k"))), 1);
    NODES.into_iter().for_each(|node| cluster.restart(node));
    assert_eq!(sum(cluster.call(B, increment("k"))), 2);
    cluster.swap_disk(A, [].into());
    assert_eq!(sum(cluster.call(A, increment("k"))), 3);
    cluster.finish_streaming(A);
    cluster.start_move(B, D);
    assert_eq!(sum(cluster.call(D, increment("k"))), 4);
    cluster.finish_streaming(D);
    assert_eq!(sum(cluster.call(B, increment("k"))), 5);

    cluster.call(A, delete("k"));
    cluster.collect_for(3 * GRACE);
    assert_eq!([A, C, D].map(|node| cluster.stored(node, "k")), [None, None, None]);
}

#[test]
fn versions_rise_across_a_truncation_and_restarts_with_slow_clocks() {
    for restarts in [false, true] {
        let mut cluster = Cluster::led();
        cluster.node(A).skew_ms = 14_000;
        cluster.drop_if(|it| it.to == B);
        let before = cluster.put(A, "k", "old");
        cluster.heal();
        cluster.truncate();
        cluster.kill(A);
        if restarts {
            [B, C].into_iter().for_each(|node| cluster.restart(node));
        }
        assert_eq!(cluster.get(B, "k"), None);
        assert!(cluster.put(B, "k", "new") > before);
    }
}

#[test]
fn versions_rise_after_all_replicas_of_a_truncated_key_were_replaced() {
    let mut cluster = Cluster::led();
    cluster.node(A).skew_ms = 14_000;
    let before = cluster.put(A, "k", "old");
    cluster.truncate();
    for (old, new) in [(A, D), (B, E)] {
        cluster.start_move(old, new);
        cluster.finish_streaming(new);
    }
    cluster.kill(C);
    assert!(cluster.put(D, "k", "new") > before);
}

#[test]
fn the_purge_deletes_expired_values_that_nobody_reads() {
    for has_leader in [true, false] {
        let mut cluster = Cluster::led();
        let set = |key: &str, ttl_ms| {
            let (condition, value) = (Condition::Always, bytes("v"));
            update(key, Update::Set { condition, value, expiry: Expiry::Ttl(Some(ttl_ms)) })
        };
        let keys: Vec<_> = (0..100).map(|n| format!("k{n}")).collect();
        keys.iter().for_each(|key| drop(cluster.call(A, set(key, 1000))));
        cluster.call(A, set("lasting", 3_600_000));
        if !has_leader {
            NODES.into_iter().for_each(|node| cluster.restart(node));
        }
        cluster.collect_for(6 * GRACE);
        for node in [A, B, C] {
            assert_eq!(keys.iter().find_map(|key| cluster.stored(node, key)), None);
            assert_eq!(cluster.get(node, "lasting").unwrap(), "v");
        }
    }
}

#[test]
fn an_increment_of_text_or_beyond_the_range_changes_nothing() {
    let mut cluster = Cluster::led();
    for (value, reason, cause) in [
        ("text", "not a decimal", Cause::NotAnInteger),
        ("9223372036854775807", "does not fit", Cause::Overflow),
    ] {
        cluster.put(A, "k", value);
        let failure = cluster.update(B, increment("k")).unwrap_err();
        assert_eq!((failure.kind, failure.cause), (FailureKind::Precondition, Some(cause)));
        assert!(failure.message.contains(reason), "{failure}");
        assert_eq!(cluster.get(C, "k").unwrap(), value);
    }
}

#[test]
fn other_consistency_levels_are_refused() {
    let mut cluster = Cluster::led();
    let consistency = Some(Consistency::Sloppy);
    let mut refused = vec![ClientOperation::Get { key: bytes("k"), level: None, consistency }];
    for level in [Level::One, Level::LocalQuorum, Level::All] {
        refused.extend([bench::get("k", level), bench::put("k", "v", level)]);
        refused.push(bench::delete("k", level));
    }
    for operation in refused {
        let response = cluster.call(A, operation);
        assert_eq!(failure(&response).kind, FailureKind::Precondition);
        assert_eq!(failure(&response).cause, Some(Cause::WrongMode));
        assert!(failure(&response).message.contains("`locks` is strong"), "{response:?}");
    }
    assert_eq!(text(&cluster.call(A, bench::strict(get("k")))), None);
}

#[test]
fn a_causal_context_is_refused() {
    let mut cluster = Cluster::led();
    // From an older peer, the last one would be a command to delete the key.
    for (mut write, sent) in [
        (put("first", "v"), &b"context"[..]),
        (delete("first"), b"context"),
        (put("first", ""), &[0xf5, 0, 4, 0]),
    ] {
        if let ClientOperation::Put { context, .. } | ClientOperation::Delete { context, .. } =
            &mut write
        {
            *context = sent.into();
        }
        for node in [A, D] {
            assert_eq!(failure(&cluster.call(node, write.clone())).kind, FailureKind::Invalid);
        }
    }
}

#[test]
fn other_modes_refuse_updates() {
    let mut cluster = Cluster::new();
    for keyspace in [DEFAULT_KEYSPACE, CARTS] {
        for update in [increment("k"), set_if("k", Condition::Absent, "v")] {
            let ticket = cluster.ask_in(D, keyspace, update);
            let response = cluster.finish(ticket);
            assert_eq!(failure(&response).kind, FailureKind::Precondition);
            assert_eq!(failure(&response).cause, Some(Cause::WrongMode));
            assert!(failure(&response).message.contains("--mode strong"), "{response:?}");
        }
    }
}
