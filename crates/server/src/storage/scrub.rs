//! Reads and verifies the whole store, on a dedicated thread and at a limited rate. Only one scrub
//! runs at a time, and it is cancelled when its progress receiver is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvorum_cluster::StoreError;
use tokio::sync::watch;

use crate::storage::corruption::CorruptTables;
use kvorum_engine::{Checked, Engine};

/// The read rate limit, which leaves disk bandwidth for requests.
const BYTES_PER_SECOND: f64 = 64e6;

/// The progress of a scrub.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    pub(crate) bytes: u64,
    /// An estimate of the total bytes to read.
    pub(crate) of_bytes: u64,
    pub(crate) outcome: Option<Result<Checked, StoreError>>,
}

/// Scrubs the store during one run of a node.
pub(crate) struct Verifier {
    engine: Arc<dyn Engine>,
    corrupt_tables: Arc<CorruptTables>,
    is_busy: Arc<AtomicBool>,
}

impl Verifier {
    pub(crate) fn new(engine: Arc<dyn Engine>, corrupt_tables: Arc<CorruptTables>) -> Self {
        Self { engine, corrupt_tables, is_busy: Arc::default() }
    }

    /// Starts a scrub. Returns `None` if one is already running.
    pub(crate) fn start(&self) -> Option<watch::Receiver<Progress>> {
        if self.is_busy.swap(true, Ordering::AcqRel) {
            return None;
        }
        let (engine, corrupt_tables) = (Arc::clone(&self.engine), Arc::clone(&self.corrupt_tables));
        let is_busy = Arc::clone(&self.is_busy);
        let of_bytes = engine.size_bytes();
        let (progress, receiver) = watch::channel(Progress { of_bytes, ..Progress::default() });
        let check = move || {
            let outcome = engine.check(&mut |bytes| {
                progress.send_modify(|progress| progress.bytes += bytes);
                std::thread::sleep(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND));
                !progress.is_closed()
            });
            is_busy.store(false, Ordering::Release);
            let damage = outcome.as_ref().map_or(Vec::new(), |checked| checked.damage.clone());
            progress.send_modify(|progress| progress.outcome = Some(outcome));
            // Corruption may end this run of the node, so let the requester get the result first.
            while !damage.is_empty() && !progress.is_closed() {
                std::thread::sleep(Duration::from_millis(10));
            }
            damage.iter().for_each(|damage| corrupt_tables.note(damage));
        };
        let started = std::thread::Builder::new().name("kvorum-verify".to_owned()).spawn(check);
        if started.is_err() {
            self.is_busy.store(false, Ordering::Release);
        }
        Some(receiver)
    }
}

#[cfg(test)]
mod tests {
    use kvorum_engine::{MIN_MEMORY, Shares};
    use kvorum_node::LogSeq;
    use kvorum_record::{ActorId, KeyspaceId, Record, ShardIndex, StoredKey};
    use kvorum_ring::PartitionId;
    use kvorum_vclock::{Dot, Timestamp};

    use super::*;
    use kvorum_engine::{Batch, Completions, Durability, EngineKind, Expiry, Opening};

    struct NoCompletions;

    impl Completions for NoCompletions {
        fn durable(&self, _: ShardIndex, _: LogSeq) {}

        fn failed(&self, error: &StoreError) {
            panic!("{error}");
        }
    }

    /// A store with a few megabytes.
    fn engine(directory: &std::path::Path) -> Arc<dyn Engine> {
        let opening = Opening {
            directory,
            durability: Durability::Never,
            memory: Shares::of(MIN_MEMORY),
            expiry: Expiry { unix_ms: Arc::new(|| 0), grace_ms: 0 },
            completions: Arc::new(NoCompletions),
            damaged: &[],
        };
        let engine = EngineKind::Lsm.open(opening).unwrap();
        let mut value = vec![0; 4 << 20];
        blake3::Hasher::new().finalize_xof().fill(&mut value);
        let dot = Dot { time: Timestamp::from_bits(1), actor: ActorId(1) };
        let key = |n| StoredKey::new(KeyspaceId(1), PartitionId(0), &[n]);
        let row = |(n, value)| (key(n), Some(Record::lww(dot, Some(value), None)));
        let changes = (0..).zip(value.chunks(1 << 16)).map(row).collect();
        engine.submit(Batch { shard: ShardIndex(0), seq: LogSeq(1), changes });
        // The store applies the batch in the background.
        while engine.size_bytes() < 4 << 20 {
            std::thread::sleep(Duration::from_millis(1));
        }
        engine
    }

    #[tokio::test]
    async fn one_scrub_runs_at_a_time_and_ends_with_its_receiver() {
        let directory = tempfile::tempdir().unwrap();
        let verifier = Verifier::new(engine(directory.path()), Arc::default());
        let first = verifier.start().expect("no scrub is running yet");
        assert!(verifier.start().is_none());
        drop(first);
        let mut second = loop {
            match verifier.start() {
                Some(receiver) => break receiver,
                None => tokio::time::sleep(Duration::from_millis(1)).await,
            }
        };
        let done = second.wait_for(|progress| progress.outcome.is_some()).await.unwrap().clone();
        let checked = done.outcome.unwrap().unwrap();
        assert!(checked.tables == 1 && done.bytes > 4 << 20, "{checked:?}, {} bytes", done.bytes);
        assert!(checked.damage.is_empty(), "{checked:?}");
    }
}
