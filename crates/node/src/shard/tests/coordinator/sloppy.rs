//! Sloppy quorums: how fallbacks are chosen, and when their responses count.

use kvorum_cluster::{
    AbsenceRules, Catalog, Consistency, HintQueue, KeyspaceChange, KeyspaceOptions, Report,
};
use kvorum_quorum::Level;
use kvorum_record::{ActorId, NodeId, Record, RowVersion};

use crate::shard::ShardInput;
use crate::shard::tests::bench::*;
use crate::shard::tests::hints::{appended, reported_queues, started};
use crate::{Body, FailureKind, Op, Replicas};

/// Takes the requests sent to fallbacks, each with the replica that it substitutes for.
fn fallback_requests(bench: &mut Bench) -> Vec<(u64, u64, Op)> {
    let fallback_write = |(node, message)| match message {
        Body::Write { op, fallback_for: Some(target), minted: Some(_), .. }
        | Body::Read { op, fallback_for: Some(target), .. } => Some((node, target.0, op)),
        _ => None,
    };
    bench.sent().into_iter().filter_map(fallback_write).collect()
}

fn fallbacks(down: &[u64]) -> Setup {
    let options = KeyspaceOptions {
        consistency: Some(Some(Consistency::Sloppy)),
        ..KeyspaceOptions::default()
    };
    let change = KeyspaceChange::Alter { name: "default".into(), options };
    let catalog = catalog().apply(&change).unwrap().0.into();
    Setup { fallbacks: true, down: down.to_vec(), catalog, ..Setup::default() }
}

fn holds(op: Op, record: Option<Record>) -> Body {
    Body::ReadReply { op, record }
}

fn sloppy(wanted: u8, answered: u8, agreed: u8) -> Replicas {
    Replicas { wanted, answered, agreed, sloppy: true }
}

#[test]
fn a_fallback_replaces_a_down_replica_and_counts_towards_the_quorum() {
    let mut bench = started(fallbacks(&[2, 3]));
    bench.ask(put("k", "v", Level::Quorum));
    let asked = fallback_requests(&mut bench);
    let [(4, 2, op)] = asked[..] else { panic!("{asked:?}") };
    assert_eq!(
        appended(&bench),
        [(0, 3), (2, 3)],
        "the coordinator stores a hint for the replica without a fallback"
    );
    let record = bench.log[0].2.clone();
    bench.sync();
    assert_eq!(bench.replies(), []);
    bench.peer(4, Body::WriteReply { op, newest: record.dot() });
    assert_eq!(written(&bench.reply()), (record.dot(), sloppy(2, 2, 2)));
    assert!(matches!(reported_queues(&mut bench)[..], [HintQueue { target: NodeId(3), .. }]));
    bench.assert_idle();
}

#[test]
fn a_failed_fallback_is_replaced_until_none_is_left() {
    type Fail = fn(&mut Bench, u64, Op);
    let ways: [Fail; 4] = [
        |bench, node, op| bench.reject(node, op),
        |bench, node, op| bench.handle(ShardInput::Unsent { to: NodeId(node), op }),
        |bench, node, _| bench.handle(ShardInput::PeerLost(NodeId(node))),
        |bench, node, _| bench.down(if node == 4 { &[2, 3, 4] } else { &[2, 3, 4, 5] }),
    ];
    for fail in ways {
        let mut bench = started(fallbacks(&[2, 3]));
        bench.ask(put("k", "v", Level::Quorum));
        bench.sync();
        let asked = fallback_requests(&mut bench);
        let [(4, 2, op)] = asked[..] else { panic!("{asked:?}") };
        fail(&mut bench, 4, op);
        let asked = fallback_requests(&mut bench);
        assert_eq!(asked, [(5, 2, op)]);
        assert_eq!(bench.replies(), []);
        fail(&mut bench, 5, op);
        let reply = bench.reply();
        assert_eq!(failure(&reply).kind, FailureKind::Indeterminate);
        bench.sync();
        bench.reports();
        bench.assert_idle();
    }
}

