//! A leader reads its committed records once a quorum has confirmed its term.

use super::cluster::*;
use crate::strong::StrongMutant;
use crate::{FailureKind, PeerMessage};

/// A cluster with batches, in which `A` has committed the value `old` of the key `k`.
fn batching(mutant: Option<StrongMutant>) -> Cluster {
    let mut cluster = Cluster::led();
    for node in NODES {
        let shard = &mut cluster.node(node).shard;
        shard.parts.cx.mutants_mut().strong = mutant;
    }
    cluster.put(A, "k", "old");
    cluster.network.log.clear();
    cluster
}

#[test]
fn reads_that_leave_together_share_one_confirmation() {
    let mut cluster = batching(None);
    let reads = ["k", "first", "absent"].map(|key| cluster.ask(A, get(key)));
    let values = reads.map(|read| text(&cluster.finish(read)));
    assert_eq!(values, [Some("old".into()), Some("write".into()), None]);
    let [request, _] = &cluster.network.log[..] else { panic!("{:#?}", cluster.network.log) };
    assert_eq!(request.kind, Kind::Confirm);
    assert_eq!(PeerMessage::new(request.message.clone()).unbatched().len(), 1);
}

#[test]
fn a_read_does_not_use_a_confirmation_that_left_before_it() {
    let mut cluster = batching(None);
    cluster.hold_if(|packet| packet.kind == Kind::Response);
    let early = cluster.ask(A, get("k"));
    cluster.run();
    let late = cluster.ask(A, get("k"));
    cluster.release(|_| true);
    assert_eq!([early, late].map(|read| cluster.reply(read).is_some()), [true, false]);
}

#[test]
fn a_deposed_leader_does_not_read_its_own_record() {
    for (mutant, expected) in [(None, "new"), (Some(StrongMutant::ReadAnyTerm), "old")] {
        let mut cluster = batching(mutant);
        cluster.node(A).is_paused = true;
        cluster.drop_if(|packet| packet.to == A);
        cluster.call(B, attempt(put("k", "new"), 1, None));
        cluster.heal();
        cluster.node(A).is_paused = false;
        assert_eq!(cluster.leaders(), [A, B]);
        assert_eq!(cluster.get(A, "k").unwrap(), expected);
    }
}

#[test]
fn a_proposal_in_flight_is_not_read() {
    let mut cluster = batching(None);
    cluster.drop_if(|packet| packet.kind == Kind::Accept);
    cluster.ask(A, put("k", "new"));
    cluster.run();
    let read = cluster.ask(A, get("k"));
    cluster.run();
    assert_eq!(cluster.reply(read), None);
}

#[test]
fn an_abandoned_proposal_is_not_read_until_it_is_committed() {
    for mutant in [None, Some(StrongMutant::ReadAbandoned)] {
        let mut cluster = batching(mutant);
        cluster.drop_if(|packet| matches!(packet.kind, Kind::Accept | Kind::Pull));
        assert_eq!(failure(&cluster.call(A, put("k", "new"))).kind, FailureKind::Indeterminate);
        cluster.wait(ms(1000));
        let read = cluster.ask(A, get("k"));
        cluster.run();
        assert_eq!(cluster.reply(read).is_some(), mutant.is_some());
        cluster.heal();
        assert_eq!(text(&cluster.finish(read)).unwrap(), "new");
    }
}
