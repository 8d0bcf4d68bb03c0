//! Samples the keys of one thread's requests. A request that is not sampled costs one random
//! number. `report/hot_keys.rs` decides which keys are hot.

use std::time::Duration;

use bytes::Bytes;
use kvorum_cluster::View;
use kvorum_frontend::{Part, Right};
use kvorum_node::{ClientOperation, ClientRequest, ClientResponse};
use kvorum_record::KeyspaceId;
use kvorum_ring::{PartitionId, Token};
use kvorum_stats::Windows;

use crate::report::{HotKeysReport, KeyId, KeyLabel, SAMPLE_ONE_IN, SUMMARY_KEYS};

const WINDOW: Duration = Duration::from_secs(10);

pub(super) struct KeySampler {
    /// The state of a linear congruential generator. Taking every 16th request instead would
    /// always hit or always miss a key of a periodic workload.
    random: u64,
    reads: Windows<KeyId, KeyLabel>,
    writes: Windows<KeyId, KeyLabel>,
    pub(super) partitions: Windows<(KeyspaceId, PartitionId), ()>,
}

/// A sampled request, which is counted once the size of its response is known.
pub(super) struct Sampled {
    keyspace: KeyspaceId,
    key: Bytes,
    is_write: bool,
    bytes: usize,
    at: Duration,
}

impl KeySampler {
    pub(super) fn new(seed: u64) -> Self {
        let windows = || Windows::new(SUMMARY_KEYS, WINDOW);
        Self {
            random: seed,
            reads: windows(),
            writes: windows(),
            partitions: Windows::new(SUMMARY_KEYS, WINDOW),
        }
    }

    /// Decides whether to sample a request that has been authorised.
    #[inline]
    pub(super) fn sample(
        &mut self,
        request: &ClientRequest,
        now: Duration,
        partition: impl FnOnce() -> Option<PartitionId>,
    ) -> Option<Box<Sampled>> {
        if !self.draws() {
            return None;
        }
        let operation = &request.operation;
        if matches!(operation, ClientOperation::Why { .. }) {
            return None;
        }
        // A scan is in one partition at a time, but does not stay there.
        let is_scan = match operation {
            ClientOperation::Range(range) => range.partition.is_some(),
            _ => operation.key().is_none(),
        };
        if !is_scan && let Some(partition) = partition() {
            self.partitions.at(now).record((request.keyspace, partition), 0, || ());
        }
        Some(Box::new(Sampled {
            keyspace: request.keyspace,
            key: operation.key()?.clone(),
            is_write: operation.is_write(),
            bytes: operation.entry_bytes(),
            at: now,
        }))
    }

    /// Samples one client's share of a combined request, and counts it at once.
    pub(super) fn sample_part(&mut self, part: Part<'_>, now: Duration, view: &View) {
        if !self.draws() {
            return;
        }
        let Part { keyspace, key, right, bytes, .. } = part;
        if let Some(partition) = view.partition_in(keyspace, key) {
            self.partitions.at(now).record((keyspace, partition), 0, || ());
        }
        self.record(
            &Sampled {
                keyspace,
                key: key.clone(),
                is_write: right == Right::Write,
                bytes,
                at: now,
            },
            0,
        );
    }

    fn draws(&mut self) -> bool {
        // Knuth's constants for MMIX. Only the high bits are good.
        self.random =
            self.random.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        self.random <= u64::MAX / SAMPLE_ONE_IN
    }

    pub(super) fn count(&mut self, sampled: &Sampled, response: &ClientResponse) {
        self.record(sampled, response.record().map_or(0, |record| record.as_bytes().len()));
    }

    fn record(&mut self, sampled: &Sampled, response_bytes: usize) {
        let Sampled { keyspace, ref key, is_write, bytes, at } = *sampled;
        let windows = if is_write { &mut self.writes } else { &mut self.reads };
        // The top 16 bits give the partition, and the others tell the keys of a tag apart.
        let low = u64::MAX >> 16;
        let id = KeyId { token: Token::of(key).0 & !low | Token::of_whole(key).0 & low, keyspace };
        windows.at(at).record(id, (bytes + response_bytes) as u64, || KeyLabel::of(key));
    }

    pub(super) fn report(&mut self, now: Duration) -> HotKeysReport {
        let ((reads, duration), (writes, _)) = (self.reads.recent(now), self.writes.recent(now));
        HotKeysReport { duration, reads, writes }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_node::{FailureKind, RequestError};

    use super::*;

    #[test]
    fn a_periodic_workload_is_sampled_evenly() {
        let mut sampler = KeySampler::new(0);
        let failed = ClientResponse::Failed(RequestError::new(FailureKind::TimedOut, "too slow"));
        for number in 0..64_000 {
            let key = Bytes::from(format!("{{tag}}{:05}", number % 16));
            let operation = ClientOperation::Get { key, level: None, consistency: None };
            let request = ClientRequest::new(KeyspaceId(0), WINDOW, operation);
            if let Some(sampled) = sampler.sample(&request, Duration::ZERO, || None) {
                sampler.count(&sampled, &failed);
            }
        }
        let HotKeysReport { reads, writes, .. } = sampler.report(Duration::ZERO);
        assert_eq!((reads.entries().len(), writes.total()), (16, 0));
        for entry in reads.entries() {
            assert!((190..310).contains(&entry.count), "{entry:?}");
            assert_eq!(entry.weight, entry.count * 10);
        }
    }
}
