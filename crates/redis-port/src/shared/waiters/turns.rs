//! Collects the attempts of the woken waiters, so that they leave together and in order.
//!
//! Each waiter prepares its attempt on its own thread, which checks its rights and its memory. Once
//! all have done so, one of them sends the attempts as a *turn*. The next turn leaves only after
//! that one has, because it may leave from another thread.

use std::collections::{BTreeMap, BTreeSet};

/// The waiters are known by their numbers. `T` is an attempt that another waiter can send.
pub(super) struct Turns<T> {
    preparing: BTreeSet<u64>,
    prepared: BTreeMap<u64, Prepared<T>>,
    sender: Option<Sender>,
}

pub(super) enum Prepared<T> {
    Offered(T),
    /// The waiter needs a request of its own.
    Alone,
}

/// Who is sending attempts that have not left yet.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Sender {
    Combiner,
    Waiter(u64),
}

impl<T> Default for Turns<T> {
    fn default() -> Self {
        Self { preparing: BTreeSet::new(), prepared: BTreeMap::new(), sender: None }
    }
}

impl<T> Turns<T> {
    pub(super) fn add(&mut self, number: u64) {
        if !self.prepared.contains_key(&number) {
            self.preparing.insert(number);
        }
    }

    pub(super) fn is_preparing(&self, number: u64) -> bool {
        self.preparing.contains(&number)
    }

    pub(super) fn on_prepared(&mut self, number: u64, attempt: Prepared<T>) {
        assert!(self.preparing.remove(&number), "only a woken waiter prepares an attempt");
        self.prepared.insert(number, attempt);
    }

    /// Returns whether the waiter had an attempt that nobody has begun to send.
    pub(super) fn remove(&mut self, number: u64) -> bool {
        self.preparing.remove(&number) || self.prepared.remove(&number).is_some()
    }

    /// The waiter whose attempt is the first to leave, if it may leave now.
    pub(super) fn next(&self) -> Option<u64> {
        if self.sender.is_some() || !self.preparing.is_empty() {
            return None;
        }
        self.prepared.keys().next().copied()
    }

    /// Takes the offered attempts that may leave now, in order.
    pub(super) fn take_offers(&mut self) -> Vec<(u64, T)> {
        let mut offers = Vec::new();
        if self.next().is_none() {
            return offers;
        }
        while let Some(first) = self.prepared.first_entry()
            && matches!(first.get(), Prepared::Offered(_))
            && let (number, Prepared::Offered(offer)) = first.remove_entry()
        {
            offers.push((number, offer));
            self.sender = Some(Sender::Combiner);
        }
        offers
    }

    /// Returns whether a waiter that is [alone](Prepared::Alone) may send its request now.
    pub(super) fn take_alone(&mut self, number: u64) -> bool {
        if self.next() != Some(number) {
            return false;
        }
        self.prepared.remove(&number);
        self.sender = Some(Sender::Waiter(number));
        true
    }

    pub(super) fn on_sent(&mut self, sender: Sender) {
        self.sender.take_if(|current| *current == sender);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_leave_in_order_of_arrival_once_all_are_prepared() {
        let mut turns = Turns::default();
        for number in 1..=5 {
            turns.add(number);
        }
        turns.on_prepared(4, Prepared::Offered('d'));
        turns.on_prepared(3, Prepared::Alone);
        turns.on_prepared(2, Prepared::Offered('b'));
        turns.on_prepared(1, Prepared::Offered('a'));
        assert_eq!(turns.take_offers(), []);
        assert!(turns.remove(5));
        assert!(!turns.take_alone(3));
        assert_eq!(turns.take_offers(), [(1, 'a'), (2, 'b')]);
        assert!(!turns.remove(1), "an attempt that is being sent cannot be withdrawn");
        assert!(!turns.take_alone(3));
        turns.on_sent(Sender::Combiner);
        assert_eq!(turns.take_offers(), []);
        assert!(turns.take_alone(3));
        turns.on_sent(Sender::Waiter(1));
        assert_eq!(turns.take_offers(), []);
        turns.on_sent(Sender::Waiter(3));
        assert_eq!(turns.take_offers(), [(4, 'd')]);
    }
}
