//! `kvctl` and `kvbench` with TLS, tokens and rate limits.

#[cfg(feature = "slow")]
mod acceptance;
#[cfg(feature = "slow")]
mod tools;

use std::process::Command;

use serde_json::Value;

use super::commands::{assert_fails, program, stdout};
use crate::harness::{Cluster, Process, Secrets, binary, finish, wait_for};

const ALONE: [&str; 6] = ["--engine", "memory", "--partitions", "16", "--replication", "1"];

/// One node that requires TLS and tokens.
struct Secured {
    cluster: Cluster,
    secrets: Secrets,
}

impl Secured {
    fn start() -> Self {
        let secrets = Secrets::new();
        let flags = [&ALONE[..], &secrets.node_flags(), &["--tls-client-ca", &secrets.ca]].concat();
        let node = Self { cluster: Cluster::start(1, &flags), secrets };
        node.user("root --admin");
        let require = node.secrets.as_admin(&["security", "require", "--force"]);
        wait_for("security can be required", || {
            node.cluster.kvctl("n1", &require).status.success().then_some(())
        });
        node
    }

    /// Creates a user, and returns its token.
    fn user(&self, arguments: &str) -> String {
        let key = &self.secrets.cluster_key;
        let line = format!("user create {arguments} --cluster-key-file {key}");
        stdout(self.command("kvctl", "", &line)).trim_end().to_owned()
    }

