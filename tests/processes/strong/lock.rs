//! `kvctl lock`: no process of a job is left when its lock passes on.

use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use crate::harness::{
    Cluster, Process, Terminal, assert_success, binary, finish, send_signal, wait_for,
};

/// Leaves an orphan in another session that ignores SIGTERM. Prints its id, and the holder's.
const DAEMON: &str = r#"(setsid sh -c 'trap "" TERM; echo ids $$ $0 .; exec sleep 300' $PPID &)"#;

fn cluster(nodes: usize) -> Cluster {
    let flags = ["--partitions", "16", "--replication", &nodes.to_string()];
    let cluster = Cluster::start(nodes, &flags);
    cluster.run("n1", &["keyspace", "create", "locks", "--mode", "strong"]);
    cluster
}

fn lock(cluster: &Cluster, arguments: &str, script: &str) -> Command {
    let mut command = binary("kvctl");
    command.args(["-e", &cluster.node("n1").client, "-k", "locks", "--timeout", "30s", "lock"]);
    command.args(arguments.split(' ')).args(["--", "sh", "-c", script]).stderr(Stdio::null());
    command
}

struct Ids {
    daemon: u32,
    holder: u32,
}

impl Ids {
    fn parse(output: &str) -> Option<Ids> {
        let ids = output.split_once("ids ")?.1.split_once(" .")?.0.split_once(' ')?;
        Some(Ids { daemon: ids.0.parse().ok()?, holder: ids.1.parse().ok()? })
    }

    fn of(kvctl: &Process) -> Ids {
        Ids::parse(&kvctl.line("ids ")).unwrap()
    }

    fn has_daemon(&self) -> bool {
        Path::new(&format!("/proc/{}", self.daemon)).exists()
    }
}

fn hold(cluster: &Cluster, arguments: &str) -> Process {
    let mut command = lock(cluster, arguments, &format!("{DAEMON}; sleep 300"));
    command.process_group(0);
    Process::start("kvctl lock", command)
}

fn wait_for_renewal(cluster: &Cluster, node: &str) {
    let version = || {
        let output = cluster.kvctl(node, &["-k", "locks", "get", "job", "-o", "json"]);
        let got: Value = serde_json::from_slice(&output.stdout).ok()?;
        got["version"].as_str()?.parse::<u64>().ok()
    };
    let before = wait_for("the lock is read", version);
    wait_for("the lock is renewed", || version().filter(|now| *now > before));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_daemon_keeps_the_lock_and_waiters_name_the_holder() {
    let cluster = cluster(1);
    let command = lock(&cluster, "job --ttl 1h", &format!("{DAEMON}; exit 7"));
    let mut first = Terminal::start(command, 200, 50);
    let ids = wait_for("the daemon starts", || Ids::parse(&first.shown()));
    wait_for("a note", || first.shown().contains("the command has ended").then_some(()));
    first.signal(Signal::TERM);

    let refused = finish(lock(&cluster, "job --wait 0s -o json", "true"));
    let report: Value = serde_json::from_slice(&refused.stdout).unwrap();
    assert!(report["acquired"] == false && report["held_since"].is_u64(), "{report}");
    let held = format!("held by {} since 2", report["holder"].as_str().unwrap());
    let mut waiter = Terminal::start(lock(&cluster, "job", "true"), 200, 50);
    wait_for("the waiter names the holder", || waiter.shown().contains(&held).then_some(()));
    waiter.signal(Signal::TERM);
    assert_eq!(waiter.wait().signal(), Some(Signal::TERM.as_raw()));

    send_signal(ids.daemon, Signal::KILL);
    assert_eq!(first.wait().code(), Some(7));
    assert_success(&finish(lock(&cluster, "job --wait 0s", "true")), "the lock is free");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn killing_either_process_of_kvctl_ends_the_job_before_the_lock() {
    let cluster = cluster(1);
    let first = hold(&cluster, "job --ttl 1h");
    let is_gone = format!("test ! -e /proc/{}", Ids::of(&first).daemon);
    kill_process_group(Pid::from_raw(first.id().cast_signed()).unwrap(), Signal::KILL).unwrap();
    assert_success(&finish(lock(&cluster, "job", &is_gone)), "the next holder is alone");

    let mut second = hold(&cluster, "job --ttl 1h");
    let ids = Ids::of(&second);
    send_signal(ids.holder, Signal::KILL);
    assert_eq!(second.wait().code(), Some(3));
    assert!(!ids.has_daemon());
}

mod acceptance {
    use std::time::{SystemTime, UNIX_EPOCH};

    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn renewals_outlast_a_pause_and_the_endpoint_and_the_job_ends_before_the_expiry() {
        let mut cluster = cluster(3);
        let mut kvctl = hold(&cluster, "job");
        let ids = Ids::of(&kvctl);
        kvctl.signal(Signal::STOP);
        wait_for_renewal(&cluster, "n2");
        send_signal(ids.holder, Signal::STOP);
        kvctl.signal(Signal::CONT);
        cluster.node_mut("n1").process().signal(Signal::STOP);
        wait_for_renewal(&cluster, "n2");
        wait_for_renewal(&cluster, "n2");

        let got = cluster.run("n2", &["-k", "locks", "get", "job", "-o", "json"]);
        cluster.node_mut("n2").kill();
        assert_eq!(kvctl.ended(), None);
        wait_for("the daemon is killed", || (!ids.has_daemon()).then_some(()));
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        let got: Value = serde_json::from_str(&got).unwrap();
        assert!(now_ms < u128::from(got["values"][0]["expires_at"].as_u64().unwrap()), "{got}");
        cluster.node_mut("n1").process().signal(Signal::CONT);
        assert_eq!(kvctl.wait().code(), Some(3));
    }
}
