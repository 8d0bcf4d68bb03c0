//! Tests of node identity: the startup check, copied directories, duplicates and takeovers.

use kvorum_cluster::Bar;

use super::super::*;
use super::bench::*;
use super::layout_requests::fill;

fn bar(bench: &mut Bench, n: u64) -> Option<Bar> {
    bench.at(n).view().fitness().bar
}

/// A second process of node 2, at another address.
fn copy_of_2(left: &Process, since_ms: u64) -> ControlConfig {
    let copy = again(2, left);
    let meta = MemberMeta { since_ms, actor: ActorId(0xc0_0000_0000), ..copy.meta };
    ControlConfig { peer: address(22), meta, ..copy }
}

fn snapshot_of(n: u64, bench: &mut Bench) -> Process {
    let left = bench.kill(n);
    let disk = left.disk.clone();
    let (disk_ceiling, disk_identity) = (left.disk_ceiling, left.disk_identity.clone());
    bench.resume(n, left);
    let mut copy = bench.blank(20 + n);
    (copy.disk, copy.disk_ceiling, copy.disk_identity) = (disk, disk_ceiling, disk_identity);
    copy
}

#[test]
fn a_copy_of_a_running_node_is_fenced_and_the_original_keeps_serving() {
    let mut bench = bootstrapped();
    let left = snapshot_of(2, &mut bench);
    bench.start(copy_of_2(&left, WALL + 9_000));
    for _ in 0..50 {
        bench.run(Duration::from_millis(100));
        assert!(bench.at(2).control.is_ready(), "the original is never disturbed");
        assert!(!bench.at(22).control.is_ready(), "the copy never serves");
        for n in [1, 3] {
            assert!(
                bench.at(n).views.iter().all(|view| view
                    .members
                    .get(&NodeId(2))
                    .is_none_or(|it| it.peer == address(2))),
                "peers never route to the copy"
            );
        }
    }
    assert_eq!(bar(&mut bench, 22), Some(Bar::Twin));
    assert_eq!(bench.at(22).control.next_timeout(), None);
    let notes = bench.at(22).notes();
    assert!(notes.contains(&Note::Twin { address: address(2) }), "{notes:?}");
    assert!(bench.at(2).notes().contains(&Note::Contested { address: address(22) }));
    for n in [1, 3] {
        assert_eq!(bench.at(n).view().members[&NodeId(2)].peer, address(2));
        assert_eq!(bench.at(n).view().members[&NodeId(2)].state, State::Up);
    }
    assert!(!bench.at(2).control.figures().in_doubt);
    assert!(
        bench.at(2).disk_identity.0 >= 2,
        "the next process must start above the copy's incarnation"
    );
    // The fenced copy sends no more messages, even in response to requests.
    bench.wire.clear();
    bench.deliver(
        22,
        1,
        Some(CLUSTER),
        ControlBody::FetchCluster { have: ClusterVersion::default() },
    );
    bench.run(seconds(5));
    assert!(bench.wire.iter().all(|(from, ..)| *from != address(22)));
    let status = bench.at(22).control.status(seconds(9));
    assert!(
        status.warnings.iter().any(|warning| warning.contains("copy of the same data directory")),
        "{status:?}"
    );
}

#[test]
fn the_original_restarts_without_recovery_after_refuting_a_copy() {
    let mut bench = bootstrapped();
    let left = snapshot_of(2, &mut bench);
    bench.start(copy_of_2(&left, WALL + 9_000));
    bench.run(seconds(5));
    bench.kill(22);
    let left = bench.kill(2);
    bench.start(again(2, &left));
    bench.run(seconds(2));
    assert!(bench.at(2).control.is_ready());
    assert!(!bench.at(2).control.figures().in_doubt);
}

