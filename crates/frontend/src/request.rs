//! A request as any protocol hands it to the node, and its reply.

use std::time::Duration;

use bytes::Bytes;
use kvorum_node::strong::{ClientAnchor, Transaction, Update};
use kvorum_node::{Attempt, ClientOperation, ClientResponse, RangeRead, request};
use kvorum_ring::Placement;

use crate::coverage::Coverage;
use crate::{RefusalKind, Right};

/// The timeout of a request that specifies none.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum length of a prefix, bound or cursor, well above the maximum key length.
pub const MAX_SCAN_BOUND: usize = 4 << 10;

/// The name of the action of a transaction.
pub const TRANSACT: &str = "transact";

/// A request as a client states it. Its keyspace is looked up only after it has been authorised, so
/// that a client without the right cannot tell whether the keyspace exists.
pub struct ApiRequest {
    pub keyspace: String,
    pub timeout: Duration,
    pub operation: ClientOperation,
    pub anchor: Option<ClientAnchor>,
    pub issue: Option<kvorum_node::Issue>,
    /// Whether it is background work, which waits for spare capacity.
    pub is_bulk: bool,
    /// For the first page of a scan: follow the keyspace's placement instead of the keys' hashes.
    pub any_placement: bool,
    /// For a scan: whether a client that knows no placements reads the partitions one by one, as
    /// old backup programs do.
    pub is_partitionwise: bool,
    /// For a scan: whether a client that knows no pools has chosen the partition where it starts.
    pub assumes_no_pools: bool,
    /// For a scan that follows the placement: as in [`RangeRead`].
    pub with_roots: bool,
    pub of_pages: bool,
    /// With placement `range`: a key of the journal whose pages are read.
    pub pages_of: Option<Bytes>,
    /// The lowest and the highest key of a transaction.
    pub outer_keys: Option<(Bytes, Bytes)>,
    /// See [`Coverage::attach`].
    pub coverage: Option<Coverage>,
    /// Whether it concerns a stream, a root or pages.
    pub needs_journals: bool,
    /// The keyspace that holds the data, if it is not the one whose rights apply.
    pub stored_in: Option<&'static str>,
    /// The name and the right of the action, if the operation only stands in for it.
    pub acts_as: Option<(&'static str, Right)>,
    /// Its size for rate limits, if the operation does not tell.
    pub bytes: Option<usize>,
    /// The number of requests that it counts as in its user's rate limit.
    pub commands: u32,
    /// Whether its protocol [reports the keys](crate::Session::take_over_keys) of its commands.
    pub are_keys_reported: bool,
}

impl ApiRequest {
    pub fn new(keyspace: String, timeout: Duration, operation: ClientOperation) -> Self {
        Self {
            keyspace,
            timeout,
            operation,
            anchor: None,
            issue: None,
            is_bulk: false,
            any_placement: false,
            is_partitionwise: false,
            assumes_no_pools: false,
            with_roots: false,
            of_pages: false,
            pages_of: None,
            outer_keys: None,
            coverage: None,
            needs_journals: false,
            stored_in: None,
            acts_as: None,
            bytes: None,
            commands: 1,
            are_keys_reported: false,
        }
    }

    /// A read-modify-write in a strong keyspace.
    pub fn update(
        keyspace: String,
        timeout: Duration,
        key: Bytes,
        update: Update,
        attempt: Option<Attempt>,
    ) -> Self {
        Self::new(keyspace, timeout, ClientOperation::update(key, update, attempt))
    }

    /// A transaction. It needs the right `write` if either branch writes, and otherwise `read`.
    pub fn transaction(
        keyspace: String,
        timeout: Duration,
        transaction: Transaction,
        attempt: Option<Attempt>,
    ) -> Self {
        let outer_keys = transaction.keys().min().cloned().zip(transaction.keys().max().cloned());
        let operation = ClientOperation::transaction(transaction, attempt);
        let right = if operation.is_write() { Right::Write } else { Right::Read };
        let acts_as = Some((TRANSACT, right));
        Self { acts_as, outer_keys, ..Self::new(keyspace, timeout, operation) }
    }

    /// A procedure that needs [`Right::Read`] or [`Right::Write`]. The caller sets `bytes`.
    pub fn procedure(
        keyspace: String,
        timeout: Duration,
        operation: ClientOperation,
        right: Right,
    ) -> Self {
        let name = if right == Right::Read { "get" } else { "update" };
        Self { acts_as: Some((name, right)), ..Self::new(keyspace, timeout, operation) }
    }
}

/// Reads a page of the keys that `placement` puts in a partition.
pub fn scan_in(placement: Placement, page: request::Scan) -> ClientOperation {
    if placement == Placement::Key {
        return ClientOperation::Scan(page);
    }
    let range = RangeRead {
        partition: Some((placement, page.partition)),
        prefix: page.prefix,
        after: page.after,
        limit_rows: page.limit_rows,
        keys_only: page.keys_only,
        level: page.level,
        ..RangeRead::default()
    };
    ClientOperation::Range(Box::new(range))
}

/// The type of a request, which is all that admission needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    Get,
    Put,
    Delete,
    Scan,
    Range,
    CompareAndSet,
    Increment,
    Transact,
    /// A journal's poll or flush. It does not count as in flight, so no shutdown waits for it.
    Internal,
}

impl RequestKind {
    /// Whether the request may change data. Its outcome is then never replaced by a rejection.
    pub fn is_write(self) -> bool {
        !matches!(self, Self::Get | Self::Scan | Self::Range | Self::Internal)
    }
}

#[derive(Debug)]
pub struct Reply {
    /// The id under which the request was reserved.
    pub id: u64,
    pub kind: RequestKind,
    pub response: ClientResponse,
    pub refusal: Option<RefusalKind>,
    /// If a write failed because its anchor is stale: the version for a new one.
    pub anchor_version: Option<u64>,
    /// A scan ends before the partition with this number. That is the number of partitions, unless
    /// the scan's prefix has a complete tag.
    pub partitions: u32,
    /// The placement that a scan's partition refers to.
    pub placement: Placement,
    /// The approximate size, which counts against the node's memory until it is marked as sent.
    pub weight: usize,
}

/// Encodes and queues the replies of one session. It is called inside the shard's loop, so it must
/// neither block nor call the API.
pub trait ReplySink {
    fn send(&mut self, reply: Reply);

    /// The session may have to end: the node is shutting down, or the client has lost its access.
    fn wake(&self);

    /// Whether the sink counts its replies in an [account](crate::memory::Account). The node then
    /// does not, and they need not be marked as sent.
    fn has_account(&self) -> bool {
        false
    }
}
