//! The keys of a restore that names each of them.

use kvorum_client::Bytes;
use kvorum_ring::{Partitions, Placement};

/// The keys by the target's partitions, so that a join reads only them.
#[derive(Debug)]
pub(super) struct ListedKeys {
    placement: Placement,
    partitions: Partitions,
    /// Each is sorted.
    by_partition: Vec<Vec<Bytes>>,
}

impl ListedKeys {
    /// `sorted` yields the keys in ascending order.
    pub(super) fn new(
        sorted: impl Iterator<Item = Bytes>,
        placement: Placement,
        partitions: Partitions,
    ) -> ListedKeys {
        let by_partition = vec![Vec::new(); partitions.count() as usize];
        let mut listed = ListedKeys { placement, partitions, by_partition };
        for key in sorted {
            let index = listed.index_of(&key);
            listed.by_partition[index].push(key);
        }
        listed
    }

    fn index_of(&self, key: &[u8]) -> usize {
        match self.placement.first_partition() {
            Some(_) => 0,
            None => self.placement.partition_of(self.partitions, key).0.into(),
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.by_partition.iter().map(|keys| keys.len() as u64).sum()
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let keys = &self.by_partition[self.index_of(key)];
        keys.binary_search_by(|listed| listed[..].cmp(key)).is_ok()
    }

    /// The keys in one of the target's partitions, in ascending order.
    pub(super) fn in_partition(&self, index: u32) -> &[Bytes] {
        &self.by_partition[index as usize]
    }
}
