//! Two data centres: write relays, local and per-centre quorums, and replica selection for reads.

use kvorum_quorum::Level;
use kvorum_record::{NodeId, PeerShard, Record, ShardIndex};

use crate::shard::ShardInput;
use crate::shard::tests::bench::*;
use crate::shard::tests::hints::appended;
use crate::{Body, FailureKind, Op, RequestError};

/// Node 1 in `dc`, with 2 and 3; the other data centre has 4, 5 and 6.
fn node(me: u64, down: &[u64]) -> Bench {
    Bench::new(Setup {
        me,
        layout: Some(two_centres(false)),
        down: down.to_vec(),
        ..Setup::default()
    })
}

/// Takes the sent writes: each recipient with the nodes that it relays to, and the operation id.
fn writes(bench: &mut Bench) -> (Vec<(u64, Vec<u64>)>, Option<Op>) {
    let sent = bench.sent();
    let op = sent.first().map(|(_, message)| message.op());
    let write = |(node, message)| match message {
        Body::Write { relay, fallback_for: None, .. } => {
            (node, relay.into_iter().map(|node| node.0).collect())
        }
        other => panic!("{other:?} is not a write"),
    };
    (sent.into_iter().map(write).collect(), op)
}

fn acked(bench: &mut Bench, nodes: &[u64], op: Op, record: &Record) {
    for node in nodes {
        bench.peer(*node, Body::WriteReply { op, newest: record.dot() });
    }
}

#[test]
fn a_remote_data_centre_gets_one_copy_to_relay() {
    let mut bench = node(1, &[]);
    bench.ask(put("k", "v", Level::LocalQuorum));
    let (sent, _) = writes(&mut bench);
    // The copy for a relay travels alone, so it leaves before the batches.
    assert_eq!(sent, [(4, vec![5, 6]), (2, vec![]), (3, vec![])]);
    // Only live replicas are included.
    let mut bench = node(1, &[4]);
    bench.ask(put("k", "v", Level::LocalQuorum));
    assert_eq!(writes(&mut bench).0, [(5, vec![6]), (2, vec![]), (3, vec![])]);
    let mut bench = node(5, &[2, 3]);
    bench.ask(put("k", "v", Level::LocalQuorum));
    assert_eq!(
        writes(&mut bench).0,
        [(6, vec![]), (4, vec![]), (1, vec![])],
        "a single remote replica needs no relay"
    );
}

#[test]
fn relayed_writes_are_acknowledged_to_the_coordinator() {
    let coordinator = PeerShard { node: NodeId(1), shard: ShardIndex(3) };
    let (record, minted) = (record(0, "v"), Some(at(0)));
    let relayed = Body::Relayed {
        coordinator,
        op: their_op(1),
        key: key("k"),
        record: record.clone(),
        minted,
    };
    let ack = Body::WriteReply { op: their_op(1), newest: record.dot() };

    let mut bench = node(4, &[]);
    // Non-replicas are skipped.
    let relay = [5, 6, 8].map(NodeId).to_vec();
    let (record, op) = (record.clone(), their_op(1));
    bench.peer(1, Body::Write { op, key: key("k"), record, minted, fallback_for: None, relay });
    assert_eq!(
        bench.sent(),
        [(5, relayed.clone()), (6, relayed.clone())],
        "relayed immediately, before it is durable here"
    );
    bench.sync();
    assert_eq!(bench.sent(), [(1, ack.clone())]);

    let mut bench = node(5, &[]);
    bench.peer(4, relayed.clone());
    assert_eq!(bench.sent(), []);
    bench.sync();
    assert_eq!(bench.sent(), [(1, ack)]);

    // Rejections also go to the coordinator, not the relay.
    let mut bench = node(7, &[]);
    bench.peer(4, relayed.clone());
    assert!(matches!(bench.sent()[..], [(1, Body::Refused { .. })]));
    let mut bench = node(5, &[]);
    bench.handle(ShardInput::LogFailed(kvorum_cluster::StoreError::Io("no space".into())));
    bench.peer(4, relayed);
    assert!(matches!(bench.sent()[..], [(1, Body::Refused { .. })]));
}

