//! Verifies a strong keyspace: several clients contend for each key, and the history of every key
//! must be linearizable. `key.rs` checks one key, `keys.rs` assigns keys to clients, and
//! `client.rs` makes the requests.

mod client;
mod key;
mod keys;

use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_client::Client;
use tokio::task::JoinSet;

use super::VerifyOptions;
use super::final_reads::SETTLE_TIMEOUT;
use super::verdict::Findings;
use crate::Observer;
use crate::report::history_file::Events;
use crate::workload::random::Random;
use client::{Job, Worker};
use keys::Keys;

/// The clients of a verification, and their shared state.
pub(super) struct Contention {
    job: Arc<Job>,
    workers: Vec<Worker>,
}

impl Contention {
    /// Keys start with `prefix`, and expire after `ttl`.
    pub(super) fn new(
        options: &VerifyOptions,
        clients: Vec<Client>,
        (prefix, ttl): (String, Duration),
        history: Option<Events>,
        progress: Arc<dyn Observer>,
    ) -> Contention {
        let keys = Keys::new(options.mode, prefix, clients.len()).into();
        let job = Arc::new(Job { keys, ttl, history, progress });
        let worker = |(number, client)| Worker { job: Arc::clone(&job), number, client };
        Contention { workers: clients.into_iter().enumerate().map(worker).collect(), job }
    }
}

impl super::online::Test for Contention {
    fn start(&self, seed: u64, is_done: impl Fn() -> bool + Clone + Send + 'static) -> JoinSet<()> {
        let work = |worker: &Worker| {
            worker.clone().work(Random::new(seed, worker.number as u64), is_done.clone())
        };
        self.workers.iter().map(work).collect()
    }

    async fn settle(&self) -> usize {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        let keys = self.job.keys().count();
        let read = |worker: &Worker| {
            let share = (worker.number..keys).step_by(self.workers.len());
            worker.clone().read_finally(share, deadline)
        };
        let reading: JoinSet<usize> = self.workers.iter().map(read).collect();
        reading.join_all().await.into_iter().sum()
    }

    fn findings(&self) -> Findings {
        self.job.keys().findings()
    }
}
