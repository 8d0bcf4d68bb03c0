//! Chooses the anchor of a write with an id. In a `strong` keyspace, only a retry with the first
//! attempt's anchor can run in its place.

use std::sync::atomic::{AtomicU64, Ordering};

use kvorum_wire::v1::Anchor;
use kvorum_wire::v1::response::Result as Answer;
use tokio::time::{Instant, timeout_at};

use crate::transport::session::Session;

/// After a restart or a move, versions run ahead of the clock, and anchors must follow them. They
/// do so for up to 20 s, which every partition accepts.
const MAX_LEAD: u64 = 20_000 << 16;

#[derive(Debug)]
pub(super) struct Anchoring<'a> {
    /// The highest version that this client's writes have got, or were offered as an anchor.
    newest: &'a AtomicU64,
    /// The version that the session offered.
    offered: u64,
    choice: Choice,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Choice {
    Offered,
    /// That was stale, and the node has named this version.
    Renewed(u64),
    /// That was stale too. Without an anchor, the first attempt always runs.
    Unanchored,
}

impl<'a> Anchoring<'a> {
    pub(super) fn new(newest: &'a AtomicU64) -> Self {
        Self { newest, offered: 0, choice: Choice::Offered }
    }

    /// The anchor for a first attempt. It waits `until` then for the node to accept the session.
    pub(super) async fn anchor(
        &mut self,
        session: &Session,
        now: Instant,
        until: Instant,
    ) -> Option<Anchor> {
        if !session.is_accepted() {
            Box::pin(timeout_at(until, session.opened())).await.ok()?.ok()?;
        }
        self.choose(session.anchor(now)?)
    }

    fn choose(&mut self, offered: Anchor) -> Option<Anchor> {
        self.offered = offered.version;
        let newest = self.newest.load(Ordering::Relaxed);
        match self.choice {
            Choice::Offered if self.is_slightly_ahead(newest) => {
                Some(Anchor { version: newest, ..offered })
            }
            Choice::Offered => Some(offered),
            Choice::Renewed(version) => Some(Anchor { version, ..offered }),
            Choice::Unanchored => None,
        }
    }

    pub(super) fn on_stale(&mut self, version: u64) {
        self.follow(version);
        self.choice = if self.choice == Choice::Offered {
            Choice::Renewed(version)
        } else {
            Choice::Unanchored
        };
    }

    pub(super) fn on_answer(&self, answer: &Answer) {
        let version = match answer {
            Answer::Put(put) => put.timestamp,
            Answer::CompareAndSet(updated) => updated.version,
            Answer::Increment(updated) => updated.version,
            Answer::Delete(delete) => delete.timestamp,
            Answer::Transact(transacted) => transacted.version,
            _ => return,
        };
        self.follow(version);
    }

    fn follow(&self, version: u64) {
        if self.is_slightly_ahead(version) {
            self.newest.fetch_max(version, Ordering::Relaxed);
        }
    }

    fn is_slightly_ahead(&self, version: u64) -> bool {
        version.checked_sub(self.offered).is_some_and(|lead| lead <= MAX_LEAD)
    }
}

#[cfg(test)]
mod tests {
    use kvorum_wire::v1::PutResponse;

    use super::*;

    #[test]
    fn anchors_follow_versions_that_are_slightly_ahead_and_are_renewed_once() {
        let newest = AtomicU64::new(0);
        let at = |version| Anchor { epoch: 7, version };
        let mut anchoring = Anchoring::new(&newest);
        assert_eq!(anchoring.choose(at(100)), Some(at(100)));
        for timestamp in [500, 2 * MAX_LEAD] {
            anchoring.on_answer(&Answer::Put(PutResponse { timestamp, ..Default::default() }));
            assert_eq!(anchoring.choose(at(200)), Some(at(500)));
        }
        anchoring.on_stale(3);
        assert_eq!(anchoring.choose(at(200)), Some(at(3)));
        anchoring.on_stale(4);
        assert_eq!(anchoring.choose(at(200)), None);
        anchoring.on_stale(900);
        assert_eq!(Anchoring::new(&newest).choose(at(200)), Some(at(900)));
    }
}
