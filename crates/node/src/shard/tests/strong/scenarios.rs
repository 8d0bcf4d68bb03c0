//! Interleavings that break a simpler protocol. In each, `A` leads `A`, `B` and `C` at first.

use super::cluster::*;
use super::load::Load;
use crate::ClientResponse;
use crate::strong::{Condition, Expiry, Update, Updated};

#[test]
fn equal_records_of_an_earlier_term_are_no_quorum() {
    let mut cluster = Cluster::led();
    cluster.put(A, "k", "0");
    cluster.isolate(A);
    let lost = cluster.ask(A, increment("k"));
    cluster.hold_if(|it| it.from == B && it.kind == Kind::Accept);
    let rival = cluster.ask(B, put("k", "10"));
    cluster.run();
    assert_eq!(cluster.leaders(), [A, B]);

    // Anti-entropy copies the proposal that B has read past.
    cluster.heal();
    cluster.hold_if(|it| it.from == B && it.kind == Kind::Accept);
    cluster.drop_if(|it| it.kind == Kind::Accept || it.to == B && it.kind == Kind::Vote);
    cluster.drop_if(|it| it.to == B && it.kind == Kind::Pull);
    cluster.spec.down = vec![B];
    cluster.publish_to(C);
    cluster.repair(C);
    cluster.wait(ms(3000));
    assert_eq!(cluster.stored(C, "k"), cluster.stored(A, "k"));
    cluster.spec.down.clear();
    cluster.publish_to(C);
    let reads = [A, C].map(|node| cluster.ask(node, get("k")));
    cluster.wait(ms(50));
    assert_eq!(reads.map(|it| cluster.reply(it)), [None, None]);

    cluster.heal();
    cluster.release(|_| true);
    assert!(matches!(cluster.finish(rival), ClientResponse::Written { .. }));
    for read in reads {
        let value = text(&cluster.finish(read)).unwrap();
        assert!(value == "10" || value == "11", "{value}");
    }
    assert_eq!(sum(cluster.finish(lost)), 11, "the lost proposal runs again");
}

#[test]
fn a_deposed_leader_does_not_answer_from_its_own_record() {
    let mut cluster = Cluster::led();
    cluster.put(A, "k", "old");
    cluster.node(A).is_paused = true;
    cluster.drop_if(|it| it.to == A);
    cluster.call(B, attempt(put("k", "new"), 1, None));
    cluster.heal();
    cluster.node(A).is_paused = false;
    assert_eq!(cluster.leaders(), [A, B]);
    let updated = cluster.update(A, set_if("k", Condition::Value(bytes("new")), "newer")).unwrap();
    assert!(updated.is_applied, "{updated:?}");
    assert_eq!(cluster.get(C, "k").unwrap(), "newer");
}

#[test]
fn a_write_whose_leader_dies_applies_once() {
    // The first attempt, whether it reaches another replica, and the final value.
    let cases = [
        (put("k", "1"), true, "2"),
        (put("k", "1"), false, "1"),
        (increment("k"), true, "2"),
        (increment("k"), false, "2"),
    ];
    for (write, arrives, expected) in cases {
        let mut cluster = Cluster::led();
        let anchor = Some(super::retries::anchor(&mut cluster));
        cluster.anchor = anchor;
        cluster.drop_if(move |it| it.to == A || it.from == A && !(arrives && it.to == C));
        let first = cluster.ask(A, attempt(write.clone(), 1, None));
        cluster.run();
        assert_eq!(cluster.reply(first), None);
        cluster.kill(A);
        cluster.heal();
        assert_eq!(sum(cluster.call(B, increment("k"))), 1 + i64::from(arrives));
        cluster.anchor = anchor;
        let retry = cluster.call(C, attempt(write, 1, Some(100)));
        assert!(!matches!(retry, ClientResponse::Failed(_)), "{retry:?}");
        assert_eq!(cluster.get(B, "k").unwrap(), expected);
    }
}

