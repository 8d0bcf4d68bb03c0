//! The workload `queue`: the clients push jobs, and a push completes once a consumer has
//! acknowledged its job.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_client::Error as ClientError;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::RunOptions;
use super::caller::{Caller, Problem};
use super::workers::RETRY_DELAY;
use crate::target::Connections;
use crate::target::connections::open_stores;
use crate::target::queue::Queue;
use crate::target::store::Store;
use crate::workload::random::Random;
use crate::workload::values::Finding;
use crate::{Error, Observer};

/// The jobs that are on their way through the queue.
#[derive(Debug)]
pub(crate) struct Consumers {
    queue: Queue,
    timeout: Duration,
    /// A store for each server that has a queue.
    servers: Vec<Store>,
    /// By value, which its trailer makes unique.
    in_flight: Mutex<BTreeMap<Bytes, oneshot::Sender<Receipt>>>,
}

/// What a consumer reports to the producer of a job.
#[derive(Debug)]
struct Receipt {
    taken_at: Instant,
    acknowledged: Result<(), ClientError>,
}

impl Consumers {
    /// Starts the consumers in `tasks`, each with its own connection, because it blocks.
    pub(super) async fn start(
        options: &RunOptions,
        seed: u64,
        observer: &Arc<dyn Observer>,
        tasks: &mut JoinSet<()>,
    ) -> Result<Arc<Consumers>, Error> {
        let target = &options.target;
        let servers =
            if target.backend.has_independent_servers() { target.endpoints.len() } else { 1 };
        let consumers = Arc::new(Consumers {
            queue: Queue::new(options.dataset.key_prefix, seed),
            timeout: target.timeout,
            servers: open_stores(target, Connections::PerNode, servers, true).await?,
            in_flight: Mutex::default(),
        });
        let count = options.consumers.get();
        for store in open_stores(target, Connections::PerClient, count, true).await? {
            tasks.spawn(Arc::clone(&consumers).consume(store, Arc::clone(observer)));
        }
        Ok(consumers)
    }

    /// Pushes a job, and waits for its acknowledgement. If the job is measured, its delivery to the
    /// consumer is timed from `start`.
    pub(super) async fn push(
        &self,
        caller: &Caller,
        start: Option<Instant>,
        random: &mut Random,
    ) -> Result<Finding, Problem> {
        let value = caller.job.values.draw(self.queue.key(), random);
        let (sender, receiver) = oneshot::channel();
        self.lock().insert(value.clone(), sender);
        let receipt = match self.queue.push(&caller.store, &value).await {
            Ok(()) => match timeout(self.timeout, receiver).await {
                Ok(Ok(receipt)) => Ok(receipt),
                _ => Err(Problem::Unacknowledged),
            },
            Err(error) => Err(Problem::Error(error)),
        };
        self.lock().remove(&value);
        if let Some(start) = start {
            caller.job.run_state.recorded(|recorder| match &receipt {
                Ok(receipt) => {
                    recorder.deliveries.record(receipt.taken_at.saturating_duration_since(start));
                }
                Err(_) => recorder.deliveries.fail(),
            });
        }
        receipt?.acknowledged.map(|()| Finding::Intact).map_err(Problem::Error)
    }

    /// Deletes the jobs that have failed, and so are still in the queue.
    pub(super) async fn clean_up(&self, observer: &dyn Observer) {
        for store in &self.servers {
            if let Err(error) = self.queue.clear(store).await {
                let key = self.queue.key().escape_ascii();
                observer.warn(&format!("cannot delete the queue {key}: {error}"));
            }
        }
    }

    async fn consume(self: Arc<Self>, store: Store, observer: Arc<dyn Observer>) {
        let mut has_warned = false;
        loop {
            match self.queue.take(&store).await {
                Ok(None) => {}
                Ok(Some(job)) => {
                    let taken_at = Instant::now();
                    let acknowledged = self.queue.acknowledge(&store, &job).await;
                    // The producer may have given up on the job.
                    if let Some(producer) = self.lock().remove(&job) {
                        let _ = producer.send(Receipt { taken_at, acknowledged });
                    }
                }
                Err(error) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        observer.warn(&format!("a consumer cannot take a job: {error}"));
                    }
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Bytes, oneshot::Sender<Receipt>>> {
        self.in_flight.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
