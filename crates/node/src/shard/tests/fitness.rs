//! Restrictions on an unfit node: serving at all, coordinating writes, and serving reads.

use kvorum_cluster::{Bar, ClockFault, Fitness, Report, View};
use kvorum_quorum::Level;
use kvorum_record::{KeyRange, NodeId, Record};

use super::bench::*;
use crate::request::Scan;
use crate::shard::ShardInput;
use crate::{Body, ClientOperation, ClientResponse, FailureKind};

impl Bench {
    /// Sets this node's fitness.
    fn fit(&mut self, fitness: Fitness) {
        let view = View::clone(&self.view_spec.view());
        self.handle(ShardInput::View(view.with_fitness(fitness).into()));
    }

    /// Marks `nodes` as recovering.
    fn recovering(&mut self, nodes: &[u64]) {
        self.update_view(|view_spec| view_spec.recovering = nodes.to_vec());
    }

    fn rejection(&mut self) -> (u64, FailureKind, String) {
        let sent = self.sent();
        let [(to, Body::Refused { failure, .. })] = &sent[..] else {
            panic!("expected a rejection, not {sent:?}")
        };
        (*to, failure.kind, failure.message.clone())
    }
}

fn scan() -> ClientOperation {
    ClientOperation::Scan(Scan {
        partition: key("k").partition(),
        prefix: bytes::Bytes::new(),
        after: None,
        limit_bytes: 1000,
        limit_rows: None,
        keys_only: false,
        level: Some(Level::One),
    })
}

const FIT: Fitness =
    Fitness { bar: None, clock: None, wall_at_zero_ms: None, is_clock_judged: true };
const WRONG_CLOCK: Fitness = Fitness { clock: Some(ClockFault::Off { by_ms: 61_200 }), ..FIT };

#[test]
fn a_node_whose_clock_is_wrong_coordinates_no_write_and_serves_all_else() {
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), record(-50, "old"));
    bench.fit(WRONG_CLOCK);
    for operation in [put("k", "v", Level::One), delete("k", Level::One)] {
        bench.ask(operation);
        let response = bench.reply();
        let failure = failure(&response);
        assert_eq!(failure.kind, FailureKind::Rejected);
        assert!(failure.message.starts_with("n1's clock is 61.2 s ahead"), "{failure}");
        assert_eq!(
            (bench.reports(), bench.sent(), bench.log.len()),
            (vec![Report::WriteRefused], vec![], 0)
        );
    }
    // Forwarded writes are rejected too.
    let forwarded = Body::Forward {
        op: their_op(1),
        request: request(put("k", "v", Level::One), ms(900)).into(),
    };
    bench.peer(4, forwarded);
    let sent = bench.sent();
    let [(4, Body::ForwardReply { response: ClientResponse::Failed(refused), .. })] = &sent[..]
    else {
        panic!("{sent:?}")
    };
    assert_eq!(refused.kind, FailureKind::Rejected);
    assert_eq!(bench.reports(), [Report::WriteRefused]);
    bench.ask(get("k", Level::One));
    assert_eq!(value(&bench.reply()).0.as_deref(), Some(&b"old"[..]));
    bench.peer(2, their_write(1, key("k"), record(0, "theirs")));
    bench.sync();
    assert!(
        matches!(bench.sent()[..], [(2, Body::WriteReply { .. })]),
        "writes from other coordinators are stored"
    );
    bench.assert_idle();
}

#[test]
fn a_non_replica_forwards_despite_a_wrong_clock() {
    let mut bench = Bench::node(5);
    bench.fit(WRONG_CLOCK);
    bench.ask(put("k", "v", Level::One));
    assert!(matches!(bench.sent()[..], [(_, Body::Forward { .. })]));
    assert_eq!((bench.replies(), bench.reports()), (vec![], vec![]));
}

#[test]
fn a_fenced_process_rejects_all_requests() {
    let mut bench = Bench::node(1);
    for bar in [Bar::ComparingNotes, Bar::Claiming, Bar::Twin, Bar::NameTaken] {
        bench.fit(Fitness { bar: Some(bar), ..Fitness::default() });
        for operation in [get("k", Level::One), put("k", "v", Level::One), scan()] {
            bench.ask(operation);
            let response = bench.reply();
            assert_eq!(failure(&response).kind, FailureKind::Rejected);
            assert!(failure(&response).message.contains(&bar.to_string()), "{response:?}");
        }
        // An acknowledgement would count for another process, whose store will never have the
        // write.
        for message in [
            their_write(1, key("k"), record(0, "v")),
            Body::Read { op: their_op(2), key: key("k"), known: None, fallback_for: None },
        ] {
            bench.peer(2, message);
            assert_eq!(bench.rejection().1, FailureKind::Rejected);
        }
    }
    assert_eq!(bench.log.len(), 0);
    bench.assert_idle();
}

