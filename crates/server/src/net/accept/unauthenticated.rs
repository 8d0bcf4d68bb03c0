//! The open connections that have not authenticated, oldest first. While a port is useless without
//! authentication, they must not keep out those who have credentials.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use kvorum_frontend::remote::Remote;

#[derive(Debug, Default)]
pub(super) struct Unauthenticated {
    /// May include connections that have since authenticated or ended.
    admitted: VecDeque<(Instant, Remote)>,
}

impl Unauthenticated {
    pub(super) fn add(&mut self, remote: Remote, now: Instant) {
        // Pruning only before the queue would grow takes amortised constant time.
        if self.admitted.len() == self.admitted.capacity() {
            self.prune();
            self.admitted.reserve(self.admitted.len());
        }
        self.admitted.push_back((now, remote));
    }

    /// When the oldest was admitted.
    pub(super) fn oldest(&mut self) -> Option<Instant> {
        while self.admitted.pop_front_if(|(_, remote)| !remote.awaits_authentication()).is_some() {}
        self.admitted.front().map(|(since, _)| *since)
    }

    /// Returns whether there was one to close.
    pub(super) fn close_oldest(&mut self) -> bool {
        self.oldest();
        let Some((_, remote)) = self.admitted.pop_front() else { return false };
        remote.disconnect("it has not logged in");
        true
    }

    pub(super) fn close_beyond(&mut self, count: usize) {
        if self.admitted.len() > count {
            self.prune();
        }
        while self.admitted.len() > count {
            self.close_oldest();
        }
    }

    pub(super) fn close_older_than(&mut self, age: Duration, now: Instant) {
        while self.oldest().is_some_and(|since| now.saturating_duration_since(since) >= age) {
            self.close_oldest();
        }
    }

    fn prune(&mut self) {
        self.admitted.retain(|(_, remote)| remote.awaits_authentication());
    }
}
