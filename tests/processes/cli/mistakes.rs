//! Common mistakes. Each yields the documented exit code, and one line that says what failed, on
//! what, and what to do.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::net::TcpSocket;

use crate::harness::{Cluster, SmallDisk, binary, finish, kvctl, skip_without_privilege};

pub(crate) const USAGE: i32 = 2;
const UNAVAILABLE: i32 = 3;
pub(crate) const OTHER: i32 = 5;

/// `kvnode run` on free ports, with the memory engine unless `flags` specify another.
pub(crate) fn node(data_dir: &Path, flags: &[&str]) -> Command {
    let mut command = binary("kvnode");
    command.args(["run", "--name", "n1"]);
    for (flag, default) in [
        ("--listen", "127.0.0.1:0"),
        ("--peer-listen", "127.0.0.1:0"),
        ("--http-listen", "127.0.0.1:0"),
        ("--engine", "memory"),
    ] {
        if !flags.contains(&flag) {
            command.args([flag, default]);
        }
    }
    command.arg("--data-dir").arg(data_dir).args(flags);
    command
}

/// Asserts that a node exits with this code, and that its log ends with one error line that
/// contains all `words`.
pub(crate) fn assert_node_fails(command: Command, exit: i32, words: &[&str]) {
    let described = format!("{command:?}");
    let Output { status, stdout, stderr } = finish(command);
    let printed = String::from_utf8(stderr).unwrap();
    assert_eq!(status.code(), Some(exit), "{described}: {printed}");
    assert!(stdout.is_empty(), "{described}: the node printed its ready line");
    let last = printed.lines().last().unwrap_or_default();
    let why = last
        .strip_prefix("kvnode: ")
        .unwrap_or_else(|| panic!("{described}: the last line is not an error: {printed}"));
    assert_eq!(printed.lines().filter(|line| line.starts_with("kvnode: ")).count(), 1, "{printed}");
    assert!(!printed.contains("panicked"), "{printed}");
    for word in words {
        assert!(why.contains(word), "{described}: {word:?} not found in: {why}");
    }
    println!("{why}");
}

/// Asserts that `kvctl` exited with this code and printed one error line that contains all `words`.
fn assert_kvctl_fails(output: &Output, exit: i32, words: &[&str]) {
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(exit), "{printed}");
    assert!(output.stdout.is_empty(), "{}", String::from_utf8_lossy(&output.stdout));
    assert_eq!(printed.trim_end().lines().count(), 1, "{printed}");
    assert!(printed.starts_with("kvctl: "), "{printed}");
    for word in words {
        assert!(printed.contains(word), "{word:?} not found in: {printed}");
    }
    println!("{}", printed.trim_end());
}

/// Runs a request that must end without waiting for its timeout.
fn without_timeout(endpoints: &str, request: &[&str]) -> Output {
    let mut command = binary("kvctl");
    command.args(["-e", endpoints, "--timeout", "1h"]).args(request);
    finish(command)
}

const REQUESTS: [&[&str]; 4] = [&["get", "k"], &["put", "k", "v"], &["del", "k"], &["status"]];

#[test]
fn kvctl_on_a_wrong_port_names_the_right_one() {
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    let node = cluster.node("n1");
    for (port, name) in [(&node.peer, "the peer port of n1"), (&node.http, "the HTTP port of n1")] {
        for request in REQUESTS {
            let output = without_timeout(port, request);
            let exit = if request == ["status"] { OTHER } else { UNAVAILABLE };
            assert_kvctl_fails(
                &output,
                exit,
                &[port, name, &format!("clients use {}", node.client)],
            );
        }
    }
}