#[test]
fn when_the_relay_fails_the_others_get_the_write_from_the_coordinator() {
    type Fail = fn(&mut Bench, Op);
    let ways: [Fail; 4] = [
        |bench, op| bench.reject(4, op),
        |bench, op| bench.handle(ShardInput::Unsent { to: NodeId(4), op }),
        |bench, _| bench.handle(ShardInput::PeerLost(NodeId(4))),
        |bench, _| bench.down(&[4]),
    ];
    for fail in ways {
        let mut bench = node(1, &[]);
        bench.ask(put("k", "v", Level::EachQuorum));
        let (_, op) = writes(&mut bench);
        let (op, record) = (op.unwrap(), bench.log[0].2.clone());
        fail(&mut bench, op);
        assert_eq!(writes(&mut bench).0, [(5, vec![]), (6, vec![])]);
        bench.sync();
        acked(&mut bench, &[2, 5], op, &record);
        assert_eq!(bench.replies(), [], "one remote replica is not enough");
        acked(&mut bench, &[6], op, &record);
        assert_eq!(written(&bench.reply()).1.answered, 4);
    }
}

#[test]
fn a_relay_failure_does_not_resend_to_replicas_that_acknowledged() {
    let mut bench = node(1, &[]);
    bench.ask(put("k", "v", Level::EachQuorum));
    let (_, op) = writes(&mut bench);
    let (op, record) = (op.unwrap(), bench.log[0].2.clone());
    acked(&mut bench, &[5], op, &record);
    bench.reject(4, op);
    assert_eq!(writes(&mut bench).0, [(6, vec![])]);
}

#[test]
fn local_quorum_does_not_wait_for_remote_replicas_and_hints_them_later() {
    let mut bench = node(1, &[]);
    bench.handle(ShardInput::Started);
    bench.ask(put("k", "v", Level::LocalQuorum));
    let (_, op) = writes(&mut bench);
    let record = bench.log[0].2.clone();
    bench.sync();
    assert_eq!(bench.replies(), []);
    acked(&mut bench, &[4, 5, 6], op.unwrap(), &record);
    assert_eq!(bench.replies(), [], "remote replicas do not count");
    acked(&mut bench, &[3], op.unwrap(), &record);
    assert_eq!(written(&bench.reply()).1.wanted, 2);

    bench.ask(put("k", "w", Level::LocalQuorum));
    let (_, op) = writes(&mut bench);
    let record = bench.log[0].2.clone();
    bench.sync();
    acked(&mut bench, &[3], op.unwrap(), &record);
    written(&bench.reply());
    bench.wait(ms(520));
    let mut hinted: Vec<u64> =
        appended(&bench).into_iter().filter(|row| row.0 == 0).map(|row| row.1).collect();
    hinted.sort_unstable();
    assert_eq!(hinted, [2, 4, 5, 6]);
}

#[test]
fn each_quorum_needs_both_data_centres_and_names_missing_replicas() {
    let mut bench = node(1, &[4, 5]);
    bench.ask(put("k", "v", Level::EachQuorum));
    let reply = bench.reply();
    assert_eq!(failure(&reply).kind, FailureKind::Rejected);
    let message = &failure(&reply).message;
    assert!(message.contains("needs 4 of 6 replicas; n4 and n5 are down. Start one"), "{message}");
    assert_eq!((bench.log.len(), bench.sent()), (0, vec![]));
    bench.ask(get("k", Level::EachQuorum));
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Rejected);
    assert_eq!(bench.sent(), []);

    // The remote data centre loses its quorum after the write was sent.
    let mut bench = node(1, &[4]);
    bench.ask(put("k", "v", Level::EachQuorum));
    let (_, op) = writes(&mut bench);
    let failure_there = RequestError::new(FailureKind::Overloaded, "busy");
    bench.peer(6, Body::Refused { op: op.unwrap(), failure: failure_there });
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Indeterminate);
}

#[test]
fn reads_ask_their_own_data_centre_first_even_if_it_is_late() {
    for (level, far) in
        [(Level::LocalQuorum, 0), (Level::Three, 0), (Level::Quorum, 1), (Level::EachQuorum, 2)]
    {
        let mut bench = node(1, &[]);
        for late in [2, 3, 4] {
            bench.shard.parts.cx.note_refusal(NodeId(late));
        }
        bench.ask(get("k", level));
        let (to, _) = bench.asked();
        let (near, others): (Vec<u64>, Vec<u64>) = to.into_iter().partition(|node| *node <= 3);
        assert_eq!(others.len(), far, "{level}");
        assert!(!others.contains(&4), "{level}: a late remote replica");
        assert_eq!(
            near.len(),
            if matches!(level, Level::Three | Level::Quorum) { 2 } else { 1 },
            "{level}"
        );
    }
}

