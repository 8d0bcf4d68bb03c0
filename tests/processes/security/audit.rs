//! The audit log, rate limits, and the warnings about open access.

mod connection;
#[cfg(feature = "slow")]
mod flood;
#[cfg(feature = "slow")]
mod secrets;

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use kvorum_auth::Token;
use kvorum_wire::v1;
use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{Cluster, Node, Secrets, block_on, finish, wait_for};
use connection::{Connection, TIMEOUT_MS, get, lines, put};

#[test]
fn the_audit_log_records_who_did_what_and_how_it_ended() {
    let secrets = Secrets::new();
    let (log, rotated) = (&secrets.path("audit.log"), &secrets.path("audit.log.1"));
    let mut cluster =
        Cluster::start(1, &[&secrets.node_flags()[..], &["--audit-log", log]].concat());
    let wrong = Token::from_random([1; 32]);
    let token = block_on(act(cluster.node("n1"), wrong.expose()));

    wait_for("the last line is written", || {
        lines(Path::new(log)).into_iter().find(|line| line["action"] == "compact.end")
    });
    std::fs::rename(log, rotated).unwrap();
    cluster.node_mut("n1").process().signal(Signal::HUP);
    let mode = wait_for("the log is reopened", || Path::new(log).metadata().ok()).permissions();
    assert_eq!(mode.mode() & 0o777, 0o600);
    cluster.run("n1", &secrets.as_admin(&["keyspace", "create", "keyed"]));
    assert_eq!(cluster.node_mut("n1").process.take().unwrap().interrupt(), Some(0));

    let mut first = lines(Path::new(rotated));
    first.retain(|line| line["action"] != "user.create" || line["outcome"] == "ok");
    let token_id = token.parse::<Token>().unwrap().id().to_string();
    let expected = [
        &format!("anonymous none user.create shop: write app-*; token {token_id} ok"),
        "anonymous none keyspace.create app-cards ok",
        "anonymous none keyspace.create bad name rejected",
        "anonymous none keyspace.create app-quiet ok",
        "anonymous none security.audit app-c*: on ok",
        "shop token put app-cards ok",
        "shop token get app-cards ok",
        "shop token get app-cards rejected",
        "shop token put app-cards ok",
        "shop token get a\"\nb permission_denied",
        "shop token user.list permission_denied",
        "token get unauthenticated",
        "anonymous none compact ok",
        "anonymous none compact.end ok",
    ];
    assert_eq!(first.iter().map(summary).collect::<Vec<_>>(), expected);
    assert_eq!(first[5]["token_id"], token_id);
    assert_eq!(first[11]["token_id"], wrong.id().to_string());
    for line in &first {
        assert!(line["node"] == "n1" && line["tls"] == false, "{line}");
        assert!(line["address"].as_str().unwrap().starts_with("127.0.0.1:"), "{line}");
        assert!(line["time"].as_str().unwrap().ends_with('Z'), "{line}");
        assert!(!line.to_string().contains("private"), "{line}");
    }
    let second = lines(Path::new(log));
    assert!(second.iter().all(|line| line["tls"] == true), "{second:?}");
    let second: Vec<_> = second.iter().map(summary).collect();
    for expected in ["cluster_key.use keyspace.create ok", "keyspace.create keyed ok"] {
        assert!(second.contains(&format!("cluster-key cluster_key {expected}")), "{second:?}");
    }
}

/// Makes requests of every kind, and returns the token of the user `shop`.
async fn act(node: &Node, wrong_token: &str) -> String {
    let admin = Connection::open(node, None).await;
    let token = admin.create_user("shop", "app-*", [0, 0]).await;
    for (name, is_valid) in [("app-cards", true), ("bad name", false), ("app-quiet", true)] {
        let keyspace = Some(v1::Keyspace { name: name.into(), ..Default::default() });
        let request = v1::CreateKeyspaceRequest { keyspace, timeout_ms: TIMEOUT_MS, force: false };
        assert_eq!(admin.admin().create_keyspace(request).await.is_ok(), is_valid);
    }
    admin.audit("app-c*").await;

    let shop = Connection::open(node, Some(&token)).await;
    for keyspace in ["app-cards", "app-quiet"] {
        shop.kv().put(put(keyspace, "private key", "private value")).await.unwrap();
        shop.kv().get(get(keyspace, "private key")).await.unwrap();
        shop.kv().get(get(keyspace, "")).await.unwrap_err();
    }
    let (keyspace, key, value) = ("app-cards".into(), "k".into(), Some("private value".into()));
    let trace = v1::TraceRequest { keyspace, key, value, timeout_ms: TIMEOUT_MS };
    shop.maintenance().trace(trace).await.unwrap();
    shop.kv().get(get("a\"\nb", "k")).await.unwrap_err();
    shop.security().list_users(v1::ListUsersRequest {}).await.unwrap_err();
    Connection::open(node, Some(wrong_token)).await.kv().get(get("", "k")).await.unwrap_err();
    for reason in [("permission_denied", 2.0), ("unauthenticated", 1.0)] {
        assert_eq!(node.metric_with("kvorum_refused_requests_total", reason.0), Some(reason.1));
    }

    let mut reports =
        admin.maintenance().compact(v1::CompactRequest {}).await.unwrap().into_inner();
    while reports.message().await.unwrap().is_some() {}
    token
}

