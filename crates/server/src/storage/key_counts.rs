//! Estimates the number of keys in a keyspace, from a sample of this node's replicas.

use kvorum_cluster::View;
use kvorum_engine::Engine;
use kvorum_journal::Row;
use kvorum_record::{KeyRange, KeyspaceId};
use kvorum_ring::{PartitionId, Placement};

/// The most that is read of one keyspace. A smaller one is counted exactly.
const SAMPLE_BYTES: usize = 4 << 20;
const PAGE_BYTES: u32 = 128 << 10;

/// The live keys in one copy of a keyspace without placement `range`. Blocks. `None` if this
/// node has no replica, or its engine cannot tell which share of the data the sample is.
pub(crate) fn estimate(
    engine: &dyn Engine,
    view: &View,
    keyspace: KeyspaceId,
    now_ms: u64,
) -> Option<u64> {
    let layout = view.layout.as_ref()?;
    let storage_id = view.catalog.storage_id(keyspace)?;
    let has_journals = view.catalog.has_journals(storage_id);
    let prefix = if has_journals { Row::register(b"") } else { Default::default() };
    let is_used = |partition: &PartitionId| view.catalog.uses_partition(storage_id, *partition);
    let used = layout.all_partitions().filter(is_used).count();
    let held = layout.whole(view.me).filter(is_used);
    let held: Vec<_> = held
        .map(|partition| KeyRange::of_partition(storage_id, partition, &prefix, None))
        .collect();
    if held.is_empty() {
        return None;
    }
    let sample = Sample::read(engine, &held, now_ms)?;
    let by_partitions =
        sample.keys_in_whole as f64 * held.len() as f64 / sample.whole_partitions.max(1) as f64;
    // Keys spread evenly over partitions, but tags need not. Sizes are the second choice, because
    // they include overwritten values.
    let is_even = view.catalog.placement(keyspace) == Placement::Key && sample.keys_in_whole > 0;
    let own_keys = if sample.whole_partitions == held.len() || is_even {
        by_partitions
    } else if let Some(share) = sample.share_of_bytes(engine, &held) {
        sample.keys as f64 / share
    } else if sample.keys_in_whole > 0 {
        by_partitions
    } else {
        return None;
    };
    Some((own_keys * used as f64 / held.len() as f64).round() as u64)
}

/// The first partitions, and the start of the next one.
#[derive(Default)]
struct Sample {
    ranges: Vec<KeyRange>,
    keys: u64,
    whole_partitions: usize,
    keys_in_whole: u64,
}

impl Sample {
    fn read(engine: &dyn Engine, held: &[KeyRange], now_ms: u64) -> Option<Self> {
        let mut sample = Self::default();
        let mut read_bytes = 0;
        for partition in held {
            let mut rest = partition.clone();
            loop {
                let page = engine.scan(&rest, PAGE_BYTES).ok()?;
                for (key, record) in &page.rows {
                    read_bytes += key.as_bytes().len() + record.as_bytes().len();
                    sample.keys += u64::from(record.is_live(now_ms));
                }
                let Some((last, _)) = page.rows.last().filter(|_| page.more) else { break };
                if read_bytes >= SAMPLE_BYTES {
                    let end = Some(last.as_bytes().clone());
                    sample.ranges.push(KeyRange { end, ..partition.clone() });
                    return Some(sample);
                }
                rest.start = last.as_bytes().clone();
                rest.after_start = true;
            }
            sample.ranges.push(partition.clone());
            sample.whole_partitions += 1;
            sample.keys_in_whole = sample.keys;
            if read_bytes >= SAMPLE_BYTES {
                break;
            }
        }
        Some(sample)
    }

    fn share_of_bytes(&self, engine: &dyn Engine, held: &[KeyRange]) -> Option<f64> {
        let sampled: u64 = engine.approximate_bytes(&self.ranges)?.into_iter().sum();
        let all: u64 = engine.approximate_bytes(held)?.into_iter().sum();
        if sampled == 0 {
            return None;
        }
        Some(sampled as f64 / all.max(sampled) as f64)
    }
}
