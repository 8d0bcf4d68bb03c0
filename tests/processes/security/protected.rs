//! Protected mode. Each node with a port beyond loopback has a network namespace of its own, in
//! which a connection to 192.0.2.1 also comes from that address, as if from another machine.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::cli::mistakes::{USAGE, assert_node_fails};
use crate::harness::{
    Node, Process, Secrets, assert_success, binaries, finish, kvctl, skip_without_privilege,
    wait_for,
};

const NAMESPACES: [&str; 2] = ["--map-root-user", "--net"];
const NETWORK: &str = r#"ip link set lo up; ip address add 192.0.2.1/32 dev lo; exec "$@""#;
const FAR: &str = "192.0.2.1";
const NEAR: &str = "127.0.0.1";
const CLIENT_PORTS: &str = "--listen=0.0.0.0:7400 --advertise=127.0.0.1:7400 \
    --http-listen=0.0.0.0:7402 --redis-listen=0.0.0.0:6379 --redis-sentinel-listen=0.0.0.0:26379 \
    --redis-cluster-listen=0.0.0.0:7000 --memcached-listen=0.0.0.0:11211";
/// A request for each of those ports, and a part of the response to a client that is served.
const REQUESTS: [(u16, &str, &str); 7] = [
    (7400, "GET /v1/kv/default/card HTTP/1.0\r\nHost: localhost\r\n\r\n", "4111"),
    (7402, "GET /metrics HTTP/1.0\r\n\r\n", "200 OK"),
    (7402, "GET /api/cluster HTTP/1.0\r\nHost: localhost\r\n\r\n", "200 OK"),
    (6379, "PING\r\nQUIT\r\n", "+PONG"),
    (26379, "PING\r\nQUIT\r\n", "+PONG"),
    (7000, "PING\r\nQUIT\r\n", "+PONG"),
    (11211, "get card\r\nquit\r\n", "END"),
];

fn can_create_networks() -> bool {
    let is_allowed =
        Command::new("unshare").args(NAMESPACES).arg("true").status().unwrap().success();
    if !is_allowed {
        skip_without_privilege("create a network");
    }
    is_allowed
}

fn kvnode(data: &Path, flags: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(NAMESPACES).args(["sh", "-ec", NETWORK, "sh"]).arg(binaries().join("kvnode"));
    command.args(["run", "--name=n1", "--partitions=4", "--memory=128MiB", "--log=error"]);
    command.arg("--data-dir").arg(data).args(flags.split_whitespace());
    command
}

/// A running node, and the clients in its network.
struct Machine(Process);

impl Machine {
    fn start(data: &Path, flags: &str) -> Self {
        let node = Process::start("kvnode", kvnode(data, flags));
        node.line("ready ");
        Self(node)
    }

