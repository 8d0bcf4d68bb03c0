//! What a connection keeps in case that a `flush_all` comes: how early its input may have arrived,
//! and which writes of its own have run since.

use std::time::Instant;

/// More than a socket's buffer holds. A byte cannot have arrived before the byte this far ahead of
/// it was read.
const WINDOW_BYTES: usize = 16 << 20;
/// A connection remembers at least this many of its writes while more input is waiting, and at most
/// twice as many.
const GENERATION_WRITES: usize = 4096;
/// The same for a connection that has caught up.
const IDLE_WRITES: usize = 8;

/// A lower bound for the time at which a connection's unread input has arrived.
pub(crate) struct ArrivalBound {
    earliest: Instant,
    /// Whether input may have been waiting while the connection was busy.
    is_behind: bool,
    /// When the last multiple of [`WINDOW_BYTES`] was read, and the bytes since.
    window_began: Instant,
    window_bytes: usize,
}

impl ArrivalBound {
    pub(crate) fn new(earliest: Instant) -> Self {
        Self { earliest, is_behind: false, window_began: earliest, window_bytes: 0 }
    }

    pub(crate) fn earliest(&self) -> Instant {
        self.earliest
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.is_behind
    }

    /// Notes whether the socket has had input, at `now` or just after it.
    pub(crate) fn on_check(&mut self, now: Instant, has_unread_bytes: bool) {
        self.is_behind = has_unread_bytes;
        if !has_unread_bytes {
            self.earliest = now;
        }
    }

    /// Returns the earliest time at which the bytes of a read have arrived. Input for which the
    /// connection was waiting is new, unless the thread has stalled.
    pub(crate) fn on_read(
        &mut self,
        now: Instant,
        stalled_since: Option<Instant>,
        bytes: usize,
    ) -> Instant {
        if !self.is_behind {
            self.earliest = self.earliest.max(stalled_since.unwrap_or(now));
        }
        let arrived = self.earliest;
        self.is_behind = true;
        self.window_bytes += bytes;
        if self.window_bytes >= WINDOW_BYTES {
            self.earliest = self.earliest.max(self.window_began);
            self.window_began = now;
            self.window_bytes = 0;
        }
        arrived
    }
}

/// The [fingerprints](crate::flush::fingerprint) of a connection's last writes.
///
/// A flush deletes the writes before it on its connection. In a pipeline, those run after the flush
/// has arrived, so their time does not tell them from the writes of other clients, which stay.
#[derive(Default)]
pub(crate) struct OwnWrites {
    fingerprints: Vec<u64>,
    /// When the first [`GENERATION_WRITES`] of them had run.
    generation_ended: Option<Instant>,
    /// When all the writes had run that were forgotten for lack of room.
    forgotten_by: Option<Instant>,
}

impl OwnWrites {
    pub(crate) fn push(&mut self, fingerprint: u64, now: impl FnOnce() -> Instant) {
        if self.fingerprints.len() == 2 * GENERATION_WRITES {
            self.fingerprints.drain(..GENERATION_WRITES);
            self.forgotten_by = self.generation_ended;
        }
        if self.fingerprints.len() == GENERATION_WRITES {
            self.generation_ended = Some(now());
        }
        self.fingerprints.push(fingerprint);
    }

    /// Notes that no input is waiting, so that any flush arrives after these writes. The last ones
    /// are kept, because a leader on another node knows the arrival only to within a round trip.
    pub(crate) fn on_caught_up(&mut self) {
        if self.fingerprints.len() >= 2 * IDLE_WRITES {
            self.fingerprints.drain(..self.fingerprints.len() - IDLE_WRITES);
            self.fingerprints.shrink_to(2 * IDLE_WRITES);
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.fingerprints.capacity() * size_of::<u64>()
    }

    /// The time from which a flush counts. Behind more writes than are remembered, that is later
    /// than its arrival, or it would leave some of them.
    pub(crate) fn start_of_flush(&self, arrived: Instant) -> Instant {
        self.forgotten_by.map_or(arrived, |forgotten_by| arrived.max(forgotten_by))
    }

    pub(crate) fn sorted(&self) -> Vec<u64> {
        let mut sorted = self.fingerprints.clone();
        sorted.sort_unstable();
        sorted
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn input_counts_from_when_it_may_have_begun_to_wait() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut bound = ArrivalBound::new(start);
        assert_eq!(bound.on_read(at(10), None, 1), at(10), "the connection was idle");
        bound.on_check(at(12), true);
        assert_eq!(bound.on_read(at(12), None, 1), at(10), "the connection was busy");
        bound.on_check(at(13), false);
        assert_eq!(bound.on_read(at(20), Some(at(15)), 1), at(15), "the thread has stalled");
        bound.on_check(at(21), false);
        assert_eq!(bound.on_read(at(22), Some(at(15)), 1), at(21), "the socket was empty since");
    }

    #[test]
    fn the_bound_of_a_socket_that_is_never_empty_advances() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut bound = ArrivalBound::new(start);
        let arrivals = [1, 2, 3, 4].map(|second| bound.on_read(at(second), None, WINDOW_BYTES));
        assert_eq!(arrivals, [at(1), at(1), at(1), at(2)]);
    }

    #[test]
    fn a_flush_covers_each_earlier_write_of_its_connection_by_name_or_by_time() {
        let start = Instant::now();
        let ran_at = |write: u64| start + Duration::from_millis(write + 1);
        let mut writes = OwnWrites::default();
        let count = 5 * GENERATION_WRITES as u64 + 3;
        for write in 0..count {
            writes.push(write, || ran_at(write));
        }
        let named = writes.sorted();
        assert!(named.len() <= 2 * GENERATION_WRITES);
        for write in 0..count {
            let is_named = named.binary_search(&write).is_ok();
            assert!(is_named || ran_at(write) < writes.start_of_flush(start), "{write}");
        }
        writes.on_caught_up();
        assert_eq!(writes.sorted(), Vec::from_iter(count - IDLE_WRITES as u64..count));
        assert!(writes.bytes() <= 256);
    }
}
