//! Estimates the sizes of partitions from the engine's metadata. That may block.

use std::collections::BTreeMap;

use kvorum_cluster::View;
use kvorum_control::PartitionUsage;
use kvorum_engine::Engine;
use kvorum_record::KeyRange;

/// A keyspace with a smaller part of the data is not measured, which bounds the cost.
const MAX_KEYSPACES: u64 = 20;
const MIN_KEYSPACE_BYTES: u64 = 1 << 20;

/// The sizes of this node's partitions of its large keyspaces, given the keyspaces' sizes by name.
pub(crate) fn partition_usage(
    engine: &dyn Engine,
    view: &View,
    keyspaces: &BTreeMap<String, u64>,
) -> Option<PartitionUsage> {
    let layout = view.layout.as_ref()?;
    let mut usage = PartitionUsage { total: keyspaces.values().sum(), ..PartitionUsage::default() };
    let least = MIN_KEYSPACE_BYTES.max(usage.total / MAX_KEYSPACES);
    let mut measured = BTreeMap::new();
    for (name, _) in keyspaces.iter().filter(|(_, bytes)| **bytes >= least) {
        let keyspace = view.catalog.by_name(name)?.id;
        let storage_id = view.catalog.storage_id(keyspace)?;
        for partition in layout.whole(view.me) {
            measured.insert((storage_id, partition), keyspace);
        }
    }
    let ranges: Vec<_> = measured
        .keys()
        .map(|(storage_id, partition)| KeyRange::of_partition(*storage_id, *partition, b"", None))
        .collect();
    let sizes = engine.approximate_bytes(&ranges)?;
    for (((_, partition), keyspace), bytes) in measured.into_iter().zip(sizes) {
        usage.amounts.push((keyspace, partition, bytes));
    }
    Some(usage)
}
