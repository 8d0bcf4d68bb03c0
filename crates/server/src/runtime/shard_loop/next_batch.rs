//! What a shard has appended and the engine has not got yet. While one batch is under way, all that
//! comes is the next. So batches grow by themselves when the shard is busy, and a lone write waits
//! for nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_node::{LogSeq, Record, ShardIndex, StoredKey};
use tokio::sync::Notify;

use crate::engine::Batch;

/// How long a batch waits at most for the one before. After a slow sync it must be in the log's
/// queue already, or it would miss the group in which the other shards' batches are written.
const PATIENCE: Duration = Duration::from_millis(1);

pub(super) struct NextBatch {
    shard: ShardIndex,
    changes: Vec<(StoredKey, Option<Record>)>,
    /// When the first of them came, and the sequence of the last.
    since: Instant,
    seq: LogSeq,
    /// The last sequence that the engine has got, unless it is durable.
    under_way: Option<LogSeq>,
    /// Told when [`Self::wait`] may have become shorter.
    changed: Arc<Notify>,
}

impl NextBatch {
    pub(super) fn new(shard: ShardIndex, changed: Arc<Notify>) -> Self {
        let (since, seq) = (Instant::now(), LogSeq(0));
        Self { shard, changes: Vec::new(), since, seq, under_way: None, changed }
    }

    /// Adds a record, or the removal of what is stored.
    pub(super) fn push(&mut self, seq: LogSeq, key: StoredKey, record: Option<Record>) {
        if self.changes.is_empty() {
            self.since = Instant::now();
            self.changed.notify_one();
        }
        self.seq = seq;
        self.changes.push((key, record));
    }

    /// How long it is until the batch is to be taken; none while it is empty.
    pub(super) fn wait(&self, now: Instant) -> Option<Duration> {
        let patience = self.under_way.map_or(Duration::ZERO, |_| PATIENCE);
        (!self.changes.is_empty()).then(|| (self.since + patience).saturating_duration_since(now))
    }

    /// The batch, which is under way from now on, and how long it has waited.
    pub(super) fn take(&mut self) -> Option<(Batch, Duration)> {
        if self.changes.is_empty() {
            return None;
        }
        self.under_way = Some(self.seq);
        let changes = std::mem::take(&mut self.changes);
        Some((Batch { shard: self.shard, seq: self.seq, changes }, self.since.elapsed()))
    }

    /// Everything up to there is durable.
    pub(super) fn durable(&mut self, seq: LogSeq) {
        if self.under_way.take_if(|last| *last <= seq).is_some() && !self.changes.is_empty() {
            self.changed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_node::DEFAULT_KEYSPACE;
    use kvorum_ring::PartitionId;

    use super::*;

    #[test]
    fn what_comes_while_a_batch_is_under_way_waits_for_that_but_not_for_long() {
        let changed = Arc::new(Notify::new());
        let is_told = || std::pin::pin!(changed.notified()).enable();
        let key = || StoredKey::new(DEFAULT_KEYSPACE, PartitionId(0), b"k");
        let mut next = NextBatch::new(ShardIndex(0), Arc::clone(&changed));
        next.push(LogSeq(1), key(), None);
        assert_eq!((is_told(), next.wait(next.since)), (true, Some(Duration::ZERO)));
        assert!(next.take().is_some());
        assert_eq!(next.wait(next.since), None);

        next.push(LogSeq(2), key(), None);
        next.push(LogSeq(3), key(), None);
        assert_eq!((is_told(), next.wait(next.since)), (true, Some(PATIENCE)));
        assert_eq!(next.wait(next.since + PATIENCE), Some(Duration::ZERO));
        next.durable(LogSeq(1));
        assert_eq!((is_told(), next.wait(next.since)), (true, Some(Duration::ZERO)));
        let (batch, _) = next.take().unwrap();
        assert_eq!((batch.seq, batch.changes.len()), (LogSeq(3), 2));
    }
}
