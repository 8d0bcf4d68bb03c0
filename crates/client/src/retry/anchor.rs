//! Chooses the anchor of a write with an id. In a `strong` keyspace, only a retry with the first
//! attempt's anchor can run in its place.

use kvorum_wire::internal::v1::Anchor;
use tokio::time::{Instant, timeout_at};

use crate::transport::session::Session;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Anchoring {
    /// With the anchor that the session offers.
    Offered,
    /// That was stale, and the node has named this version.
    Renewed(u64),
    /// That was stale too. Without an anchor, the first attempt always runs.
    Unanchored,
}

impl Anchoring {
    /// The anchor for a first attempt. It waits `until` then for the node to accept the session.
    pub(super) async fn anchor(
        self,
        session: &Session,
        now: Instant,
        until: Instant,
    ) -> Option<Anchor> {
        if !session.is_accepted() {
            Box::pin(timeout_at(until, session.opened())).await.ok()?.ok()?;
        }
        let offered = session.anchor(now)?;
        match self {
            Self::Offered => Some(offered),
            Self::Renewed(version) => Some(Anchor { version, ..offered }),
            Self::Unanchored => None,
        }
    }

    pub(super) fn after_stale(self, version: u64) -> Self {
        if self == Self::Offered { Self::Renewed(version) } else { Self::Unanchored }
    }
}
