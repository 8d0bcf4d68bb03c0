//! Several generators and repeated runs: their keys, and their common start.

use std::process::Command;
use std::time::SystemTime;

use super::{LOADED, report};
use crate::harness::{Cluster, assert_success, binary, finish};

fn run(cluster: &Cluster, flags: &str) -> Command {
    let mut command = binary("kvbench");
    command.args(["run", "-e", &cluster.node("n1").client, "--clients", "1", "--warm-up", "0s"]);
    command.args(flags.split(' '));
    command
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn generators_and_repeats_use_different_keys_unless_they_share_a_seed() {
    let cluster = LOADED.get();
    let inserts = cluster.path("inserts.toml");
    std::fs::write(&inserts, "insert = 100\n").unwrap();
    let inserts = format!("--workload {} --records 10", inserts.display());
    let puts = "--workload put --distribution uniform --records 1000000000000";
    for (name, workload) in [("inserts", inserts.as_str()), ("puts", puts)] {
        let keyspace = format!("generators-{name}");
        cluster.run("n1", &["keyspace", "create", &keyspace]);
        let keys_after = |flags: &str| {
            let flags = format!("-k {keyspace} {workload} --ops 10{flags}");
            assert_success(&finish(run(&cluster, &flags)), flags);
            cluster.run("n1", &["count", "-k", &keyspace]).trim().parse::<u64>().unwrap()
        };
        assert_eq!([keys_after(""), keys_after("")], [10, 20], "{name}");
        assert_eq!(keys_after(" --seed 7 --repeat 2"), 40, "{name}");
        assert_eq!(keys_after(" --seed 7 --repeat 2"), 40, "{name}");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_run_waits_for_its_start_time() {
    let cluster = LOADED.get();
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let path = cluster.path("start-at.json");
    // On a starved machine, the time can pass before kvbench has read its arguments.
    for delay in [2, 10, 30] {
        let start = now() + delay;
        let flags = format!("--workload get --records 100 --ops 1 --start-at {start} --report");
        let mut command = run(&cluster, &flags);
        command.arg(&path);
        let output = finish(command);
        if output.status.code() != Some(2) {
            assert_success(&output, flags);
            assert!(now() >= start && report(&path)["ops"] == 1);
            return;
        }
    }
    panic!("kvbench has refused every start time");
}
