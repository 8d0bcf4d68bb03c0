//! A replica is paused (SIGSTOP) under steady load. The other nodes keep serving with bounded
//! memory, and deliver the missed writes when it resumes.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kvorum_client::{Client, Level, PutOptions};
use rustix::process::Signal;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::harness::{
    Cluster, assert_equal_replicas, block_on, client, for_each, hints, memory, wait_until_no_hints,
};

const TASKS: u64 = 16;
/// The interval between a task's operations. The load is open-loop, so a paused node does not
/// reduce it.
const PACE: Duration = Duration::from_millis(20);
const BEFORE: Duration = Duration::from_secs(3);
const PAUSED: Duration = Duration::from_secs(6);
const KEYS: u64 = 1000;

/// The scheduled start and the latency of each operation.
type Latencies = Arc<Mutex<Vec<(Instant, Duration)>>>;

/// Alternates quorum writes and reads until `until`.
async fn work(client: Client, task: u64, until: Instant, latencies: Latencies) {
    let mut pace = interval(PACE);
    pace.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let quorum = PutOptions::new().level(Level::Quorum);
    for n in (task..).step_by(TASKS as usize) {
        let due = pace.tick().await;
        if due >= until {
            return;
        }
        let key = format!("key-{}", n % KEYS);
        if (n / TASKS).is_multiple_of(2) {
            client.put_with(key, vec![b'v'; 100], &quorum).await.unwrap();
        } else {
            client.get(key).await.unwrap();
        }
        // Measure from the scheduled start, to avoid coordinated omission.
        latencies.lock().unwrap().push((due, due.elapsed()));
    }
}

/// The number and the p99 latency of the operations scheduled in `from..until`.
fn p99(latencies: &Latencies, from: Instant, until: Instant) -> (usize, Duration) {
    let latencies = latencies.lock().unwrap();
    let mut taken: Vec<Duration> = latencies
        .iter()
        .filter(|(due, _)| (from..until).contains(due))
        .map(|(_, took)| *took)
        .collect();
    taken.sort_unstable();
    (taken.len(), taken[taken.len() * 99 / 100])
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_paused_replica_keeps_latency_bounded_and_catches_up() {
        let mut cluster = Cluster::start(3, &[]);
        let others = ["n1", "n2"].map(|name| cluster.node_mut(name).process().id());
        let held = || others.map(|process| memory(process, "VmRSS"));
        let latencies = Latencies::default();
        let (growth, before, first, after) = block_on(async {
            let through = client(&cluster, &["n1", "n2"]);
            let began = Instant::now();
            let (paused, over) = (began + BEFORE, began + BEFORE + PAUSED);
            let mut workers = JoinSet::new();
            for task in 0..TASKS {
                workers.spawn(work(through.clone(), task, over, Arc::clone(&latencies)));
            }
            tokio::time::sleep_until(paused).await;
            let at_pause = held();
            cluster.node_mut("n3").process().signal(Signal::STOP);
            let stopped = Instant::now();
            while let Some(worker) = workers.join_next().await {
                worker.unwrap();
            }
            let growth = std::array::from_fn::<u64, 2, _>(|node| {
                held()[node].saturating_sub(at_pause[node])
            });
            let second = stopped + Duration::from_secs(1);
            (
                growth,
                p99(&latencies, began, paused),
                p99(&latencies, stopped, second),
                p99(&latencies, second, over),
            )
        });
        eprintln!(
            "p99 before, in the first second and after it: {before:?} {first:?} {after:?} \
             (operations, latency)"
        );
        eprintln!("n1 and n2 have grown by {growth:?} bytes");
        assert!(after.0 > 1000, "the load must continue");
        // On a busy machine the baseline is slow too.
        let bound = Duration::from_millis(500).max(4 * before.1);
        assert!(after.1 < bound, "the paused node delays requests: {after:?} after {before:?}");
        assert!(
            growth.iter().max() < Some(&(200 << 20)),
            "writes for the paused node pile up in memory: {growth:?} bytes"
        );
        let kept = block_on(async { hints(&client(&cluster, &["n1"])).await }).unwrap();
        eprintln!("hint queues: {:?}", kept.queues);
        assert!(
            kept.queues.iter().any(|queue| queue.target == "n3" && queue.count > 0),
            "{kept:?}"
        );
        cluster.node_mut("n3").process().signal(Signal::CONT);
        cluster.wait_until_up(3);
        block_on(async {
            let through = client(&cluster, &["n1"]);
            wait_until_no_hints(&through).await;
            for_each(0..KEYS as usize, 16, |n| {
                let (client, key) = (through.clone(), format!("key-{n}"));
                async move {
                    let why = client.admin().why(key.clone()).await.unwrap();
                    if why.replicas.iter().any(|replica| replica.found) {
                        assert_equal_replicas(&key, &why, 3);
                    }
                }
            })
            .await;
        });
    }
}
