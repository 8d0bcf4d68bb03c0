//! Records which partitions lose keys when a corrupt table is set aside. The engine reports the key
//! ranges while it opens, before it hides the table.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use kvorum_cluster::{Catalog, Layout, SAFE_DEFAULTS_PROTOCOL};
use kvorum_control::Corruption;
use kvorum_record::{HINTS_KEYSPACE, KeyspaceId, StoredKey};
use kvorum_ring::PartitionId;
use serde::{Deserialize, Serialize};

use crate::storage::data_dir::{DataDir, DataDirError};

/// The stamps of all journals are in partition 0 of the internal keyspace, under this byte and
/// their own partition (`node/src/shard/store/histories/format.rs`).
const STAMP_PREFIX: u8 = 8;

/// A [`Corruption`] in `identity.toml`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct LostKeys {
    unrecorded: BTreeSet<u16>,
    incomplete: BTreeSet<u16>,
    storage_ids: BTreeSet<u32>,
}

impl LostKeys {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Adds the partitions that may have had keys in a range.
    fn add(&mut self, range: &RangeInclusive<Vec<u8>>, catalog: &Catalog, layout: &Layout) {
        let has_keys = |storage_id: KeyspaceId, partition: PartitionId, prefix: &[u8]| {
            overlaps(range, StoredKey::new(storage_id, partition, prefix).as_bytes())
        };
        for storage_id in catalog.storage_ids() {
            if !overlaps(range, &storage_id.0.to_be_bytes()) {
                continue;
            }
            for partition in layout.all_partitions() {
                if catalog.uses_partition(storage_id, partition)
                    && has_keys(storage_id, partition, &[])
                {
                    self.unrecorded.insert(partition.0);
                    self.incomplete.insert(partition.0);
                    self.storage_ids.insert(storage_id.0);
                }
            }
        }
        // Without its floors, promises or stamps, a replica must take them from the others again.
        for partition in layout.all_partitions() {
            let [high, low] = partition.0.to_be_bytes();
            if has_keys(HINTS_KEYSPACE, partition, &[])
                || has_keys(HINTS_KEYSPACE, PartitionId(0), &[STAMP_PREFIX, high, low])
            {
                self.unrecorded.insert(partition.0);
            }
        }
    }
}

impl From<&LostKeys> for Corruption {
    fn from(lost: &LostKeys) -> Self {
        Self {
            unrecorded: lost.unrecorded.iter().copied().map(PartitionId).collect(),
            incomplete: lost.incomplete.iter().copied().map(PartitionId).collect(),
            storage_ids: lost.storage_ids.iter().copied().map(KeyspaceId).collect(),
        }
    }
}

impl From<&Corruption> for LostKeys {
    fn from(corruption: &Corruption) -> Self {
        Self {
            unrecorded: corruption.unrecorded.iter().map(|partition| partition.0).collect(),
            incomplete: corruption.incomplete.iter().map(|partition| partition.0).collect(),
            storage_ids: corruption.storage_ids.iter().map(|id| id.0).collect(),
        }
    }
}

/// Durably adds the partitions in these ranges of stored keys to those in the identity.
pub(crate) fn record(
    data_dir: &DataDir,
    ranges: &[RangeInclusive<Vec<u8>>],
) -> Result<(), DataDirError> {
    // A node acknowledges no write before it has a layout.
    let Some(cluster) = data_dir.state()?.cluster else { return Ok(()) };
    let Some(layout) = &cluster.layout else { return Ok(()) };
    data_dir.change_identity(|identity| {
        // Until the switch, the node may be rolled back to a release that cannot read the list.
        if cluster.protocol < SAFE_DEFAULTS_PROTOCOL {
            identity.in_doubt.get_or_insert_with(|| Corruption::REASON.to_owned());
            return;
        }
        for range in ranges {
            identity.lost_keys.add(range, &cluster.catalog, layout);
        }
    })
}

