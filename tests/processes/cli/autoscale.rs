//! `kvctl autoscale` against real nodes.

use serde_json::Value;

use crate::harness::{Cluster, Process, binary, wait_for};
use crate::observability::health::slow_cluster;

/// Starts `autoscale` with thresholds at which every node is idle.
fn autoscale(cluster: &Cluster, flags: &[&str]) -> Process {
    let mut command = binary("kvctl");
    let idle = "autoscale --max 5 --operations 100000 --disk 100 --queue 1m --for 1s --cooldown 1s";
    command.args(["-e", &cluster.node("n1").client]).args(idle.split(' ')).args(flags);
    Process::start("autoscale", command)
}

/// Waits for a JSON event with this action and a reason that contains `reason`.
fn event(autoscale: &Process, action: &str, reason: &str) -> Value {
    wait_for(&format!("autoscale reports {action}: {reason}"), || {
        let event: Value = serde_json::from_str(&autoscale.line("")).unwrap();
        assert!(event["at"].as_u64().unwrap() > 0);
        (event["action"] == action && event["reason"].as_str()?.contains(reason)).then_some(event)
    })
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_decommission_is_finished_after_a_restart_and_the_node_is_stopped_once() {
    let cluster = slow_cluster();
    let calls = cluster.path("calls");
    let remove = format!("echo $KVORUM_NODE | tee -a '{}'", calls.display());
    let flags = ["-o", "json", "--min", "3", "--add", "false", "--remove", &remove];
    let first = autoscale(&cluster, &flags);
    assert_eq!(event(&first, "decommission", "can handle the load")["node"], "n4");
    event(&first, "wait", "rebalancing is in progress");
    drop(first);

    let second = autoscale(&cluster, &flags);
    event(&second, "wait", "rebalancing is in progress");
    cluster.run("n1", &["layout", "rate", "auto"]);
    assert_eq!(event(&second, "remove", "holds no data")["node"], "n4");
    event(&second, "wait", "the cluster is at --min");
    assert_eq!(std::fs::read_to_string(calls).unwrap(), "n4\n");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_dead_node_is_named_before_and_after_its_replacement_starts() {
    let mut cluster = Cluster::bootstrap(3, &["--partitions", "8"], &[]);
    cluster.node_mut("n3").kill();
    let flags = ["-o", "json", "--min", "3", "--add", "true", "--remove", "false"];
    let autoscale = autoscale(&cluster, &flags);
    event(&autoscale, "add", "fewer than --min; n3 is down");
    cluster.join(&[]);
    event(&autoscale, "wait", "rebalancing is stuck: n3 must send data, but n3 is down");
}

#[test]
fn a_dry_run_needs_no_commands_and_changes_nothing() {
    let cluster = Cluster::bootstrap(2, &["--replication", "1"], &["--engine", "memory"]);
    let autoscale = autoscale(&cluster, &["--min", "1", "--dry-run"]);
    for _ in 0..2 {
        let line = line_with(&autoscale, "decommission n2");
        let time = line.split(' ').next().unwrap();
        assert!(time.len() == "2000-01-01T00:00:00Z".len() && time.ends_with('Z'), "{line}");
    }
    cluster.wait_until_up(2);
    let refused = cluster.kvctl("n1", &["autoscale", "--min", "1", "--max", "2"]);
    assert_eq!(refused.status.code(), Some(2));
}

fn line_with(process: &Process, text: &str) -> String {
    wait_for(text, || Some(process.line("")).filter(|line| line.contains(text)))
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use super::line_with;
    use crate::harness::{Process, assert_success, binaries, binary, kvctl};

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_cluster_scales_out_under_load_and_in_when_idle() {
        let directory = tempfile::tempdir().unwrap();
        let start = |program: &str, words: &str, more: &[&str]| {
            let mut command = binary(program);
            command.current_dir(directory.path()).args(words.split(' ')).args(more);
            Process::start(program, command)
        };
        let dev = start("kvnode", "dev --base-port 0 --partitions 16", &[]);
        let line = dev.line("  n1 ");
        let n1 = line.split_whitespace().skip_while(|word| *word != "client").nth(1).unwrap();
        dev.line("cluster ready");
        assert_success(&kvctl(n1, &["put", "key", "value"], b""), "put");

        let add = format!("'{}' dev --add", binaries().join("kvnode").display());
        let autoscale = start(
            "kvctl",
            "autoscale --min 3 --max 4 --operations 50 --queue 1m --for 1s --cooldown 1s",
            &["-e", n1, "--disk", "100", "--add", &add, "--remove", "echo stop $KVORUM_NODE"],
        );
        let load = "run --workload put --records 100 --value-size 100 --clients 8 --rate 200";
        let load = start("kvbench", load, &["-e", n1, "--duration", "5m"]);
        assert!(line_with(&autoscale, "add a node").contains("operations per second"));
        drop(load);
        line_with(&autoscale, "decommission n4: 3 nodes can handle the load of 4");
        autoscale.line("stop n4");
        assert_eq!(kvctl(n1, &["get", "key", "-r", "all"], b"").stdout, b"value\n");
        assert_eq!(dev.interrupt(), Some(0));
    }
}
