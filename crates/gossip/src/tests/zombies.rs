//! Stale gossip about a forgotten member, with and without death certificates.

use super::*;

/// Returns a node that has just forgotten member 2, which had left, and the current time.
fn forgetting() -> (Node, u64) {
    let config = Config { forget_after: Duration::from_secs(30), ..Config::default() };
    let setup = Setup { random_seed: 1, ..Setup::new(1, address(1)) };
    let mut node: Node = Gossip::new(config, setup, ms(0)).unwrap();
    deliver(&mut node, 0, vec![delta(2, 1, 10, 4)]);
    let gone = Record { left: true, version: 5, ..record(2, 1, 4) };
    deliver(&mut node, 100, vec![delta_of(2, 11, gone)]);
    assert_eq!(state(&node, 2), Some(State::Left));
    let late = 31_000;
    let forgot = events(&run_to(&mut node, late));
    assert!(forgot.contains(&Event::Forgotten { id: 2 }), "{forgot:?}");
    (node, late)
}

/// Stale gossip from a node that never learnt of the leave.
fn stale_gossip() -> Vec<Delta<u32, u32>> {
    vec![delta(2, 1, 12, 4)]
}

#[test]
fn stale_gossip_never_resurrects_a_forgotten_member() {
    let (mut node, late) = forgetting();
    for second in 0..120 {
        let now = late + second * 1000;
        run_to(&mut node, now);
        let events = deliver(&mut node, now, stale_gossip());
        assert_eq!((events, state(&node, 2)), (vec![], None), "after {second} s");
    }
}

#[test]
fn without_death_certificates_stale_gossip_creates_a_zombie() {
    let (mut node, late) = forgetting();
    node.disable_certificates();
    let events = deliver(&mut node, late, stale_gossip());
    assert!(events.contains(&Event::Joined { id: 2 }), "{events:?}");
    assert_eq!(state(&node, 2), Some(State::Up), "although it has left");
}

#[test]
fn a_new_incarnation_of_a_forgotten_member_is_accepted() {
    let (mut node, late) = forgetting();
    let events = deliver(&mut node, late, vec![delta(2, 2, 1, 1)]);
    assert!(events.contains(&Event::Joined { id: 2 }), "{events:?}");
    assert_eq!(state(&node, 2), Some(State::Up));
}
