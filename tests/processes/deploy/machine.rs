//! A node with few settings, among the users, interfaces and HTTP clients of its machine.

use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::cli::mistakes::{OTHER, assert_node_fails};
use crate::harness::{
    Cluster, Process, assert_success, binaries, finish, skip_without_privilege, wait_for,
};

/// A machine without DNS or routes, which has the address 192.0.2.1 and calls itself `db1`.
const MACHINE: &str = r#"
echo 'hosts: files' >nsswitch.conf
echo '127.0.1.1 db1' >hosts
for file in hosts nsswitch.conf; do mount --bind $file /etc/$file; done
ip link set lo up
ip address add 192.0.2.1/32 dev lo
exec "$@""#;

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_with_only_seeds_needs_a_route_and_then_serves_loopback_too() {
    let temp = tempfile::tempdir().unwrap();
    let namespaces = ["--map-root-user", "--mount", "--net"];
    if !Command::new("unshare").args(namespaces).arg("true").status().unwrap().success() {
        return skip_without_privilege("create a network");
    }
    let kvnode = |action: &str, seeds: &str| {
        let mut command = Command::new("unshare");
        command.current_dir(temp.path()).args(namespaces).args(["sh", "-ec", MACHINE, "sh"]);
        command.arg(binaries().join("kvnode"));
        command.args([action, "--partitions=16", "--log=error", "--open", "--initial-nodes=1"]);
        command.args(["--seeds", seeds]);
        command
    };
    let warns = |seeds| {
        let output = finish(kvnode("config", seeds));
        assert_success(&output, seeds);
        String::from_utf8_lossy(&output.stderr).contains("cannot find the interface")
    };
    for seeds in ["db1:7401,db2:7401", "192.0.2.2:7401"] {
        assert!(warns(seeds), "{seeds}");
        assert_node_fails(kvnode("run", seeds), OTHER, &["2:7401", "--peer-listen"]);
    }
    for seeds in ["db1:7401", "127.0.0.1:7401,db2:7401", "192.0.2.2:7401,192.0.2.1:7401"] {
        assert!(!warns(seeds), "{seeds}");
    }

    let node = Process::start("kvnode", kvnode("run", "192.0.2.1:7401"));
    assert!(node.line("ready ").contains("client=192.0.2.1:7400"));
    for endpoint in ["192.0.2.1:7400", "127.0.0.1:7400"] {
        wait_for(&format!("{endpoint} stores a key"), || {
            let mut command = Command::new("nsenter");
            command.args(["--user", "--net", "--preserve-credentials", "--target"]);
            command.arg(node.id().to_string()).arg(binaries().join("kvctl"));
            xtask::process::hide_contexts(&mut command);
            command.args(["-e", endpoint, "put", "greeting", "hello"]);
            finish(command).status.success().then_some(())
        });
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn other_users_cannot_enter_a_new_data_directory_or_an_old_store() {
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    let mut cluster = Cluster::start(1, &["--partitions", "16"]);
    let node = cluster.node_mut("n1");
    let store = node.data().join("lsm");
    node.kill();
    for directory in [node.data(), &store] {
        assert_eq!(mode(directory), 0o700);
        fs::set_permissions(directory, Permissions::from_mode(0o755)).unwrap();
    }
    node.restart();
    assert_eq!([mode(node.data()), mode(&store)], [0o755, 0o750]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_oversized_http_request_is_told_the_limit() {
    let cluster = Cluster::start(1, &["--partitions", "16"]);
    let get = |query: usize, header: usize| {
        let [query, header] = [query, header].map(|bytes| "x".repeat(bytes));
        let mut stream = TcpStream::connect(&cluster.node("n1").http).unwrap();
        write!(stream, "GET /livez?{query} HTTP/1.0\r\nCookie: {header}\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    };
    assert!(get(30_000, 30_000).ends_with("alive\n"));
    for response in [get(100_000, 1), get(1, 66_000), get(1, 1_000_000)] {
        assert!(response.starts_with("HTTP/1.1 431") && response.contains("64 KiB"), "{response}");
    }
}
