//! A sequence of faults on three nodes under load: one node's disk fills up, another runs out of
//! file descriptors, and the third is paused. Only the affected node returns errors, and no
//! acknowledged write is lost.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kvorum_client::{Client, Retry};
use rustix::process::Signal;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::harness::{
    Cluster, Process, SmallDisk, binary, block_on, client, config, for_each,
    skip_without_privilege, wait_for, wait_until_no_hints,
};
use crate::resources::descriptors::limited;

/// Each fault, and the node whose clients may see errors.
const FAULTS: [(&str, Option<&str>); 5] = [
    ("there is no fault", None),
    ("the disk of n1 is full", Some("n1")),
    ("n2 has no descriptors left", Some("n2")),
    ("n3 is paused", Some("n3")),
    ("all faults are over", None),
];
const FAULT_DURATION: Duration = Duration::from_secs(3);
const WRITERS: usize = 4;
/// Longer than any fault, so that a slow test machine causes no timeouts.
const TIMEOUT: Duration = Duration::from_secs(10);

/// One client's acknowledged keys, and its errors during each fault.
#[derive(Default)]
struct Outcomes {
    acknowledged: Vec<String>,
    errors: BTreeMap<usize, Vec<String>>,
}

/// Writes keys sequentially through one node, until all faults are over.
async fn write(client: Client, name: String, fault: Arc<AtomicUsize>) -> Outcomes {
    let mut outcomes = Outcomes::default();
    for n in 0.. {
        let before = fault.load(Ordering::Relaxed);
        if before == FAULTS.len() {
            return outcomes;
        }
        let key = format!("{name}-{n}");
        match client.put(key.clone(), key.clone()).await {
            Ok(_) => outcomes.acknowledged.push(key),
            // A write may span two faults. Attribute it to the one during which it started.
            Err(error) => outcomes.errors.entry(before).or_default().push(error.to_string()),
        }
        sleep(Duration::from_millis(10)).await;
    }
    outcomes
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn host_faults_affect_only_that_node_and_lose_no_write() {
        let temp = tempfile::tempdir().unwrap();
        let Some(disk) = SmallDisk::mount(temp.path(), 400 << 10) else {
            return skip_without_privilege("mount a file system");
        };
        let mut cluster = Cluster::with_first_data_in(temp.path(), 3, &["--memory", "64MiB"]);
        let node = cluster.node_mut("n2");
        node.kill();
        node.launch_as(|command| limited(command, "-n 128"));
        node.wait_until_ready();
        cluster.wait_until_up(3);

        let endpoints =
            cluster.nodes.iter().map(|node| node.client.as_str()).collect::<Vec<_>>().join(",");
        let mut load = binary("kvbench");
        load.args([
            "run",
            "-e",
            &endpoints,
            "--workload",
            "a",
            "--records",
            "1000",
            "--value-size",
            "100",
        ]);
        load.args(["--clients", "8", "--rate", "500", "--duration", "15s", "--timeout", "2s"]);
        let load = Process::start("kvbench", load);

        let fault = Arc::new(AtomicUsize::new(0));
        let all_outcomes = block_on(async {
            let mut writers = JoinSet::new();
            for name in ["n1", "n2", "n3"] {
                let config = config(&cluster, &[name]).retry(Retry::OnceAround).timeout(TIMEOUT);
                let through = Client::lazy(config).unwrap();
                for writer in 0..WRITERS {
                    let (through, fault) = (through.clone(), Arc::clone(&fault));
                    writers.spawn(async move {
                        (name, write(through, format!("{name}-{writer}"), fault).await)
                    });
                }
            }
            let mut idle: Vec<TcpStream> = Vec::new();
            for number in 0..FAULTS.len() {
                fault.store(number, Ordering::Relaxed);
                match number {
                    1 => disk.fill(10 << 10),
                    2 => idle.extend(
                        (0..200).map(|_| TcpStream::connect(&cluster.node("n2").client).unwrap()),
                    ),
                    3 => cluster.node_mut("n3").process().signal(Signal::STOP),
                    _ => {}
                }
                sleep(FAULT_DURATION).await;
                match number {
                    1 => disk.free_space(),
                    2 => idle.clear(),
                    3 => cluster.node_mut("n3").process().signal(Signal::CONT),
                    _ => {}
                }
                // The node's clients may see errors until it has recovered.
                let accepts_writes =
                    |name: &str| cluster.kvctl(name, &["put", "well", "again"]).status.success();
                wait_for("all nodes accept writes again", || {
                    ["n1", "n2", "n3"].into_iter().all(accepts_writes).then_some(())
                });
            }
            fault.store(FAULTS.len(), Ordering::Relaxed);
            writers.join_all().await
        });
        drop(load);

        let mut acknowledged = Vec::new();
        for (name, mut outcomes) in all_outcomes {
            acknowledged.append(&mut outcomes.acknowledged);
            for (number, errors) in outcomes.errors {
                let (what, whose) = FAULTS[number];
                eprintln!(
                    "while {what}: {} errors through {name}, such as: {}",
                    errors.len(),
                    errors[0]
                );
                assert_eq!(
                    whose,
                    Some(name),
                    "while {what}, a client of {name} got an error: {}",
                    errors[0]
                );
            }
        }
        eprintln!("{} writes were acknowledged", acknowledged.len());
        assert!(acknowledged.len() > 1000);
        cluster.wait_until_up(3);
        block_on(async {
            let through = client(&cluster, &["n1"]);
            wait_until_no_hints(&through).await;
            for_each(0..acknowledged.len(), 32, |n| {
                let (through, key) = (through.clone(), acknowledged[n].clone());
                async move {
                    let found = through.get(key.clone()).await.unwrap();
                    assert_eq!(
                        found.value().map(|value| &value[..]),
                        Some(key.as_bytes()),
                        "{key} was acknowledged"
                    );
                }
            })
            .await;
        });
        drop(cluster);
        drop(disk);
    }
}