#[test]
fn fallbacks_in_the_same_data_centre_are_preferred() {
    for (down, expected) in [(vec![4, 5], 8), (vec![4, 5, 8], 7)] {
        let layout = Some(two_centres(true));
        let mut bench = Bench::new(Setup { layout, down, ..Setup::default() });
        bench.ask(with_fallbacks(put("k", "v", Level::EachQuorum)));
        let sent = bench.sent();
        let stand_ins: Vec<u64> = sent
            .iter()
            .filter(|(_, message)| matches!(message, Body::Write { fallback_for: Some(_), .. }))
            .map(|(node, _)| *node)
            .collect();
        assert_eq!(stand_ins, [expected]);
    }
}

#[test]
fn an_unresponsive_relay_is_bypassed() {
    let mut bench = Bench::new(Setup { layout: Some(two_centres(false)), ..Setup::default() });
    bench.ask(put("k", "v", Level::EachQuorum));
    let (to, op) = bench.asked();
    assert_eq!(to, [4, 2, 3]);
    let newest = bench.log[0].2.dot();
    bench.sync();
    bench.peer(2, Body::WriteReply { op, newest });
    bench.wait(ms(900));
    for (node, _) in bench.sent() {
        bench.peer(node, Body::WriteReply { op, newest });
    }
    assert!(matches!(bench.reply(), crate::ClientResponse::Written { .. }), "5 and 6 are healthy");
}

#[test]
fn local_quorum_refers_to_the_data_centre_that_received_the_request() {
    // Node 7 is not a replica, and shares a data centre with 1, 2 and 3.
    let rejected = |op| {
        let failure = RequestError::new(FailureKind::Rejected, "2 and 3 are down");
        Body::ForwardReply { op, response: crate::ClientResponse::Failed(failure) }
    };
    let mut bench = node(7, &[2, 3]);
    bench.ask(strict(put("k", "v", Level::LocalQuorum)));
    let (to, op) = bench.asked();
    assert_eq!(to, [1]);
    bench.peer(1, rejected(op));
    assert_eq!(
        failure(&bench.reply()).message,
        "2 and 3 are down",
        "the other replicas are remote"
    );
    let mut bench = node(7, &[1, 2, 3]);
    bench.ask(strict(get("k", Level::LocalQuorum)));
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Rejected);
    // Requests at other levels may be forwarded anywhere.
    let mut bench = node(7, &[1, 2, 3]);
    bench.ask(strict(get("k", Level::Quorum)));
    assert!(matches!(bench.asked().0[..], [4..=6]));
}

#[test]
fn local_quorum_without_local_replicas_becomes_quorum() {
    let mut bench = Bench::new(Setup {
        me: 3,
        layout: Some(one_data_centre_and_a_remote_node()),
        ..Setup::default()
    });
    bench.ask(put("k", "v", Level::LocalQuorum));
    let sent = bench.sent();
    let [(_, Body::Forward { request, .. })] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!(request.operation, put("k", "v", Level::Quorum));
}

#[test]
fn the_write_back_of_a_strict_read_intersects_the_next_read_at_its_level() {
    let mut bench = node(1, &[]);
    let newest = record(5, "v");
    bench.store.insert(key("k"), newest.clone());
    bench.ask(strict(get("k", Level::Quorum)));
    let (to, op) = bench.asked();
    assert_eq!(to, [2, 3, 4]);
    to.iter().for_each(|node| bench.peer(*node, Body::ReadReply { op, record: None }));
    let (to, op) = bench.asked();
    assert_eq!(to, [2, 3, 4]);
    acked(&mut bench, &[2], op, &newest);
    assert_eq!(bench.replies(), [], "two are a quorum of this data centre, but not of all");
    acked(&mut bench, &[4], op, &newest);
    assert_eq!(bench.replies(), [], "three are no majority of six");
    acked(&mut bench, &[3], op, &newest);
    assert_eq!(value(&bench.reply()).0, Some("v".into()));
}

#[test]
fn a_data_centre_with_one_of_its_replicas_uses_the_global_quorum_by_default() {
    for keyspace in [kvorum_cluster::DEFAULT_KEYSPACE, CODES] {
        let setup = Setup { me: 4, layout: Some(incomplete_centre()), ..Setup::default() };
        let mut bench = Bench::new(setup);
        let mut request = put("k", "v", Level::One);
        if let crate::ClientOperation::Put { level, .. } = &mut request {
            *level = None;
        }
        bench.ask_in(keyspace, request);
        let (_, op) = writes(&mut bench);
        let record = bench.log.back().expect("the write was accepted").2.clone();
        bench.sync();
        acked(&mut bench, &[1], op.unwrap(), &record);
        assert_eq!(bench.replies(), [], "two copies of four are not enough");
        acked(&mut bench, &[2], op.unwrap(), &record);
        written(&bench.reply());
    }
}
