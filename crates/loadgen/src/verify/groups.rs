//! Verifies transactions and watches. This file runs the clients and counts their results; each
//! submodule is one mode. Keys have tags, so that placement `tag` works too. With placement
//! `range`, the keys of a group can be spread over the ranges.

pub(super) mod append;
pub(super) mod feed;
pub(super) mod spread;
pub(super) mod transfer;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::str::FromStr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_client::{Client, Outcome, Step, Transacted, Transaction};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::spread::Spread;
use super::client::RETRY_DELAY;
use super::final_reads::SETTLE_TIMEOUT;
use super::ledger::{Counts, MAX_REPORTED};
use super::online::Test;
use super::verdict::Findings;
use crate::Observer;
use crate::workload::random::Random;

/// The number of keys in a group. With one digit, they sort like their numbers.
const KEYS: u64 = 10;

/// The requests and checks of one mode.
pub(super) trait Scenario: Send + Sync + 'static {
    fn job(&self) -> &Job;

    /// The number of groups used so far.
    fn groups(&self) -> usize;

    /// Makes a client's next request.
    fn step(&self, client: usize, random: &mut Random) -> impl Future<Output = ()> + Send;

    /// Tries the last check of a group. Returns `None` if the cluster did not respond.
    fn conclude(&self, client: usize, group: usize) -> impl Future<Output = Option<()>> + Send;
}

impl<S: Scenario> Test for Arc<S> {
    fn start(&self, seed: u64, is_done: impl Fn() -> bool + Clone + Send + 'static) -> JoinSet<()> {
        let mut working = JoinSet::new();
        for client in 0..self.job().clients.len() {
            let scenario = Arc::clone(self);
            let is_done = is_done.clone();
            let mut random = Random::new(seed, client as u64);
            working.spawn(async move {
                while !is_done() {
                    scenario.step(client, &mut random).await;
                }
            });
        }
        working
    }

    async fn settle(&self) -> usize {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        let mut client = 0;
        for group in 0..self.groups() {
            while self.conclude(client, group).await.is_none() {
                if Instant::now() >= deadline {
                    return (self.groups() - group) * KEYS as usize;
                }
                client = (client + 1) % self.job().clients.len();
            }
        }
        0
    }

    fn findings(&self) -> Findings {
        let keys = self.groups() * KEYS as usize;
        let tally = lock(&self.job().tally);
        Findings {
            is_strong: true,
            keys,
            counts: tally.counts,
            violations: tally.violations.clone(),
        }
    }
}

/// State shared by all clients.
pub(super) struct Job {
    clients: Vec<Client>,
    prefix: String,
    spread: Spread,
    ttl: Duration,
    progress: Arc<dyn Observer>,
    tally: Mutex<Tally>,
}

#[derive(Default)]
struct Tally {
    counts: Counts,
    violations: Vec<String>,
    errors: BTreeSet<String>,
}

impl Job {
    /// Keys start with `prefix`, unless `spread` puts something before it. They expire after `ttl`.
    pub(super) fn new(
        clients: Vec<Client>,
        (prefix, ttl): (String, Duration),
        spread: Spread,
        progress: Arc<dyn Observer>,
    ) -> Job {
        Job { clients, prefix, spread, ttl, progress, tally: Mutex::default() }
    }

    fn group_prefix(&self, group: usize) -> String {
        format!("{}{{{group}}}/", self.prefix)
    }

    fn key(&self, group: usize, key: u64) -> Bytes {
        let name = format!("{}{key}", self.group_prefix(group));
        self.spread.place(group * KEYS as usize + key as usize, &name)
    }

    fn put(&self, group: usize, key: u64, value: impl Display) -> Step {
        Step::put(self.key(group, key), value.to_string()).ttl(self.ttl)
    }

    /// Adds gets of `keys` to a transaction.
    fn with_gets(
        &self,
        transaction: Transaction,
        group: usize,
        keys: impl IntoIterator<Item = u64>,
    ) -> Transaction {
        keys.into_iter()
            .map(|key| Step::get(self.key(group, key)))
            .fold(transaction, Transaction::then)
    }

    /// Runs and counts a read-only transaction.
    async fn read(&self, client: usize, transaction: &Transaction) -> Option<Transacted> {
        match self.clients[client].transact(transaction).await {
            Ok(done) => {
                lock(&self.tally).counts.reads += 1;
                Some(done)
            }
            Err(error) => {
                self.fail(Outcome::NotApplied, format!("read failed: {error}")).await;
                None
            }
        }
    }

    /// Runs and counts a transaction that writes. It fails if its conditions do not hold.
    async fn write(&self, client: usize, transaction: &Transaction) -> Result<Transacted, Outcome> {
        match self.clients[client].transact(transaction).await {
            Ok(done) if done.succeeded => {
                lock(&self.tally).counts.writes += 1;
                Ok(done)
            }
            Ok(_) => {
                lock(&self.tally).counts.conflicts += 1;
                Err(Outcome::NotApplied)
            }
            Err(error) => {
                self.fail(error.outcome(), format!("write failed: {error}")).await;
                Err(error.outcome())
            }
        }
    }

    /// Counts a failed request, and pauses its client.
    async fn fail(&self, outcome: Outcome, message: String) {
        {
            let mut tally = lock(&self.tally);
            match outcome {
                Outcome::NotApplied => tally.counts.failed += 1,
                Outcome::Unknown => tally.counts.in_doubt += 1,
            }
            if tally.errors.len() < MAX_REPORTED && tally.errors.insert(message.clone()) {
                self.progress.warn(&message);
            }
        }
        sleep(RETRY_DELAY).await;
    }

    /// Records a violation, if the check of a group has found one.
    fn report(&self, group: usize, checked: Result<(), impl Display>) {
        let Err(anomaly) = checked else { return };
        let mut tally = lock(&self.tally);
        tally.counts.not_linearizable += 1;
        if tally.violations.len() < MAX_REPORTED {
            let violation = format!("in {}: {anomaly}", self.group_prefix(group));
            self.progress.warn(&violation);
            tally.violations.push(violation);
        }
    }
}

/// `N` different keys of a group.
fn draw_keys<const N: usize>(random: &mut Random) -> [u64; N] {
    let mut keys: Vec<u64> = (0..KEYS).collect();
    std::array::from_fn(|_| keys.swap_remove(random.below(keys.len() as u64) as usize))
}

fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
