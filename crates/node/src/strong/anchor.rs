//! Anchors, which make an update run at most once however late its attempts arrive.
//!
//! All attempts carry the same anchor, and run only under its storage id and above its version. A
//! leader that has every receipt above that version therefore knows whether one of them has run.
//! Any version is safe: the choice decides only how often a leader cannot tell.

use bytes::{Buf, BufMut, Bytes};
use kvorum_vclock::Timestamp;

use super::update::Status;
use crate::{HINTS_KEYSPACE, KeyspaceId, Operation, Response, View};

/// The first peer protocol in which every update can have an anchor.
pub const ANCHOR_PROTOCOL: u32 = 14;
/// The storage id of an anchor under which nothing can run.
pub(crate) const NO_STORAGE_ID: KeyspaceId = HINTS_KEYSPACE;
/// Starts an anchor in front of a command. No causal context starts with this byte.
const MARKER: u8 = 0xf6;
pub(super) const ANCHOR_BYTES: usize = 1 + 4 + 8;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Anchor {
    pub(crate) storage_id: KeyspaceId,
    pub(crate) version: Timestamp,
    /// Whether this is a call's anchor from before [`ANCHOR_PROTOCOL`]. Its version is a committed
    /// one of the key, and leaders check it only for retries.
    pub(crate) is_legacy: bool,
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
    /// The anchor for writes that start now, once all members support anchors.
    #[must_use]
    pub fn issue(view: &View, unix_ms: u64) -> Option<Self> {
        (view.protocol() >= ANCHOR_PROTOCOL).then(|| Self {
            epoch: view.catalog.storage_epoch(),
            version: version_before(unix_ms).to_bits(),
        })
    }

    /// Adds the anchor to a write, if its keyspace is strong.
    pub fn attach(self, operation: &mut Operation, keyspace: KeyspaceId, view: &View) {
        if let Operation::Put { context, .. } | Operation::Delete { context, .. } = operation
            && view.catalog.is_strong(keyspace)
        {
            let storage_id = view.catalog.storage_id_since(keyspace, self.epoch);
            let anchor = Anchor {
                storage_id: storage_id.unwrap_or(NO_STORAGE_ID),
                version: Timestamp::from_bits(self.version),
                is_legacy: false,
            };
            let mut anchored = Vec::with_capacity(ANCHOR_BYTES + context.len());
            anchor.encode(&mut anchored);
            anchored.put_slice(context);
            *context = Bytes::from(anchored);
        }
    }

    /// If a write did not run because its anchor is stale: the version for a new anchor.
    #[must_use]
    pub fn renewal(response: &Response) -> Option<u64> {
        let Response::Value { context, .. } = response else { return None };
        context.strip_prefix(&[Status::StaleAnchor as u8])?.try_get_u64().ok()
    }
}

impl Anchor {
    pub(super) fn encode(self, out: &mut Vec<u8>) {
        out.push(MARKER);
        out.put_u32(self.storage_id.0);
        out.put_u64(self.version.to_bits());
    }

    /// The anchor in the first [`ANCHOR_BYTES`] of a write's context, if there is one.
    pub(super) fn decode(context: &[u8]) -> Option<Self> {
        let mut fields = context.strip_prefix(&[MARKER])?;
        Some(Self {
            storage_id: KeyspaceId(fields.try_get_u32().ok()?),
            version: Timestamp::from_bits(fields.try_get_u64().ok()?),
            is_legacy: false,
        })
    }
}

/// The highest version that is below all those of a millisecond.
pub(crate) fn version_before(unix_ms: u64) -> Timestamp {
    Timestamp::from_parts(unix_ms.saturating_sub(1), u16::MAX)
}
