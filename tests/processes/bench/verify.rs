//! `kvbench verify` under faults: it passes at consistency levels that guarantee fresh reads, and
//! finds violations at weaker ones.

use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{Cluster, Network, Node, Process, binary, finish, wait_for};

/// Starts `verify` through all nodes, and waits until its history is not empty.
fn begun(cluster: &Cluster, flags: &str, history: &Path) -> Process {
    let endpoints: Vec<&str> = cluster.nodes.iter().map(|node| node.client.as_str()).collect();
    let mut command = binary("kvbench");
    command.args(["verify", "-o", "json", "--timeout", "2s", "-e", &endpoints.join(",")]);
    command.args(flags.split(' ')).arg("--record").arg(history);
    let process = Process::start("kvbench", command);
    wait_for("the history has an entry", || {
        std::fs::metadata(history).is_ok_and(|file| file.len() > 0).then_some(())
    });
    process
}

/// Waits for the process, and returns its exit code and verdict.
fn verdict(mut process: Process) -> (Option<i32>, Value) {
    let mut json = String::new();
    // The last line is the closing brace.
    while !json.ends_with("}\n") {
        json += &(process.line("") + "\n");
    }
    (process.wait().code(), serde_json::from_str(&json).unwrap())
}

/// Returns the exit code of `kvbench check` for the recorded history.
fn check(history: &Path) -> Option<i32> {
    let mut command = binary("kvbench");
    command.arg("check").arg(history).args(["--model", "register"]);
    finish(command).status.code()
}

fn pause() {
    std::thread::sleep(Duration::from_secs(2));
}

#[test]
fn a_node_that_is_cut_off_lies_to_who_asks_it_alone() {
    let network = Network::new();
    let cluster = Cluster::behind(&network, 3, &["--engine", "memory"]);
    let directory = tempfile::tempdir().unwrap();
    let history = directory.path().join("history.jsonl");
    let running = begun(&cluster, "-r one --duration 5s", &history);
    network.cut(&["n3"], &["n1", "n2"]);
    pause();
    network.heal();
    let (code, verdict) = verdict(running);
    assert_eq!(code, Some(1), "{verdict:#}");
    assert_eq!((&verdict["clean"], &verdict["lost_writes"]), (&false.into(), &0.into()));
    let named = verdict["violations"][0].as_str().unwrap();
    assert!(named.starts_with("stale read at ") && named.contains(" had been "), "{named}");
    assert_eq!(check(&history), Some(1));
}

#[test]
fn a_cluster_that_cannot_be_asked_is_not_clean() {
    let mut cluster = Cluster::start(1, &["--engine", "memory"]);
    let directory = tempfile::tempdir().unwrap();
    let history = directory.path().join("history.jsonl");
    let running = begun(&cluster, "--duration 1h", &history);
    cluster.node_mut("n1").kill();
    // After a second signal, `verify` does not wait for the node to return.
    running.signal(Signal::TERM);
    running.signal(Signal::INT);
    let (code, verdict) = verdict(running);
    assert_eq!((code, &verdict["clean"]), (Some(3), &false.into()), "{verdict:#}");
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_verification_ends_soon_although_its_cluster_is_gone_for_good() {
        let mut cluster = Cluster::start(3, &["--engine", "memory"]);
        let directory = tempfile::tempdir().unwrap();
        let history = directory.path().join("set");
        let running = begun(&cluster, "--mode set --duration 4s", &history);
        pause();
        cluster.nodes.iter_mut().for_each(Node::kill);
        let begin = Instant::now();
        let (code, verdict) = verdict(running);
        assert_eq!(code, Some(3), "{verdict:#}");
        assert!(begin.elapsed() < Duration::from_secs(50), "{:?}", begin.elapsed());
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_cluster_whose_nodes_are_killed_paused_and_cut_off_keeps_its_promises() {
        let network = Network::new();
        let mut cluster = Cluster::behind(&network, 3, &[]);
        let directory = tempfile::tempdir().unwrap();
        for mode in ["register", "set", "counter"] {
            let history = directory.path().join(mode);
            let running = begun(&cluster, &format!("--mode {mode} --duration 16s"), &history);
            cluster.node_mut("n2").kill();
            pause();
            cluster.node_mut("n2").restart();
            pause();
            cluster.node_mut("n3").process().signal(Signal::STOP);
            pause();
            cluster.node_mut("n3").process().signal(Signal::CONT);
            pause();
            network.cut(&["n1"], &["n2", "n3"]);
            pause();
            network.heal();
            let (code, verdict) = verdict(running);
            assert_eq!(code, Some(0), "{mode}: {verdict:#}");
            assert!(verdict["writes"].as_u64() > Some(100), "{mode}: {verdict:#}");
            assert_eq!(check(&history), Some(0), "{mode}");
            cluster.wait_until_up(3);
        }
    }
}
