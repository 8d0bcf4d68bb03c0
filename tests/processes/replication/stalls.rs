//! Writes of stock gRPC clients that wait in a stalled node's sockets until their clients have
//! given up. The client is `stalls.py`, which explains the cases; `late_writes.rs` tests the Rust
//! client.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::Signal;

use crate::clients::python::has_grpc;
use crate::harness::{Cluster, PausedThreads, Process, missing, skip_without_privilege};

const ON_OPEN_CONNECTIONS: &[&str] = &[
    "put/open/deadline",
    "put/open/timeout_ms",
    "put/open/cancel",
    "put/open/never",
    "retry/open/deadline",
    "delete/open/deadline",
    "batch/open/deadline",
    "batch/open/timeout_ms",
    "session/open/timeout_ms",
    "session/open/cancel",
    "newsession/open/deadline",
    "newsession/open/asked_ms",
    "plain/open/timeout_ms",
    "plain/open/cancel",
    "http2/open/deadline",
];
const IN_THE_LISTEN_BACKLOG: &[&str] = &[
    "http2/backlog/deadline",
    "http2/backlog/cancel",
    "plain/backlog/timeout_ms",
    "plain/backlog/asked_ms",
    "plain/backlog/cancel",
];

/// Abandons writes to n1 while it is stalled, and asserts that none overwrites a later write.
/// `stall` returns a guard that resumes the node when dropped.
fn assert_later_writes_survive<G>(
    nodes: usize,
    timeout: &str,
    cases: &[&[&str]],
    stall: impl Fn(&Process) -> Option<G>,
) {
    if !has_grpc() {
        missing("grpcio-tools for python3");
    }
    let cluster = Cluster::start(nodes, &["--engine", "memory"]);
    let mut python = Command::new("python3");
    python
        .args(["-c", include_str!("stalls.py")])
        .args([&cluster.node("n1").client, &cluster.node("n2").client, timeout])
        .args(cases.concat())
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/wire/proto"));
    let mut python = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut stalled, mut verdict) = (None, None);
    for line in BufReader::new(python.stdout.take().unwrap()).lines().map(Result::unwrap) {
        match &*line {
            "stall" => stalled = stall(cluster.node("n1").process.as_ref().unwrap()),
            "resume" => drop(stalled.take()),
            _ => verdict = Some(line.clone()),
        }
        if line == "stall" && stalled.is_none() {
            python.kill().unwrap();
            python.wait().unwrap();
            return skip_without_privilege("trace a process");
        }
        // The script does not wait for a reply to its verdict, so this write may fail.
        let _ = writeln!(python.stdin.as_ref().unwrap());
    }
    python.wait().unwrap();
    assert_eq!(verdict.as_deref(), Some("undone:"));
}

/// A process that is stopped until this is dropped.
struct Stopped {
    process: rustix::process::Pid,
    /// How often it is then stopped again, right after it has resumed.
    relapses: u64,
}

impl Stopped {
    fn new(process: &Process, relapses: u64) -> Self {
        process.signal(Signal::STOP);
        let process = rustix::process::Pid::from_raw(process.id() as i32).unwrap();
        // The signal is sent immediately, but each thread stops only when it is scheduled.
        let stopped = rustix::process::WaitOptions::UNTRACED;
        rustix::process::waitpid(Some(process), stopped).unwrap();
        Self { process, relapses }
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        let signal = |signal| rustix::process::kill_process(self.process, signal).unwrap();
        for relapse in 0..self.relapses {
            signal(Signal::CONT);
            std::thread::sleep(Duration::from_micros(100 * relapse));
            signal(Signal::STOP);
            std::thread::sleep(Duration::from_millis(60));
        }
        signal(Signal::CONT);
    }
}

const ALL: &[&[&str]] = &[ON_OPEN_CONNECTIONS, IN_THE_LISTEN_BACKLOG];

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_paused_node_does_not_apply_abandoned_writes() {
    assert_later_writes_survive(3, "1", ALL, |node| Some(Stopped::new(node, 0)));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_that_is_paused_briefly_and_repeatedly_does_not_apply_abandoned_writes() {
    assert_later_writes_survive(3, "0.15", ALL, |node| Some(Stopped::new(node, 12)));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn stalled_shard_threads_do_not_apply_abandoned_writes() {
    assert_later_writes_survive(3, "0.5", ALL, |node| {
        PausedThreads::named(node.id(), "kvorum-shard")
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn abandoned_writes_that_waited_for_a_stalled_accept_loop_are_not_applied() {
    assert_later_writes_survive(3, "0.5", &[IN_THE_LISTEN_BACKLOG], |node| {
        PausedThreads::main(node.id())
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_paused_node_does_not_forward_abandoned_writes() {
    assert_later_writes_survive(5, "1", ALL, |node| Some(Stopped::new(node, 0)));
}
