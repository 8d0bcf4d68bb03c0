//! Clients that transfer money, an auditor, and a watcher that keeps a copy. They run on a separate
//! thread, so that the test can block while it injects faults.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use kvorum_client::{
    Bytes, Client, Outcome, Route, ScanOptions, Step, Transaction, Watch, WatchOptions,
};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{sleep, sleep_until};

use crate::backup::harness::noise;
use crate::backup::model::random::Random;
use crate::harness::{Cluster, WAIT_TIMEOUT, block_on, client, config, wait_for};
use crate::journal::{NODES, number};

const CLIENTS: usize = 64;
const GROUPS: [&str; 4] = ["{a}", "{b}", "{c}", "{d}"];
const ACCOUNTS: [&str; 5] = ["ada", "alan", "edsger", "grace", "leslie"];
const TOTAL: i64 = 500;
const DELAY: Duration = Duration::from_millis(20);
const MAX_CATCH_UP: Duration = Duration::from_secs(1);

type Entries = BTreeMap<Bytes, Bytes>;
type Shared = Arc<Mutex<State>>;

pub(super) struct Bank {
    state: Shared,
    thread: JoinHandle<()>,
}

#[derive(Default)]
struct State {
    transfers: i64,
    indeterminate: i64,
    audits: usize,
    copy: Entries,
    last_transfer: Option<Instant>,
    longest_pause: Duration,
    /// The least average time between two transfers of one client.
    interval: Option<Duration>,
    is_closing: bool,
    finished_clients: usize,
    is_closed: bool,
}

impl Bank {
    /// Opens accounts in the keyspace `bank`, and starts the clients.
    pub(super) fn open(cluster: &Cluster) -> Self {
        let config = config(cluster, &NODES).keyspace("bank");
        let state = Shared::default();
        let shared = Arc::clone(&state);
        let run = async move || {
            let clients = [Route::Replicas, Route::Endpoints]
                .map(|route| Client::lazy(config.clone().route(route)).unwrap());
            let patient = Client::lazy(config.timeout(WAIT_TIMEOUT)).unwrap();
            let watch = patient.watch(WatchOptions::new().prefix("{")).await.unwrap();
            for group in GROUPS {
                patient.increment(format!("{group}ada"), TOTAL).await.unwrap();
            }
            let mut tasks = JoinSet::new();
            tasks.spawn_local(follow(watch, Arc::clone(&shared)));
            tasks.spawn_local(audit(clients[0].clone(), Arc::clone(&shared)));
            for seed in 0..CLIENTS {
                let random = Random::new(seed as u64);
                tasks.spawn_local(transfer(clients[seed % 2].clone(), random, Arc::clone(&shared)));
            }
            tasks.join_all().await;
        };
        let thread = std::thread::spawn(move || block_on(LocalSet::new().run_until(run())));
        let bank = Self { state, thread };
        bank.wait_for_progress("the bank is open");
        bank
    }

    /// Waits for new transfers and an audit of each group. Returns the number of transfers so far.
    pub(super) fn wait_for_progress(&self, situation: &str) -> i64 {
        let State { transfers, audits, .. } = *self.state.lock().unwrap();
        let transfers = wait_for(&format!("the clients make progress ({situation})"), || {
            assert!(!self.thread.is_finished(), "a client has failed");
            let now = self.state.lock().unwrap();
            (now.transfers > transfers + 8 * CLIENTS as i64 && now.audits > audits + GROUPS.len())
                .then_some(now.transfers)
        });
        println!("{situation}: {transfers} transfers");
        transfers
    }

    pub(super) fn limit_rate(&self, transfers_per_second: f64) {
        let interval = Duration::from_secs_f64(CLIENTS as f64 / transfers_per_second);
        self.state.lock().unwrap().interval = Some(interval);
    }

    /// The longest time between two transfers since the last call.
    pub(super) fn take_longest_pause(&self) -> Duration {
        std::mem::take(&mut self.state.lock().unwrap().longest_pause)
    }

