//! Tests of membership events and failure detection, which must never change the layout.

use super::super::*;
use super::bench::*;

fn changes(bench: &mut Bench, n: u64, of: u64) -> Vec<MemberChange> {
    let events = bench.at(n).control.events().after(0).unwrap();
    events.into_iter().filter(|event| event.id == NodeId(of)).map(|event| event.change).collect()
}

fn count(bench: &mut Bench, n: u64, kind: &str) -> u64 {
    let events = bench.at(n).control.figures().events;
    EVENT_KINDS.iter().zip(events).find(|(it, _)| **it == kind).unwrap().1
}

fn in_state(bench: &mut Bench, n: u64, state: State) -> u64 {
    let members = bench.at(n).control.figures().members;
    STATES.iter().zip(members).find(|(it, _)| **it == state).unwrap().1
}

/// How long it takes until node `n` sees `other` in this state, in steps of 50 ms.
fn until(bench: &mut Bench, n: u64, other: u64, state: State) -> Duration {
    let start = bench.elapsed;
    while bench.at(n).view().members[&NodeId(other)].state != state {
        bench.run(Duration::from_millis(50));
        assert!(bench.elapsed - start < seconds(10), "{n} never sees {other} {state}");
    }
    bench.elapsed - start
}

#[test]
fn membership_events_are_logged_in_order_and_counted() {
    let mut bench = bootstrapped();
    let left = bench.kill(3);
    until(&mut bench, 1, 3, State::Down);
    assert_eq!((in_state(&mut bench, 1, State::Up), in_state(&mut bench, 1, State::Down)), (2, 1));
    let down = changes(&mut bench, 1, 3);
    assert_eq!(down[0], MemberChange::Joined);
    assert!(
        matches!(down[down.len() - 1], MemberChange::State { to: State::Down, .. }),
        "{down:?}"
    );
    bench.start(again(3, &left));
    until(&mut bench, 1, 3, State::Up);
    let back: Vec<_> = changes(&mut bench, 1, 3).split_off(down.len());
    assert!(back.contains(&MemberChange::Restarted), "{back:?}");
    assert!(back.contains(&MemberChange::State { from: State::Down, to: State::Up }), "{back:?}");
    for (kind, times) in
        [("joined", 2), ("restarted", 1), ("down", 1), ("left", 0), ("forgotten", 0)]
    {
        assert_eq!(count(&mut bench, 1, kind), times, "{kind}");
    }
    let now = bench.elapsed;
    let control = &bench.at(1).control;
    let last = control.events().after(0).unwrap().pop().unwrap();
    assert_eq!(
        (last.number, control.status(now).last_event),
        (control.events().last(), last.number)
    );
    assert_eq!(&*last.name, "n3");
    assert!((WALL..=WALL + 60_000).contains(&last.at_ms));
}

#[test]
fn a_restarted_member_is_up_immediately() {
    let mut bench = bootstrapped();
    let left = bench.kill(3);
    until(&mut bench, 1, 3, State::Down);
    bench.start(again(3, &left));
    assert!(until(&mut bench, 1, 3, State::Up) <= Duration::from_millis(300));
}

#[test]
fn failures_change_no_layout_and_forget_no_member_of_it() {
    let config = gossip::Config { forget_after: seconds(20), ..gossip::Config::default() };
    let with = |it: ControlConfig| ControlConfig { gossip: config.clone(), ..it };
    let mut bench = Bench::default();
    bench.start(with(founder(1, 3)));
    (2..=3).for_each(|n| bench.start(with(new_node(n))));
    bench.run(seconds(5));
    // This node starts after the bootstrap, and is not in the layout.
    bench.start(with(new_node(4)));
    bench.run(seconds(3));
    let layout = bench.at(1).view().layout.clone();
    bench.kill(3);
    bench.kill(4);
    bench.run(seconds(60));
    for n in [1, 2] {
        assert_eq!(bench.at(n).view().layout, layout);
        assert_eq!(
            bench.at(n).view().members[&NodeId(3)].state,
            State::Down,
            "a layout member is kept"
        );
        assert!(
            !bench.at(n).view().members.contains_key(&NodeId(4)),
            "a node outside the layout is forgotten"
        );
        assert_eq!(changes(&mut bench, n, 4).last(), Some(&MemberChange::Forgotten));
        assert!(!bench.at(n).disk.known.contains_key(&NodeId(4)));
    }
}

#[test]
fn a_broken_connection_speeds_up_failure_detection() {
    let waited = [false, true].map(|is_reported| {
        let mut bench = bootstrapped();
        bench.kill(3);
        for n in [1, 2] {
            if is_reported {
                bench.input(n, ControlInput::LaneDown(address(3)));
            }
        }
        until(&mut bench, 1, 3, State::Down)
    });
    assert!(waited[1] < waited[0] && waited[1] < seconds(2), "{waited:?}");
}

#[test]
fn a_flapping_connection_does_not_mark_a_live_member_down() {
    let mut bench = bootstrapped();
    for _ in 0..50 {
        for n in [1, 2] {
            bench.input(n, ControlInput::LaneDown(address(3)));
            bench.input(n, ControlInput::LaneUp(address(3)));
        }
        bench.run(Duration::from_millis(100));
    }
    assert_eq!(count(&mut bench, 1, "down") + count(&mut bench, 2, "down"), 0);
    assert_eq!(bench.at(1).view().members[&NodeId(3)].state, State::Up);
}

#[test]
fn a_down_member_is_contacted_as_soon_as_its_connection_returns() {
    let mut bench = bootstrapped();
    bench.kill(3);
    until(&mut bench, 1, 3, State::Down);
    for (connection, contacts) in [(address(2), 0), (address(77), 0), (address(3), 1)] {
        bench.wire.clear();
        bench.input(1, ControlInput::LaneUp(connection));
        let to_3 = bench.wire.iter().filter(|(_, to, _)| *to == address(3)).count();
        assert_eq!(to_3, contacts, "only a member that was down is contacted");
    }
}

#[test]
fn small_store_growth_is_not_announced() {
    let mut bench = bootstrapped();
    let reported = |bench: &mut Bench| {
        bench.run(seconds(2));
        let now = bench.elapsed;
        bench.at(1).control.status(now).members[1].bytes
    };
    bench.input(2, ControlInput::StoreSize(1_000_000));
    assert_eq!(reported(&mut bench), 1_000_000);
    bench.input(2, ControlInput::StoreSize(1_020_000));
    assert_eq!(reported(&mut bench), 1_000_000);
    bench.input(2, ControlInput::StoreSize(1_100_000));
    assert_eq!(reported(&mut bench), 1_100_000);
}

#[test]
fn messages_of_another_cluster_are_counted() {
    let mut bench = bootstrapped();
    for _ in 0..5 {
        bench.deliver(
            1,
            66,
            Some(ClusterId(0xbad)),
            ControlBody::FetchCluster { have: ClusterVersion::default() },
        );
    }
    assert_eq!(bench.at(1).control.figures().foreign_messages, 5);
    assert_eq!(bench.at(1).notes().len(), 1, "the warning is rate-limited");
}