#[test]
fn a_strict_write_is_rejected_and_not_sent() {
    let mut bench = started(fallbacks(&[2, 3]));
    bench.ask(strict(put("k", "v", Level::Quorum)));
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Rejected);
    assert_eq!((bench.log.len(), bench.queues.len()), (0, 0));
    bench.assert_idle();
    bench.ask(strict(get("k", Level::Quorum)));
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Rejected);
    bench.assert_idle();
}

#[test]
fn unresponsive_replicas_get_fallbacks_unless_the_write_is_strict() {
    for insists in [false, true] {
        let mut bench = started(fallbacks(&[]));
        let operation = put("k", "v", Level::Quorum);
        bench.ask(if insists { strict(operation) } else { operation });
        bench.sync();
        let (to, _) = bench.asked();
        assert_eq!(to, [2, 3]);
        bench.wait(ms(249));
        assert_eq!(bench.sent(), []);
        bench.wait(ms(10));
        let asked: Vec<_> = fallback_requests(&mut bench)
            .into_iter()
            .map(|(node, target, _)| (node, target))
            .collect();
        assert_eq!(asked, if insists { vec![] } else { vec![(4, 2)] }, "one is enough");
    }
}

#[test]
fn a_late_replica_response_makes_the_write_non_sloppy() {
    let mut bench = started(fallbacks(&[]));
    bench.ask(put("k", "v", Level::Quorum));
    let record = bench.log[0].2.clone();
    bench.sync();
    bench.wait(ms(260));
    let (_, _, op) = fallback_requests(&mut bench)[0];
    bench.peer(3, Body::WriteReply { op, newest: record.dot() });
    assert_eq!(written(&bench.reply()).1, Replicas { sloppy: false, ..sloppy(2, 2, 2) });
    bench.peer(4, Body::WriteReply { op, newest: record.dot() });
    assert_eq!(
        (bench.shard.settling(), appended(&bench)),
        (0, vec![]),
        "the fallback keeps the hint"
    );
    bench.assert_idle();
}

#[test]
fn a_non_replica_forwards_while_a_replica_is_up_and_otherwise_acts_as_fallback() {
    let mut bench = started(Setup { me: 4, ..fallbacks(&[1, 2]) });
    bench.ask(put("k", "v", Level::Quorum));
    assert!(matches!(bench.sent()[..], [(3, Body::Forward { .. })]));
    bench.down(&[1, 2, 3]);
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Indeterminate);

    let mut actors = Vec::new();
    for value in ["a", "b"] {
        bench.ask(put("k", value, Level::Quorum));
        let asked = fallback_requests(&mut bench);
        let [(5, other, op)] = asked[..] else { panic!("{asked:?}") };
        let owed: Vec<u64> =
            appended(&bench).into_iter().filter(|row| row.0 == 1).map(|row| row.1).collect();
        assert_eq!(owed.len(), 1, "the coordinator is itself the fallback for one replica");
        assert!((1..=3).contains(&owed[0]) && owed[0] != other);
        let newest = bench.log.back().unwrap().2.dot();
        bench.peer(5, Body::WriteReply { op, newest });
        assert_eq!(bench.replies(), [], "the local hint is not durable yet");
        bench.sync();
        assert_eq!(written(&bench.reply()), (newest, sloppy(2, 2, 2)));
        actors.push(newest.actor);
    }
    assert!(
        actors[0] != actors[1] && !actors.contains(&ActorId(4)),
        "each write has its own actor: {actors:?}"
    );
    assert_eq!(bench.pairs(), [], "this node is not a replica");
}

