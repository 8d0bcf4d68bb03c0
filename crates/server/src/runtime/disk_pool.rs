//! A thread pool for reads that may block on disk I/O. Shard admission bounds the queue, since each
//! operation has at most a few reads in flight. Reads whose deadline has passed are skipped.
//!
//! Range deletes and backfills, at most one per shard, have their own threads, so that they never
//! delay reads.

mod threads;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_engine::SnapshotGet;
use kvorum_node::{Op, Page, Rows, ScanPage, ScanSince, ShardInput};
use kvorum_record::{KeyRange, StoredKey};

use crate::host::clock::Clock;
use crate::runtime::disk_progress::DiskProgress;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::saved_trees::Savepoints;
use kvorum_engine::Engine;
use threads::Threads;

/// The ratio between the most threads for gets, and for scans.
const GETS_PER_SCAN: usize = 6;

/// Disk work on behalf of an operation.
pub(crate) struct Job {
    pub(crate) op: Op,
    pub(crate) work: Work,
    /// The deadline.
    pub(crate) until: Duration,
    /// Receives the result.
    pub(crate) to: Arc<Mailbox>,
}

pub(crate) enum Work {
    Get(StoredKey),
    SnapshotGet(SnapshotGet),
    Scan(KeyRange, u32),
    ScanSince(Box<ScanSince>),
    ScanChanges { range: KeyRange, between: Range<u64>, limit_bytes: u32 },
    DropRanges(Vec<KeyRange>),
    Backfill(Arc<Rows>),
}

/// The threads, which exit when the pool is dropped. Waiting work is dropped with it: the next run
/// of the node finds leftover partitions again, and may by then be their replica.
pub(crate) struct DiskPool {
    gets: Threads<Job>,
    /// Each thread's allocator keeps the memory of its last pages, so scans get fewer threads.
    scans: Threads<Job>,
    writes: Threads<Job>,
    pub(crate) progress: Arc<DiskProgress>,
}

impl DiskPool {
    pub(crate) fn start(
        engine: &Arc<dyn Engine>,
        savepoints: Arc<Savepoints>,
        clock: Clock,
        max_reads: usize,
    ) -> std::io::Result<Self> {
        let progress = Arc::<DiskProgress>::default();
        let run = {
            let engine = Arc::clone(engine);
            let progress = Arc::clone(&progress);
            move |job| run(job, &*engine, &savepoints, clock, &progress)
        };
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let max_scans = cores.max(max_reads / GETS_PER_SCAN).max(2).min(max_reads);
        Ok(Self {
            gets: Threads::start("kvorum-disk", cores.max(4), max_reads, run.clone())?,
            scans: Threads::start("kvorum-scan", cores, max_scans, run.clone())?,
            writes: Threads::start("kvorum-bulk", cores, cores, run)?,
            progress,
        })
    }

    pub(crate) fn submit(&self, job: Job) {
        match job.work {
            Work::DropRanges(_) | Work::Backfill(_) => self.writes.submit(job),
            Work::Get(_) | Work::SnapshotGet(_) => self.gets.submit(job),
            _ => self.scans.submit(job),
        }
    }
}

/// The memory that a result holds.
fn weight(input: &ShardInput) -> usize {
    match input {
        ShardInput::Loaded { result: Ok(Some(record)), .. } => record.as_bytes().len(),
        ShardInput::Scanned { result: Ok(Page { rows, .. }), .. }
        | ShardInput::ScannedSince { result: Ok(ScanPage { rows, .. }), .. } => {
            rows.iter().map(|(key, record)| kvorum_node::row_weight(key, record)).sum()
        }
        _ => 0,
    }
}

fn run(
    job: Job,
    engine: &dyn Engine,
    savepoints: &Savepoints,
    clock: Clock,
    progress: &DiskProgress,
) {
    let Job { op, work, until, to } = job;
    to.transit.wait();
    if matches!(work, Work::Get(_) | Work::SnapshotGet(_)) {
        progress.reads.start(clock.elapsed());
    }
    let input = match work {
        Work::Get(_) | Work::SnapshotGet(_) if until <= clock.now().elapsed => {
            ShardInput::Loaded { op, result: Err(StoreError::TooLate) }
        }
        Work::Scan(..) if until <= clock.now().elapsed => {
            ShardInput::Scanned { op, result: Err(StoreError::TooLate) }
        }
        Work::ScanSince(_) if until <= clock.now().elapsed => {
            ShardInput::ScannedSince { op, result: Err(StoreError::TooLate) }
        }
        Work::Get(key) => ShardInput::Loaded { op, result: engine.get(&key) },
        Work::SnapshotGet(get) => ShardInput::Loaded { op, result: get() },
        Work::Scan(range, limit_bytes) => {
            ShardInput::Scanned { op, result: engine.scan(&range, limit_bytes) }
        }
        Work::ScanSince(scan) => {
            let result = scan.read_around_gaps(|part| engine.scan_since(part));
            ShardInput::ScannedSince { op, result }
        }
        Work::ScanChanges { range, between, limit_bytes } => ShardInput::ScannedChanges {
            op,
            result: engine.scan_changes(&range, between, limit_bytes),
        },
        Work::Backfill(rows) => {
            let left_out = savepoints.invalidate().and_then(|()| engine.backfill(&rows));
            ShardInput::Backfilled { left_out }
        }
        Work::DropRanges(ranges) => {
            let result = savepoints.invalidate().and_then(|()| engine.drop_ranges(&ranges));
            let result = result.inspect_err(|error| {
                tracing::warn!("cannot remove partitions that have moved away yet: {error}");
            });
            ShardInput::RangesDeleted { op, result: result.map(drop) }
        }
    };
    match input {
        ShardInput::Loaded { .. } => progress.reads.finish(clock.elapsed()),
        _ => progress.reads.advance(clock.elapsed()),
    }
    let charge = to.transit.charge(weight(&input));
    to.post([Mail::Input(input), charge]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_engine::MemoryEngine;
    use kvorum_record::KeyspaceId;
    use kvorum_ring::PartitionId;

    #[test]
    fn expired_reads_are_skipped() {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let pool = DiskPool::start(&engine, Arc::default(), Clock::start(), 1).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let key = || StoredKey::new(KeyspaceId(1), PartitionId(0), b"k");
        let range = || KeyRange::of_partition(KeyspaceId(1), PartitionId(0), b"", None);
        for (until, is_read) in [(Duration::ZERO, false), (Duration::MAX, true)] {
            for work in [Work::Get(key()), Work::Scan(range(), 1000)] {
                let to = Arc::new(Mailbox::default());
                pool.submit(Job { op: Op::from_bits(7), work, until, to: Arc::clone(&to) });
                let mail = runtime.block_on(to.take());
                let [Mail::Input(input), Mail::Charge(_)] = &mail[..] else {
                    panic!("expected exactly one result")
                };
                match input {
                    ShardInput::Loaded { result, .. } => {
                        assert_eq!(result.is_ok(), is_read, "{result:?}");
                    }
                    ShardInput::Scanned { result, .. } => {
                        assert_eq!(result.is_ok(), is_read, "{result:?}");
                    }
                    other => panic!("{other:?}"),
                }
            }
        }
    }
}
