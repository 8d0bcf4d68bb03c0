//! The hint query of `why`: which members are queried, their responses, and unresponsive members.

use kvorum_cluster::StoreError;
use kvorum_quorum::Level;
use kvorum_record::{NodeId, Outline, Record};

use super::why::{explanation, keep_nothing, questions, why};
use crate::shard::ShardInput;
use crate::shard::tests::bench::*;
use crate::shard::tests::hints::started;
use crate::{Body, Explanation, KeptHint, Op};

/// A hint for `target` that contains `record`.
fn hint(target: u64, owed: bool, record: &Record) -> KeptHint {
    KeptHint {
        target: NodeId(target),
        owed,
        versions: record.versions().map(Outline::from).collect(),
    }
}

fn respond_with_hints(bench: &mut Bench, node: u64, op: Op, hints: &[KeptHint]) {
    bench.peer(node, Body::HintsReply { op, hints: hints.to_vec() });
}

/// The listed hints, each with the node that stores it.
fn kept(explanation: &Explanation) -> Vec<(u64, KeptHint)> {
    let each = explanation
        .replicas
        .iter()
        .flat_map(|replica| replica.hints.iter().map(|hint| (replica.node, hint)));
    each.map(|(replica, (holder, hint))| {
        assert_eq!(hint.target, replica, "a hint is listed under its target");
        (holder.0, hint.clone())
    })
    .collect()
}

fn silent(explanation: &Explanation) -> Vec<u64> {
    explanation.silent.iter().map(|node| node.0).collect()
}

/// Responds from `nodes` that they have no record.
fn hold_nothing(bench: &mut Bench, nodes: &[u64], op: Op) {
    for node in nodes {
        bench.peer(*node, Body::ReadReply { op, record: None });
    }
}

/// Stores a durable write on this node as a fallback for `target`.
fn store_as_fallback(bench: &mut Bench, target: u64, record: &Record) {
    bench.peer(5, fallback_write(1, "k", record, target));
    bench.sync();
    assert!(matches!(bench.sent()[..], [(5, Body::WriteReply { .. })]));
}

#[test]
fn a_hint_is_listed_under_its_target_with_the_node_that_stores_it() {
    let mut bench = Bench::node(1);
    bench.ask(why());
    let ((nodes, op), (members, hints)) = questions(&mut bench);
    assert_eq!(
        (nodes.clone(), members),
        (vec![2, 3], vec![2, 3, 4, 5]),
        "replicas first; this node is queried locally"
    );
    hold_nothing(&mut bench, &nodes, op);
    let (a, b) = (record(1, "a"), record(2, "longer"));
    let for_two = [hint(2, true, &a), hint(3, false, &b)];
    respond_with_hints(&mut bench, 5, hints, &for_two);
    respond_with_hints(&mut bench, 4, hints, &[hint(3, true, &a), hint(9, true, &a)]);
    keep_nothing(&mut bench, &[3], hints);
    assert_eq!(bench.replies(), [], "one member has not responded");
    keep_nothing(&mut bench, &[2], hints);
    let explanation = explanation(&mut bench);
    let expected = [(5, hint(2, true, &a)), (4, hint(3, true, &a)), (5, hint(3, false, &b))];
    assert_eq!(
        kept(&explanation),
        expected,
        "members without hints and hints for non-replicas are omitted"
    );
    assert_eq!(explanation.replicas[2].hints[1].1.versions[0].bytes, Some(6));
    assert_eq!((silent(&explanation), explanation.unasked), (vec![], 0));
    bench.assert_idle();
}

#[test]
fn local_hints_are_listed_for_replicas_and_fallbacks() {
    let mut bench = started(Setup { down: vec![3], ..Setup::default() });
    bench.ask(put("k", "v", Level::One));
    let written = bench.log[0].2.clone();
    bench.sync();
    bench.replies();
    bench.sent();
    bench.ask(why());
    let ((nodes, op), (members, hints)) = questions(&mut bench);
    hold_nothing(&mut bench, &nodes, op);
    keep_nothing(&mut bench, &members, hints);
    assert_eq!(
        kept(&explanation(&mut bench)),
        [(1, hint(3, false, &written))],
        "the hint is best-effort"
    );

    let mut bench = started(Setup { me: 4, fallbacks: true, ..Setup::default() });
    store_as_fallback(&mut bench, 2, &record(0, "v"));
    bench.ask(why());
    let ((nodes, op), (members, hints)) = questions(&mut bench);
    assert_eq!((nodes.len(), members.len()), (3, 4));
    hold_nothing(&mut bench, &nodes, op);
    keep_nothing(&mut bench, &members, hints);
    assert_eq!(kept(&explanation(&mut bench)), [(4, hint(2, true, &record(0, "v")))]);
}

