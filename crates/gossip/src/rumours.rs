//! Rumour mongering: the queue of recent updates that are still being retransmitted.

use alloc::collections::{BTreeMap, BTreeSet};

/// Changed records with their transmission counts, least transmitted first.
#[derive(Clone, Debug)]
pub(crate) struct Rumours<I> {
    items: BTreeMap<I, Item>,
    order: BTreeSet<(u32, I)>,
    /// Number of consecutive peers with an identical member list since the last update.
    agreements: u32,
}

/// All rumours are dropped after this many consecutive peers already knew them (the feedback and
/// counter variant in Demers et al. 1987, section 1.4). Anti-entropy reaches the few remaining
/// nodes.
const MAX_AGREEMENTS: u32 = 8;

#[derive(Clone, Copy, Debug)]
struct Item {
    /// The version that all members are assumed to have.
    after: u64,
    sent: u32,
}

impl<I: Ord + Clone> Rumours<I> {
    pub(crate) fn new() -> Self {
        Self { items: BTreeMap::new(), order: BTreeSet::new(), agreements: 0 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Starts a rumour: the record of `id` has changed since version `after`.
    pub(crate) fn add(&mut self, id: &I, after: u64) {
        self.agreements = 0;
        let mut item = Item { after, sent: 0 };
        if let Some(old) = self.items.get(id) {
            self.order.remove(&(old.sent, id.clone()));
            item.after = after.min(old.after);
        }
        self.items.insert(id.clone(), item);
        self.order.insert((0, id.clone()));
    }

    /// Iterates over the rumours, least transmitted first, each with its base version.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&I, u64)> {
        self.order.iter().filter_map(|(_, id)| self.items.get(id).map(|item| (id, item.after)))
    }

    /// Counts one transmission, and drops the rumour once it reaches the limit.
    pub(crate) fn on_sent(&mut self, id: &I, retransmit_limit: u32) {
        let Some(item) = self.items.get_mut(id) else { return };
        self.order.remove(&(item.sent, id.clone()));
        item.sent += 1;
        if item.sent >= retransmit_limit {
            self.items.remove(id);
        } else {
            self.order.insert((item.sent, id.clone()));
        }
    }

    /// Records whether a peer that opened an exchange had an identical member list.
    pub(crate) fn compared(&mut self, equal: bool) {
        self.agreements = if equal { self.agreements.saturating_add(1) } else { 0 };
        if self.agreements >= MAX_AGREEMENTS {
            self.items.clear();
            self.order.clear();
        }
    }

    pub(crate) fn remove(&mut self, id: &I) {
        if let Some(item) = self.items.remove(id) {
            self.order.remove(&(item.sent, id.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::vec;
    use std::vec::Vec;

    #[test]
    fn least_transmitted_rumours_go_first_until_the_limit() {
        let mut rumours = Rumours::new();
        rumours.add(&'a', 3);
        rumours.add(&'b', 0);
        rumours.on_sent(&'a', 3);
        assert_eq!(rumours.iter().collect::<Vec<_>>(), vec![(&'b', 0), (&'a', 3)]);
        rumours.on_sent(&'a', 3);
        rumours.on_sent(&'b', 3);
        // A further update of the same record keeps the earlier base version.
        rumours.add(&'a', 5);
        assert_eq!(rumours.iter().collect::<Vec<_>>(), vec![(&'a', 3), (&'b', 0)]);
        (0..3).for_each(|_| rumours.on_sent(&'a', 3));
        assert_eq!(rumours.iter().collect::<Vec<_>>(), vec![(&'b', 0)]);
        rumours.remove(&'b');
        rumours.on_sent(&'b', 3);
        assert!(rumours.is_empty() && rumours.order.is_empty());
    }

    #[test]
    fn rumours_stop_when_enough_peers_know_them() {
        let mut rumours = Rumours::new();
        rumours.add(&'a', 3);
        (1..MAX_AGREEMENTS).for_each(|_| rumours.compared(true));
        rumours.compared(false);
        (1..MAX_AGREEMENTS).for_each(|_| rumours.compared(true));
        assert!(!rumours.is_empty(), "a differing peer resets the count");
        rumours.add(&'b', 3);
        rumours.compared(true);
        assert!(!rumours.is_empty(), "a new rumour resets the count");
        (1..MAX_AGREEMENTS).for_each(|_| rumours.compared(true));
        assert!(rumours.is_empty() && rumours.order.is_empty());
    }
}
