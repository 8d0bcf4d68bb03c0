//! Reads at low levels while replicas are known to have missed writes.

use std::sync::Arc;

use kvorum_cluster::View;
use kvorum_quorum::Level;
use kvorum_record::NodeId;

use crate::shard::ShardInput;
use crate::shard::tests::bench::*;
use crate::{Body, Op};

/// Node 1, which is in one data centre with 2 and 3. The other has 4, 5 and 6.
fn node(behind: &[u64], down: &[u64]) -> Bench {
    let layout = Some(two_centres(false));
    let mut bench = Bench::new(Setup { layout, down: down.to_vec(), ..Setup::default() });
    let mut view = View::clone(bench.shard.parts.cx.view());
    view.conditions.behind = behind.iter().copied().map(NodeId).collect();
    bench.handle(ShardInput::View(Arc::new(view)));
    bench
}

fn has_nothing(bench: &mut Bench, node: u64, op: Op) {
    bench.peer(node, Body::ReadReply { op, record: None });
}

#[test]
fn a_centre_that_is_behind_waits_for_a_replica_that_is_not() {
    let mut bench = node(&[1, 2, 3], &[]);
    bench.ask(get("k", Level::LocalQuorum));
    let (asked, op) = bench.asked();
    assert_eq!(asked, [2, 4]);
    has_nothing(&mut bench, 2, op);
    assert_eq!(bench.replies(), [], "the local quorum alone would report the key as absent");
    bench.peer(4, Body::ReadReply { op, record: Some(record(0, "missed")) });
    assert_eq!(value(&bench.reply()).0.as_deref(), Some(&b"missed"[..]));
}

#[test]
fn the_nearest_replica_that_is_up_to_date_is_asked() {
    for (behind, down, level, expected) in [
        (&[1][..], &[][..], Level::LocalQuorum, &[2][..]),
        (&[1, 2], &[], Level::LocalQuorum, &[2, 3]),
        (&[1], &[], Level::One, &[2]),
        (&[2, 3], &[], Level::One, &[]),
        (&[1, 2, 3, 4], &[], Level::LocalQuorum, &[2, 5]),
        (&[1, 2, 3], &[4, 5, 6], Level::LocalQuorum, &[2]),
        // Both centres have taken writes during a cut.
        (&[1, 2, 3, 4, 5, 6], &[], Level::LocalQuorum, &[2, 4]),
    ] {
        let mut bench = node(behind, down);
        bench.ask(get("k", level));
        let asked: Vec<u64> = bench.sent().iter().map(|(node, _)| *node).collect();
        assert_eq!(asked, expected, "{behind:?} are behind, and {down:?} down");
    }
}

#[test]
fn the_read_succeeds_without_that_replica_if_it_fails_or_stays_silent() {
    type Fail = fn(&mut Bench, Op);
    let ways: [Fail; 3] = [
        |bench, op| bench.reject(4, op),
        |bench, _| bench.handle(ShardInput::PeerLost(NodeId(4))),
        |bench, _| bench.wait(ms(1100)),
    ];
    for fail in ways {
        let mut bench = node(&[1, 2, 3], &[]);
        bench.ask(get("k", Level::LocalQuorum));
        let (_, op) = bench.asked();
        has_nothing(&mut bench, 2, op);
        fail(&mut bench, op);
        assert_eq!(value(&bench.reply()).0, None);
    }
}
