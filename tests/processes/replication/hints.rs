//! Hinted handoff: a killed node receives its missed writes without any reads, even if the node
//! that stores the hints is killed during delivery.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kvorum_client::{Client, GetOptions, Level, Token};
use rustix::process::Signal;

use crate::harness::{
    Cluster, Network, assert_success, block_on, client, for_each, hints, kvctl, scan_one, wait_for,
    wait_until_no_hints,
};

/// Many pages of hints for each queue.
const ENTRIES: usize = 10_000;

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
        &kvctl(&cluster.node(node).client, &["import", "-", "--timeout", "60s"], lines.as_bytes()),
        "import",
    );
}

/// The number of hints that n1 stores for n3. Returns `None` if n1 does not respond.
fn hints_on_n1(cluster: &Cluster) -> Option<u64> {
    let hints = block_on(client(cluster, &["n1"]).hints()).ok()?;
    let queues = hints.queues.iter().filter(|queue| queue.holder == "n1" && queue.target == "n3");
    let has_responded = hints.unanswered.iter().all(|member| member.name != "n1");
    has_responded.then(|| queues.map(|queue| queue.count).sum())
}

/// Waits until `count` hints are stored for the killed nodes, and returns their size in bytes. A
/// write is acknowledged before its hints are stored.
fn wait_for_hints(cluster: &Cluster, node: &str, count: usize) -> u64 {
    wait_for(&format!("{count} hints are stored"), || {
        let mut queues = block_on(hints(&client(cluster, &[node])))?.queues;
        queues.retain(|queue| cluster.node(&queue.target).process.is_none());
        let kept: u64 = queues.iter().map(|queue| queue.count).sum();
        let bytes = queues.iter().map(|queue| queue.bytes).sum();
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

fn assert_restores_one_of_three_nodes(entries: usize) {
    let mut cluster = Cluster::start(3, &[]);
    cluster.node_mut("n3").kill();
    import(&cluster, "n1", entries);
    let bytes = wait_for_hints(&cluster, "n1", entries);
    let delivered = restart_and_deliver(&mut cluster, &["n3"]);
    eprintln!("{entries} hints of {bytes} bytes delivered {delivered:?} after n3 was ready");
    assert_stores_all_locally(&mut cluster, "n3", entries);
}

#[test]
fn hints_are_stored_and_delivered() {
    assert_restores_one_of_three_nodes(300);
}

#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn hinted_handoff_restores_two_of_five_nodes() {
        let mut cluster = Cluster::start(5, &[]);
        // Where both returning nodes are replicas, a write quorum needs a fallback node.
        cluster.run("n1", &["keyspace", "alter", "default", "--sloppy"]);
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
    #[ignore = "cargo xtask acceptance runs it"]
    fn hinted_handoff_restores_one_of_three_nodes() {
        assert_restores_one_of_three_nodes(ENTRIES);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_crash_during_hint_delivery_loses_no_hint() {
        let network = Network::new();
        let mut cluster = Cluster::behind(&network, 3, &["--shards", "1"]);
        cluster.node_mut("n3").kill();
        import(&cluster, "n1", ENTRIES);
        wait_for_hints(&cluster, "n1", ENTRIES);
        let stored = wait_for("n1 lists its hints", || hints_on_n1(&cluster));
        // With 64 hints in flight, n1 delivers at most 320 a second.
        network.delay(Duration::from_millis(100));
        cluster.node_mut("n3").launch();
        let left = wait_for("the delivery has started", || {
            hints_on_n1(&cluster).filter(|left| *left < stored)
        });
        cluster.node_mut("n1").kill();
        eprintln!("n1 was killed with {left} of {stored} hints left");
        assert!(left > 0, "the delivery finished before n1 was killed");
        network.heal();
        cluster.node_mut("n1").restart();
        cluster.wait_until_up(3);
        block_on(wait_until_no_hints(&client(&cluster, &["n2"])));
        assert_stores_all_locally(&mut cluster, "n3", ENTRIES);
    }
}
