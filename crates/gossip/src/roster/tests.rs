//! The list checksum and the watcher rings.

use super::*;
use alloc::collections::BTreeSet;
use std::vec;

fn roster(ids: impl IntoIterator<Item = u32>) -> Roster<u32, u32> {
    let mut roster = Roster::new();
    ids.into_iter()
        .for_each(|id| roster.insert(id, Arc::new(Record::new(Incarnation(1), id)), 0, 0));
    roster
}

fn watched(roster: &mut Roster<u32, u32>, me: u32, rings: usize) -> BTreeSet<u32> {
    // This test uses one roster for many nodes.
    roster.lists_stale = true;
    roster.renew_lists(&me);
    let indices = roster.ring(&me, rings);
    indices.into_iter().map(|index| *roster.id(index as usize)).collect()
}

#[test]
fn the_checksum_depends_only_on_the_list() {
    let mut a = roster([5, 1, 9]);
    let mut b = roster([9, 3, 5, 1]);
    assert_ne!(a.sum(), b.sum());
    let index = b.index_of(&3).unwrap();
    b.remove(index);
    assert_eq!((a.sum(), a.counted()), (b.sum(), 3));
    let index = a.index_of(&5).unwrap();
    a.change(index, |slot| Arc::make_mut(&mut slot.record).version = 2);
    assert_ne!(a.sum(), b.sum());
    b.change(index, |slot| Arc::make_mut(&mut slot.record).version = 2);
    assert_eq!(a.sum(), b.sum());
    a.beat(index, 100, 7);
    assert_eq!(a.sum(), b.sum(), "heartbeats are not part of the checksum");
    a.change(index, |slot| slot.state = State::Down);
    assert_eq!((a.sum(), a.counted()), (roster([1, 9]).sum(), 2), "down members are not compared");
}

#[test]
fn credible_members_are_counted() {
    let mut roster = roster(0..5);
    assert_eq!(roster.present(), 5);
    roster.change(1, |slot| slot.stalled = true);
    roster.change(2, |slot| (slot.is_down, slot.stalled) = (true, true));
    roster.change(3, |slot| Arc::make_mut(&mut slot.record).left = true);
    assert_eq!(roster.present(), 2);
    roster.remove(2);
    roster.change(1, |slot| slot.stalled = false);
    assert_eq!(roster.present(), 3);
}

#[test]
fn every_member_has_its_watchers_in_clusters_of_any_size() {
    for n in [2, 5, 9, 10, 30, 300] {
        let mut roster = roster(0..n);
        let mut watchers = vec![0; n as usize];
        for me in 0..n {
            let watched = watched(&mut roster, me, 4);
            assert!(!watched.contains(&me));
            assert!(watched.len() <= 8);
            watched.into_iter().for_each(|id| watchers[id as usize] += 1);
        }
        let (least, sum) = (*watchers.iter().min().unwrap(), watchers.iter().sum::<u32>());
        if n <= 9 {
            assert!(watchers.iter().all(|it| *it == n - 1), "every member watches all others");
        } else {
            // Two rings may give the same watcher.
            assert!(least >= 2, "with {n} members, one has only {least} watchers");
            assert!(
                f64::from(sum) / f64::from(n) > 3.4,
                "{n} members have {sum} watchers in total"
            );
        }
    }
}

#[test]
fn a_watcher_of_a_down_member_also_watches_its_predecessor() {
    let mut roster = roster(0..200);
    let first = watched(&mut roster, 7, 4);
    assert_eq!(first.len(), 4);
    for id in &first {
        let index = roster.index_of(id).unwrap();
        roster.change(index, |slot| slot.state = State::Down);
    }
    let second = watched(&mut roster, 7, 4);
    assert!(second.is_superset(&first) && second.len() == 8, "{first:?} {second:?}");
    let stalled = *second.difference(&first).next().unwrap();
    let index = roster.index_of(&stalled).unwrap();
    roster.change(index, |slot| slot.stalled = true);
    assert_eq!(
        watched(&mut roster, 7, 4).len(),
        9,
        "a suspected predecessor adds the one before it"
    );
}

#[test]
fn an_isolated_node_watches_a_bounded_number_of_members() {
    let mut roster = roster(0..2000);
    for index in 1..2000 {
        roster.change(index, |slot| slot.state = State::Unreachable);
    }
    assert!(watched(&mut roster, 0, 4).len() <= 4 * MAX_LOST);
}

impl<I: Ord + Clone + Codec, A> Roster<I, A> {
    /// Whether the incrementally maintained checksum and counts match a full recount.
    pub(crate) fn sums_are_right(&self) -> bool {
        let counted = || self.slots.iter().filter(|slot| slot.is_counted());
        self.sum == counted().fold(0, |sum, slot| sum.wrapping_add(slot.term()))
            && self.counted as usize == counted().count()
            && self.absent == self.slots.iter().filter(|slot| slot.is_absent()).count()
            && self.ids.is_sorted_by(|a, b| a < b)
    }
}
