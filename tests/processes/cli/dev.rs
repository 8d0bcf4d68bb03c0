//! `kvnode dev`: a cluster with one command.

use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::harness::{Process, assert_success, base_port, binary, finish, kvctl};

#[test]
fn a_dev_cluster_starts_stops_and_keeps_its_data() {
    let directory = tempfile::tempdir().unwrap();
    let port = base_port(3).to_string();
    let start = || {
        let mut command = binary("kvnode");
        command.args(["dev", "--base-port", &port, "--dir"]).arg(directory.path());
        let process = Process::start("dev", command);
        let endpoints = process.dev_endpoints(3);
        (process, endpoints)
    };

    let (mut process, endpoints) = start();
    assert_success(&kvctl(&endpoints[0], &["health"], b""), "health");
    assert!(kvctl(&endpoints[0], &["put", "k", "v"], b"").status.success());
    process.signal(Signal::INT);
    assert!(process.wait().success());
    for endpoint in &endpoints {
        assert!(std::net::TcpStream::connect(endpoint).is_err(), "a node outlived its parent");
    }

    let (mut process, endpoints) = start();
    let got = kvctl(&endpoints[2], &["get", "k"], b"");
    assert_success(&got, "get");
    assert_eq!(got.stdout, b"v\n");
    // Killing the parent stops its nodes too.
    process.kill();
    crate::harness::wait_for("the nodes have stopped", || {
        endpoints
            .iter()
            .all(|endpoint| std::net::TcpStream::connect(endpoint).is_err())
            .then_some(())
    });
}

#[test]
fn suggested_commands_work_from_the_starting_directory() {
    let directory = tempfile::tempdir().unwrap();
    let port = base_port(1).to_string();
    // As after `cargo run`: the programs are not on the PATH.
    let in_place = |mut command: Command| {
        command.current_dir(directory.path()).env("PATH", "/usr/bin:/bin").stdin(Stdio::null());
        command
    };
    let shell = |line: &str| {
        let mut shell = Command::new("sh");
        shell.args(["-c", line]);
        xtask::process::hide_contexts(&mut shell);
        in_place(shell)
    };
    let mut dev = binary("kvnode");
    dev.args([
        "dev",
        "--nodes",
        "1",
        "--base-port",
        &port,
        "--dir",
        "my data",
        "--engine",
        "memory",
    ]);
    let dev = Process::start("dev", in_place(dev));
    let advice = dev.line("try: ");
    let commands = advice.strip_prefix("try: ").unwrap().split("    (").next().unwrap();
    let followed = finish(shell(commands));
    assert_success(&followed, commands);
    assert!(String::from_utf8(followed.stdout).unwrap().contains("world\n"));

    let children = format!("/proc/{0}/task/{0}/children", dev.id());
    let node = std::fs::read_to_string(children).unwrap().trim().parse().unwrap();
    kill_process(Pid::from_raw(node).unwrap(), Signal::KILL).unwrap();
    let ended = dev.line("n1 has stopped");
    let again = ended.split("to start it again: ").nth(1).unwrap();
    let node = Process::start("n1", shell(&format!("exec {again}")));
    node.line("ready name=n1");
    assert_eq!(node.interrupt(), Some(0));
}

/// The running children of a process.
fn children(process: u32) -> Vec<i32> {
    let children =
        std::fs::read_to_string(format!("/proc/{process}/task/{process}/children")).unwrap();
    children.split_whitespace().map(|child| child.parse().unwrap()).collect()
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_terminated_dev_node_is_reported_with_its_restart_command() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = binary("kvnode");
    command
        .args(["dev", "--nodes", "2", "--base-port", "0", "--engine", "memory", "--dir"])
        .arg(directory.path());
    let process = Process::start("dev", command);
    process.line("cluster ready");
    let nodes = children(process.id());
    assert_eq!(nodes.len(), 2);
    kill_process(Pid::from_raw(nodes[1]).unwrap(), Signal::TERM).unwrap();
    let message = process.line("n2 has stopped");
    assert!(
        message.contains("exit status: 0") && message.contains("kvnode run --config"),
        "{message}"
    );
    assert_eq!(children(process.id()), [nodes[0]]);
    assert_eq!(process.interrupt(), Some(0));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_added_to_a_dev_cluster_survives_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let port = base_port(3).to_string();
    let dev = |more: &[&str]| {
        let mut command = binary("kvnode");
        command.args(["dev", "--dir"]).arg(directory.path()).args(more);
        command
    };
    let refused = finish(dev(&["--add"]));
    assert_eq!(refused.status.code(), Some(5));
    let message = String::from_utf8(refused.stderr).unwrap();
    assert!(
        message.contains("no cluster is running in") && message.contains("kvnode dev"),
        "{message}"
    );

    let mut process = Process::start("dev", dev(&["--nodes", "2", "--base-port", &port]));
    process.line("cluster ready");
    let added = finish(dev(&["--add"]));
    assert_success(&added, "kvnode dev --add");
    assert_eq!(children(process.id()).len(), 3);
    process.signal(Signal::INT);
    assert!(process.wait().success());

    let process = Process::start("dev", dev(&["--base-port", &port]));
    let line = process.line("  n3 ");
    let third = line.split_whitespace().skip_while(|word| *word != "client").nth(1).unwrap();
    process.line("cluster ready");
    let layout = kvctl(third, &["layout", "show"], b"");
    assert!(String::from_utf8(layout.stdout).unwrap().contains("n3"));
    assert_eq!(process.interrupt(), Some(0));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_dev_cluster_survives_manual_restarts_of_its_nodes() {
    let directory = tempfile::tempdir().unwrap();
    let port = base_port(3).to_string();
    let dev = |more: &[&str]| {
        let mut command = binary("kvnode");
        command.args(["dev", "--dir"]).arg(directory.path()).args(more);
        command
    };
    let process = Process::start("dev", dev(&["--nodes", "2", "--base-port", &port]));
    process.line("cluster ready");
    let mut by_hand = Vec::new();
    for (name, child) in ["n1", "n2"].into_iter().zip(children(process.id())) {
        kill_process(Pid::from_raw(child).unwrap(), Signal::TERM).unwrap();
        let message = process.line(&format!("{name} has stopped"));
        let again = message.split("to start it again: ").nth(1).unwrap();
        // People spell the command in their own ways.
        let again = again.replace("--config ", "--config=");
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("exec {again}")]);
        let node = Process::start(name, shell);
        node.line("ready name=");
        by_hand.push(node);
    }
    assert_success(&finish(dev(&["--add"])), "kvnode dev --add");
    assert_eq!(process.interrupt(), Some(0));
}