#[test]
fn a_node_without_a_replica_whose_forwards_are_not_sent_coordinates_itself() {
    let mut bench = started(Setup { me: 4, ..fallbacks(&[]) });
    bench.ask(put("k", "v", Level::One));
    for _ in 0..3 {
        let (to, op) = bench.asked();
        bench.handle(ShardInput::Unsent { to: NodeId(to[0]), op });
    }
    let (to, op) = bench.asked();
    assert_eq!(to.len(), 3, "as coordinator, the node tries all replicas again");
    to.iter().for_each(|node| bench.handle(ShardInput::Unsent { to: NodeId(*node), op }));
    bench.sync();
    assert_eq!(written(&bench.reply()).1, sloppy(1, 1, 1));
}

#[test]
fn a_fallback_stores_the_write_as_a_hint_and_reports_its_newest_version() {
    let mut bench = started(Setup { me: 4, ..fallbacks(&[3]) });
    let (old, new) = (record(-20, "old"), record(0, "new"));
    for (slot, record) in [(1, &new), (2, &old)] {
        bench.peer(1, fallback_write(slot, "k", record, 3));
        if slot == 1 {
            assert_eq!(bench.sent(), [], "not before it is durable");
            bench.sync();
        }
        assert_eq!(bench.sent(), [(1, Body::WriteReply { op: their_op(slot), newest: new.dot() })]);
    }
    assert_eq!((bench.pairs(), bench.hint_rows()), (vec![], 2));
    assert!(matches!(
        reported_queues(&mut bench)[..],
        [HintQueue { target: NodeId(3), count: 1, owed: 1, .. }]
    ));
    bench.peer(1, fallback_write(3, "k", &new, 5));
    assert!(
        matches!(bench.sent()[..], [(1, Body::Refused { .. })]),
        "node 5 holds no replica of it"
    );

    // A read returns the key's hints for any replica, and none of other keys.
    let read = |slot, name, target| Body::Read {
        op: their_op(slot),
        key: key(name),
        known: None,
        fallback_for: Some(NodeId(target)),
    };
    for (slot, name, target, expected) in
        [(4, "k", 3, Some(&new)), (5, "k", 2, Some(&new)), (6, "other", 3, None)]
    {
        bench.peer(1, read(slot, name, target));
        assert_eq!(bench.sent(), [(1, holds(their_op(slot), expected.cloned()))]);
    }
    bench.assert_idle();
}

#[test]
fn a_fallback_with_full_hint_storage_rejects_writes() {
    let hints = kvorum_hints::Config { bytes: 40, ..kvorum_hints::Config::default() };
    let limits = crate::Limits { hints, ..crate::Limits::default() };
    let mut bench = started(Setup { me: 4, limits, ..fallbacks(&[1, 2, 3]) });
    bench.peer(1, fallback_write(1, "k", &record(0, "v"), 3));
    assert!(matches!(bench.sent()[..], [(1, Body::Refused { .. })]));
    // Nor can it be a fallback for its own writes.
    bench.ask(put("k", "v", Level::One));
    let asked = fallback_requests(&mut bench);
    assert!(matches!(asked[..], [(5, _, _)]), "{asked:?}");
    assert_eq!(appended(&bench), []);
}

#[test]
fn a_read_prefers_a_fallback_that_has_the_key() {
    let mut bench = started(fallbacks(&[2, 3]));
    bench.store.insert(key("k"), record(-50, "old"));
    bench.ask(get("k", Level::Quorum));
    let asked = fallback_requests(&mut bench);
    let [(4, target, op)] = asked[..] else { panic!("{asked:?}") };
    bench.peer(4, holds(op, None));
    assert_eq!(bench.replies(), [], "another fallback may have a hint");
    assert_eq!(fallback_requests(&mut bench), [(5, target, op)]);
    let new = record(0, "new");
    bench.peer(5, holds(op, Some(new.clone())));
    let (found, replicas) = value(&bench.reply());
    assert_eq!(found.as_deref(), Some(&b"new"[..]));
    assert_eq!(replicas, sloppy(2, 2, 0), "no replica holds it");
    bench.sync();
    assert_eq!(bench.store[&key("k")], new, "this node's own copy was behind");
    bench.assert_idle();
}