#[test]
fn kvctl_on_a_dead_port_fails_fast_and_names_every_endpoint() {
    // A socket that is only bound refuses connections, and keeps others from taking its port.
    let sockets = [(); 2].map(|()| TcpSocket::new_v4().unwrap());
    let [first, second] = sockets.each_ref().map(|socket| {
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        socket.local_addr().unwrap().to_string()
    });
    for request in REQUESTS {
        let output = without_timeout(&format!("{first},{second}"), request);
        assert_kvctl_fails(&output, UNAVAILABLE, &[&first, &second, "is the node running?"]);
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn kvctl_times_out_on_a_hung_node() {
    assert_times_out_on_a_hung_node(Duration::MAX);
}

fn assert_times_out_on_a_hung_node(bound: Duration) {
    let mut cluster = Cluster::start(1, &["--engine", "memory"]);
    let endpoint = cluster.node("n1").client.clone();
    cluster.node_mut("n1").process().signal(Signal::STOP);
    for request in REQUESTS {
        let start = Instant::now();
        let output = kvctl(&endpoint, &[request, &["--timeout", "700ms"]].concat(), b"");
        let when = if request == ["status"] { "within 0.7 s" } else { "" };
        assert_kvctl_fails(&output, UNAVAILABLE, &[&endpoint, "did not respond", when]);
        assert!(start.elapsed() < bound, "{request:?} took {:?}", start.elapsed());
    }
    cluster.node_mut("n1").process().signal(Signal::CONT);
    cluster.run("n1", &["put", "k", "v"]);
}

#[test]
fn kvctl_rejects_bad_arguments_before_connecting() {
    for (arguments, word) in [
        (&["get", "k", "--colour"][..], "--colour"),
        (&["get"], "KEY"),
        (&["fetch", "k"], "fetch"),
        (&["get", "k", "-r", "most"], "most"),
        (&["get", "k", "-r", "0"], "0"),
        (&["put", "k", "v", "-w", "65"], "65"),
        (&["put", "k", "v", "--ttl", "soon"], "soon"),
        (&["status", "--timeout", "5"], "5"),
        (&["status", "-o", "xml"], "xml"),
    ] {
        assert_kvctl_fails(&kvctl("127.0.0.1:1", arguments, b""), USAGE, &[word]);
    }
    for endpoint in ["7400", "", "a b:1", "127.0.0.1:70000"] {
        assert_kvctl_fails(&kvctl(endpoint, &["status"], b""), USAGE, &["HOST:PORT"]);
    }
}

#[test]
fn kvnode_rejects_invalid_settings() {
    let temp = tempfile::tempdir().unwrap();
    let data = temp.path().join("data");
    let file = temp.path().join("node.toml");
    let mut frob = binary("kvnode");
    frob.arg("frob");
    assert_node_fails(frob, USAGE, &["frob"]);
    assert_node_fails(node(&data, &["--colour", "red"]), USAGE, &["--colour"]);
    assert_node_fails(node(&data, &["--listen", "7400"]), USAGE, &["listen", "7400", "HOST:PORT"]);
    assert_node_fails(node(&data, &["--engine", "rocks"]), USAGE, &["engine", "rocks", "memory"]);
    assert_node_fails(node(&data, &["--max-pair", "2MiB"]), USAGE, &["max-pair", "2MiB", "1MiB"]);
    assert_node_fails(
        node(&data, &["--partitions", "100"]),
        USAGE,
        &["partitions", "power of two"],
    );
    for (setting, values, allowed) in [
        ("verify-rate", ["fast", "100", "-1"], "at least 1KiB"),
        ("verify-interval", ["weekly", "0s", "366d"], "from 1s to 365d"),
    ] {
        for value in values {
            let flag = format!("--{setting}={value}");
            assert_node_fails(node(&data, &[&flag]), USAGE, &[setting, value, allowed]);
        }
    }

    let mut variable = node(&data, &[]);
    variable.env("KVORUM_WEIGHT", "heavy");
    assert_node_fails(variable, USAGE, &["KVORUM_WEIGHT", "heavy"]);

    let config = file.to_str().unwrap();
    assert_node_fails(node(&data, &["--config", config]), USAGE, &["node.toml"]);
    for (text, words) in [
        ("weight = 1\nlissten = '127.0.0.1:1'\n", &["node.toml:2", "lissten"][..]),
        ("weight = 'heavy'\n", &["node.toml:1", "weight"]),
        ("durability = 'sometimes'\n", &["node.toml", "durability", "sometimes", "always"]),
        ("this is not toml", &["node.toml:1"]),
    ] {
        std::fs::write(&file, text).unwrap();
        assert_node_fails(node(&data, &["--config", config]), USAGE, words);
    }
    assert!(!data.exists(), "a misconfigured node must not create its data directory");
}

#[test]
fn an_unusable_data_directory_is_rejected() {
    let temp = tempfile::tempdir().unwrap();
    // A file where the directory should be; permissions would not stop root.
    let file = temp.path().join("a-file");
    std::fs::write(&file, "x").unwrap();
    assert_node_fails(node(&file, &[]), OTHER, &["a-file", "check the path"]);
    assert_node_fails(node(&file.join("below"), &[]), OTHER, &["a-file/below", "check the path"]);

    let foreign = temp.path().join("thesis");
    std::fs::create_dir(&foreign).unwrap();
    std::fs::write(foreign.join("thesis.tex"), "x").unwrap();
    assert_node_fails(node(&foreign, &[]), OTHER, &["thesis", "no Kvorum data", "--data-dir"]);
    assert_eq!(std::fs::read_dir(&foreign).unwrap().count(), 1, "the directory must be unchanged");

    let store = temp.path().join("another-store");
    std::fs::create_dir(&store).unwrap();
    ["LOCK", "CURRENT"].iter().for_each(|name| std::fs::write(store.join(name), "").unwrap());
    assert_node_fails(
        node(&store, &[]),
        OTHER,
        &["another-store", "no Kvorum data", "`CURRENT`", "--data-dir"],
    );
    assert_eq!(std::fs::read_dir(&store).unwrap().count(), 2, "the directory must be unchanged");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_starts_and_restarts_in_the_root_of_a_new_volume() {
    let volume = tempfile::tempdir().unwrap();
    ["lost+found", ".snapshot"]
        .iter()
        .for_each(|name| std::fs::create_dir(volume.path().join(name)).unwrap());
    for _ in 0..2 {
        let process = crate::harness::Process::start("n1", node(volume.path(), &[]));
        process.line("ready ");
        assert_eq!(process.interrupt(), Some(0));
    }
}

#[test]
fn a_port_in_use_is_named_with_its_flag() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    for flag in ["--listen", "--peer-listen", "--http-listen"] {
        let temp = tempfile::tempdir().unwrap();
        assert_node_fails(
            node(temp.path(), &[flag, &address]),
            OTHER,
            &[&address, flag, "the process that is using it"],
        );
    }
}

#[test]
fn a_second_process_cannot_use_a_locked_data_directory() {
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    assert_node_fails(
        node(&cluster.path("n1"), &[]),
        OTHER,
        &["in use by another kvnode", "--data-dir"],
    );
    cluster.run("n1", &["put", "k", "v"]);
}

/// The data directory of a node that has run and stopped.
fn used_directory() -> (Cluster, PathBuf) {
    let mut cluster = Cluster::start(1, &["--engine", "memory"]);
    cluster.run("n1", &["put", "k", "v"]);
    cluster.node_mut("n1").process().signal(Signal::TERM);
    assert!(cluster.node_mut("n1").process().wait().success());
    let path = cluster.path("n1");
    (cluster, path)
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn corrupt_files_in_a_data_directory_are_named() {
    let (_cluster, directory) = used_directory();
    for name in ["identity.toml", "cluster.state", "clock.ceiling"] {
        let path = directory.join(name);
        let whole = std::fs::read(&path).unwrap();
        let middle = whole.len() / 2;
        let flipped: Vec<u8> = whole
            .iter()
            .enumerate()
            .map(|(at, byte)| if at == middle { byte ^ 0x80 } else { *byte })
            .collect();
        for damaged in [&whole[..middle], b"", &flipped, &[0xff; 100]] {
            std::fs::write(&path, damaged).unwrap();
            assert_node_fails(node(&directory, &[]), OTHER, &[name, "corrupt", "restore it"]);
        }
        std::fs::write(&path, &whole).unwrap();
    }
    // With the original files the node starts, so the failed starts changed nothing.
    let start = crate::harness::Process::start("n1", node(&directory, &[]));
    start.line("ready ");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_directory_of_another_engine_is_rejected() {
    let (_cluster, directory) = used_directory();
    assert_node_fails(
        node(&directory, &["--engine", "sled"]),
        OTHER,
        &["--engine memory", "--data-dir"],
    );
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_full_disk_is_reported_at_startup() {
    for left in [0, 4] {
        let temp = tempfile::tempdir().unwrap();
        let Some(disk) = SmallDisk::mount(temp.path(), 512) else {
            skip_without_privilege("mount a file system");
            return;
        };
        disk.fill(left);
        for engine in ["lsm", "sled"] {
            let directory = temp.path().join(engine);
            let path = directory.to_str().unwrap();
            assert_node_fails(
                node(&directory, &["--engine", engine]),
                OTHER,
                &[path, "No space left", "check"],
            );
            // Free any space that the failed start used.
            let _ = std::fs::remove_dir_all(&directory);
        }
        drop(disk);
    }
}

/// Time bounds, which need an idle machine.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn kvctl_gives_up_at_the_given_timeout() {
        // Below the default timeout, and that for connecting.
        assert_times_out_on_a_hung_node(Duration::from_millis(1900));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn kvctl_reports_a_wrong_or_dead_port_within_seconds() {
        crate::harness::binaries();
        let start = Instant::now();
        kvctl_on_a_wrong_port_names_the_right_one();
        kvctl_on_a_dead_port_fails_fast_and_names_every_endpoint();
        assert!(start.elapsed() < Duration::from_secs(15), "{:?}", start.elapsed());
    }
}
