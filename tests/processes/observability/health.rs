//! `kvctl health`, and how every command reports rebalancing that is stuck.

use std::fs::File;

use serde_json::Value;

use crate::harness::{Cluster, Process, assert_success, binary, kvctl, wait_for};

/// Four nodes with enough data that a move at 1 KiB/s outlasts any test.
pub(crate) fn slow_cluster() -> Cluster {
    let cluster = Cluster::bootstrap(4, &["--partitions", "8"], &[]);
    let pairs: String = (0..250).map(|n| format!("key-{n}\t{n:08000}\n")).collect();
    let import = ["import", "-", "--timeout", "1m"];
    let imported = kvctl(&cluster.node("n1").client, &import, pairs.as_bytes());
    assert_success(&imported, "import");
    cluster.run("n1", &["layout", "rate", "1KiB"]);
    cluster
}

fn json(cluster: &Cluster, command: &[&str]) -> Value {
    let output = cluster.kvctl("n1", &[&["-o", "json"], command].concat());
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Waits until `health` fails with a problem of this kind, and returns that.
fn problem(cluster: &Cluster, kind: &str) -> Value {
    let found = wait_for(&format!("health reports {kind}"), || {
        let health = json(cluster, &["health"]);
        health["details"].as_array()?.iter().find(|it| it["kind"] == kind).cloned()
    });
    assert_eq!(cluster.kvctl("n1", &["health"]).status.code(), Some(1));
    found
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_join_is_healthy_until_its_node_dies_and_then_reported_as_stuck() {
    let mut cluster = slow_cluster();
    cluster.join(&["--transfer-rate", "1KiB"]);
    wait_for("n5 joins", || {
        cluster.states("n1")?.contains(&("n5".into(), "joining".into())).then_some(())
    });
    assert!(cluster.wait_until_healthy().contains("rebalancing in progress"));

    cluster.node_mut("n5").kill();
    let stall = problem(&cluster, "rebalance_stuck");
    let message = stall["message"].as_str().unwrap();
    assert_eq!(stall["node"], "n5");
    assert!(message.contains("n5 is down") && message.contains("remove --lost n5"), "{message}");
    for command in [&["status"][..], &["layout", "show"]] {
        let shown = json(&cluster, command);
        assert!(shown["warnings"].as_array().unwrap().contains(&stall["message"]), "{shown}");
    }
    let layout = json(&cluster, &["layout", "show"]);
    assert_eq!((&layout["stuck"], &layout["estimate_ms"]), (&true.into(), &Value::Null));

    cluster.run("n1", &["node", "remove", "--lost", "n5", "--timeout", "60s"]);
    cluster.wait_until_healthy();
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn wait_reports_a_stall_when_it_arises_and_keeps_waiting() {
    let mut cluster = slow_cluster();
    let log = cluster.path("wait.log");
    let mut command = binary("kvctl");
    command.args(["-e", &cluster.node("n1").client, "node", "leave", "n4", "--wait"]);
    command.stderr(File::create(&log).unwrap());
    let mut waiting = Process::start("kvctl", command);
    wait_for("n4 leaves", || {
        cluster.states("n1")?.contains(&("n4".into(), "leaving".into())).then_some(())
    });
    cluster.wait_until_healthy();

    cluster.node_mut("n4").kill();
    let stall = "rebalancing is stuck: n4 must hand off its data, but n4 is down";
    wait_for("--wait reports the stall", || {
        std::fs::read_to_string(&log).unwrap().contains(stall).then_some(())
    });
    assert_eq!(waiting.ended(), None);
    cluster.node_mut("n4").restart();
    cluster.wait_until_healthy();
    cluster.run("n1", &["layout", "rate", "auto"]);
    assert!(waiting.wait().success());
    cluster.wait_until_healthy();
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_duplicate_name_is_a_problem_and_a_standby_node_is_not() {
    let mut cluster = Cluster::bootstrap(3, &["--partitions", "8"], &[]);
    cluster.join(&["--join", "manual"]);
    cluster.wait_until_up(4);
    cluster.wait_until_healthy();
    let temp = tempfile::tempdir().unwrap();
    let duplicate = cluster.node("n2").launch_duplicate(temp.path().join("empty"));
    let problem = problem(&cluster, "duplicate_name");
    assert_eq!(problem["node"], "n2");
    assert!(problem["message"].as_str().unwrap().contains(&duplicate.peer), "{problem}");
    drop(duplicate);
    cluster.wait_until_healthy();
}

#[test]
fn a_configured_data_centre_without_nodes_is_a_problem() {
    let cluster =
        Cluster::bootstrap(1, &["--replication", "dc1=1,rome=2"], &["--engine", "memory"]);
    let problem = problem(&cluster, "under_replicated");
    assert!(problem["message"].as_str().unwrap().contains("0 of 2 replicas in rome"), "{problem}");
}

/// Gossip reaches both ends through n1, so no node is down.
#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_cut_link_is_named_in_health_in_status_and_in_the_log() {
    let network = crate::harness::Network::new();
    let cluster = Cluster::behind(&network, 3, &["--partitions", "2"]);
    cluster.wait_until_healthy();
    network.cut(&["n2"], &["n3"]);
    let named = "the link between n2 and n3 is cut";
    let problem = problem(&cluster, "link_cut");
    assert!(problem["message"].as_str().unwrap().starts_with(named), "{problem}");
    wait_for("status names the link", || cluster.run("n1", &["status"]).find(named));
    wait_for("the log names the link", || cluster.node("n2").log().find("link to a member is cut"));
    network.heal();
    cluster.wait_until_healthy();
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::harness::Network;

    /// Gossip routes around the broken link, so no node is down.
    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_move_over_a_broken_link_is_reported_as_stuck() {
        let network = Network::new();
        // Each further partition adds a timeout, after which n4 progresses with another source.
        let mut cluster = Cluster::behind(&network, 3, &["--partitions", "2"]);
        cluster.join(&["--join", "manual"]);
        cluster.wait_until_up(4);
        network.cut(&["n4"], &["n2"]);
        cluster.run("n1", &["node", "add", "n4"]);
        wait_for("status reports the stall", || {
            let warnings = json(&cluster, &["status"])["warnings"].to_string();
            warnings.contains("n4 has made no progress").then_some(())
        });
        assert_eq!(problem(&cluster, "rebalance_stuck")["node"], "n4");
        network.heal();
        cluster.run("n1", &["layout", "show", "--watch"]);
        cluster.wait_until_healthy();
    }

    /// At this rate, the pause after one page is longer than the stall timeout of 30 s.
    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_rate_limited_move_is_never_reported_as_stuck() {
        let cluster = slow_cluster();
        cluster.run("n1", &["node", "leave", "n4"]);
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(40) {
            let layout = json(&cluster, &["layout", "show"]);
            assert_eq!(layout["stuck"], false, "{layout}");
            assert_ne!(layout["moves"], Value::Array(Vec::new()));
            std::thread::sleep(Duration::from_secs(1));
        }
    }
}
