//! `kvbench verify` under faults: it passes at consistency levels that guarantee fresh reads, and
//! finds violations at weaker ones.

use std::path::Path;

use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{Cluster, Network, Node, Process, binary, finish, wait_for};

/// Starts `verify` through all nodes, and waits until its history is not empty. Its warnings go
/// to a `.log` file beside the history.
pub(super) fn start_and_wait(cluster: &Cluster, flags: &str, history: &Path) -> Process {
    let endpoints: Vec<&str> = cluster.nodes.iter().map(|node| node.client.as_str()).collect();
    let mut command = binary("kvbench");
    command.args(["verify", "-o", "json", "--timeout", "2s", "-e", &endpoints.join(",")]);
    command.args(flags.split(' ')).arg("--record").arg(history);
    command.stderr(std::fs::File::create(history.with_extension("log")).unwrap());
    let process = Process::start("kvbench", command);
    wait_for("the history has an entry", || {
        std::fs::metadata(history).is_ok_and(|file| file.len() > 0).then_some(())
    });
    process
}

/// Waits for the process, and returns its exit code and verdict.
pub(super) fn verdict(mut process: Process) -> (Option<i32>, Value) {
    let verdict = process.json();
    (process.wait().code(), verdict)
}

/// Returns the exit code of `kvbench check` for the recorded history.
fn check(history: &Path) -> Option<i32> {
    let mut command = binary("kvbench");
    command.arg("check").arg(history).args(["--model", "register"]);
    finish(command).status.code()
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn verify_finds_stale_reads_at_level_one_in_a_partition() {
    let network = Network::new();
    let cluster = Cluster::behind(&network, 3, &["--engine", "memory"]);
    let directory = tempfile::tempdir().unwrap();
    let history = directory.path().join("history.jsonl");
    let running = start_and_wait(&cluster, "-r one --duration 1h", &history);
    network.cut(&["n3"], &["n1", "n2"]);
    wait_for("a stale read is reported", || {
        let warnings = std::fs::read_to_string(history.with_extension("log")).ok()?;
        warnings.contains("stale read at ").then_some(())
    });
    network.heal();
    running.signal(Signal::INT);
    let (code, verdict) = verdict(running);
    assert_eq!(code, Some(1), "{verdict:#}");
    assert_eq!((&verdict["clean"], &verdict["lost_writes"]), (&false.into(), &0.into()));
    let named = verdict["violations"][0].as_str().unwrap();
    assert!(named.starts_with("stale read at ") && named.contains(" had been "), "{named}");
    assert_eq!(check(&history), Some(1));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn verify_does_not_pass_an_unreachable_cluster() {
    let mut cluster = Cluster::start(1, &["--engine", "memory"]);
    let directory = tempfile::tempdir().unwrap();
    let history = directory.path().join("history.jsonl");
    let running = start_and_wait(&cluster, "--duration 1h", &history);
    cluster.node_mut("n1").kill();
    // After a second signal, `verify` does not wait for the node to return.
    running.signal(Signal::TERM);
    running.signal(Signal::INT);
    let (code, verdict) = verdict(running);
    assert_eq!((code, &verdict["clean"]), (Some(3), &false.into()), "{verdict:#}");
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use std::time::{Duration, Instant};

    use super::*;

    fn pause() {
        std::thread::sleep(Duration::from_secs(2));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn verify_terminates_if_the_cluster_never_returns() {
        let mut cluster = Cluster::start(3, &["--engine", "memory"]);
        let directory = tempfile::tempdir().unwrap();
        let history = directory.path().join("set");
        let running = start_and_wait(&cluster, "--mode set --duration 4s", &history);
        pause();
        cluster.nodes.iter_mut().for_each(Node::kill);
        let started = Instant::now();
        let (code, verdict) = verdict(running);
        assert_eq!(code, Some(3), "{verdict:#}");
        assert!(started.elapsed() < Duration::from_secs(50), "{:?}", started.elapsed());
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn verify_passes_under_kills_pauses_and_partitions() {
        let network = Network::new();
        let mut cluster = Cluster::behind(&network, 3, &[]);
        let directory = tempfile::tempdir().unwrap();
        for mode in ["register", "set", "counter"] {
            let history = directory.path().join(mode);
            let running =
                start_and_wait(&cluster, &format!("--mode {mode} --duration 16s"), &history);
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