#[test]
fn a_recovering_node_accepts_writes_but_rejects_reads() {
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), record(-50, "perhaps not the newest"));
    bench.recovering(&[1]);
    let range = KeyRange::of_partition(key("k").keyspace(), key("k").partition(), b"", None);
    let reads = [
        Body::Read { op: their_op(1), key: key("k"), known: None, fallback_for: None },
        Body::Scan {
            op: their_op(2),
            range,
            limit_bytes: 1000,
            is_streaming: false,
            order: None,
            skips_as_of_ms: None,
        },
    ];
    for read in reads {
        bench.peer(2, read);
        let (to, kind, message) = bench.rejection();
        assert_eq!((to, kind), (2, FailureKind::Rejected));
        assert!(message.contains("recovering: may have lost acknowledged writes"), "{message}");
    }
    bench.peer(2, their_write(3, key("k"), record(0, "new")));
    bench.sync();
    assert!(matches!(bench.sent()[..], [(2, Body::WriteReply { .. })]));
    // Even a key written since then is unreadable, because a newer version may have been lost.
    bench.peer(2, Body::Read { op: their_op(4), key: key("k"), known: None, fallback_for: None });
    assert_eq!(bench.rejection().1, FailureKind::Rejected);
    bench.ask(put("k", "own", Level::One));
    bench.sync();
    written(&bench.reply());
}

#[test]
fn a_write_needs_enough_responses_from_readable_replicas() {
    let mut bench = Bench::node(1);
    bench.recovering(&[2]);
    bench.ask(put("k", "v", Level::Quorum));
    let (nodes, op) = bench.asked();
    bench.sync();
    let minted = bench.store[&key("k")].dot();
    bench.peer(2, Body::WriteReply { op, newest: minted });
    assert_eq!(
        (nodes, bench.replies().len()),
        (vec![2, 3], 0),
        "two replicas have stored it, but one is recovering"
    );
    // The third has an earlier acknowledged version, so the write is minted again above it.
    bench.peer(3, Body::WriteReply { op, newest: dot(200) });
    let (_, op) = bench.asked();
    bench.sync();
    let minted = bench.store[&key("k")].dot();
    bench.peer(3, Body::WriteReply { op, newest: minted });
    assert!(written(&bench.reply()).0 > dot(200));
}

#[test]
fn a_read_queries_recovering_replicas_last_including_this_node() {
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), record(-50, "perhaps not the newest"));
    bench.recovering(&[1]);
    for operation in [get("k", Level::One), scan()] {
        bench.ask(operation);
        assert_eq!(bench.asked().0, [2]);
    }
    bench.recovering(&[2]);
    bench.ask(get("k", Level::Two));
    assert_eq!(bench.asked().0, [3], "this node and the third");
    // With too few others, the error names the recovering replicas.
    bench.recovering(&[1, 2]);
    bench.ask(get("k", Level::Two));
    let (_, op) = bench.asked();
    bench.reject(2, op);
    bench.reject(3, op);
    let replies = bench.replies();
    let (_, response) = replies.last().expect("the quorum is impossible");
    assert_eq!(failure(response).kind, FailureKind::Rejected);
    assert!(failure(response).message.contains("recovering"), "{response:?}");
}

#[test]
fn a_recovered_replica_is_read_again() {
    let mut bench = Bench::node(1);
    bench.store.insert(key("k"), record(-50, "v"));
    bench.recovering(&[1]);
    bench.recovering(&[]);
    assert!(bench.shard.view().replicas(key("k").partition()).all(|replica| !replica.silent));
    bench.ask(get("k", Level::One));
    assert_eq!(value(&bench.reply()).0.as_deref(), Some(&b"v"[..]));
    assert_eq!(bench.shard.view().me, NodeId(1));
}

#[test]
fn a_clock_jump_blocks_writes_until_the_clock_is_checked() {
    let mut bench = Bench::node(1);
    let judged = |bench: &Bench| Fitness {
        wall_at_zero_ms: Some(bench.now.wall_at_zero_ms()),
        ..Fitness::default()
    };
    let before = judged(&bench);
    bench.fit(before);
    bench.now.unix_ms += 9_000;
    bench.ask(put("k", "v", Level::One));
    assert!(!bench.log.is_empty(), "peers accept this much drift");
    bench.sync();
    bench.reply();
    bench.now.unix_ms += 3_600_000;
    bench.ask(put("k", "v", Level::One));
    let failure = failure(&bench.reply()).clone();
    assert_eq!(failure.kind, FailureKind::Rejected);
    assert!(failure.message.contains("it just jumped 3609.0 s ahead"), "{}", failure.message);
    let after = judged(&bench);
    bench.fit(after);
    bench.ask(put("k", "v", Level::One));
    assert!(!bench.log.is_empty());
}

#[test]
fn a_wrong_clock_does_not_shift_expiry() {
    for by_ms in [61_200, -61_200] {
        let mut bench = Bench::node(1);
        bench.now.unix_ms = WALL.checked_add_signed(by_ms).unwrap();
        bench.fit(Fitness { clock: Some(ClockFault::Off { by_ms }), ..FIT });
        for (name, ends, is_live) in [("a", WALL + 1000, true), ("b", WALL - 1000, false)] {
            bench.store.insert(key(name), Record::lww(dot(-5000), Some(b"v"), Some(ends)));
            bench.ask(get(name, Level::One));
            assert_eq!(value(&bench.reply()).0.is_some(), is_live, "{name} with {by_ms} ms");
        }
    }
}
