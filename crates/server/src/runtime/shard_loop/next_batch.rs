//! Appends that have not been submitted to the engine yet. While one batch is in flight, new
//! appends form the next one. Batches therefore grow with load, and a lone write does not wait.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_node::LogSeq;
use kvorum_record::{Record, ShardIndex, StoredKey};
use tokio::sync::Notify;

use kvorum_engine::Batch;

/// The maximum time that a batch waits for the previous one. By the end of a slow sync it must
/// already be in the log's queue, or it would miss the group commit with the other shards.
const MAX_DELAY: Duration = Duration::from_millis(1);

pub(super) struct NextBatch {
    shard: ShardIndex,
    changes: Vec<(StoredKey, Option<Record>)>,
    /// When the first change was added. `seq` is the sequence number of the last.
    since: Instant,
    seq: LogSeq,
    /// The last submitted sequence number, until it is durable.
    in_flight: Option<LogSeq>,
    /// Notified when [`Self::wait`] may have become shorter.
    changed: Arc<Notify>,
}

impl NextBatch {
    pub(super) fn new(shard: ShardIndex, changed: Arc<Notify>) -> Self {
        let (since, seq) = (Instant::now(), LogSeq(0));
        Self { shard, changes: Vec::new(), since, seq, in_flight: None, changed }
    }

    /// Adds a record, or erases the key if `record` is `None`.
    pub(super) fn push(&mut self, seq: LogSeq, key: StoredKey, record: Option<Record>) {
        if self.changes.is_empty() {
            self.since = Instant::now();
            self.changed.notify_one();
        }
        self.seq = seq;
        self.changes.push((key, record));
    }

    /// The time until the batch is due, or `None` while it is empty.
    pub(super) fn wait(&self, now: Instant) -> Option<Duration> {
        let delay = self.in_flight.map_or(Duration::ZERO, |_| MAX_DELAY);
        (!self.changes.is_empty()).then(|| (self.since + delay).saturating_duration_since(now))
    }

    /// Takes the batch and marks it as in flight. Also returns how long it waited.
    pub(super) fn take(&mut self) -> Option<(Batch, Duration)> {
        if self.changes.is_empty() {
            return None;
        }
        self.in_flight = Some(self.seq);
        let changes = std::mem::take(&mut self.changes);
        Some((Batch { shard: self.shard, seq: self.seq, changes }, self.since.elapsed()))
    }

    /// Whether all submitted batches are durable.
    pub(super) fn is_settled(&self) -> bool {
        self.in_flight.is_none()
    }

    /// Records that the log is durable up to `seq`.
    pub(super) fn durable(&mut self, seq: LogSeq) {
        if self.in_flight.take_if(|last| *last <= seq).is_some() && !self.changes.is_empty() {
            self.changed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_cluster::DEFAULT_KEYSPACE;
    use kvorum_ring::PartitionId;

    use super::*;

    #[test]
    fn appends_wait_briefly_for_the_batch_in_flight() {
        let changed = Arc::new(Notify::new());
        let is_notified = || std::pin::pin!(changed.notified()).enable();
        let key = || StoredKey::new(DEFAULT_KEYSPACE, PartitionId(0), b"k");
        let mut next = NextBatch::new(ShardIndex(0), Arc::clone(&changed));
        next.push(LogSeq(1), key(), None);
        assert_eq!((is_notified(), next.wait(next.since)), (true, Some(Duration::ZERO)));
        assert!(next.take().is_some());
        assert_eq!(next.wait(next.since), None);

        next.push(LogSeq(2), key(), None);
        next.push(LogSeq(3), key(), None);
        assert_eq!((is_notified(), next.wait(next.since)), (true, Some(MAX_DELAY)));
        assert_eq!(next.wait(next.since + MAX_DELAY), Some(Duration::ZERO));
        next.durable(LogSeq(1));
        assert_eq!((is_notified(), next.wait(next.since)), (true, Some(Duration::ZERO)));
        let (batch, _) = next.take().unwrap();
        assert_eq!((batch.seq, batch.changes.len()), (LogSeq(3), 2));
    }
}
