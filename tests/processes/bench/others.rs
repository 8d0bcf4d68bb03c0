//! Benchmarks of other stores, with the same load driver.

use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use super::{report, stderr_of, table};
use crate::harness::{Process, assert_success, binary, finish, free_port, wait_for};

/// Starts a third-party server.
fn start(name: &str, flags: &str, port: u16, directory: &Path) -> Process {
    let mut server = Command::new(name);
    server.args(flags.split_whitespace()).current_dir(directory).stderr(Stdio::null());
    if Command::new(name).arg("--version").output().is_err() {
        crate::harness::missing(name);
    }
    let server = Process::start(name, server);
    wait_for("the server listens", || TcpStream::connect(("127.0.0.1", port)).ok());
    server
}

fn run(kind: &str, port: u16, flags: &str, path: &Path) -> std::process::Output {
    let mut command = binary("kvbench");
    command.args(["run", "--target", kind, "-e", &format!("127.0.0.1:{port}"), "--load"]);
    command.args("--records 100 --value-size 100 --clients 4 --ops 200 --warm-up 0s".split(' '));
    command.args(flags.split(' ')).arg("--report").arg(path);
    finish(command)
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn redis_and_etcd_are_targets_too() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("report.json");
    let [redis, etcd, peer] = [(); 3].map(|()| free_port());
    let redis_flags = format!("--port {redis} --bind 127.0.0.1 --save --appendonly no");
    let etcd_flags = format!(
        "--data-dir etcd --listen-client-urls http://127.0.0.1:{etcd} --advertise-client-urls \
         http://127.0.0.1:{etcd} --listen-peer-urls http://127.0.0.1:{peer} \
         --initial-advertise-peer-urls http://127.0.0.1:{peer} --initial-cluster \
         default=http://127.0.0.1:{peer}"
    );
    for (kind, server, flags, port, workloads) in [
        ("redis", "redis-server", redis_flags, redis, &["a", "d", "incr"][..]),
        ("etcd", "etcd", etcd_flags, etcd, &["a", "e", "cas", "incr"]),
    ] {
        let _server = start(server, &flags, port, directory.path());
        for workload in workloads {
            let output = run(kind, port, &format!("--workload {workload} --timeout 1m"), &path);
            assert_success(&output, (kind, workload));
            assert!(table(&output).contains(&format!("{kind}, workload {workload}: ")));
            let report = report(&path);
            assert_eq!((&report["target"], &report["ops"]), (&kind.into(), &200.into()));
            assert_eq!((&report["errors"], &report["misses"]), (&0.into(), &0.into()));
            assert_eq!(report["conflicts"], 0);
        }
        if kind == "etcd" {
            // Some transactions on a shared record succeed, and others conflict.
            let mut command = binary("kvbench");
            command.args(["run", "--target", kind, "-e", &format!("127.0.0.1:{port}")]);
            command
                .args("--workload cas --records 1 --clients 4 --ops 200 --warm-up 0s".split(' '));
            command.arg("--report").arg(&path);
            assert_success(&finish(command), "cas on one record");
            let conflicts = report(&path)["conflicts"].as_u64().unwrap();
            assert!((1..200).contains(&conflicts), "{conflicts}");

            // Most of these scans exceed gRPC's usual limit of 4 MiB.
            let mut command = binary("kvbench");
            command.args(["run", "--target", kind, "-e", &format!("127.0.0.1:{port}"), "--load"]);
            command.args("--workload e --records 12 --value-size 1MiB --clients 1".split(' '));
            command.args("--ops 6 --warm-up 0s --seed 1 --assert errors<=0%".split(' '));
            command.args(["--key-prefix", "large:"]);
            assert_success(&finish(command), "large scans");
        }
        let output = run(kind, port, "--workload a -w all", &path);
        assert_eq!(output.status.code(), Some(2));
        assert!(
            stderr_of(&output).contains("does not support consistency levels"),
            "{}",
            stderr_of(&output)
        );
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn each_of_several_redis_servers_is_loaded_with_all_records() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("report.json");
    let ports = [(); 2].map(|()| free_port());
    let _servers = ports.map(|port| {
        let flags = format!("--port {port} --bind 127.0.0.1 --save --appendonly no");
        start("redis-server", &flags, port, directory.path())
    });
    let flags = format!("--workload c -e 127.0.0.1:{}", ports[1]);
    assert_success(&run("redis", ports[0], &flags, &path), "run");
    assert_eq!(report(&path)["misses"], 0);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_redis_or_memcached_without_logins_is_measured_and_never_sees_the_token() {
    use std::io::{Read as _, Write as _};

    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("report.json");
    let token = directory.path().join("token");
    std::fs::write(&token, "kvt_secret").unwrap();
    let [redis, memcached] = [(); 2].map(|()| free_port());
    let redis_flags = format!("--port {redis} --bind 127.0.0.1 --save --appendonly no");
    let memcached_flags = format!("-l 127.0.0.1 -p {memcached} -U 0 -t 1 -u nobody");
    for (kind, server, flags, port, question, leak) in [
        ("redis", "redis-server", redis_flags, redis, "INFO commandstats", "cmdstat_auth"),
        ("memcached", "memcached", memcached_flags, memcached, "get login", "kvt_secret"),
    ] {
        let _server = start(server, &flags, port, directory.path());
        for workload in ["a", "incr"] {
            let flags = format!("--workload {workload} --token-file {}", token.display());
            assert_success(&run(kind, port, &flags, &path), (kind, workload));
            let report = report(&path);
            assert_eq!((&report["errors"], &report["misses"]), (&0.into(), &0.into()));
        }
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        write!(stream, "{question}\r\nquit\r\n").unwrap();
        let mut reply = String::new();
        stream.read_to_string(&mut reply).unwrap();
        assert!(!reply.is_empty() && !reply.contains(leak), "{reply}");
    }
}

#[test]
fn an_unreachable_target_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    for kind in ["redis", "etcd", "http", "memcached", "redis-cluster"] {
        let output = run(kind, free_port(), "--workload a", &directory.path().join("report.json"));
        assert_eq!(output.status.code(), Some(3), "{kind}");
        let expected = format!("kvbench: cannot connect to {kind} at 127.0.0.1:");
        assert!(stderr_of(&output).starts_with(&expected), "{}", stderr_of(&output));
    }
}
