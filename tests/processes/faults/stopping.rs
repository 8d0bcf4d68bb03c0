//! Graceful shutdown.

use std::time::{Duration, Instant};

use kvorum_client::{Client, Config, Route};
use rustix::process::Signal;

use crate::harness::{Cluster, Node, Process, WAIT_TIMEOUT, block_on, config, wait_for};

#[test]
fn a_node_with_an_unwritable_log_starts_and_stops_gracefully() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::configured(directory.path(), "n1", &["--engine", "memory"]);
    let mut command = node.command();
    // Every write to `/dev/full` fails, as on a full disk.
    command.stderr(std::fs::File::create("/dev/full").unwrap());
    let process = Process::start("n1", command);
    process.line("ready name=n1");
    assert_eq!(process.interrupt(), Some(0));
}

#[test]
fn graceful_shutdown_completes_in_flight_requests_on_all_shards() {
    let mut cluster = Cluster::start(3, &["--engine", "memory", "--shards", "2"]);
    let signal = |node: &str, signal| cluster.node(node).process.as_ref().unwrap().signal(signal);
    let others = |it| ["n1", "n3"].iter().for_each(|node| signal(node, it));
    block_on(async {
        // There is one connection, so one of the two shard threads has no client.
        let client = Client::connect(config(&cluster, &["n2"])).await.unwrap();
        client.put("k", "v").await.unwrap();
        others(Signal::STOP);
        let mut writes = tokio::task::JoinSet::new();
        for key in 0..32 {
            let client = client.clone();
            writes.spawn(async move { client.put(key.to_string(), "v").await });
        }
        let node = cluster.node("n2");
        let began = Instant::now();
        while node.metric("kvorum_requests_in_flight") < 32.0 {
            assert!(began.elapsed() < WAIT_TIMEOUT, "the writes do not wait for the replicas");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        signal("n2", Signal::TERM);
        wait_for("n2 is stopping", || node.log().contains("stopping: finishing").then_some(()));
        // Time for the shard without a client to stop too early.
        tokio::time::sleep(Duration::from_millis(300)).await;
        others(Signal::CONT);
        while let Some(written) = writes.join_next().await {
            written.unwrap().unwrap();
        }
    });
    assert!(cluster.node_mut("n2").process().wait().success());
    let log = cluster.node("n2").log();
    assert!(!log.contains("did not close their connections"), "{log}");
}

/// Returns how long the shutdown took.
fn restart_with_a_client_connected() -> Duration {
    let mut cluster = Cluster::start(3, &[]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let config = Config::new([cluster.node("n2").client.clone()]).route(Route::Endpoints);
    let client = runtime.block_on(Client::connect(config)).unwrap();
    runtime.block_on(client.put("k", "v")).unwrap();

    let start = Instant::now();
    cluster.node_mut("n2").process().signal(Signal::TERM);
    let status = cluster.node_mut("n2").process().wait();
    assert!(status.success(), "{status}: {}", cluster.node("n2").log());
    let took = start.elapsed();

    cluster.node_mut("n2").restart();
    assert_eq!(cluster.run("n2", &["get", "k", "-r", "one"]), "v\n");
    took
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_connected_client_does_not_prevent_shutdown() {
    restart_with_a_client_connected();
}

/// Time bounds, which need an idle machine.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn shutdown_takes_under_ten_seconds_with_a_client_connected() {
        let took = restart_with_a_client_connected();
        assert!(took < Duration::from_secs(10), "it took {took:?}");
    }
}
