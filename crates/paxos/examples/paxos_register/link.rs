//! An unreliable network on top of channels.

use std::sync::mpsc::SyncSender;

/// A linear congruential generator, which is sufficient for faults and backoff.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) % bound
    }
}

/// One sender's connection to the network.
pub(crate) struct Link<T> {
    random: Random,
    fault_percent: u64,
    delayed: Option<(SyncSender<T>, T)>,
}

impl<T: Clone> Link<T> {
    /// Loses, duplicates and delays `fault_percent` of the messages each.
    pub(crate) fn new(seed: u64, fault_percent: u64) -> Self {
        Self { random: Random(seed), fault_percent, delayed: None }
    }

    pub(crate) fn send(&mut self, to: &SyncSender<T>, message: T) {
        if self.is_faulty() {
            return;
        }
        // A full or closed channel loses the message too.
        if self.is_faulty() {
            let _ = to.try_send(message.clone());
        }
        // A delayed message waits for the next one to be delayed, so others overtake it.
        let due = (to.clone(), message);
        let due = if self.is_faulty() { self.delayed.replace(due) } else { Some(due) };
        if let Some((to, message)) = due {
            let _ = to.try_send(message);
        }
    }

    fn is_faulty(&mut self) -> bool {
        self.random.below(100) < self.fault_percent
    }
}
