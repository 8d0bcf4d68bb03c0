//! Sets of places, and the quorums of a group.

use kvorum_register::{Group, Places};

/// All sets of the first five places.
fn sets() -> impl Iterator<Item = Places> + Clone {
    (0..32).map(|bits: u8| (0..5).filter(|place| bits >> place & 1 == 1).collect())
}

fn places<const N: usize>(places: [u8; N]) -> Places {
    places.into_iter().collect()
}

fn moving(old: Places, new: Places) -> Group {
    let mut group = Group::new(1, None, old);
    group.new = new;
    group
}

#[test]
fn a_quorum_is_more_than_half_of_the_replicas() {
    for (replicas, needed) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)] {
        let group = Group::new(1, None, (0..replicas).collect());
        for set in sets() {
            let members = set.iter().filter(|place| *place < replicas).count();
            assert_eq!(group.is_quorum(set), members >= needed, "{set:?} of {replicas}");
        }
    }
}

#[test]
fn a_move_needs_a_majority_of_each_set() {
    let group = moving(places([0, 1, 2]), places([0, 1, 3]));
    assert!(group.is_quorum(places([0, 1])));
    assert!(group.is_quorum(places([0, 2, 3])));
    assert!(!group.is_quorum(places([0, 2])));
    assert!(!group.is_quorum(places([0, 3])));
    assert!(!group.is_quorum(places([2, 3])));
}

#[test]
fn a_joint_quorum_meets_every_quorum_before_and_after_the_change() {
    for (old, new) in sets().flat_map(|old| sets().map(move |new| (old, new))) {
        let is_plain = |set: &Places| [old, new].iter().any(|it| moving(*it, *it).is_quorum(*set));
        for joint in sets().filter(|set| moving(old, new).is_quorum(*set)) {
            assert!(sets().filter(is_plain).all(|set| !(set & joint).is_empty()), "{joint:?}");
        }
    }
}

#[test]
fn only_complete_and_pending_replicas_vote() {
    let mut group = moving(places([0, 1, 2]), places([0, 1, 3]));
    group.complete = places([0, 2]);
    let roles = [Some(0), Some(1), Some(2), Some(3), None].map(|me| {
        group.me = me;
        (group.is_complete(), group.is_voter(), group.others().len())
    });
    let (complete, recovering, pending) = ((true, true, 3), (false, false, 3), (false, true, 3));
    assert_eq!(roles, [complete, recovering, complete, pending, (false, false, 4)]);
    assert_eq!(group.pending(), places([3]));
}

#[test]
fn a_set_holds_the_highest_place() {
    let set = places([63, 0, 17]);
    assert_eq!(set.iter().collect::<Vec<_>>(), [0, 17, 63]);
    assert!(set.contains(63) && !set.contains(64));
}
