//! A connection that tracks keys, as the table sees it.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeInclusive};

use bytes::Bytes;
use kvorum_frontend::Feed;
use kvorum_redis_leader::Database;

/// More invalidations than this do not wait for a write.
const MAX_HELD: usize = 4096;

#[derive(Clone, Copy)]
pub(crate) enum Invalidation<'a> {
    Keys(&'a [Bytes]),
    /// The client must empty its cache.
    All,
}

/// Where a connection's invalidations go. It is called under the table's lock, on any thread.
pub(crate) trait Recipient: Send {
    fn send(&mut self, invalidation: Invalidation<'_>);
    fn may_read(&mut self, database: Database) -> bool;
}

/// A key that a transaction has changed.
#[derive(Clone)]
pub(super) struct Changed {
    pub(super) feed: Feed,
    pub(super) key: Bytes,
    pub(super) version: u64,
}

pub(super) struct Listener {
    pub(super) recipient: Box<dyn Recipient>,
    /// For `BCAST`. None of them starts with another.
    pub(super) prefixes: BTreeSet<Bytes>,
    /// For `NOLOOP`: its writes in flight, and the changes that may be theirs.
    pub(super) writes: usize,
    held: Vec<Changed>,
}

impl Listener {
    pub(super) fn new(recipient: Box<dyn Recipient>) -> Self {
        Self { recipient, prefixes: BTreeSet::new(), writes: 0, held: Vec::new() }
    }

    pub(super) fn prefix_of(&self, key: &[u8]) -> Option<&Bytes> {
        let earlier = (Bound::Unbounded, Bound::Included(key));
        self.prefixes.range::<[u8], _>(earlier).next_back().filter(|prefix| key.starts_with(prefix))
    }

    pub(super) fn send_key(&mut self, key: &Bytes) {
        self.recipient.send(Invalidation::Keys(std::slice::from_ref(key)));
    }

    pub(super) fn notify<'a>(&mut self, changes: impl IntoIterator<Item = &'a Changed>) {
        let mut keys = Vec::new();
        for change in changes {
            if self.writes > 0 && self.held.len() < MAX_HELD {
                self.held.push(change.clone());
            } else {
                keys.push(change.key.clone());
            }
        }
        if !keys.is_empty() {
            self.recipient.send(Invalidation::Keys(&keys));
        }
    }

    /// Drops the invalidations of its own write.
    pub(super) fn skip(&mut self, feed: Feed, versions: &RangeInclusive<u64>) {
        self.held.retain(|change| change.feed != feed || !versions.contains(&change.version));
    }

    pub(super) fn end_write(&mut self) {
        self.writes -= 1;
        let held = std::mem::take(&mut self.held);
        self.notify(&held);
    }
}
