//! Lets an `lww` write replace a record that is still being read from the disk.
//!
//! A complete tree has seen every record of its partition, so it can bound their timestamps. A
//! write above the bound wins, whatever is stored. The replaced version then stays in the tree
//! until the read ends, which can only cause a needless comparison.

use core::hash::BuildHasher;
use std::collections::BTreeMap;

use foldhash::fast::FixedState;
use kvorum_cluster::StoreError;
use kvorum_record::{KeyspaceId, Record, StoredKey};
use kvorum_vclock::Timestamp;

use super::{Slot, TreeName, Trees};
use crate::Op;

/// So many that concurrent writes seldom share a bound.
const BOUNDS: usize = 1 << 12;
/// Further writes wait for their reads, so that they cannot outrun the disk.
const MAX_READS: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Overwrites {
    /// The highest timestamps, by the hash of the key.
    bounds: Vec<Timestamp>,
    /// Until when a keyspace's records have ids of retryable writes, which their successors keep.
    pub(super) ids_until_ms: BTreeMap<KeyspaceId, u64>,
    /// The reads of replaced records, with their trees unless those have been discarded.
    reads: BTreeMap<Op, Option<TreeName>>,
    /// Whether no more such reads may start, because a save waits for the last one.
    pub(super) is_paused: bool,
}

impl Overwrites {
    /// Raises a key's bound.
    pub(super) fn note(&mut self, key: &StoredKey, record: &Record) {
        if record.is_strong() || record.is_causal() {
            return;
        }
        if let Some(until_ms) = record.retry_ids_until_ms() {
            let known = self.ids_until_ms.entry(key.keyspace()).or_default();
            *known = until_ms.max(*known);
        }
        self.bounds.resize(BOUNDS, Timestamp::MIN);
        let bound = &mut self.bounds[index(key)];
        *bound = record.time().max(*bound);
    }

    pub(super) fn highest(&self) -> Timestamp {
        self.bounds.iter().copied().fold(Timestamp::MIN, Ord::max)
    }

    pub(super) fn set_all(&mut self, bound: Timestamp) {
        self.bounds = vec![bound; BOUNDS];
    }

    pub(super) fn discard(&mut self, is_discarded: impl Fn(TreeName) -> bool) {
        for name in self.reads.values_mut() {
            name.take_if(|name| is_discarded(*name));
        }
    }
}

impl Trees {
    /// A timestamp above which an `lww` write needs nothing of the key's stored record.
    pub(crate) fn bound(&self, key: &StoredKey) -> Option<Timestamp> {
        let name = (key.keyspace(), key.partition());
        let Overwrites { bounds, ids_until_ms, reads, is_paused } = &self.overwrites;
        if self.tree(name).is_none()
            || self.is_reread(name)
            || *is_paused
            || reads.len() >= MAX_READS
        {
            return None;
        }
        let ids_until_ms = ids_until_ms.get(&key.keyspace()).copied().unwrap_or(0);
        bounds.get(index(key)).copied().max(Some(Timestamp::from_parts(ids_until_ms, u16::MAX)))
    }

    /// The trees that still contain a replaced record.
    pub(crate) fn awaiting_loads(&self) -> impl Iterator<Item = TreeName> {
        self.overwrites.reads.values().flatten().copied()
    }

    /// Notes that the record which `op` reads has been replaced, as if it were absent.
    pub(crate) fn replaced_unread(&mut self, op: Op, key: &StoredKey) {
        self.overwrites.reads.insert(op, Some((key.keyspace(), key.partition())));
    }

    /// Takes a replaced record out of its tree. Returns false if `op` has not read such a record.
    pub(crate) fn finish_unread(
        &mut self,
        op: Op,
        key: &StoredKey,
        found: &Result<Option<Record>, StoreError>,
    ) -> bool {
        let Some(name) = self.overwrites.reads.remove(&op) else { return false };
        match (name, found) {
            (Some(name), Ok(Some(record))) => {
                if let Some(item) = self.item(key, record)
                    && let Some(tree) = self.slot(name).and_then(Slot::in_use)
                {
                    tree.remove(item);
                }
            }
            (Some(name), Err(_)) if self.is_reread(name) => self.discard(name),
            (Some(name), Err(_)) => drop(self.outdated.insert(name)),
            _ => {}
        }
        true
    }
}

fn index(key: &StoredKey) -> usize {
    FixedState::default().hash_one(&key.as_bytes()[..]) as usize % BOUNDS
}
