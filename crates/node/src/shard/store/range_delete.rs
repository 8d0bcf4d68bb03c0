//! Range deletes, with which cleanup drops whole partitions instead of erasing each key. They
//! bypass the write-ahead log, so they are not ordered with appends. Cleanup therefore waits until
//! earlier appends are durable, and the affected partitions reject writes until the delete is done.

use kvorum_record::{KeyRange, KeyspaceId, StoredKey};
use kvorum_ring::PartitionId;

use crate::{Op, RangeDelete};

/// The range delete in flight. There is at most one, because repair runs one step at a time.
#[derive(Debug, Default)]
pub(crate) struct RangeDeletes {
    /// The keyspace, and its partitions in ascending order.
    in_flight: Option<(KeyspaceId, Vec<PartitionId>)>,
}

impl RangeDeletes {
    pub(super) fn start(
        &mut self,
        op: Op,
        keyspace: KeyspaceId,
        partitions: Vec<PartitionId>,
    ) -> RangeDelete {
        assert!(self.in_flight.is_none(), "only one range delete is in flight");
        let range = |id: &PartitionId| KeyRange::of_partition(keyspace, *id, &[], None);
        let ranges = partitions.iter().map(range).collect();
        self.in_flight = Some((keyspace, partitions));
        RangeDelete { op, ranges }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_none()
    }

    pub(crate) fn finish(&mut self) {
        self.in_flight = None;
    }

    /// Whether a write to this key could be removed by the range delete in flight.
    pub(crate) fn covers(&self, key: &StoredKey) -> bool {
        self.in_flight.as_ref().is_some_and(|(keyspace, partitions)| {
            *keyspace == key.keyspace() && partitions.binary_search(&key.partition()).is_ok()
        })
    }
}
