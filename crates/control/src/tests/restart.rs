//! Tests of restarts from saved state.

use std::collections::BTreeSet;

use super::super::*;
use super::bench::*;

#[test]
fn a_restarted_node_serves_soon_and_contacts_saved_addresses() {
    let mut bench = bootstrapped();
    bench.run(seconds(1));
    let left = bench.kill(2);
    bench.wire.clear();
    bench.start(again(2, &left));
    let process = bench.at(2);
    assert!(!process.control.is_ready() && !process.control.is_serving());
    assert!(process.view().layout.is_some(), "the first view is published immediately");
    bench.run(seconds(1));
    let process = bench.at(2);
    assert!(process.control.is_ready() && process.control.is_serving());
    let wall_at_zero_ms = process.view().fitness().wall_at_zero_ms;
    assert_eq!(
        process.view().fitness(),
        kvorum_cluster::Fitness {
            wall_at_zero_ms,
            is_clock_judged: true,
            ..kvorum_cluster::Fitness::default()
        }
    );
    let reached: BTreeSet<_> =
        bench.wire.iter().filter(|(from, ..)| *from == address(2)).map(|(_, to, _)| to).collect();
    assert!(reached.contains(&address(1)) && reached.contains(&address(3)), "{reached:?}");
    assert!(bench.at(2).view().members.values().all(|member| member.state == State::Up));
    assert_eq!(
        bench.at(1).control.status(seconds(0)).members[1].state,
        MemberState::Detected(State::Up)
    );
}

#[test]
fn unknown_layout_members_are_down_after_the_grace_period() {
    let mut bench = bootstrapped();
    let left = bench.kill(2);
    bench.kill(1);
    bench.kill(3);
    // Not even the address of n3 is known.
    let mut config = again(2, &left);
    config.saved.known.remove(&NodeId(3));
    bench.start(config);
    let state = |bench: &mut Bench, id| bench.at(2).view().members[&NodeId(id)].state;
    let states = |bench: &mut Bench| (state(bench, 1), state(bench, 3));
    assert_eq!(states(&mut bench), (State::Up, State::Down));
    bench.run(Duration::from_millis(2900));
    assert_eq!(states(&mut bench), (State::Up, State::Down));
    bench.run(Duration::from_millis(400));
    assert_eq!(states(&mut bench), (State::Down, State::Down));
    assert!(bench.at(2).control.is_ready(), "the node serves requests without its peers");
    let now = bench.elapsed;
    let status = bench.at(2).control.status(now);
    let shown: Vec<_> =
        status.members.iter().map(|member| (member.name.as_str(), member.state)).collect();
    let down = MemberState::Detected(State::Down);
    assert_eq!(shown, [("n1", down), ("n2", MemberState::Detected(State::Up)), ("n3", down)]);
    assert_eq!(status.members[0].heartbeat_age, None);
    assert_eq!(&*status.members[2].peer, "?");
}

#[test]
fn a_stopped_member_is_marked_down_and_up_after_a_restart() {
    let mut bench = bootstrapped();
    let left = bench.kill(3);
    bench.run(seconds(10));
    for n in 1..=2 {
        assert_eq!(bench.at(n).view().members[&NodeId(3)].state, State::Down);
        let notes = bench.at(n).notes();
        let down = |note: &Note| {
            matches!(
                note,
                Note::MemberChanged { name, to: State::Down, .. } if name == "n3"
            )
        };
        assert_eq!(notes.iter().filter(|note| down(note)).count(), 1, "{notes:?}");
    }
    bench.start(again(3, &left));
    bench.run(seconds(5));
    assert_eq!(bench.at(1).view().members[&NodeId(3)].state, State::Up);
}

#[test]
fn a_failed_request_speeds_up_failure_detection() {
    let down_after = |report: bool| {
        let mut bench = bootstrapped();
        bench.kill(3);
        let start = bench.elapsed;
        while bench.at(1).view().members[&NodeId(3)].state != State::Down {
            assert!(bench.elapsed - start < seconds(20));
            if report {
                for n in 1..=2 {
                    bench.input(n, ControlInput::from(Report::PeerFailed(NodeId(3))));
                }
            }
            bench.run(Duration::from_millis(100));
        }
        bench.elapsed - start
    };
    assert!(down_after(true) + Duration::from_millis(500) < down_after(false));
}
