//! What pulls with cursors add to the messages of repair.

use bytes::Bytes;
use kvorum_record::{KeyspaceId, RowVersion, StoreSeq};
use kvorum_ring::PartitionId;

/// How urgently a pull needs Merkle trees that wait for the paced rebuild.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TreeNeed {
    No = 0,
    /// Before those of other partitions.
    Soon = 1,
    /// At the rate of repair.
    Now = 2,
}

/// The state of a source when pulls from it begin.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Targets {
    /// Its last sequence number, if its store has any.
    pub(crate) target: Option<StoreSeq>,
    /// The version of its catalog.
    pub(crate) schema: u64,
    pub(crate) partitions: Vec<Summary>,
}

/// One partition of a source, after the target was taken.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Summary {
    pub(crate) partition: PartitionId,
    pub(crate) row: RowVersion,
    pub(crate) is_complete: bool,
    /// Whether a tree is still to be built.
    pub(crate) awaits_trees: bool,
    /// Whether the source is about to fetch missed writes from another data centre. Its neighbours
    /// then take those from the source, so that they cross the link once.
    pub(crate) awaits_remote: bool,
    /// Whether the source knows that the requester has missed writes since its cursor.
    pub(crate) has_backlog: bool,
    /// The sum over all trees, unless one is missing.
    pub(crate) sum: Option<u64>,
    /// The part of the requester's cursor that still holds.
    pub(crate) since: u64,
    /// Unless `since` is 0: the keyspaces that may have later writes.
    pub(crate) changed: Vec<KeyspaceId>,
}

/// The bound of a fetch.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Since {
    /// Only records with a higher sequence number are needed.
    pub(crate) sequence: u64,
    /// The source refuses if it has lost writes up to here.
    pub(crate) target: Option<StoreSeq>,
    /// Further pages follow unasked, until together they have this size.
    pub(crate) window_bytes: u32,
}

/// The place of a page in its window.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WindowPage {
    /// The start of the requested range, or the last key that the previous page has examined.
    pub(crate) start: Bytes,
    pub(crate) is_last: bool,
    /// Whether the source's own requests are late, so that the fetching node has to yield.
    pub(crate) is_source_late: bool,
}

/// What a source with sequence numbers adds to its answers in a comparison.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Details {
    pub(crate) opening: u64,
    /// Its sum for each answer other than "equal"; 0 if it has none.
    pub(crate) sums: Vec<u64>,
    /// Whether it is about to remove differences itself, by a pull or a purge.
    pub(crate) is_settling: bool,
}