fn summary(line: &Value) -> String {
    let fields = ["user", "auth", "action", "keyspace", "target", "outcome"];
    fields.iter().filter_map(|field| line[field].as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_node_does_not_start_with_an_audit_log_that_it_cannot_open() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("missing/audit.log").to_str().unwrap().to_owned();
    let output = finish(Node::configured(directory.path(), "n1", &["--audit-log", &log]).command());
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{error}");
    for part in [&format!("cannot open the audit log {log}"), "No such file or directory"] {
        assert!(error.contains(part), "{error}");
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_exposed_node_warns_and_lists_its_open_clients_until_it_is_secured() {
    const WARNING: &str = "n1 listens beyond loopback, on 0.0.0.0:";
    let (secrets, directory) = (Secrets::new(), tempfile::tempdir().unwrap());
    let flags = [&secrets.node_flags()[..], &["--replication", "1"]].concat();
    let mut node = Node::configured(directory.path(), "n1", &flags);
    node.variables.push(("KVORUM_ADVERTISE", node.client.clone()));
    let start_exposed = |node: &mut Node| {
        let loopback = node.client.clone();
        node.client = loopback.replace("127.0.0.1", "0.0.0.0");
        node.restart();
        node.client = loopback;
    };
    start_exposed(&mut node);
    wait_for("the node warns", || node.log().contains(WARNING).then_some(()));
    let mut cluster = Cluster::of_nodes(vec![node], directory);
    let node = cluster.node("n1");
    wait_for("the node is ready", || node.returns_ok("/readyz").then_some(()));

    block_on(async {
        let anonymous = Connection::open(node, None).await;
        let token = anonymous.create_user("shop", "default", [0, 0]).await;
        let clients = async || -> Vec<_> {
            let status = anonymous.security().status(v1::SecurityStatusRequest {}).await.unwrap();
            let summary = |it: v1::InsecureClient| (it.address, it.user, it.anonymous);
            status.into_inner().clients.into_iter().map(summary).collect()
        };
        cluster.run("n1", &["security", "status"]);
        cluster.run("n1", &secrets.as_admin(&["put", "k", "v"]));
        assert_eq!(clients().await, [], "probes, security calls and secure clients do not count");
        assert_eq!(Connection::open(node, Some(&token)).await.flood(1).await, []);
        assert_eq!(clients().await, [("127.0.0.1".into(), "shop".into(), false)]);
        node.http("/metrics");
        assert!(clients().await.contains(&("127.0.0.1".into(), "anonymous".into(), true)));

        let warnings = anonymous.warnings().await;
        for part in [WARNING, "`kvctl security require`"] {
            assert!(warnings.contains(part), "{warnings}");
        }
    });
    assert!(cluster.run("n1", &["status"]).contains("beyond loopback"));
    assert!(!cluster.run("n1", &["health"]).contains("loopback"));

    cluster.run("n1", &secrets.as_admin(&["user", "create", "root", "--admin"]));
    wait_for("security is required", || {
        let output = cluster.kvctl("n1", &secrets.as_admin(&["security", "require", "--force"]));
        output.status.success().then_some(())
    });
    assert!(!cluster.run("n1", &secrets.as_admin(&["status"])).contains("loopback"));
    cluster.node_mut("n1").kill();
    start_exposed(cluster.node_mut("n1"));
    assert!(!cluster.run("n1", &secrets.as_admin(&["status"])).contains("loopback"));
    assert_eq!(cluster.node("n1").log().matches(WARNING).count(), 1, "only the first start warns");
}

#[test]
fn a_node_without_a_log_refuses_to_audit() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("audit.log").display().to_string();
    let mut node = Node::configured(directory.path(), "n1", &["--replication", "1"]);
    node.variables.push(("KVORUM_AUDIT_LOG", log));
    node.restart();
    let mut cluster = Cluster::of_nodes(vec![node], directory);
    let turn = |cluster: &Cluster, switch| cluster.kvctl("n1", &["security", "audit", "a", switch]);
    wait_for("auditing starts", || turn(&cluster, "on").status.success().then_some(()));

    cluster.nodes[0].kill();
    cluster.nodes[0].variables.retain(|(name, _)| *name != "KVORUM_AUDIT_LOG");
    cluster.nodes[0].restart();
    assert!(cluster.run("n1", &["status"]).contains("restart it with --audit-log"));
    wait_for("auditing stops", || turn(&cluster, "off").status.success().then_some(()));
    let refused = turn(&cluster, "on");
    assert_eq!(refused.status.code(), Some(4), "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("n1 has no audit log"));
}