#[test]
fn one_replica_and_a_fallback_without_a_hint_are_a_sloppy_quorum() {
    for stored in [Some("v"), None] {
        let mut bench = started(fallbacks(&[2, 3, 5]));
        bench.store.extend(stored.map(|value| (key("k"), record(-50, value))));
        bench.ask(get("k", Level::Quorum));
        let (node, _, op) = fallback_requests(&mut bench)[0];
        bench.peer(node, holds(op, None));
        assert_eq!(value(&bench.reply()), (stored.map(Into::into), sloppy(2, 2, 1)));
        bench.assert_idle();
    }
}

#[test]
fn a_fallback_without_a_hint_does_not_overtake_a_slow_replica() {
    let mut bench = started(Setup { hedge_after: ms(200), ..fallbacks(&[3, 5]) });
    bench.store.insert(key("k"), record(-50, "old"));
    bench.ask(get("k", Level::Quorum));
    bench.wait(ms(400));
    let (node, _, op) = fallback_requests(&mut bench)[0];
    bench.peer(node, holds(op, None));
    assert_eq!(bench.replies(), []);
    bench.peer(2, holds(op, Some(record(0, "new"))));
    let (found, replicas) = value(&bench.reply());
    assert_eq!((found, replicas.sloppy), (Some("new".into()), false));
}

#[test]
fn a_fallback_without_a_hint_does_not_count_at_level_all() {
    let mut bench = started(fallbacks(&[3, 5]));
    bench.ask(get("k", Level::All));
    let (node, _, op) = fallback_requests(&mut bench)[0];
    bench.peer(2, holds(op, None));
    bench.peer(node, holds(op, None));
    bench.handle(ShardInput::Unsent { to: NodeId(3), op });
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Rejected);
}

#[test]
fn only_a_replica_can_confirm_that_a_key_is_absent() {
    for (kept, expected) in [(Record::lww(dot(0), None, None), None), (record(0, "v"), Some("v"))] {
        let mut bench = started(Setup { me: 4, ..fallbacks(&[1, 2, 3]) });
        bench.ask(get("k", Level::One));
        let asked = fallback_requests(&mut bench);
        let [(5, _, op)] = asked[..] else {
            panic!("this node has no hint, so node 5 is queried: {asked:?}")
        };
        bench.peer(5, holds(op, Some(kept)));
        let reply = bench.reply();
        match expected {
            Some(expected) => {
                let (found, replicas) = value(&reply);
                assert_eq!(
                    (found.as_deref(), replicas),
                    (Some(expected.as_bytes()), sloppy(1, 1, 0))
                );
            }
            None => {
                assert_eq!(failure(&reply).kind, FailureKind::Rejected);
                assert!(
                    failure(&reply).message.contains("only a replica can confirm"),
                    "{reply:?}"
                );
            }
        }
        bench.assert_idle();
    }
}

#[test]
fn a_non_replica_reads_its_own_hints() {
    let mut bench = started(Setup { me: 4, ..fallbacks(&[1, 2, 3]) });
    bench.peer(5, fallback_write(1, "k", &record(0, "v"), 1));
    bench.ask(get("k", Level::One));
    assert_eq!((bench.replies(), bench.sent()), (vec![], vec![]), "it is not durable");
    bench.sync();
    assert_eq!(value(&bench.reply()), (Some("v".into()), sloppy(1, 1, 0)));
}

/// A non-replica that coordinates a request itself after every forward has failed.
fn after_failed_forwards(operation: crate::ClientOperation) -> Bench {
    let mut bench = started(Setup { me: 4, ..fallbacks(&[]) });
    bench.ask(operation);
    for _ in 0..3 {
        let (nodes, op) = bench.asked();
        bench.handle(ShardInput::Unsent { to: NodeId(nodes[0]), op });
    }
    bench
}

