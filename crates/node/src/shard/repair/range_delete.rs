//! Range deletes, with which cleanup drops whole partitions instead of erasing each key. They
//! bypass the write-ahead log, so they are not ordered with appends. Cleanup therefore waits until
//! earlier appends are durable, and the affected partitions reject writes until the delete is done.

use kvorum_ring::PartitionId;

use crate::shard::Shard;
use crate::{KeyRange, KeyspaceId, Op, StoredKey};

/// A request to remove key ranges from the store; see [`Shard::use_range_deletes`].
///
/// Once the removal is durable and visible to reads, answer with
/// [`Input::Scanned`](crate::Input::Scanned) for `op` and an empty page, or with the error.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RangeDelete {
    /// The operation that awaits the result.
    pub op: Op,
    /// The ranges in key order. Each is one partition of a keyspace.
    pub ranges: Vec<KeyRange>,
}

/// The range delete in flight. There is at most one, because repair runs one step at a time.
#[derive(Debug, Default)]
pub(in crate::shard) struct RangeDeletes {
    pub(super) are_enabled: bool,
    /// The keyspace, and its partitions in ascending order.
    in_flight: Option<(KeyspaceId, Vec<PartitionId>)>,
    /// The request, until the I/O layer takes it.
    request: Option<RangeDelete>,
}

impl Shard {
    /// Makes the shard drop the partitions that have moved away with range deletes, instead of one
    /// [`Effect::Erase`](crate::Effect::Erase) per key. The caller must then poll
    /// [`Shard::take_range_delete`] after each turn.
    pub fn use_range_deletes(&mut self) {
        self.common.range_deletes.are_enabled = true;
    }

    /// The next range delete to perform, if there is one.
    pub fn take_range_delete(&mut self) -> Option<RangeDelete> {
        self.common.range_deletes.request.take()
    }
}

impl RangeDeletes {
    pub(super) fn start(&mut self, op: Op, keyspace: KeyspaceId, partitions: Vec<PartitionId>) {
        assert!(self.in_flight.is_none(), "only one range delete is in flight");
        let range = |it: &PartitionId| KeyRange::of_partition(keyspace, *it, &[], None);
        self.request = Some(RangeDelete { op, ranges: partitions.iter().map(range).collect() });
        self.in_flight = Some((keyspace, partitions));
    }

    pub(super) fn finish(&mut self) {
        self.in_flight = None;
    }

    /// Whether a write to this key could be removed by the range delete in flight.
    pub(in crate::shard) fn covers(&self, key: &StoredKey) -> bool {
        self.in_flight.as_ref().is_some_and(|(keyspace, partitions)| {
            *keyspace == key.keyspace() && partitions.binary_search(&key.partition()).is_ok()
        })
    }
}
