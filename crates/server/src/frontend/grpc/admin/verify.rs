//! `Maintenance.Verify`: all that the node stores is read and checked, on a thread of its own and
//! at a bounded pace, and who asked is told how far that is. One check at a time; it ends when
//! nobody listens any more.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvorum_node::StoreError;
use kvorum_wire::v1;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::engine::{Checked, Engine};
use crate::frontend::grpc::admin::AdminService;
use crate::runtime::control_loop::ControlEvent;
use crate::storage::corruption::Damages;

/// The most that is read, so that requests have the rest of the disk.
const BYTES_PER_SECOND: f64 = 64e6;
/// How often progress is told.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the last word may take to arrive.
const LAST_WORD: Duration = Duration::from_secs(2);

/// How far a check is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    bytes: u64,
    /// What there is to read, about.
    of_bytes: u64,
    outcome: Option<Result<Checked, StoreError>>,
}

/// Checks the store of one run of a node.
pub(crate) struct Verifier {
    engine: Arc<dyn Engine>,
    damages: Arc<Damages>,
    is_busy: Arc<AtomicBool>,
}

impl Verifier {
    pub(crate) fn new(engine: Arc<dyn Engine>, damages: Arc<Damages>) -> Self {
        Self { engine, damages, is_busy: Arc::default() }
    }

    /// Begins a check; none if one is under way.
    pub(crate) fn begin(&self) -> Option<watch::Receiver<Progress>> {
        if self.is_busy.swap(true, Ordering::AcqRel) {
            return None;
        }
        let (engine, damages) = (Arc::clone(&self.engine), Arc::clone(&self.damages));
        let is_busy = Arc::clone(&self.is_busy);
        let of_bytes = engine.size_bytes();
        let (progress, told) = watch::channel(Progress { of_bytes, ..Progress::default() });
        let check = move || {
            let outcome = engine.check(&mut |bytes| {
                progress.send_modify(|progress| progress.bytes += bytes);
                std::thread::sleep(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND));
                !progress.is_closed()
            });
            is_busy.store(false, Ordering::Release);
            let damage = outcome.as_ref().map_or(Vec::new(), |checked| checked.damage.clone());
            progress.send_modify(|progress| progress.outcome = Some(outcome));
            // The node may end its run over damage: who asked shall know first.
            while !damage.is_empty() && !progress.is_closed() {
                std::thread::sleep(Duration::from_millis(10));
            }
            damage.iter().for_each(|damage| damages.note(damage));
        };
        let started = std::thread::Builder::new().name("kvorum-verify".to_owned()).spawn(check);
        if started.is_err() {
            self.is_busy.store(false, Ordering::Release);
        }
        Some(told)
    }
}

type Told = Result<v1::VerifyResponse, Status>;

/// Has the store checked, and tells how that goes.
pub(crate) async fn start(admin: AdminService) -> Result<ReceiverStream<Told>, Status> {
    let progress = admin.ask(ControlEvent::Verify).await?;
    let is_busy = || {
        Status::resource_exhausted(format!(
            "{} is being checked already; wait until that is done",
            admin.name
        ))
    };
    let (out, told) = mpsc::channel(1);
    tokio::spawn(feed(admin.clone(), progress.ok_or_else(is_busy)?, out));
    Ok(ReceiverStream::new(told))
}

/// Tells of a check until it is done, nobody listens, or the node stops.
async fn feed(
    admin: AdminService,
    mut progress: watch::Receiver<Progress>,
    out: mpsc::Sender<Told>,
) {
    let mut stopped = admin.stopped.clone();
    let mut ticks = tokio::time::interval(INTERVAL);
    loop {
        let ended = tokio::select! {
            _ = stopped.wait_for(|stopped| *stopped) => {
                Some(Status::unavailable("the node ended its run before all was checked"))
            }
            () = out.closed() => return,
            done = progress.wait_for(|progress| progress.outcome.is_some()) => {
                done.is_err().then(|| Status::internal("the check has failed: see the node's log"))
            }
            _ = ticks.tick() => None,
        };
        let told = match ended {
            Some(status) => Err(status),
            None => response(&admin.name, progress.borrow().clone()),
        };
        let is_last = told.as_ref().map_or(true, |told| told.done);
        if out.send(told).await.is_err() || is_last {
            break;
        }
    }
    let _ = tokio::time::timeout(LAST_WORD, out.closed()).await;
}

fn response(name: &str, progress: Progress) -> Told {
    let Progress { bytes, of_bytes, outcome } = progress;
    let done = outcome.is_some();
    let checked = outcome.transpose().map_err(|error| {
        Status::failed_precondition(format!("the store cannot be checked: {error}"))
    })?;
    let Checked { tables, damage, note } = checked.unwrap_or_default();
    Ok(v1::VerifyResponse {
        name: name.to_owned(),
        bytes,
        of_bytes: of_bytes.max(bytes),
        done,
        tables,
        damage: damage.into_iter().map(|damage| damage.what).collect(),
        note: note.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use kvorum_node::{ActorId, KeyspaceId, LogSeq, Record, ShardIndex, StoredKey};
    use kvorum_ring::PartitionId;
    use kvorum_vclock::{Dot, Timestamp};

    use super::*;
    use crate::engine::{Batch, Completions, Durability, EngineKind, Expiry, Opening};
    use crate::memory::{MIN_MEMORY, Shares};

    struct Silent;

    impl Completions for Silent {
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
            completions: Arc::new(Silent),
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
        // The store takes it up by itself.
        while engine.size_bytes() < 4 << 20 {
            std::thread::sleep(Duration::from_millis(1));
        }
        engine
    }

    #[tokio::test]
    async fn there_is_one_check_at_a_time_and_it_ends_when_nobody_listens() {
        let directory = tempfile::tempdir().unwrap();
        let verifier = Verifier::new(engine(directory.path()), Arc::default());
        let first = verifier.begin().expect("nobody checks yet");
        assert!(verifier.begin().is_none());
        drop(first);
        let mut second = loop {
            match verifier.begin() {
                Some(told) => break told,
                None => tokio::time::sleep(Duration::from_millis(1)).await,
            }
        };
        let done = second.wait_for(|progress| progress.outcome.is_some()).await.unwrap().clone();
        let told = response("n1", done).unwrap();
        assert!(told.done && told.tables == 1 && told.bytes > 4 << 20, "{told:?}");
        assert_eq!(told.damage, Vec::<String>::new());
    }
}
