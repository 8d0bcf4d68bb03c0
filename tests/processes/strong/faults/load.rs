//! The clients. They run on a separate thread, so that the test can block while it injects faults.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use kvorum_client::{Client, LockOptions, Outcome, Route};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::outcomes::{Increment, Outcomes, Tenure};
use crate::harness::{Cluster, config, wait_for};

pub(super) const KEYSPACE: &str = "bank";
pub(super) const COUNTER: &str = "counter";
const LOCK: &str = "lock";
const INCREMENTERS: usize = 64;
const CONTENDERS: usize = 4;
const LOCK_TTL: Duration = Duration::from_secs(1);
/// Generous, because requests that time out on a slow machine are retried and slow it further.
const TIMEOUT: Duration = Duration::from_secs(10);
const DELAY: Duration = Duration::from_millis(10);

/// Clients that run until they are stopped.
pub(super) struct Load {
    tasks: JoinSet<()>,
    shared: Arc<Shared>,
    runtime: Handle,
    /// The thread ends when this is dropped.
    _running: oneshot::Sender<()>,
}

#[derive(Default)]
struct Shared {
    clients: Mutex<Vec<Client>>,
    outcomes: Mutex<Outcomes>,
    is_stopped: AtomicBool,
}

impl Load {
    pub(super) fn start(cluster: &Cluster, nodes: &[&str]) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let (handle, (running, dropped)) = (runtime.handle().clone(), oneshot::channel());
        std::thread::spawn(move || runtime.block_on(dropped));
        let mut load = Self {
            tasks: JoinSet::new(),
            shared: Arc::default(),
            runtime: handle,
            _running: running,
        };
        load.connect(cluster, nodes);
        for number in 0..INCREMENTERS {
            load.tasks.spawn_on(increment(Arc::clone(&load.shared), number), &load.runtime);
        }
        for number in 0..CONTENDERS {
            load.tasks.spawn_on(contend(Arc::clone(&load.shared), number), &load.runtime);
        }
        load
    }

    /// Spreads the clients over these nodes. Some route by key, and the others prefer one node
    /// each.
    pub(super) fn connect(&self, cluster: &Cluster, nodes: &[&str]) {
        let _entered = self.runtime.enter();
        let client = |first: usize, route| {
            let config = config(cluster, &[&nodes[first..], &nodes[..first]].concat());
            Client::lazy(config.route(route).keyspace(KEYSPACE).timeout(TIMEOUT)).unwrap()
        };
        let preferring = (0..nodes.len()).map(|first| client(first, Route::InOrder));
        *self.shared.clients.lock().unwrap() =
            preferring.chain([client(0, Route::Replicas)]).collect();
    }

    /// Waits for more increments and tenures than could have been in flight.
    pub(super) fn wait_for_progress(&self, situation: &str) {
        let counts = || {
            let outcomes = self.shared.outcomes.lock().unwrap();
            (outcomes.increments.len(), outcomes.tenures.len())
        };
        let (started, before) = (Instant::now(), counts());
        wait_for(&format!("the clients make progress while {situation}"), || {
            let now = counts();
            (now.0 > before.0 + 8 * INCREMENTERS && now.1 > before.1 + CONTENDERS).then_some(())
        });
        let outcomes = self.shared.outcomes.lock().unwrap();
        println!("{situation}: progress after {:.1?}; {outcomes}", started.elapsed());
    }

    pub(super) fn stop_and_check(mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        self.runtime.block_on(std::mem::take(&mut self.tasks).join_all());
        let client = self.shared.clients.lock().unwrap()[0].clone();
        let got =
            wait_for("the counter is read", || self.runtime.block_on(client.get(COUNTER)).ok());
        let count = str::from_utf8(got.value().unwrap()).unwrap().parse().unwrap();
        let mut outcomes = self.shared.outcomes.lock().unwrap();
        println!("the count is {count}");
        assert_eq!(outcomes.check(count), Ok(()));
    }
}

/// Shows why the clients failed, also if the test times out.
impl Drop for Load {
    fn drop(&mut self) {
        let outcomes = self.shared.outcomes.lock().unwrap_or_else(PoisonError::into_inner);
        println!("{outcomes}; errors: {:#?}", outcomes.errors);
    }
}

impl Shared {
    /// The client for a task's next operation, unless the load has stopped.
    fn client(&self, number: usize) -> Option<Client> {
        let clients = self.clients.lock().unwrap();
        (!self.is_stopped.load(Ordering::Relaxed)).then(|| clients[number % clients.len()].clone())
    }
}

async fn increment(shared: Arc<Shared>, number: usize) {
    while let Some(client) = shared.client(number) {
        let started = Instant::now();
        match client.increment(COUNTER, 1).await {
            Ok(it) => {
                let (value, version, ended) = (it.value, it.version, Instant::now());
                let increment = Increment { value, version, started, ended };
                shared.outcomes.lock().unwrap().increments.push(increment);
            }
            Err(error) => {
                let is_indeterminate = error.outcome() != Outcome::NotApplied;
                shared.outcomes.lock().unwrap().fail(&error, is_indeterminate);
                sleep(DELAY).await;
            }
        }
    }
}

async fn contend(shared: Arc<Shared>, number: usize) {
    let options = LockOptions::new().ttl(LOCK_TTL).wait(LOCK_TTL);
    while let Some(client) = shared.client(number) {
        if let Ok(Some(lock)) = client.lock(LOCK, &options).await {
            let acquired = Instant::now();
            sleep(DELAY).await;
            let ended = Instant::now().min(lock.valid_until().into_std());
            let tenure = Tenure { token: lock.token(), acquired, ended };
            shared.outcomes.lock().unwrap().tenures.push(tenure);
            // If this fails, the lock expires.
            let _ = lock.release().await;
        }
        sleep(DELAY).await;
    }
}