#[test]
fn a_replica_that_lost_its_disk_does_not_vouch_for_an_old_value() {
    let mut cluster = Cluster::led();
    cluster.put(A, "k", "old");
    cluster.isolate(A);
    cluster.put(B, "k", "new");
    cluster.heal();
    // C streams from A first, which has missed the write.
    cluster.drop_if(|it| it.to == B && it.kind == Kind::Pull);
    cluster.swap_disk(C, [].into());
    cluster.wait(ms(10_000));
    assert!(!cluster.has_streamed(C));

    cluster.isolate(B);
    failure(&cluster.call(A, get("k")));
    failure(&cluster.call(C, get("k")));
    cluster.heal();
    cluster.finish_streaming(C);
    cluster.kill(B);
    assert_eq!(cluster.get(A, "k").unwrap(), "new");
}

#[test]
fn a_hot_counter_is_exact_and_fails_no_request_while_it_moves_twice() {
    for has_ids in [false, true] {
        let mut cluster = Cluster::led();
        cluster.network.latency = ms(7);
        let mut load = Load::new(64, &NODES, has_ids);
        for (old, new) in [(A, D), (B, E)] {
            assert!(load.run(&mut cluster, ms(100)) > 0);
            cluster.start_move(old, new);
            while !cluster.has_streamed(new) {
                load.run(&mut cluster, ms(50));
                assert!(cluster.elapsed < ms(30_000), "streaming is stuck");
            }
            cluster.finish_streaming(new);
            load.run(&mut cluster, ms(200));
        }
        load.finish(&mut cluster);
    }
}

#[test]
fn keys_below_the_floor_are_read_without_writes_after_two_moves() {
    let mut cluster = Cluster::led();
    let keys = ["a", "b", "c"];
    for key in keys {
        cluster.put(A, key, key);
    }
    cluster.collect_for(GRACE);
    for (old, new) in [(A, D), (B, E)] {
        cluster.start_move(old, new);
        cluster.finish_streaming(new);
    }
    cluster.wait(ms(1000));
    let before = cluster.appends();
    for key in keys {
        assert_eq!([C, D, E].map(|node| cluster.get(node, key).unwrap()), [key; 3]);
    }
    assert_eq!((cluster.appends(), cluster.leaders()), (before, vec![]));
}

#[test]
fn a_deposed_leader_cannot_raise_the_floor_over_its_uncommitted_delete() {
    let mut cluster = Cluster::led();
    cluster.put(A, "k", "1");
    cluster.collect_for(GRACE);
    let floor = cluster.register(A).floor();
    assert_eq!(Some(floor), cluster.stored(A, "k").unwrap().ballot());

    cluster.isolate(A);
    cluster.hold_if(|it| it.from == B && it.kind == Kind::Accept);
    cluster.ask(B, increment("k"));
    cluster.run();
    // A hears nothing of the new term until it asks, and B cannot start its own checkpoint.
    cluster.heal();
    cluster.hold_if(|it| it.from == B && it.kind == Kind::Accept);
    cluster.drop_if(|it| it.kind == Kind::Accept || it.from == B && it.to == A && it.is_prepare());
    cluster.wait(ms(1500));
    cluster.ask(A, delete("k"));
    cluster.run();
    assert!(cluster.stored(A, "k").unwrap().has_tombstone());
    cluster.collect_for(3 * GRACE);
    assert_eq!(cluster.leaders(), [B], "the checkpoint has revealed the new term");
    assert_eq!([A, B, C].map(|node| cluster.register(node).floor()), [floor; 3]);

    cluster.heal();
    cluster.release(|_| true);
    assert_eq!([A, B, C].map(|node| cluster.get(node, "k").unwrap()), ["2"; 3]);
}