    /// Checks that the watcher's copy equals the store, and that each transfer counts once.
    pub(super) fn close(self, cluster: &Cluster, node: &str) {
        let state = || self.state.lock().unwrap();
        state().is_closing = true;
        wait_for("the clients finish", || (state().finished_clients == CLIENTS).then_some(()));
        let entries = wait_for("the copy equals the store", || {
            Some(stored(cluster, node)).filter(|entries| *entries == state().copy)
        });
        state().is_closed = true;
        self.thread.join().unwrap();
        let count = assert_balanced(&entries);
        let State { transfers, indeterminate, .. } = *state();
        println!("{count} stored, {transfers} acknowledged, {indeterminate} indeterminate");
        assert!((transfers..=transfers + indeterminate).contains(&count));
    }
}

pub(super) fn stored(cluster: &Cluster, node: &str) -> Entries {
    block_on(async {
        let client = client(cluster, &[node]).in_keyspace("bank");
        let mut rows = client.scan_rows(ScanOptions::new().prefix("{"));
        let mut entries = Entries::new();
        while let Some(row) = rows.next_row().await.unwrap() {
            entries.insert(row.key, row.versions[0].value.clone());
        }
        entries
    })
}

/// Returns the number of transfers.
pub(super) fn assert_balanced(entries: &Entries) -> i64 {
    GROUPS.into_iter().map(|group| assert_group(entries, group)).sum()
}

fn assert_group(entries: &Entries, group: &str) -> i64 {
    let get = |name: &str| {
        entries.get(format!("{group}{name}").as_bytes()).map_or(0, |value| number(value))
    };
    let balances = ACCOUNTS.map(get);
    assert!(balances.iter().all(|balance| *balance >= 0), "{group}: {balances:?}");
    assert_eq!(balances.iter().sum::<i64>(), TOTAL, "{group}: {balances:?}");
    get("count")
}

async fn transfer(client: Client, mut random: Random, state: Shared) {
    let mut due = Instant::now();
    while !state.lock().unwrap().is_closing {
        if due > Instant::now() {
            sleep_until(due.into()).await;
        }
        let group = random.pick(&GROUPS);
        let [from, to] = [(); 2].map(|()| format!("{group}{}", random.pick(&ACCOUNTS)));
        let amount: i64 = random.pick(&[1, 7, 40]);
        let transaction = Transaction::new()
            .if_at_least(from.clone(), amount)
            .then(Step::increment(from, -amount))
            .then(Step::increment(to, amount))
            .then(Step::increment(format!("{group}count"), 1))
            // This makes a leak large enough to see.
            .then(Step::put(format!("{group}memo"), noise(random.number(), 200)));
        match client.transact(&transaction).await {
            Ok(transacted) if transacted.succeeded => {
                let mut state = state.lock().unwrap();
                state.transfers += 1;
                if let Some(interval) = state.interval {
                    due = (due + interval).max(Instant::now() - MAX_CATCH_UP);
                }
                if let Some(last) = state.last_transfer.replace(Instant::now()) {
                    state.longest_pause = state.longest_pause.max(last.elapsed());
                }
            }
            Ok(_) => {}
            Err(error) => {
                state.lock().unwrap().indeterminate +=
                    i64::from(error.outcome() != Outcome::NotApplied);
                sleep(DELAY).await;
            }
        }
    }
    state.lock().unwrap().finished_clients += 1;
}

async fn audit(client: Client, state: Shared) {
    while !state.lock().unwrap().is_closing {
        let group = GROUPS[state.lock().unwrap().audits % GROUPS.len()];
        let keys = ACCOUNTS.map(|name| Bytes::from(format!("{group}{name}")));
        let read = keys.iter().cloned().map(Step::get).fold(Transaction::new(), Transaction::then);
        if let Ok(transacted) = client.transact(&read).await {
            let found = keys.into_iter().zip(transacted.values);
            let entries = found.filter_map(|(key, found)| Some((key, found?.value))).collect();
            assert_group(&entries, group);
            state.lock().unwrap().audits += 1;
        }
        sleep(DELAY).await;
    }
}

async fn follow(mut watch: Watch, state: Shared) {
    while !state.lock().unwrap().is_closed {
        let events = watch.next_batch().await.unwrap();
        let copy = &mut state.lock().unwrap().copy;
        for event in &events {
            let value = &event.value.as_ref().unwrap().value;
            let old = copy.insert(event.key.clone(), value.clone());
            if event.key.ends_with(b"count") {
                assert_eq!(number(value), old.map_or(0, |old| number(&old)) + 1, "{event:?}");
            }
        }
        if let Some(last) = events.last() {
            assert_group(copy, str::from_utf8(&last.key[..3]).unwrap());
        }
    }
}
