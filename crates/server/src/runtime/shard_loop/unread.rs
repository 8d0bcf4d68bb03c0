//! Limits the memory in replies that a thread's clients have not read. Past the limit, a client
//! that holds more than its share gets an error instead of data, so that the others are still
//! served. Single calls are counted per connection, since one connection may carry hundreds.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::net::outbox::MESSAGE_BYTES;
use crate::runtime::shard_loop;

const LIMIT_BYTES: usize = 32 << 20;
const MAX_PAGE_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct UnreadBytes {
    /// The total for sessions and single calls.
    total: usize,
    by_caller: BTreeMap<Option<SocketAddr>, usize>,
}

/// The weight of replies to single calls of one connection. It counts until this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Unread {
    caller: Option<SocketAddr>,
    weight: usize,
}

impl Unread {
    /// Whether a connection may get a page of any size.
    pub(crate) fn has_room(caller: Option<SocketAddr>) -> bool {
        shard_loop::with(|shard_loop| shard_loop.sessions.unread.call_fits(caller, MAX_PAGE_BYTES))
    }

    /// Takes over the weight of another reply to the same caller.
    pub(crate) fn add(&mut self, mut other: Self) {
        if other.weight > 0 {
            self.caller = other.caller;
            self.weight += std::mem::take(&mut other.weight);
        }
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        if self.weight > 0 {
            shard_loop::with(|shard_loop| shard_loop.sessions.unread.release_call(self));
        }
    }
}

impl UnreadBytes {
    pub(super) fn by_caller(&self) -> impl Iterator<Item = (SocketAddr, usize)> {
        self.by_caller.iter().filter_map(|(caller, bytes)| Some(((*caller)?, *bytes)))
    }

    /// Whether one of `sessions`, which has `held` bytes unread, may get `weight` more.
    pub(super) fn session_fits(&self, held: usize, sessions: usize, weight: usize) -> bool {
        self.total + weight <= LIMIT_BYTES || held <= MESSAGE_BYTES.min(LIMIT_BYTES / sessions)
    }

    pub(super) fn add(&mut self, weight: usize) {
        self.total += weight;
    }

    pub(super) fn release(&mut self, weight: usize) {
        self.total -= weight;
    }

    /// Counts a reply to a single call, unless its caller has too much unread.
    pub(super) fn add_call(&mut self, caller: Option<SocketAddr>, weight: usize) -> Option<Unread> {
        if weight == 0 {
            return Some(Unread::default());
        }
        self.call_fits(caller, weight).then(|| self.count_call(caller, weight))
    }

    /// Whether a caller may get `weight` more.
    pub(super) fn call_fits(&self, caller: Option<SocketAddr>, weight: usize) -> bool {
        let share = LIMIT_BYTES / (self.by_caller.len() + 1);
        let held = self.by_caller.get(&caller).copied().unwrap_or(0);
        self.total + weight <= LIMIT_BYTES || held <= share
    }

    /// Counts a reply to a single call, even past the limit.
    pub(super) fn count_call(&mut self, caller: Option<SocketAddr>, weight: usize) -> Unread {
        *self.by_caller.entry(caller).or_default() += weight;
        self.total += weight;
        Unread { caller, weight }
    }

    pub(super) fn release_call(&mut self, unread: &mut Unread) {
        let weight = std::mem::take(&mut unread.weight);
        self.total -= weight;
        if let Some(held) = self.by_caller.get_mut(&unread.caller) {
            *held -= weight;
            if *held == 0 {
                self.by_caller.remove(&unread.caller);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::mem::ManuallyDrop;

    use super::*;

    #[test]
    fn only_the_slow_reader_is_rejected_and_reading_releases_everything() {
        let mut unread = UnreadBytes::default();
        let caller = |port| Some(SocketAddr::from(([127, 0, 0, 1], port)));
        let (slow, quick, value) = (caller(1), caller(2), 4 << 20);
        // Dropping would look for a shard loop, and this thread has none.
        let mut held = ManuallyDrop::new(Unread::default());
        while let Some(more) = unread.add_call(slow, value) {
            held.add(more);
            held.add(Unread::default());
        }
        assert!(held.weight >= LIMIT_BYTES && held.weight <= LIMIT_BYTES + value);
        assert!(unread.add_call(slow, 0).is_some(), "the outcome of a write is always delivered");
        let mut other = ManuallyDrop::new(unread.add_call(quick, value).unwrap());
        unread.release_call(&mut other);
        unread.release_call(&mut held);
        assert_eq!((unread.total, unread.by_caller.len()), (0, 0));
    }
}