#[test]
fn a_lock_that_expired_by_a_fast_clock_stays_expired() {
    let mut cluster = Cluster::led();
    cluster.node(A).skew_ms = 10_000;
    let (condition, value, expiry) = (Condition::Absent, bytes("mine"), Expiry::Ttl(Some(1000)));
    let lock = update("lock", Update::Set { condition, value, expiry });
    let Updated { version, .. } = cluster.update(A, lock.clone()).unwrap();
    assert_eq!(cluster.get(A, "lock").unwrap(), "mine");
    cluster.wait(ms(1000));
    assert_eq!(cluster.get(A, "lock"), None);
    cluster.kill(A);
    assert_eq!([B, C].map(|node| cluster.get(node, "lock")), [None, None]);
    let next = cluster.update(B, lock).unwrap();
    assert!(next.is_applied && next.version > version, "{next:?}");
}

#[test]
fn a_partial_partition_causes_no_takeover_and_a_mute_leader_exactly_one() {
    let mut cluster = Cluster::led();
    cluster.network.latency = ms(10);
    let first = cluster.register(A).promised();
    cluster.drop_if(|it| it.touches(A) && it.touches(B));
    let write = |cluster: &mut Cluster, node, id: u64| {
        assert_eq!(sum(cluster.call(node, attempt(increment(&id.to_string()), id, None))), 1);
        cluster.wait(ms(100));
    };
    for (node, id) in [A, B, C].repeat(20).into_iter().zip(0..) {
        write(&mut cluster, node, id);
    }
    assert_eq!([A, B, C].map(|node| cluster.register(node).promised()), [first; 3]);

    cluster.drop_if(|it| it.from == A);
    for (node, id) in [B, C].repeat(30).into_iter().zip(100..) {
        cluster.ask(A, increment("k"));
        write(&mut cluster, node, id);
    }
    assert_eq!([B, C].map(|node| cluster.register(node).promised().round), [first.round + 1; 2]);
}

#[test]
fn a_purged_key_returns_neither_with_a_late_proposal_nor_with_an_old_disk() {
    let mut cluster = Cluster::led();
    cluster.hold_if(|it| it.to == B && it.kind == Kind::Accept);
    let version = cluster.put(A, "k", "old");
    cluster.heal();
    let old_disk = cluster.node(C).disk.clone();
    cluster.call(A, delete("k"));
    cluster.collect_for(3 * GRACE);
    let assert_purged = |cluster: &mut Cluster| {
        assert_eq!([A, B, C].map(|node| cluster.stored(node, "k")), [None, None, None]);
        assert_eq!([A, B, C].map(|node| cluster.get(node, "k")), [None, None, None]);
    };
    assert_purged(&mut cluster);

    cluster.restart(B);
    cluster.run();
    cluster.release(|_| true);
    assert_purged(&mut cluster);

    cluster.swap_disk(C, old_disk);
    cluster.repair(A);
    cluster.finish_streaming(C);
    assert_purged(&mut cluster);
    // An import is an ordinary write.
    assert!(cluster.put(C, "k", "old") > version);
}

#[test]
fn a_promise_overtakes_a_proposal_that_waits_for_the_disk() {
    let mut cluster = Cluster::led();
    cluster.node(C).holds_reads = true;
    cluster.drop_if(|it| it.to == B);
    let write = cluster.ask(A, put("k", "v"));
    cluster.run();
    cluster.heal();
    cluster.isolate(A);
    cluster.ask(B, put("other", "v"));
    cluster.run();
    assert_eq!(cluster.leaders(), [A, B]);
    cluster.heal();
    cluster.drop_if(|it| it.kind == Kind::Forward);
    cluster.node(C).holds_reads = false;
    cluster.run();
    assert_eq!((cluster.reply(write), cluster.stored(C, "k")), (None, None));
}

#[test]
fn a_move_needs_majorities_of_both_the_old_and_the_new_replicas() {
    for (other, is_enough) in [(B, true), (C, false), (D, false)] {
        let mut cluster = Cluster::led();
        cluster.start_move(C, D);
        cluster.put(A, "k", "old");
        cluster.drop_if(move |it| !(it.touches(A) && it.touches(other)));
        for operation in [get("k"), put("k", "new")] {
            let response = cluster.call(A, operation);
            assert_eq!(!matches!(response, ClientResponse::Failed(_)), is_enough, "{response:?}");
        }
    }
}