#[test]
fn an_older_boot_claims_a_higher_incarnation_and_recovers() {
    let mut bench = bootstrapped();
    let old = snapshot_of(2, &mut bench);
    // The node starts twice more, and dies.
    for _ in 0..2 {
        let left = bench.kill(2);
        bench.start(again(2, &left));
        bench.run(seconds(2));
    }
    bench.kill(2);
    bench.run(seconds(5));
    let copy = again(2, &old);
    bench
        .start(ControlConfig { meta: MemberMeta { since_ms: WALL + 60_000, ..copy.meta }, ..copy });
    bench.run(seconds(1));
    assert_eq!(bar(&mut bench, 2), Some(Bar::Claiming));
    bench.run(seconds(3));
    assert!(bench.at(2).control.is_ready());
    assert!(bench.at(2).control.figures().in_doubt);
    assert!(bench.at(2).disk_identity.0 > 3);
    assert!(bench.at(1).knows_recovering(2), "peers know that n2 is recovering");
}

#[test]
fn a_copy_with_an_older_high_water_mark_recovers() {
    let mut bench = bootstrapped();
    let old = snapshot_of(2, &mut bench);
    bench.run(seconds(12));
    bench.kill(2);
    bench.run(seconds(1));
    bench.start(again(2, &old));
    bench.run(seconds(2));
    assert!(bench.at(2).control.is_ready());
    assert!(bench.at(2).control.figures().in_doubt, "the boot number alone would not show this");
}

#[test]
fn an_older_copy_is_detected_after_all_nodes_were_down() {
    let mut bench = bootstrapped();
    let old = snapshot_of(2, &mut bench);
    bench.run(seconds(12));
    let [first, _, third] = [1, 2, 3].map(|n| bench.kill(n));
    for (n, disk) in [(1, &first), (2, &old), (3, &third)] {
        bench.start(again(n, disk));
    }
    bench.run(seconds(2));
    assert_eq!([1, 2, 3].map(|n| bench.at(n).control.figures().in_doubt), [false, true, false]);
}

#[test]
fn a_late_peer_exposes_an_older_copy_unless_most_nodes_were_restored() {
    for is_majority in [false, true] {
        let mut bench = bootstrapped();
        let old = [1, 2].map(|n| snapshot_of(n, &mut bench));
        bench.run(seconds(12));
        let [_, _, third] = [1, 2, 3].map(|n| bench.kill(n));
        bench.start(again(2, &old[1]));
        if is_majority {
            bench.start(again(1, &old[0]));
        }
        bench.run(seconds(5));
        bench.start(again(3, &third));
        bench.run(seconds(3));
        assert_eq!(bench.at(2).control.figures().in_doubt, !is_majority);
    }
}

#[test]
fn a_mark_from_a_fast_clock_does_not_make_every_later_start_recover() {
    let mut bench = bootstrapped();
    let old = snapshot_of(2, &mut bench);
    bench.skews.insert(address(2), 3_600_000);
    bench.run(seconds(12));
    let lost = bench.kill(2);
    bench.skews.clear();
    bench.start(again(2, &old));
    bench.run(seconds(10));
    assert!(bench.at(2).disk_ceiling > lost.disk_ceiling);
}

#[test]
fn a_response_to_an_earlier_process_is_ignored() {
    let mut bench = bootstrapped();
    let left = bench.kill(2);
    bench.start(again(2, &left));
    bench.run(seconds(1));
    let mine = bench.at(2).disk_ceiling;
    let late =
        Remembered { by: ActorId(2), ceiling: Some(mine), saved_ceiling: None, silent_ms: None };
    bench.deliver(2, 1, Some(CLUSTER), ControlBody::Recalled(late));
    assert!(!bench.at(2).control.figures().in_doubt);
}

#[test]
fn the_startup_check_times_out_if_all_peers_are_down() {
    let mut bench = bootstrapped();
    let left = bench.kill(2);
    bench.kill(1);
    bench.kill(3);
    bench.start(again(2, &left));
    bench.run(Duration::from_millis(2_900));
    assert_eq!(bar(&mut bench, 2), Some(Bar::ComparingNotes));
    assert!(bench.at(2).view().not_ready_because().contains("checking with peers"));
    bench.run(Duration::from_millis(400));
    assert_eq!(bar(&mut bench, 2), None);
}

