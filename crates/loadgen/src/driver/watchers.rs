//! The workload `watch`: a put completes once every watcher has received it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_client::Placement;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::RunOptions;
use super::caller::{Caller, Problem};
use crate::target::Connections;
use crate::target::connections::open_stores;
use crate::target::watcher::Watcher;
use crate::workload::keys::Keys;
use crate::workload::values::Finding;
use crate::{Error, Observer};

/// The puts that are on their way to the watchers.
#[derive(Debug)]
pub(crate) struct Watchers {
    count: usize,
    timeout: Duration,
    /// By value, which its trailer makes unique.
    in_flight: Mutex<BTreeMap<Bytes, Put>>,
}

#[derive(Debug)]
struct Put {
    arrivals: Vec<Instant>,
    delivered: Arc<Notify>,
}

impl Watchers {
    /// Writes a value, and waits for its deliveries. If the put is measured, they are timed from
    /// `start`.
    pub(super) async fn put(
        &self,
        caller: &Caller,
        key: Bytes,
        value: Bytes,
        start: Option<Instant>,
    ) -> Result<Finding, Problem> {
        let delivered = Arc::new(Notify::new());
        let put = Put { arrivals: Vec::with_capacity(self.count), delivered: delivered.clone() };
        self.lock().insert(value.clone(), put);
        let result = match caller.store.put(key, value.clone(), &caller.job.request_options).await {
            Ok(()) => {
                timeout(self.timeout, delivered.notified()).await.or(Err(Problem::Undelivered))
            }
            Err(error) => Err(Problem::Error(error)),
        };
        let put = self.lock().remove(&value);
        if let Some((put, start)) = put.zip(start) {
            caller.job.run_state.recorded(|recorder| {
                (put.arrivals.len()..self.count).for_each(|_| recorder.deliveries.fail());
                for arrival in put.arrivals {
                    recorder.deliveries.record(arrival.saturating_duration_since(start));
                }
            });
        }
        result.map(|()| Finding::Intact)
    }

    fn receive(&self, values: &[Bytes]) {
        let now = Instant::now();
        let mut in_flight = self.lock();
        for value in values {
            let Some(put) = in_flight.get_mut(value) else { continue };
            put.arrivals.push(now);
            if put.arrivals.len() == self.count {
                put.delivered.notify_one();
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Bytes, Put>> {
        self.in_flight.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Establishes the watches of all records, each on its own connection. They run in `tasks`.
pub(super) async fn start(
    options: &RunOptions,
    placement: Placement,
    observer: &Arc<dyn Observer>,
    tasks: &mut JoinSet<()>,
) -> Result<Arc<Watchers>, Error> {
    let count = options.watchers.get();
    let watchers =
        Arc::new(Watchers { count, timeout: options.target.timeout, in_flight: Mutex::default() });
    let prefix = Keys::new(placement, options.dataset.key_prefix).common_start();
    for store in open_stores(&options.target, Connections::PerClient, count, true).await? {
        let mut watcher = Watcher::open(&store, prefix.clone()).await?;
        let watchers = Arc::clone(&watchers);
        let observer = Arc::clone(observer);
        tasks.spawn(async move {
            loop {
                match watcher.next_values().await {
                    Ok(values) => watchers.receive(&values),
                    Err(error) => return observer.warn(&format!("a watch ended: {error}")),
                }
            }
        });
    }
    Ok(watchers)
}