    fn enter(&self) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--user", "--net", "--preserve-credentials", "--target"]);
        command.arg(self.0.id().to_string());
        xtask::process::hide_contexts(&mut command);
        command
    }

    fn kvctl(&self, host: &str, line: &str) -> Output {
        let mut command = self.enter();
        command.arg(binaries().join("kvctl")).args(["-e", host]).args(line.split(' '));
        finish(command)
    }

    fn put_card(&self) {
        wait_for("a write", || self.kvctl(NEAR, "put card 4111").status.success().then_some(()));
    }

    fn send(&self, host: &str, port: u16, request: &str) -> String {
        let script = r#"exec 3<>"/dev/tcp/$0/$1"; printf %s "$2" >&3; cat <&3"#;
        let mut command = self.enter();
        command.args(["bash", "-c", script, host, &port.to_string(), request]);
        String::from_utf8_lossy(&finish(command).stdout).into_owned()
    }

    fn assert_serves(&self, host: &str) {
        assert_success(&self.kvctl(host, "get card"), host);
        for (port, request, served) in REQUESTS {
            let response = self.send(host, port, request);
            assert!(response.contains(served), "{host}:{port}: {response}");
        }
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_port_refuses_other_machines_without_a_credential_unless_the_node_is_open() {
    if !can_create_networks() {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let flags = format!("{CLIENT_PORTS} --replication=1");
    let protected = Machine::start(data.path(), &flags);
    protected.put_card();
    protected.assert_serves(NEAR);
    for (port, request, served) in REQUESTS {
        let response = protected.send(FAR, port, request);
        let is_refused = response.contains("protected mode") && response.contains("--open");
        assert!(is_refused && !response.contains(served), "{port}: {response}");
    }
    for line in ["get card", "status", "user create visitor --admin"] {
        let output = protected.kvctl(FAR, line);
        assert_eq!(output.status.code(), Some(4), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("protected mode"), "{output:?}");
    }
    for probe in ["/livez", "/readyz"] {
        let response = protected.send(FAR, 7402, &format!("GET {probe} HTTP/1.0\r\n\r\n"));
        assert!(response.contains("200 OK"), "{response}");
    }
    assert_eq!(protected.0.interrupt(), Some(0));

    let open = Machine::start(data.path(), &format!("{flags} --open"));
    open.put_card();
    open.assert_serves(FAR);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_peer_port_beyond_loopback_needs_a_key_and_consent_to_bootstrap_alone() {
    if !can_create_networks() {
        return;
    }
    let secrets = Secrets::new();
    let data = PathBuf::from(secrets.path("data"));
    let keyless = kvnode(&data, "--peer-listen=192.0.2.1:7401");
    assert_node_fails(keyless, USAGE, &["192.0.2.1:7401", "--cluster-key-file", "--open"]);
    assert!(!data.exists());

    let flags = format!("--peer-listen=192.0.2.1:7401 --cluster-key-file={}", secrets.cluster_key);
    let waiting = Machine::start(&data, &flags);
    let response = waiting.send(NEAR, 7402, "GET /readyz HTTP/1.0\r\n\r\n");
    assert!(response.contains("503"), "{response}");
    let output = waiting.kvctl(NEAR, "put card 4111 --timeout 1s");
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert_eq!(waiting.0.interrupt(), Some(0));

    Machine::start(&data, &format!("{flags} --initial-nodes=1")).put_card();
    let other = PathBuf::from(secrets.path("other"));
    Machine::start(&other, &format!("{flags} --replication=1")).put_card();
}

fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(contents(&path));
        } else {
            files.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    files
}

/// A stopped node whose cluster uses the peer protocol of 0.3.0.
fn earlier_release(directory: &Path, flags: &[&str], credentials: &[&str]) -> Node {
    let flags = [&["--partitions", "4", "--replication", "1"], flags].concat();
    let mut node = Node::configured(directory, "n1", &flags);
    node.variables.push(("KVORUM_TEST_PEER_PROTOCOLS", "15-15".to_owned()));
    node.restart();
    // A real cluster of that release has switched protocols, so its state is not the first.
    let create = [credentials, &["keyspace", "create", "cards"]].concat();
    wait_for("a keyspace", || kvctl(&node.client, &create, b"").status.success().then_some(()));
    node.stop();
    node
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_upgrade_that_would_close_a_port_stops_before_it_changes_the_directory() {
    if !can_create_networks() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let node = earlier_release(directory.path(), &[], &[]);
    let before = contents(node.data());
    for port in ["--listen", "--http-listen", "--redis-listen", "--memcached-listen"] {
        let upgraded = kvnode(node.data(), &format!("{port} 192.0.2.1:9000"));
        assert_node_fails(upgraded, USAGE, &[&format!("{port} 192.0.2.1:9000"), "--open"]);
    }
    let secrets = Secrets::new();
    let key = format!("--cluster-key-file={}", secrets.cluster_key);
    for flags in ["", &key] {
        let upgraded = kvnode(node.data(), &format!("--peer-listen=192.0.2.1:7401 {flags}"));
        assert_node_fails(upgraded, USAGE, &["192.0.2.1:7401", "--open"]);
    }
    assert!(contents(node.data()) == before, "the directory has changed");

    let open = Machine::start(node.data(), &format!("{CLIENT_PORTS} --open"));
    open.put_card();
    assert_success(&open.kvctl(FAR, "get card"), "get");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_secured_cluster_is_upgraded_with_its_settings_unchanged() {
    if !can_create_networks() {
        return;
    }
    let secrets = Secrets::new();
    let directory = tempfile::tempdir().unwrap();
    let node =
        earlier_release(directory.path(), &secrets.closed_node_flags(), &secrets.as_admin(&[]));
    let secured = secrets.closed_node_flags().join(" ");
    let flags = format!("{CLIENT_PORTS} --peer-listen=192.0.2.1:7401 {secured}");
    let upgraded = Machine::start(node.data(), &flags);
    let put = secrets.as_admin(&["put", "card", "4111"]).join(" ");
    wait_for("a write", || upgraded.kvctl(NEAR, &put).status.success().then_some(()));
}