#[test]
fn a_full_cluster_restart_does_not_wait_for_the_startup_timeout() {
    let mut bench = bootstrapped();
    let left: Vec<Process> = (1..=3).map(|n| bench.kill(n)).collect();
    for (n, left) in (1..).zip(&left) {
        bench.start(again(n, left));
    }
    bench.run(Duration::from_millis(500));
    for n in 1..=3 {
        assert!(bench.at(n).control.is_ready(), "node {n}");
        assert!(!bench.at(n).control.figures().in_doubt);
    }
}

#[test]
fn a_new_node_takes_over_a_down_member_with_its_name() {
    let mut bench = bootstrapped();
    bench.kill(2);
    let named_2 = || ControlConfig {
        meta: MemberMeta { name: "n2".into(), ..new_node(7).meta },
        ..new_node(7)
    };
    bench.start(named_2());
    bench.run(Duration::from_millis(1_500));
    assert_eq!(bench.at(7).taken_over, None, "n2 is not marked down yet");
    assert_eq!(bar(&mut bench, 7), Some(Bar::NameTaken));
    bench.run(seconds(8));
    assert_eq!(bench.at(7).taken_over, Some((NodeId(2), 1)));
    assert_eq!(
        bench.at(1).view().members[&NodeId(7)].state,
        State::Left,
        "the temporary id has left"
    );
    let shown = bench.at(1).control.status(seconds(20)).members;
    assert_eq!(shown.iter().map(|member| member.id.0).collect::<Vec<_>>(), [1, 2, 3]);

    // The node restarts as n2.
    let left = bench.kill(7);
    let new = ControlConfig {
        me: NodeId(2),
        boot: 2,
        saved: left.disk.clone(),
        in_doubt: Some("lost".into()),
        ..named_2()
    };
    bench.start(ControlConfig {
        meta: MemberMeta { actor: ActorId(0xaa_0000_0000), ..new.meta },
        ..new
    });
    bench.run(seconds(3));
    assert!(bench.at(7).control.is_ready() && bench.at(7).control.figures().in_doubt);
    let member = bench.at(1).view().members[&NodeId(2)].clone();
    assert_eq!((member.peer, member.state), (address(7), State::Up));
    assert!(bench.at(1).knows_recovering(2));
}

fn duplicate_of_2() -> ControlConfig {
    ControlConfig { meta: MemberMeta { name: "n2".into(), ..new_node(7).meta }, ..new_node(7) }
}

#[test]
fn a_duplicate_never_takes_over_even_if_it_saw_the_member_only_through_gossip() {
    for is_cut_off in [false, true] {
        let mut bench = bootstrapped();
        if is_cut_off {
            bench.partition_link(2, 7);
        }
        bench.start(duplicate_of_2());
        bench.run(seconds(if is_cut_off { 10 } else { 1 }));
        assert_eq!(bench.at(7).control.duplicate_of(), Some(NodeId(2)));
        bench.kill(2);
        bench.run(seconds(20));
        assert_eq!(bench.at(7).taken_over, None);
        assert_eq!(bar(&mut bench, 7), Some(Bar::NameTaken));
    }
}

#[test]
fn a_new_node_with_the_name_of_a_live_member_waits() {
    let mut bench = bootstrapped();
    let named_2 =
        ControlConfig { meta: MemberMeta { name: "n2".into(), ..new_node(7).meta }, ..new_node(7) };
    bench.start(named_2);
    bench.run(seconds(20));
    assert_eq!(bench.at(7).taken_over, None);
    assert!(!bench.at(7).control.is_ready() && !bench.at(7).control.is_serving());
}