#[test]
fn a_member_lists_its_durable_hints_even_while_recovering() {
    for recovering in [vec![], vec![1]] {
        let mut bench = started(Setup { down: vec![2, 3], recovering, ..Setup::default() });
        bench.peer(4, Body::ReadHints { op: their_op(1), key: key("k") });
        assert_eq!(bench.sent(), [(4, Body::HintsReply { op: their_op(1), hints: vec![] })]);
        bench.ask(put("k", "v", Level::One));
        let written = bench.log[0].2.clone();
        bench.sent();
        bench.peer(4, Body::ReadHints { op: their_op(2), key: key("k") });
        assert_eq!(bench.sent(), [], "it is not durable");
        bench.sync();
        let mut sent = bench.sent();
        let Some((4, Body::HintsReply { op, hints })) = sent.pop() else { panic!("{sent:?}") };
        assert_eq!(op, their_op(2));
        assert_eq!(hints, [hint(3, false, &written), hint(2, false, &written)]);
    }
}

#[test]
fn counted_and_best_effort_hints_are_listed_separately_and_per_key() {
    let mut bench = started(Setup { fallbacks: true, down: vec![3], ..Setup::default() });
    store_as_fallback(&mut bench, 3, &record(0, "owed"));
    bench.ask(put("k", "spare", Level::One));
    let spare = bench.log[0].2.clone();
    bench.sync();
    bench.sent();
    bench.peer(4, Body::ReadHints { op: their_op(1), key: key("other") });
    bench.peer(4, Body::ReadHints { op: their_op(2), key: key("k") });
    let hints = vec![hint(3, true, &record(0, "owed")), hint(3, false, &spare)];
    let replies = [(1, vec![]), (2, hints)]
        .map(|(op, hints)| (4, Body::HintsReply { op: their_op(op), hints }));
    assert_eq!(bench.sent(), replies);
}

#[test]
fn a_store_error_fails_the_hint_query() {
    let mut bench = started(Setup::default());
    bench.hold_reads = true;
    bench.peer(4, Body::ReadHints { op: their_op(1), key: key("k") });
    bench.fail_load(StoreError::Io("gone".to_owned()));
    assert!(matches!(&bench.sent()[..], [(4, Body::Refused { op, .. })] if *op == their_op(1)));

    bench.ask(why());
    let ((nodes, op), (members, hints)) = questions(&mut bench);
    bench.release();
    bench.fail_load(StoreError::Io("gone".to_owned()));
    hold_nothing(&mut bench, &nodes, op);
    keep_nothing(&mut bench, &members, hints);
    assert_eq!(silent(&explanation(&mut bench)), [1], "the local lookup failed");
    bench.assert_idle();
}

#[test]
fn an_unresponsive_member_is_named_without_affecting_other_results() {
    type Fail = fn(&mut Bench, Op);
    let ways: [Fail; 5] = [
        |bench, op| bench.reject(4, op),
        |bench, op| bench.handle(ShardInput::Unsent { to: NodeId(4), op }),
        |bench, _| bench.handle(ShardInput::PeerLost(NodeId(4))),
        |bench, _| bench.down(&[4]),
        |bench, _| bench.wait(ms(510)),
    ];
    for fail in ways {
        let mut bench = Bench::node(1);
        bench.ask(why());
        let ((nodes, op), (_, hints)) = questions(&mut bench);
        hold_nothing(&mut bench, &nodes, op);
        respond_with_hints(&mut bench, 2, hints, &[hint(3, false, &record(0, "v"))]);
        keep_nothing(&mut bench, &[3, 5], hints);
        assert_eq!(bench.replies(), []);
        fail(&mut bench, hints);
        let explanation = explanation(&mut bench);
        assert_eq!(
            (silent(&explanation), kept(&explanation)),
            (vec![4], vec![(2, hint(3, false, &record(0, "v")))])
        );
        assert!(
            explanation.replicas.iter().all(|replica| replica.held == Ok(None)),
            "{explanation:?}"
        );
        bench.reports();
        bench.assert_idle();
    }
}

#[test]
fn a_lost_replica_fails_both_queries() {
    let mut bench = Bench::node(1);
    bench.ask(why());
    let ((_, op), (_, hints)) = questions(&mut bench);
    hold_nothing(&mut bench, &[2], op);
    keep_nothing(&mut bench, &[2, 4, 5], hints);
    bench.handle(ShardInput::PeerLost(NodeId(3)));
    let explanation = explanation(&mut bench);
    assert!(
        explanation.replicas[2].held.as_ref().unwrap_err().contains("disconnected"),
        "{explanation:?}"
    );
    assert_eq!(silent(&explanation), [3]);
    bench.assert_idle();
}