/// Whether a range includes any key that starts with `prefix` and is longer.
fn overlaps(range: &RangeInclusive<Vec<u8>>, prefix: &[u8]) -> bool {
    let first = range.start();
    first[..first.len().min(prefix.len())] <= *prefix && range.end().as_slice() > prefix
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kvorum_cluster::{ChangeId, Cluster, DEFAULT_KEYSPACE, KeyspaceChange, Mode};
    use kvorum_control::SavedState;
    use kvorum_record::NodeId;
    use kvorum_ring::Placement;

    use super::*;
    use crate::codec::cluster::tests::cluster;

    fn key(storage_id: KeyspaceId, partition: u16, key: &[u8]) -> Vec<u8> {
        StoredKey::new(storage_id, PartitionId(partition), key).as_bytes().to_vec()
    }

    fn lost_in(cluster: &Cluster, range: &RangeInclusive<Vec<u8>>) -> LostKeys {
        let mut lost = LostKeys::default();
        lost.add(range, &cluster.catalog, cluster.layout.as_ref().unwrap());
        lost
    }

    fn data_dir(slot: &tempfile::TempDir, protocol: u32) -> DataDir {
        let data_dir = DataDir::open(slot.path()).unwrap();
        data_dir.save_identity(&DataDir::new_identity(NodeId(1), "lsm".to_owned())).unwrap();
        let cluster = Some(Arc::new(Cluster { protocol, ..cluster(3) }));
        data_dir.save_state(&SavedState { cluster, ..SavedState::default() }).unwrap();
        data_dir
    }

    #[test]
    fn a_range_affects_only_the_partitions_that_can_have_keys_in_it() {
        // The end is a separator that sorts before all keys of partition 5.
        let range = key(DEFAULT_KEYSPACE, 3, b"m")..=key(DEFAULT_KEYSPACE, 5, b"");
        let lost = lost_in(&cluster(3), &range);
        assert_eq!(lost.unrecorded, [3, 4].into());
        assert_eq!(lost.incomplete, [3, 4].into());
        assert_eq!(lost.storage_ids, [DEFAULT_KEYSPACE.0].into());

        let create = KeyspaceChange::create("db0", Mode::Strong, Placement::Single(PartitionId(7)));
        let id = ChangeId { node: NodeId(1), ticket: 1 };
        let (cluster, _) = cluster(3).apply(id, &create).unwrap();
        let db0 = cluster.catalog.by_name("db0").unwrap().id;
        let lost = lost_in(&cluster, &(key(db0, 7, b"m")..=vec![0xff]));
        assert_eq!(lost.unrecorded, [7].into());
        assert_eq!(lost.storage_ids, [db0.0].into());
    }

    #[test]
    fn internal_records_cost_a_resync_but_no_keys() {
        let stamps = key(HINTS_KEYSPACE, 0, &[STAMP_PREFIX, 0, 14, 0]);
        let lost = lost_in(&cluster(3), &(stamps..=key(HINTS_KEYSPACE, 1, &[3])));
        assert_eq!(lost.unrecorded, [0, 1, 14, 15].into());
        assert!(lost.incomplete.is_empty() && lost.storage_ids.is_empty(), "{lost:?}");
    }

    #[test]
    fn losses_add_up_in_the_identity() {
        let slot = tempfile::tempdir().unwrap();
        let data_dir = data_dir(&slot, SAFE_DEFAULTS_PROTOCOL);
        for partition in [2, 9, 2] {
            let range =
                key(DEFAULT_KEYSPACE, partition, b"a")..=key(DEFAULT_KEYSPACE, partition, b"b");
            record(&data_dir, &[range]).unwrap();
        }
        let identity = data_dir.identity().unwrap().unwrap();
        assert_eq!(identity.in_doubt, None);
        assert_eq!(identity.lost_keys.unrecorded, [2, 9].into());
        assert_eq!(LostKeys::from(&Corruption::from(&identity.lost_keys)), identity.lost_keys);
    }

    #[test]
    fn before_the_switch_the_whole_node_recovers() {
        let slot = tempfile::tempdir().unwrap();
        let data_dir = data_dir(&slot, SAFE_DEFAULTS_PROTOCOL - 1);
        let range = key(DEFAULT_KEYSPACE, 2, b"a")..=key(DEFAULT_KEYSPACE, 2, b"b");
        record(&data_dir, &[range]).unwrap();
        let in_doubt = data_dir.identity().unwrap().unwrap().in_doubt;
        assert_eq!(in_doubt.as_deref(), Some(Corruption::REASON));
        let text = std::fs::read_to_string(slot.path().join("identity.toml")).unwrap();
        assert!(!text.contains("lost_keys"), "{text}");
    }
}