#[test]
fn an_older_copy_recovers_once_its_peers_are_reachable() {
    let mut bench = bootstrapped();
    let old = snapshot_of(2, &mut bench);
    bench.run(seconds(12));
    bench.kill(2);
    for n in [1, 3] {
        bench.partition_link(2, n);
        bench.partition_link(n, 2);
    }
    bench.run(seconds(1));
    bench.start(again(2, &old));
    bench.run(seconds(4));
    assert!(bench.at(2).control.is_ready(), "no peer was reachable");
    for n in [1, 3] {
        bench.heal(2, n);
        bench.heal(n, 2);
    }
    bench.run(seconds(20));
    assert!(
        bench.at(2).control.figures().in_doubt,
        "the node would serve reads from an older copy"
    );
}

#[test]
fn a_copy_from_before_the_others_joined_recovers() {
    let mut bench = Bench::default();
    bench.start(founder(1, 1));
    bench.run(seconds(2));
    let first = bench.kill(1);
    let copy = (first.disk.clone(), first.disk_ceiling, first.disk_identity.clone());
    bench.start(again(1, &first));
    for n in [2, 3] {
        let config = new_node(n);
        let meta = MemberMeta { joins: true, ..config.meta.clone() };
        bench.start(ControlConfig { meta, ..config });
    }
    bench.run(seconds(10));
    fill(&mut bench, 2);
    fill(&mut bench, 3);
    let holds = |n| bench.at(2).view().layout.as_ref().map_or(0, |layout| layout.share(NodeId(n)));
    assert!([2, 3].map(holds).iter().all(|share| *share > 0), "the other nodes now hold replicas");
    let mut old = bench.kill(1);
    (old.disk, old.disk_ceiling, old.disk_identity) = copy;
    bench.run(seconds(5));
    let config = again(1, &old);
    let meta = MemberMeta { actor: ActorId(0xc0_0000_0000), ..config.meta.clone() };
    // The peers' responses to the startup check arrive before the newer state.
    bench.loses = Some(|body| matches!(body, ControlBody::Cluster(_)));
    bench.start(ControlConfig { meta, ..config });
    bench.run(seconds(2));
    bench.loses = None;
    bench.run(seconds(10));
    assert!(bench.at(1).control.figures().in_doubt);
}

/// The copy knows its peers' addresses, and gets their startup responses before their versions.
#[test]
fn a_copy_from_before_the_others_got_replicas_recovers() {
    let mut bench = Bench::default();
    bench.start(founder(1, 1));
    bench.start(new_node(2));
    bench.start(new_node(3));
    bench.run(seconds(10));
    let first = bench.kill(1);
    let copy = (first.disk.clone(), first.disk_ceiling, first.disk_identity.clone());
    bench.resume(1, first);
    bench.run(seconds(12));
    for (ticket, name) in [(1, "n2"), (2, "n3")] {
        let change = NodeChange::Add { name: name.into(), weight: None };
        bench.input(
            1,
            ControlInput::propose(ticket, ClusterChange::Layout(change.into()), seconds(5)),
        );
        bench.run(seconds(2));
    }
    fill(&mut bench, 2);
    fill(&mut bench, 3);
    let holds = |n| bench.at(1).view().layout.as_ref().map_or(0, |layout| layout.share(NodeId(n)));
    assert!([2, 3].map(holds).iter().all(|share| *share > 0));
    let mut old = bench.kill(1);
    (old.disk, old.disk_ceiling, old.disk_identity) = copy;
    bench.run(seconds(5));
    bench.start(again(1, &old));
    bench.run(seconds(10));
    assert!(bench.at(1).control.figures().in_doubt);
}

#[test]
fn the_high_water_mark_is_not_raised_before_the_startup_check() {
    let mut bench = bootstrapped();
    let left = bench.kill(2);
    for n in [1, 3] {
        bench.partition_link(2, n);
        bench.partition_link(n, 2);
    }
    bench.run(seconds(30));
    let before = left.disk_ceiling;
    bench.start(again(2, &left));
    for _ in 0..28 {
        bench.run(Duration::from_millis(100));
        let process = bench.at(2);
        assert!(
            process.control.is_ready() || process.disk_ceiling == before,
            "peers may remember a higher mark"
        );
    }
    bench.run(seconds(2));
    assert!(bench.at(2).control.is_ready() && bench.at(2).disk_ceiling > before);
}
