//! Two data centres of three nodes each. One keeps serving while the other is down, which later
//! fetches all missed writes.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use kvorum_client::{Client, Config, GetOptions, Level, PutOptions};
use tokio::task::JoinSet;

use crate::harness::{Cluster, assert_equal_replicas, block_on, client, for_each, hints, wait_for};

const HERE: [&str; 3] = ["n1", "n2", "n3"];
const THERE: [&str; 3] = ["n4", "n5", "n6"];
const TASKS: usize = 8;
/// Each task writes its own keys.
const KEYS_OF_TASK: usize = 60;

fn key(task: usize, n: usize) -> String {
    format!("key-{task}-{}", n % KEYS_OF_TASK)
}

/// Asserts that a request fails as unavailable, with one line that names all `missing` nodes.
fn assert_unavailable(cluster: &Cluster, request: &[&str], missing: &[&str]) {
    let output = cluster.kvctl("n1", request);
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(3), "{request:?}: {message}");
    let account = missing.iter().all(|name| message.contains(name));
    assert!(account && message.trim_end().lines().count() == 1, "{request:?}: {message}");
}

/// The bytes that `node` has sent to the data centre `dc`, before and after compression.
fn sent_bytes(cluster: &Cluster, node: &str, dc: &str) -> Option<(f64, f64)> {
    let label = format!(r#"dc="{dc}""#);
    let node = cluster.node(node);
    let before = node.metric_with("kvorum_dc_sent_uncompressed_bytes_total", &label)?;
    Some((before, node.metric_with("kvorum_dc_sent_bytes_total", &label)?))
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn clients_stay_in_their_data_centre_and_writes_leave_it_compressed() {
    const KEYS: u32 = 32;
    let mut cluster = Cluster::of(
        &[&["--dc", "paris"], &["--dc", "rome"]],
        &["--replication", "paris=1,rome=1", "--partitions", "16"],
        None,
    );
    cluster.wait_until_healthy();
    let items = (0..200).map(|item| serde_json::json!({ "item": item, "state": "shipped" }));
    let value = serde_json::Value::from_iter(items).to_string();
    let connect = async |endpoint: &str| {
        Client::connect(Config::new([endpoint]).timeout(Duration::from_secs(40))).await.unwrap()
    };

    // The second endpoint is not the address that the node advertises.
    let advertised = cluster.node("n2").client.clone();
    let (host, port) = advertised.rsplit_once(':').unwrap();
    let alias = format!("{host}:0{port}");
    block_on(async {
        let everywhere = PutOptions::new().level(Level::All);
        for endpoint in [&advertised, &alias] {
            let client = connect(endpoint).await;
            for key in 0..KEYS {
                client.put_with(key.to_string(), value.clone(), &everywhere).await.unwrap();
            }
        }
    });
    let puts = |node: &str| {
        cluster.node(node).metric_with("kvorum_requests_total", r#"operation="put",outcome="ok""#)
    };
    wait_for("n2 has counted all puts", || (puts("n2")? >= f64::from(2 * KEYS)).then_some(()));
    assert!(puts("n1").is_none_or(|puts| puts < 1.0), "{:?}", puts("n1"));

    let (before, after) = sent_bytes(&cluster, "n2", "paris").unwrap();
    assert!(before >= f64::from(2 * KEYS) * value.len() as f64, "{before}");
    assert!(after < 0.6 * before, "{after} of {before}");
    assert_eq!(sent_bytes(&cluster, "n2", "rome"), None);

    // The client leaves a data centre that is down, and finds its writes intact in the other.
    block_on(async {
        let client = connect(&advertised).await;
        cluster.node_mut("n2").kill();
        let got = client.get_with("0", &GetOptions::new().level(Level::One)).await.unwrap();
        assert_eq!(got.value().map(|value| &value[..]), Some(value.as_bytes()));
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn only_a_node_that_is_told_to_compresses_over_tls() {
    let mut key = tempfile::NamedTempFile::new().unwrap();
    writeln!(key, "{}", "5a".repeat(32)).unwrap();
    let keyed = ["--cluster-key-file", key.path().to_str().unwrap()];
    let paris = [&keyed[..], &["--dc", "paris"]].concat();
    let rome = [&keyed[..], &["--dc", "rome", "--compress-over-tls"]].concat();
    let cluster = Cluster::of(&[&paris, &rome], &["--replication", "paris=1,rome=1"], None);
    cluster.wait_until_healthy();
    let value = "the same words again ".repeat(400);
    for (node, other, is_compressed) in [("n1", "rome", false), ("n2", "paris", true)] {
        cluster.run(node, &["put", node, &value, "-w", "all"]);
        let (before, after) = wait_for("the value is counted", || {
            sent_bytes(&cluster, node, other).filter(|(before, _)| *before > value.len() as f64)
        });
        assert_eq!(after < before - value.len() as f64 / 2.0, is_compressed, "{after} of {before}");
    }
}

mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_data_centre_serves_alone_and_the_other_catches_up() {
        let (here, there) = (&["--dc", "dc1"][..], &["--dc", "dc2"][..]);
        let mut cluster = Cluster::of(
            &[here, here, here, there, there, there],
            &["--replication", "dc1=3,dc2=3", "--partitions", "16"],
            None,
        );
        cluster.run("n1", &["keyspace", "create", "local", "-w", "local_quorum"]);
        // The default consistency level is a majority across both data centres.
        let report: serde_json::Value =
            serde_json::from_str(&cluster.run("n5", &["-o", "json", "put", "k", "v"]))
                .expect("the output should be JSON");
        assert_eq!(report["replicas"]["wanted"], 4, "{report}");
        for (r, wanted) in [("local_quorum", 2), ("each_quorum", 4), ("all", 6)] {
            let report = cluster.run("n2", &["-o", "json", "get", "k", "-r", r]);
            let report: serde_json::Value = serde_json::from_str(&report).unwrap();
            assert_eq!(report["replicas"]["wanted"], wanted, "{report}");
        }

        let (over, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let lost_at = block_on(async {
            let through = client(&cluster, &HERE);
            let mut tasks = JoinSet::new();
            for task in 0..TASKS {
                let (client, over, written) =
                    (through.clone(), Arc::clone(&over), Arc::clone(&written));
                tasks.spawn(async move {
                    let put = PutOptions::new().level(Level::LocalQuorum);
                    let get = GetOptions::new().level(Level::LocalQuorum);
                    for n in 0.. {
                        if n >= KEYS_OF_TASK && over.load(Ordering::Relaxed) {
                            return;
                        }
                        client.put_with(key(task, n), n.to_string(), &put).await.unwrap();
                        let got = client.get_with(key(task, n), &get).await.unwrap();
                        assert_eq!(
                            got.value().map(|value| &value[..]),
                            Some(n.to_string().as_bytes())
                        );
                        written.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
            let mut until_written = async |count: usize| {
                while written.load(Ordering::Relaxed) < count {
                    assert!(tasks.try_join_next().is_none(), "a task has failed");
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            };
            until_written(TASKS * KEYS_OF_TASK).await;
            for name in THERE {
                cluster.node_mut(name).kill();
            }
            let lost_at = written.load(Ordering::Relaxed);
            until_written(lost_at + TASKS * KEYS_OF_TASK).await;
            over.store(true, Ordering::Relaxed);
            while let Some(task) = tasks.join_next().await {
                task.unwrap();
            }
            lost_at
        });
        eprintln!(
            "{lost_at} writes with both data centres up, {} in total",
            written.load(Ordering::Relaxed)
        );
        wait_for("n1 sees the other data centre down", || {
            let states = cluster.states("n1")?;
            THERE
                .iter()
                .all(|name| states.contains(&((*name).to_owned(), "down".to_owned())))
                .then_some(())
        });
        for node in HERE {
            let value = format!("{node}\n");
            cluster.run(node, &["put", "alone", node, "-w", "local_quorum"]);
            assert_eq!(cluster.run(node, &["get", "alone", "-r", "local_quorum"]), value);
            cluster.run(node, &["-k", "local", "put", "alone", node]);
            let strict = ["-k", "local", "get", "alone", "-r", "local_quorum", "--strict"];
            assert_eq!(cluster.run(node, &strict), value);
        }
        // A strict read writes its result back at the keyspace's write level, which is `quorum`.
        let strict = ["get", "alone", "-r", "local_quorum", "--strict"];
        assert_unavailable(&cluster, &strict, &THERE);
        assert_unavailable(&cluster, &strict, &["data centre dc2", "-w local_quorum"]);
        assert_unavailable(&cluster, &["put", "k", "w"], &["data centre dc2", "local_quorum"]);
        assert_unavailable(&cluster, &["put", "k", "w", "-w", "each_quorum"], &THERE);
        assert_unavailable(&cluster, &["put", "k", "w", "-w", "each_quorum", "--strict"], &THERE);
        assert_unavailable(&cluster, &["get", "k", "-r", "each_quorum"], &THERE);
        let kept = block_on(async { hints(&client(&cluster, &["n1"])).await }).unwrap();
        let is_kept =
            |name: &&str| kept.queues.iter().any(|queue| queue.target == *name && queue.count > 0);
        assert!(!THERE.iter().any(is_kept), "hints stay in their data centre: {kept:?}");

        for name in THERE {
            cluster.node_mut(name).restart();
        }
        cluster.wait_until_up(6);
        wait_for("a healthy cluster", || {
            cluster.kvctl("n1", &["health"]).status.success().then_some(())
        });
        block_on(async {
            let through = client(&cluster, &["n4"]);
            for_each(0..TASKS * KEYS_OF_TASK, 16, |n| {
                let (client, key) = (through.clone(), key(n / KEYS_OF_TASK, n));
                async move {
                    let held = client.admin().why(key.clone()).await.unwrap();
                    assert_equal_replicas(&key, &held, 6);
                }
            })
            .await;
        });
        cluster.run("n6", &["put", "k", "again", "-w", "each_quorum"]);
        assert_eq!(cluster.run("n1", &["get", "k", "-r", "each_quorum"]), "again\n");
    }
}
