//! Whether the client's keyspace is `strong`. The client learns this from responses, so it costs no
//! request. It affects only routing and failover, never a result.

use std::sync::atomic::{AtomicBool, Ordering};

use kvorum_wire::v1::response::Result as Answer;

use crate::data::result::STRONG_ACTOR;
use crate::routing::route::Target;

#[derive(Debug, Default)]
pub(crate) struct KnownMode {
    is_strong: AtomicBool,
}

impl KnownMode {
    pub(crate) fn is_strong(&self) -> bool {
        self.is_strong.load(Ordering::Relaxed)
    }

    pub(crate) fn write_target<'a>(&self, key: &'a [u8]) -> Target<'a> {
        if self.is_strong() { Target::Leader(key) } else { Target::Key(key) }
    }

    /// Notes what a response reveals. The mode changes if the keyspace is dropped and recreated.
    pub(crate) fn learn(&self, answer: &Answer) {
        let is_strong = match answer {
            Answer::CompareAndSet(_) | Answer::Increment(_) | Answer::Transact(_) => true,
            Answer::Range(page) => page.snapshot.is_some(),
            Answer::Scan(page) if page.snapshot.is_some() => true,
            Answer::Put(put) => put.actor == STRONG_ACTOR,
            Answer::Get(get) if !get.versions.is_empty() => get.versions[0].actor == STRONG_ACTOR,
            _ => return,
        };
        // Write only on a change, so that threads can share the cache line.
        if is_strong != self.is_strong() {
            self.is_strong.store(is_strong, Ordering::Relaxed);
        }
    }
}
