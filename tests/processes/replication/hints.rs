//! Hinted handoff: a killed node receives its missed writes without any reads, even if the node
//! that stores the hints is killed during delivery.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kvorum_client::{Client, GetOptions, Level, Token};
use rustix::process::Signal;

use crate::harness::{
    Cluster, assert_success, block_on, client, for_each, hints, kvctl, scan_one, wait_for,
    wait_until_no_hints,
};

const ENTRIES: usize = 50_000;
/// Enough hints that their node can be killed during delivery.
const FEWER_ENTRIES: usize = 20_000;

fn key(n: usize) -> String {
    format!("key-{n:05}")
}

/// 20 to 100 bytes.
fn value(n: usize) -> String {
    format!("{n:020}{}", "-".repeat(n * 7 % 81))
}

fn import(cluster: &Cluster, node: &str, entries: usize) {
    let lines: String = (0..entries).map(|n| format!("{}\t{}\n", key(n), value(n))).collect();
    assert_success(
        &kvctl(&cluster.node(node).client, &["import", "-"], lines.as_bytes()),
        "import",
    );
}

/// The number and total size of the stored hints. Returns `None` if a live node does not respond.
async fn kept(client: &Client) -> Option<(u64, u64)> {
    let queues = hints(client).await?.queues;
    Some((
        queues.iter().map(|queue| queue.count).sum(),
        queues.iter().map(|queue| queue.bytes).sum(),
    ))
}

/// Waits until `count` hints are stored, and returns their size in bytes. A write is acknowledged
/// before its hints are stored.
fn wait_for_hints(cluster: &Cluster, node: &str, count: usize) -> u64 {
    wait_for(&format!("{count} hints are stored"), || {
        let (kept, bytes) = block_on(kept(&client(cluster, &[node])))?;
        assert!(kept <= count as u64, "{kept} hints are stored, expected {count}");
        (kept == count as u64).then_some(bytes)
    })
}

/// Restarts nodes and waits until all hints are delivered.
fn restart_and_deliver(cluster: &mut Cluster, names: &[&str]) -> Duration {
    for name in names {
        cluster.node_mut(name).restart();
    }
    let began = Instant::now();
    block_on(wait_until_no_hints(&client(cluster, &["n1"])));
    began.elapsed()
}

/// Asserts that a node stores exactly these entries. Kills all other nodes, so that a scan with R =
/// 1 is local.
fn assert_stores_all_locally(cluster: &mut Cluster, name: &str, entries: usize) {
    for other in cluster.nodes.iter_mut().filter(|node| node.name != name) {
        other.kill();
    }
    let expected: BTreeMap<_, _> = (0..entries).map(|n| (key(n), value(n))).collect();
    let found = block_on(async { scan_one(&client(cluster, &[name])).await });
    assert_eq!(found.len(), entries);
    assert!(BTreeMap::from_iter(found) == expected, "a value differs from the one written");
}

/// The replica set of every key, with one lookup per partition.
async fn replicas_of_all(client: &Client) -> Vec<Vec<String>> {
    let partition = |n: usize| (Token::of(key(n).as_bytes()).0 >> 56) as usize;
    let mut replicas: Vec<Option<Vec<String>>> = vec![None; 256];
    let mut of_all = Vec::with_capacity(ENTRIES);
    for n in 0..ENTRIES {
        if replicas[partition(n)].is_none() {
            let place = client.ring(Some(key(n).as_bytes())).await.unwrap().place.unwrap();
            assert_eq!(
                place.partition as usize,
                partition(n),
                "the cluster should have the default 256 partitions"
            );
            replicas[partition(n)] = Some(place.replicas);
        }
        of_all.extend(replicas[partition(n)].clone());
    }
    of_all
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn hinted_handoff_restores_two_of_five_nodes() {
        let mut cluster = Cluster::start(5, &[]);
        let replicas = block_on(replicas_of_all(&client(&cluster, &["n1"])));
        let share = |name: &str| -> Vec<usize> {
            (0..ENTRIES).filter(|n| replicas[*n].iter().any(|replica| replica == name)).collect()
        };
        let returning = ["n4", "n5"];
        let shares = returning.map(share);
        for name in returning {
            cluster.node_mut(name).kill();
        }
        import(&cluster, "n2", ENTRIES);
        let missed = shares.iter().map(Vec::len).sum();
        let bytes = wait_for_hints(&cluster, "n2", missed);
        let delivered = restart_and_deliver(&mut cluster, &returning);
        eprintln!(
            "{missed} hints of {bytes} bytes delivered {delivered:?} after n4 and n5 were ready"
        );
        for name in ["n1", "n2", "n3"] {
            cluster.node_mut(name).kill();
        }
        // Pause the other node, so that reads with R = 1 are local.
        for ([name, other], share) in [["n4", "n5"], ["n5", "n4"]].iter().zip(shares) {
            cluster.node_mut(other).process().signal(Signal::STOP);
            block_on(async {
                let through = client(&cluster, &[name]);
                for_each(0..share.len(), 128, |at| {
                    let (client, n) = (through.clone(), share[at]);
                    async move {
                        let got = client
                            .get_with(key(n), &GetOptions::new().level(Level::One))
                            .await
                            .unwrap();
                        assert!(
                            got.value().is_some_and(|found| *found == value(n).as_bytes()),
                            "{name} is missing {}",
                            key(n)
                        );
                    }
                })
                .await;
            });
            cluster.node_mut(other).process().signal(Signal::CONT);
        }
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn hinted_handoff_restores_one_of_three_nodes() {
        let mut cluster = Cluster::start(3, &[]);
        cluster.node_mut("n3").kill();
        let began = Instant::now();
        import(&cluster, "n1", ENTRIES);
        let written = began.elapsed();
        let bytes = wait_for_hints(&cluster, "n1", ENTRIES);
        let delivered = restart_and_deliver(&mut cluster, &["n3"]);
        eprintln!(
            "{ENTRIES} entries written in {written:?}; {bytes} bytes of hints delivered \
             {delivered:?} after n3 was ready"
        );
        assert_stores_all_locally(&mut cluster, "n3", ENTRIES);
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_crash_during_hint_delivery_loses_no_hint() {
        let mut cluster = Cluster::start(3, &[]);
        cluster.node_mut("n3").kill();
        import(&cluster, "n1", FEWER_ENTRIES);
        wait_for_hints(&cluster, "n1", FEWER_ENTRIES);
        cluster.node_mut("n3").restart();
        let left = wait_for("the delivery has started", || {
            let (left, _) = block_on(kept(&client(&cluster, &["n2"])))?;
            (left < FEWER_ENTRIES as u64).then_some(left)
        });
        cluster.node_mut("n1").kill();
        eprintln!("n1 was killed with {left} of {FEWER_ENTRIES} hints left");
        assert!(left > 0, "the delivery finished before n1 was killed");
        cluster.node_mut("n1").restart();
        block_on(wait_until_no_hints(&client(&cluster, &["n2"])));
        assert_stores_all_locally(&mut cluster, "n3", FEWER_ENTRIES);
    }
}