#[test]
fn a_rejection_of_one_query_does_not_affect_the_other() {
    let mut bench = Bench::node(1);
    bench.ask(why());
    let ((_, op), (_, hints)) = questions(&mut bench);
    bench.reject(2, hints);
    bench.reject(3, op);
    hold_nothing(&mut bench, &[2], op);
    keep_nothing(&mut bench, &[3, 4, 5], hints);
    let explanation = explanation(&mut bench);
    assert_eq!(
        (&explanation.replicas[1].held, explanation.replicas[2].held.is_err()),
        (&Ok(None), true)
    );
    assert_eq!(silent(&explanation), [2]);
}

#[test]
fn the_first_response_counts_and_late_ones_are_ignored() {
    let mut bench = Bench::node(1);
    bench.ask(why());
    let ((nodes, op), (members, hints)) = questions(&mut bench);
    respond_with_hints(&mut bench, 4, hints, &[hint(2, true, &record(0, "first"))]);
    respond_with_hints(&mut bench, 4, hints, &[hint(2, true, &record(1, "second"))]);
    bench.reject(4, hints);
    bench.handle(ShardInput::PeerLost(NodeId(4)));
    // Responses to the other query, or from a node that was not queried.
    respond_with_hints(&mut bench, 5, op, &[hint(2, true, &record(0, "astray"))]);
    respond_with_hints(&mut bench, 77, hints, &[hint(2, true, &record(0, "stranger"))]);
    bench.peer(5, Body::ReadReply { op: hints, record: Some(record(0, "astray")) });
    keep_nothing(&mut bench, &[2, 3], hints);
    hold_nothing(&mut bench, &nodes, op);
    assert_eq!(bench.replies(), [], "node 5 has not responded yet");
    keep_nothing(&mut bench, &[5], hints);
    let first = explanation(&mut bench);
    assert_eq!(
        (kept(&first), silent(&first)),
        (vec![(4, hint(2, true, &record(0, "first")))], vec![])
    );
    // The slots are reused, but late responses have an old generation.
    bench.ask(why());
    let ((nodes, again), (_, again_hints)) = questions(&mut bench);
    let slots =
        |ops: [Op; 2]| ops.map(|op| op.slot).into_iter().collect::<std::collections::BTreeSet<_>>();
    assert_eq!(slots([again, again_hints]), slots([op, hints]));
    for node in &members {
        respond_with_hints(&mut bench, *node, hints, &[hint(3, true, &record(0, "late"))]);
        bench.reject(*node, hints);
    }
    assert_eq!(bench.replies(), []);
    hold_nothing(&mut bench, &nodes, again);
    keep_nothing(&mut bench, &members, again_hints);
    let second = explanation(&mut bench);
    assert_eq!((kept(&second), silent(&second)), (vec![], vec![]));
    bench.assert_idle();
}

#[test]
fn down_members_are_named_but_queried_only_if_they_are_replicas() {
    let mut bench = Bench::new(Setup { down: vec![3, 5], ..Setup::default() });
    bench.ask(why());
    let ((nodes, op), (members, hints)) = questions(&mut bench);
    assert_eq!(members, [2, 3, 4]);
    hold_nothing(&mut bench, &nodes, op);
    keep_nothing(&mut bench, &[2, 4], hints);
    bench.handle(ShardInput::Unsent { to: NodeId(3), op: hints });
    assert_eq!(silent(&explanation(&mut bench)), [3, 5]);
    bench.reports();
    bench.assert_idle();
}

#[test]
fn the_likeliest_members_are_queried_first_up_to_a_limit() {
    // 9 and 7 are the local fallbacks, 10 and 8 the remote ones. First choices come first.
    let mut bench =
        Bench::new(Setup { layout: Some(two_data_centres_with_fallbacks()), ..Setup::default() });
    bench.ask(why());
    let (_, (members, _)) = questions(&mut bench);
    assert_eq!(members, [2, 3, 4, 5, 6, 9, 10, 7, 8]);

    for (cluster, expected) in [(65, 0), (66, 1), (200, 135)] {
        let mut bench = Bench::new(Setup { layout: Some(large(cluster)), ..Setup::default() });
        bench.ask(why());
        let ((nodes, op), (members, hints)) = questions(&mut bench);
        let fallback = u64::from(cluster);
        assert_eq!((nodes.len(), members.len()), (2, 64));
        assert_eq!(
            members[..4],
            [2, 3, fallback, 4],
            "replicas, then their fallbacks, then the others"
        );
        hold_nothing(&mut bench, &nodes, op);
        keep_nothing(&mut bench, &members, hints);
        let explanation = explanation(&mut bench);
        assert_eq!((explanation.unasked, silent(&explanation)), (expected, vec![]));
        bench.assert_idle();
    }
}
