//! Anchors, which make an update run at most once however late its attempts arrive.
//!
//! All attempts carry the same anchor, and run only under its storage id and above its version. A
//! leader that has every receipt above that version therefore knows whether one of them has run.
//! Any version is safe: the choice decides only how often a leader cannot tell.

use kvorum_cluster::View;
use kvorum_record::{HINTS_KEYSPACE, KeyspaceId, Status};
use kvorum_vclock::Timestamp;

use crate::{ClientRequest, ClientResponse};

/// The storage id of an anchor under which nothing can run.
pub(crate) const NO_STORAGE_ID: KeyspaceId = HINTS_KEYSPACE;
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Anchor {
    pub(crate) storage_id: KeyspaceId,
    pub(crate) version: Timestamp,
}

/// An anchor that a client attaches to all attempts of a write, in any strong keyspace.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientAnchor {
    /// Identifies the storage ids of all keyspaces at one point of the catalog's history.
    pub epoch: u64,
    /// The write gets a version above this one.
    pub version: u64,
}

impl ClientAnchor {
    /// The anchor for writes that start now; `None` while the node has no layout.
    #[must_use]
    pub fn issue(view: &View, unix_ms: u64) -> Option<Self> {
        view.layout.as_ref()?;
        let version = version_before(unix_ms).to_bits();
        Some(Self { epoch: view.catalog.storage_epoch(), version })
    }

    /// Adds the anchor to a write, if its keyspace is strong.
    pub fn attach(self, request: &mut ClientRequest, view: &View) {
        if view.catalog.is_strong(request.keyspace) {
            let storage_id = view.catalog.storage_id_since(request.keyspace, self.epoch);
            request.anchor = Some(Anchor {
                storage_id: storage_id.unwrap_or(NO_STORAGE_ID),
                version: Timestamp::from_bits(self.version),
            });
        }
    }

    /// If a write did not run because its anchor is stale: the version for a new anchor.
    #[must_use]
    pub fn renewal(response: &ClientResponse) -> Option<u64> {
        let ClientResponse::Outcome(outcome) = response else { return None };
        (outcome.status == Status::StaleAnchor).then(|| outcome.version.to_bits())
    }
}

/// The highest version that is below all those of a millisecond.
pub(crate) fn version_before(unix_ms: u64) -> Timestamp {
    Timestamp::from_parts(unix_ms.saturating_sub(1), u16::MAX)
}
