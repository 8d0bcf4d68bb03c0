//! A watch as any protocol asks for it, and the batches that it encodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{Cursor, Event};
use kvorum_node::strong::FeedPosition;
use kvorum_node::{FailureKind, RequestError};
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;
use kvorum_wire::v1;
use tokio::sync::mpsc;

use crate::Refusal;

#[derive(Clone)]
pub struct WatchRequest {
    pub keyspace: String,
    pub keys: Keys,
    /// Without one, the watch starts now.
    pub from: Option<WatchCursor>,
    /// Without `from`: whether to start at one instant of all journals, between transactions.
    pub from_cut: bool,
    /// No events after these positions are sent.
    pub until: Option<WatchCursor>,
    /// Whether to follow only the partitions that `from` names.
    pub is_partial: bool,
    pub keys_only: bool,
    /// Asks for roots, and for the pages with this prefix.
    pub pages: Option<Bytes>,
    /// With `pages`: whether to go on when a move gives the pages new ids.
    pub by_lineage: bool,
    pub encode: Encoder,
}

/// Turns a batch into the bytes of the stream, always the same ones. An encoding that can be much
/// larger than the batch yields them in parts.
pub type Encoder = Arc<dyn Fn(Batch) -> Parts + Send + Sync>;
pub type Parts = Box<dyn Iterator<Item = Vec<u8>> + Send>;

/// The stream in chunks. Its first batch has no events. An error ends it, even within a batch.
pub type Chunks = mpsc::Receiver<Result<Bytes, WatchError>>;

#[derive(Clone)]
pub enum Keys {
    One(Bytes),
    Prefix(Bytes),
}

#[derive(Clone)]
pub struct WatchCursor {
    pub storage_id: KeyspaceId,
    pub positions: BTreeMap<PartitionId, Cursor>,
}

impl WatchCursor {
    /// `None` if it names a partition that cannot exist.
    pub fn from_wire(cursor: &v1::WatchCursor) -> Option<Self> {
        let mut positions = BTreeMap::new();
        for position in &cursor.positions {
            let partition = PartitionId(position.partition.try_into().ok()?);
            positions.insert(partition, Cursor::new(position.entry, position.offset));
        }
        Some(Self { storage_id: KeyspaceId(cursor.storage_id), positions })
    }

    pub fn to_wire(&self) -> v1::WatchCursor {
        let positions =
            self.positions.iter().map(|(partition, at)| position_to_wire(*partition, *at));
        v1::WatchCursor { storage_id: self.storage_id.0, positions: positions.collect() }
    }
}

impl From<&FeedPosition> for WatchCursor {
    fn from(position: &FeedPosition) -> Self {
        Self {
            storage_id: position.storage_id,
            positions: [(position.partition, position.cursor)].into(),
        }
    }
}

pub fn position_to_wire(partition: PartitionId, cursor: Cursor) -> v1::WatchPosition {
    v1::WatchPosition {
        partition: partition.0.into(),
        entry: cursor.position,
        offset: cursor.offset,
    }
}

/// Changes of one partition, up to the end of a transaction.
pub struct Batch {
    pub events: Vec<(PartitionId, Event)>,
    /// Where to resume after them.
    pub cursor: WatchCursor,
}

#[derive(Clone, Debug)]
pub enum WatchError {
    /// The changes after the cursor are gone.
    Expired,
    Refused(Refusal),
    Failed(RequestError),
}

impl WatchError {
    /// The message for [`WatchError::Expired`].
    pub const EXPIRED: &str = "the cursor has expired: its changes are no longer retained, or the \
        keyspace was truncated, converted or dropped; read the keys again, and watch from there";

    pub fn new(kind: FailureKind, why: impl Into<String>) -> Self {
        Self::Failed(RequestError::new(kind, why))
    }
}
