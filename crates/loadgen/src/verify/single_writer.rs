//! Verifies a keyspace with one writer for each key: every read is checked against the acknowledged
//! writes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_client::{Client, Consistency, GetOptions, Level, PutOptions};
use tokio::task::JoinSet;

use super::client::{Job, Worker};
use super::ledger::Ledger;
use super::verdict::Findings;
use super::{VerifyOptions, final_reads};
use crate::Observer;
use crate::report::history_file::Events;
use crate::workload::random::Random;

/// The clients of a verification, and their shared state.
pub(super) struct SingleWriter {
    job: Arc<Job>,
    workers: Vec<Arc<Worker>>,
}

impl SingleWriter {
    /// Keys start with `prefix`, and expire after `ttl`.
    pub(super) fn new(
        options: &VerifyOptions,
        clients: &[Client],
        (prefix, ttl): (String, Duration),
        history: Option<Events>,
        progress: Arc<dyn Observer>,
    ) -> SingleWriter {
        let target = &options.target;
        let consistency = target.consistency.unwrap_or(Consistency::Strict);
        // A strict read validates its result even if it asks only one replica. The point of `-r
        // one` is to show the staleness of single-replica reads, so they are sloppy.
        let is_one =
            target.read_level.is_some_and(|level| level == Level::One || level.to_string() == "1");
        let reading = if is_one { Consistency::Sloppy } else { consistency };
        let job = Arc::new(Job {
            mode: options.mode,
            reading: GetOptions::new().level(target.read_level).consistency(reading),
            writing: PutOptions::new().level(target.write_level).consistency(consistency).ttl(ttl),
            ledger: Ledger::new(prefix, Instant::now()),
            history,
            progress,
        });
        let worker = |number: usize| {
            // The next client's first endpoint is another one, if there are several.
            let reader = (number + 1) % clients.len();
            Arc::new(Worker {
                job: Arc::clone(&job),
                number,
                writing: clients[number].clone(),
                reading: clients[reader].clone(),
                reads_from: target.endpoints[reader % target.endpoints.len()].clone(),
            })
        };
        SingleWriter { workers: (0..clients.len()).map(worker).collect(), job }
    }
}

impl super::online::Test for SingleWriter {
    fn start(&self, seed: u64, is_done: impl Fn() -> bool + Clone + Send + 'static) -> JoinSet<()> {
        let work = |worker: &Arc<Worker>| {
            let (worker, is_done) = (Arc::clone(worker), is_done.clone());
            async move { worker.work(Random::new(seed, worker.number as u64), is_done).await }
        };
        self.workers.iter().map(work).collect()
    }

    async fn settle(&self) -> usize {
        final_reads::settle(&self.workers).await
    }

    fn findings(&self) -> Findings {
        let ledger = &self.job.ledger;
        let (counts, violations) = (ledger.counts(), ledger.reported());
        Findings { is_strong: false, keys: ledger.keys(), counts, violations }
    }
}