    /// A program with TLS and `token` in its environment.
    fn command(&self, name: &str, token: &str, line: &str) -> Command {
        let mut command = program(name, &self.cluster, line);
        command.env("KVORUM_TLS_CA", &self.secrets.ca).env("KVORUM_TOKEN", token);
        command.current_dir(self.cluster.path(""));
        command
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_command_uses_the_credentials_and_exits_with_4_without_them() {
    let node = Secured::start();
    let token = node.user("operator --admin");
    std::fs::write(node.cluster.path("pairs.tsv"), "a\t1\n").unwrap();
    let kvctl = "put k v;get k;scan;count;import pairs.tsv;get k a;export out.tsv;del a;\
        del --prefix z --yes;keyspace create x;keyspace list;keyspace alter x --ttl 1m;\
        keyspace truncate x --yes;keyspace drop x --yes;cluster show;layout show;\
        layout plan replicate 2;layout rate auto;node set n1 --weight 2;status;health;version;ring;\
        trace k v;why k;hints;repair;verify;compact;user list;security status";
    let kvbench = "load --records 200 --value-size 10;verify --duration 500ms --clients 2;\
        run --records 200 --ops 200 --warm-up 0s --own-connections --clients 2 --report run.json";
    for (name, lines) in [("kvctl", kvctl), ("kvbench", kvbench)] {
        for line in lines.split(';') {
            assert_fails(&finish(node.command(name, "", line)), 4, "token");
            stdout(node.command(name, &token, line));
        }
        assert!(!stdout(node.command(name, &token, "--help")).contains(&token));
    }
    let report = std::fs::read_to_string(node.cluster.path("run.json")).unwrap();
    assert!(report.contains("keyspace") && !report.contains("kvt_"), "{report}");

    // Reprinting uses a client of its own. Neither command may retry forever once it is refused.
    let watch = "status --watch --interval 50ms -o json";
    let watching = Process::start("kvctl", node.command("kvctl", &token, watch));
    for _ in 0..3 {
        assert!(watching.line("{").contains("present"));
    }
    for line in [watch, "autoscale --min 1 --max 1 --dry-run"] {
        assert_fails(&finish(node.command("kvctl", "", line)), 4, "token");
    }
}

#[test]
fn a_user_needs_only_the_rights_for_its_data() {
    let node = Secured::start();
    let (token, monitor) = (node.user("shop --write default"), node.user("probe --monitor"));
    let status = stdout(node.command("kvctl", &monitor, "status -o json"));
    let status: Value = serde_json::from_str(&status).unwrap();
    let address = &node.cluster.nodes[0].client;
    let pinned = format!("-e {}@{address} put k v", status["cluster"].as_str().unwrap());
    stdout(node.command("kvctl", &token, &pinned));
    assert_eq!(stdout(node.command("kvctl", &token, "export --format tsv")), "k\tv\n");
    let scans = "run --workload e --records 20 --load --ops 20 --warm-up 0s --clients 2";
    stdout(node.command("kvbench", &token, scans));
    assert_fails(&finish(node.command("kvctl", &token, "status")), 4, "monitor");
    // These two list the members first, which this user may do.
    for line in ["compact", "verify"] {
        assert_fails(&finish(node.command("kvctl", &monitor, line)), 4, "admin");
    }

    // A file saved on Windows, which overrides the variable; and a certificate without a token.
    std::fs::write(node.cluster.path("shop.token"), format!("\u{feff}{token}\r\n")).unwrap();
    assert_eq!(stdout(node.command("kvctl", &monitor, "get k --token-file shop.token")), "v\n");
    let (cert, key) = node.secrets.client_certificate("shop");
    let line = format!("--tls-client-cert {cert} get k --tls-client-key {key}");
    assert_eq!(stdout(node.command("kvctl", "", &line)), "v\n");

    // `--tls` trusts the system's roots, which this variable replaces.
    let with_roots = |roots: &str| {
        let mut command = node.command("kvctl", &token, "--tls get k");
        command.env_remove("KVORUM_TLS_CA").env_remove("SSL_CERT_DIR").env("SSL_CERT_FILE", roots);
        command
    };
    assert_eq!(stdout(with_roots(&node.secrets.ca)), "v\n");
    assert_fails(&finish(with_roots(&Secrets::new().ca)), 3, "--tls-ca");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_without_tls_is_named_as_the_cause() {
    let (cluster, secrets) = (Cluster::start(1, &ALONE), Secrets::new());
    // A command that waited for this timeout would outlast the harness.
    let flags = format!("--timeout 1h --tls-ca {}", secrets.ca);
    for (name, line) in [
        ("kvctl", "put k v"),
        ("kvctl", "count"),
        ("kvctl", "export"),
        ("kvctl", "keyspace create x"),
        ("kvbench", "load --records 1 --value-size 10"),
    ] {
        let output = finish(program(name, &cluster, &format!("{line} {flags}")));
        assert_fails(&output, 3, "does not speak TLS; start the node with --tls-dir");
        assert!(!String::from_utf8_lossy(&output.stderr).contains("is the node running"));
    }

    // 0.0.0.0 leads to this node too, but does not count as loopback.
    let address = cluster.nodes[0].client.replace("127.0.0.1", "0.0.0.0");
    let line = format!("-e {address} --cluster-key-file {} status", secrets.cluster_key);
    assert_fails(&finish(program("kvctl", &cluster, &line)), 2, "without TLS");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn bulk_commands_slow_down_to_a_rate_limit_that_outlasts_their_timeout() {
    let cluster = Cluster::start(1, &ALONE);
    let kvctl = |line: &str| stdout(program("kvctl", &cluster, line));
    let pairs: String = (0..400).map(|number| format!("key{number}\tvalue\n")).collect();
    let file = cluster.path("pairs.tsv").display().to_string();
    std::fs::write(&file, pairs).unwrap();
    kvctl("keyspace create large");
    kvctl(&format!("put -k large a {}", "x".repeat(4000)));
    let limited = |user: &str, limit: &str| {
        let token = kvctl(&format!("user create {user} --write *"));
        kvctl(&format!("user limit {user} {limit}"));
        token
    };
    let command = |token: &str, name: &str, line: &str| {
        let mut command = program(name, &cluster, &format!("{line} --timeout 5s"));
        command.env("KVORUM_TOKEN", token);
        command
    };
    let import = command(&limited("a", "--requests 60"), "kvctl", &format!("import {file}"));
    let load = "load --records 400 --value-size 10 --clients 400";
    let load = command(&limited("b", "--requests 60"), "kvbench", load);
    let reader = limited("c", "--bytes 600");
    std::thread::scope(|threads| {
        threads.spawn(|| stdout(import));
        threads.spawn(|| stdout(load));
        // The read uses up several seconds of the limit, which the export has to wait for.
        stdout(command(&reader, "kvctl", "get -k large a"));
        assert_eq!(stdout(command(&reader, "kvctl", "export -k large --format tsv")).len(), 4003);
    });
    assert_eq!(kvctl("count"), "800\n");
}

#[test]
fn without_tls_a_token_leaves_loopback_only_on_request() {
    let cluster = Cluster::start(1, &ALONE);
    let token = stdout(program("kvctl", &cluster, "user create root --admin"));
    // This address reaches the node on this machine, but is not a loopback address.
    let remote = cluster.node("n1").client.replace("127.0.0.1", "0.0.0.0");
    let command = |name: &str, line: &str| {
        let mut command = binary(name);
        command.args(line.split(' ')).args(["-e", &remote, "--timeout", "40s"]);
        command.env("KVORUM_TOKEN", token.trim());
        command
    };
    for (name, line) in [("kvctl", "whoami"), ("kvbench", "load --records 1 --value-size 100")] {
        assert_fails(&finish(command(name, line)), 2, "--token-without-tls");
        stdout(command(name, &format!("{line} --token-without-tls")));
    }
    let mut whoami = command("kvctl", "whoami");
    whoami.env("KVORUM_TOKEN_WITHOUT_TLS", "true");
    assert!(stdout(whoami).contains("root"));
}