#[test]
fn a_coordinator_accepts_its_own_fallback_write_after_its_clock_steps_back() {
    let mut bench = after_failed_forwards(put("k", "v", Level::One));
    let (replicas, op) = bench.asked();
    assert_eq!(replicas.len(), 3, "all replicas are tried again");
    bench.now.unix_ms -= 60_000;
    for node in replicas {
        bench.handle(ShardInput::Unsent { to: NodeId(node), op });
    }
    bench.sync();
    let replicas = written(&bench.reply()).1;
    assert!(replicas.sloppy && replicas.answered == 1, "{replicas:?}");
    assert_eq!(bench.reports(), [1, 2, 3].map(|node| Report::PeerFailed(NodeId(node))));
}

#[test]
fn local_coordination_after_a_view_change_skips_nodes_that_went_down() {
    let mut bench = started(Setup { me: 4, ..fallbacks(&[1, 2]) });
    bench.ask(get("k", Level::One));
    let (asked, _) = bench.asked();
    assert_eq!(asked, [3]);
    bench.down(&[1, 2, 3]);
    let asked: Vec<u64> = bench.sent().into_iter().map(|(node, _)| node).collect();
    assert!(asked.iter().all(|node| *node > 3), "{asked:?} were queried");
}

#[test]
fn a_distant_replica_gets_its_round_trip_and_a_stalled_fallback_comes_last() {
    for operation in [put("k", "v", Level::Quorum), get("k", Level::Quorum)] {
        let mut bench = started(Setup { hedge_after: ms(50), ..fallbacks(&[]) });
        let mut view = kvorum_cluster::View::clone(bench.shard.view());
        view.conditions.round_trips = [2, 3].map(|node| (NodeId(node), ms(400))).into();
        view.conditions.stalled_disks.insert(NodeId(4));
        bench.handle(ShardInput::View(view.into()));
        // A read first waits for the third replica too.
        let patience = if operation.is_write() { ms(400) } else { ms(850) };
        bench.ask(operation);
        bench.sync();
        bench.wait(patience);
        assert_eq!(fallback_requests(&mut bench), []);
        bench.wait(ms(400));
        assert_eq!(fallback_requests(&mut bench).first().map(|(node, ..)| *node), Some(5));
    }
}

/// No keyspace is sloppy, and the last data loss was in this version.
fn paired(me: u64, down: &[u64], intact_since: u64) -> Bench {
    let rules =
        AbsenceRules { pairs_hints: true, intact_since: Some(intact_since), ..Default::default() };
    let catalog = Catalog::clone(&catalog()).with_absence(rules).into();
    started(Setup { me, fallbacks: true, down: down.to_vec(), catalog, ..Setup::default() })
}

#[test]
fn one_fallback_alone_acknowledges_no_write_unless_a_keyspace_is_sloppy() {
    let mut bench = paired(4, &[1, 2, 3], catalog().version());
    bench.ask(with_fallbacks(put("k", "v", Level::One)));
    bench.sync();
    assert_eq!(bench.replies(), [], "its own hint does not suffice");
    let asked = fallback_requests(&mut bench);
    let [(5, _, op)] = asked[..] else { panic!("{asked:?}") };
    bench.peer(5, Body::WriteReply { op, newest: dot(-1000) });
    assert_eq!(written(&bench.reply()).1.wanted, 2);

    let mut bench = paired(4, &[1, 2, 3, 5], 0);
    bench.ask(with_fallbacks(put("k", "v", Level::One)));
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Rejected);
}

#[test]
fn a_fallback_refuses_a_write_from_before_the_last_data_loss() {
    let loss = catalog().version();
    let mut bench = paired(4, &[], loss);
    let write = || Body::Write {
        op: their_op(1),
        key: key("k"),
        record: record(0, "v"),
        minted: None,
        fallback_for: Some(NodeId(2)),
        relay: Vec::new(),
    };
    bench.peer_with_version(1, RowVersion(loss - 1), write());
    assert!(matches!(bench.sent()[..], [(1, Body::Refused { .. })]));
    bench.peer_with_version(1, RowVersion(loss), write());
    bench.sync();
    assert!(matches!(bench.sent()[..], [(1, Body::WriteReply { .. })]));
}
