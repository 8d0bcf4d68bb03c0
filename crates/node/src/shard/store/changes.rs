//! The last write to each keyspace of each partition, so that pulls can skip the idle ones.

use std::collections::BTreeMap;

use kvorum_cluster::Catalog;
use kvorum_record::{HINTS_KEYSPACE, KeyspaceId, StoredKey};
use kvorum_ring::PartitionId;

use crate::LogSeq;

#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// The store's sequence number when it was last read.
    sequence: u64,
    /// By partition. It covers only this process's writes.
    written: Vec<Writes>,
}

#[derive(Debug, Default)]
struct Writes {
    /// The last append, which overrides the map. Most appends touch only this.
    last: Option<(KeyspaceId, LogSeq)>,
    by_keyspace: BTreeMap<KeyspaceId, Written>,
    /// The position of the last append, which `since` does not reset.
    last_append: Option<LogSeq>,
}

/// A shard does not learn which sequence numbers the store gives to its appends.
#[derive(Clone, Copy, Debug)]
enum Written {
    Appended(LogSeq),
    AtMost(u64),
}

impl Changes {
    pub(super) fn sequence(&self) -> u64 {
        self.sequence
    }

    pub(crate) fn set_sequence(&mut self, sequence: u64) {
        self.sequence = self.sequence.max(sequence);
    }

    pub(super) fn appended(&mut self, key: &StoredKey, seq: LogSeq) {
        if key.keyspace() == HINTS_KEYSPACE {
            return;
        }
        let writes = self.of(key.partition());
        writes.last_append = Some(seq);
        if let Some((keyspace, seq)) = writes.last.replace((key.keyspace(), seq))
            && keyspace != key.keyspace()
        {
            writes.by_keyspace.insert(keyspace, Written::Appended(seq));
        }
    }

    pub(super) fn last_append(&self, partition: PartitionId) -> Option<LogSeq> {
        self.written.get(usize::from(partition.0))?.last_append
    }

    /// The keyspaces that may have been written after `since`. The appends up to `durable` were
    /// durable before the sequence number was read.
    pub(crate) fn since(
        &mut self,
        catalog: &Catalog,
        partition: PartitionId,
        since: u64,
        durable: LogSeq,
    ) -> Vec<KeyspaceId> {
        let sequence = self.sequence;
        let mut changed = Vec::new();
        let Writes { last, by_keyspace, .. } = self.of(partition);
        by_keyspace.extend(last.take().map(|(keyspace, seq)| (keyspace, Written::Appended(seq))));
        by_keyspace.retain(|keyspace, written| {
            if matches!(*written, Written::Appended(seq) if seq <= durable) {
                *written = Written::AtMost(sequence);
            }
            if !matches!(*written, Written::AtMost(last) if last <= since) {
                changed.push(*keyspace);
            }
            !catalog.is_retired(*keyspace)
        });
        changed
    }

    fn of(&mut self, partition: PartitionId) -> &mut Writes {
        let at = usize::from(partition.0);
        if self.written.len() <= at {
            self.written.resize_with(at + 1, Writes::default);
        }
        &mut self.written[at]
    }
}
