//! A thread pool for reads that may block on disk I/O. Shard admission bounds the queue, since each
//! operation has at most a few reads in flight. Reads whose deadline has passed are skipped.
//!
//! Range deletes, at most one per shard, have their own thread, so that they never delay reads.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kvorum_engine::SnapshotGet;
use kvorum_node::{KeyRange, Op, Page, ScanPage, ScanSince, ShardInput, StoreError, StoredKey};

use crate::engine::Engine;
use crate::host::clock::Clock;
use crate::runtime::disk_progress::DiskProgress;
use crate::runtime::mailbox::{Mail, Mailbox};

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
    DropRanges(Vec<KeyRange>),
}

#[derive(Default)]
struct Queue {
    jobs: Mutex<(VecDeque<Job>, bool)>,
    filled: Condvar,
}

impl Queue {
    fn jobs(&self) -> MutexGuard<'_, (VecDeque<Job>, bool)> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The threads, which exit when the pool is dropped.
pub(crate) struct DiskPool {
    reads: Arc<Queue>,
    deletes: Arc<Queue>,
    pub(crate) progress: Arc<DiskProgress>,
}

impl DiskPool {
    pub(crate) fn start(
        engine: &Arc<dyn Engine>,
        clock: Clock,
        threads: usize,
    ) -> std::io::Result<Self> {
        let pool =
            Self { reads: Arc::default(), deletes: Arc::default(), progress: Arc::default() };
        let queues = std::iter::repeat_n(&pool.reads, threads).chain([&pool.deletes]);
        for (number, queue) in queues.enumerate() {
            let (engine, queue) = (Arc::clone(engine), Arc::clone(queue));
            let progress = Arc::clone(&pool.progress);
            std::thread::Builder::new()
                .name(format!("kvorum-disk-{number}"))
                .spawn(move || serve(&*engine, clock, &queue, &progress))?;
        }
        Ok(pool)
    }

    pub(crate) fn submit(&self, job: Job) {
        let queue = match job.work {
            Work::Get(_) | Work::SnapshotGet(_) | Work::Scan(..) | Work::ScanSince(_) => {
                &self.reads
            }
            Work::DropRanges(_) => &self.deletes,
        };
        queue.jobs().0.push_back(job);
        queue.filled.notify_one();
    }
}

impl Drop for DiskPool {
    fn drop(&mut self) {
        // The next run of the node finds the partitions again, and may by then be their replica.
        self.deletes.jobs().0.clear();
        for queue in [&self.reads, &self.deletes] {
            queue.jobs().1 = true;
            queue.filled.notify_all();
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

fn serve(engine: &dyn Engine, clock: Clock, queue: &Queue, progress: &DiskProgress) {
    loop {
        let job = {
            let mut jobs = queue.jobs();
            loop {
                if let Some(job) = jobs.0.pop_front() {
                    break job;
                }
                if jobs.1 {
                    return;
                }
                jobs = queue.filled.wait(jobs).unwrap_or_else(PoisonError::into_inner);
            }
        };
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
                ShardInput::ScannedSince { op, result: engine.scan_since(&scan) }
            }
            Work::DropRanges(ranges) => {
                let result = engine.drop_ranges(&ranges).inspect_err(|error| {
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::MemoryEngine;
    use kvorum_node::KeyspaceId;
    use kvorum_ring::PartitionId;

    #[test]
    fn expired_reads_are_skipped() {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let pool = DiskPool::start(&engine, Clock::start(), 1).unwrap();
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
