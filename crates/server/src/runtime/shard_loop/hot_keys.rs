//! Samples the keys of one thread's requests. A key that is not sampled costs one random number.
//! `report/hot_keys.rs` decides which keys are hot.

use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::KeyDraw;
use kvorum_node::strong::{Transacted, Transaction};
use kvorum_node::{ClientOperation, ClientRequest, ClientResponse};
use kvorum_record::KeyspaceId;
use kvorum_ring::{PartitionId, Token};
use kvorum_stats::Windows;

use crate::report::{HotKeysReport, KeyId, KeyLabel, SUMMARY_KEYS};

const WINDOW: Duration = Duration::from_secs(10);

pub(super) struct KeySampler {
    pub(super) draw: KeyDraw,
    reads: Windows<KeyId, KeyLabel>,
    writes: Windows<KeyId, KeyLabel>,
    pub(super) partitions: Windows<(KeyspaceId, PartitionId), ()>,
}

/// The sampled keys of a request, which are counted once its response is known.
pub(super) struct Sampled {
    keyspace: KeyspaceId,
    keys: Vec<SampledKey>,
    at: Duration,
}

struct SampledKey {
    key: Bytes,
    is_write: bool,
    bytes: usize,
    role: Role,
}

enum Role {
    /// The key of a request that has no other.
    Only,
    Condition,
    /// A step of the branch that runs if the transaction's success is `on_success`.
    Step {
        on_success: bool,
        index: usize,
    },
}

/// One access that is counted.
#[derive(Clone, Copy)]
pub(super) struct Access<'a> {
    pub(super) keyspace: KeyspaceId,
    pub(super) key: &'a [u8],
    pub(super) is_write: bool,
    pub(super) bytes: usize,
}

impl KeySampler {
    pub(super) fn new(seed: u64) -> Self {
        let windows = || Windows::new(SUMMARY_KEYS, WINDOW);
        Self {
            draw: KeyDraw::new(seed),
            reads: windows(),
            writes: windows(),
            partitions: Windows::new(SUMMARY_KEYS, WINDOW),
        }
    }

    /// Samples the partition of a request that has been authorised.
    #[inline]
    pub(super) fn sample_partition(
        &mut self,
        request: &ClientRequest,
        now: Duration,
        partition: impl FnOnce() -> Option<PartitionId>,
    ) {
        if !self.draw.draws() {
            return;
        }
        let is_counted = match &request.operation {
            ClientOperation::Why { .. } => false,
            // A scan is in one partition at a time, but does not stay there.
            ClientOperation::Range(range) => range.partition.is_none(),
            operation => operation.key().is_some(),
        };
        if is_counted && let Some(partition) = partition() {
            self.partitions.at(now).record((request.keyspace, partition), 0, || ());
        }
    }

    /// Samples the keys of such a request.
    #[inline]
    pub(super) fn sample(&self, request: &ClientRequest, now: Duration) -> Option<Box<Sampled>> {
        let operation = &request.operation;
        let keys = if let Some(transaction) = operation.as_transaction() {
            self.sample_transaction(transaction)
        } else if self.draw.draws() && !matches!(operation, ClientOperation::Why { .. }) {
            vec![SampledKey {
                key: operation.key()?.clone(),
                is_write: operation.is_write(),
                bytes: operation.entry_bytes(),
                role: Role::Only,
            }]
        } else {
            return None;
        };
        if keys.is_empty() {
            return None;
        }
        Some(Box::new(Sampled { keyspace: request.keyspace, keys, at: now }))
    }

    fn sample_transaction(&self, transaction: &Transaction) -> Vec<SampledKey> {
        let mut keys = Vec::new();
        for key in transaction.condition_keys().filter(|_| self.draw.draws()) {
            let (is_write, bytes) = (false, key.len());
            keys.push(SampledKey { key: key.clone(), is_write, bytes, role: Role::Condition });
        }
        for (on_success, steps) in [(true, &transaction.then), (false, &transaction.otherwise)] {
            for (index, step) in steps.iter().enumerate().filter(|_| self.draw.draws()) {
                keys.push(SampledKey {
                    key: step.key().clone(),
                    is_write: step.write_name().is_some(),
                    bytes: step.entry_bytes(),
                    role: Role::Step { on_success, index },
                });
            }
        }
        keys
    }

    pub(super) fn count(&mut self, sampled: &Sampled, response: &ClientResponse) {
        let has_steps = sampled.keys.iter().any(|key| matches!(key.role, Role::Step { .. }));
        let transacted = if has_steps { response.clone().into_transacted().ok() } else { None };
        for SampledKey { key, is_write, bytes, role } in &sampled.keys {
            let response_bytes = match (role, &transacted) {
                (Role::Only, _) => response.record().map_or(0, |record| record.as_bytes().len()),
                (Role::Condition, _) | (Role::Step { on_success: true, .. }, None) => 0,
                (Role::Step { on_success, index }, Some(Transacted { succeeded, rows, .. }))
                    if on_success == succeeded =>
                {
                    rows.get(*index).and_then(Option::as_ref).map_or(0, |row| row.value.len())
                }
                // The other branch has run.
                (Role::Step { .. }, _) => continue,
            };
            let bytes = bytes + response_bytes;
            let access = Access { keyspace: sampled.keyspace, key, is_write: *is_write, bytes };
            self.record(access, sampled.at);
        }
    }

    pub(super) fn record(&mut self, access: Access<'_>, at: Duration) {
        let Access { keyspace, key, is_write, bytes } = access;
        let windows = if is_write { &mut self.writes } else { &mut self.reads };
        // The top 16 bits give the partition, and the others tell the keys of a tag apart.
        let low = u64::MAX >> 16;
        let id = KeyId { token: Token::of(key).0 & !low | Token::of_whole(key).0 & low, keyspace };
        windows.at(at).record(id, bytes as u64, || KeyLabel::of(key));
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
            if let Some(sampled) = sampler.sample(&request, Duration::ZERO) {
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
