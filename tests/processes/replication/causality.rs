//! Causal keyspaces, end to end: siblings, causal contexts, deletes while a node is down, and
//! expiry.

use std::time::Duration;

use kvorum_client::{Client, Config, DeleteOptions, Error, GetOptions, Got, Level, PutOptions};
use serde_json::Value;

use crate::harness::{Cluster, Node, SharedCluster, assert_success, kvctl, wait_for};

const CARTS: [&str; 2] = ["-k", "carts"];

static CLUSTER: SharedCluster = SharedCluster::new(cluster);

fn cluster() -> Cluster {
    let cluster = Cluster::start(3, &[]);
    cluster.run("n2", &["keyspace", "create", "carts", "--mode", "causal"]);
    cluster
}

fn carts<'a>(arguments: &[&'a str]) -> Vec<&'a str> {
    [&CARTS, arguments].concat()
}

/// The output of `get -o json` through a node.
fn read(cluster: &Cluster, node: &str, key: &str, flags: &[&str]) -> Value {
    let output = cluster.kvctl(node, &carts(&[&["-o", "json", "get", key][..], flags].concat()));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn values(read: &Value) -> Vec<&str> {
    read["values"]
        .as_array()
        .unwrap()
        .iter()
        .map(|value| value["value"].as_str().unwrap())
        .collect()
}

fn context(read: &Value) -> &str {
    read["context"].as_str().unwrap()
}

/// The replicas in the output of `why -o json`.
fn why(cluster: &Cluster, key: &str) -> Vec<Value> {
    let why: Value =
        serde_json::from_str(&cluster.run("n1", &carts(&["-o", "json", "why", key]))).unwrap();
    assert_eq!(why["mode"], "causal");
    why["replicas"].as_array().unwrap().clone()
}

/// The sorted node names of the actors in a replica's `versions` or `context`.
fn nodes(replica: &Value, part: &str) -> Vec<String> {
    let entries = replica[part].as_array().unwrap().iter();
    let mut nodes: Vec<String> =
        entries.map(|entry| entry["node"].as_str().unwrap().to_owned()).collect();
    nodes.sort_unstable();
    nodes
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn level_one_needs_only_one_replica() {
    let mut cluster = cluster();
    cluster.run("n1", &carts(&["put", "cart", "milk", "-w", "all"]));
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    let import = carts(&["import", "-", "-w", "one"]);
    assert_success(&kvctl(&cluster.node("n1").client, &import, b"other\tbread\n"), "import");
    cluster.run("n1", &carts(&["del", "cart", "-w", "one"]));
    assert_eq!(cluster.kvctl("n1", &carts(&["get", "cart", "-r", "one"])).status.code(), Some(1));
}

/// The example of the Dynamo paper, section 4.4 and figure 3, with n1, n2 and n3 as its Sx, Sy and
/// Sz.
#[test]
fn the_history_of_the_dynamo_paper() {
    let cluster = CLUSTER.get();
    let put = |node: &str, value: &str, context: &str| {
        cluster.run(node, &carts(&["put", "cart", value, "-w", "all", "--context", context]));
    };
    // A client writes D1 and then D2, both handled by Sx.
    cluster.run("n1", &carts(&["put", "cart", "D1", "-w", "all"]));
    let d1 = read(&cluster, "n1", "cart", &[]);
    put("n1", "D2", context(&d1));
    let d2 = read(&cluster, "n1", "cart", &["-r", "all"]);
    assert_eq!(values(&d2), ["D2"], "D2 descends from D1");
    for replica in why(&cluster, "cart") {
        assert_eq!(
            (nodes(&replica, "versions"), nodes(&replica, "context")),
            (vec!["n1".into()], vec!["n1".into()])
        );
    }
    // The same client updates again, handled by Sy: D3. Another one has read D2 and writes D4,
    // handled by Sz.
    put("n2", "D3", context(&d2));
    put("n3", "D4", context(&d2));
    let both = read(&cluster, "n1", "cart", &["-r", "all"]);
    let mut siblings = values(&both);
    siblings.sort_unstable();
    assert_eq!(siblings, ["D3", "D4"], "neither descends from the other; both descend from D2");
    for replica in why(&cluster, "cart") {
        assert_eq!(nodes(&replica, "versions"), ["n2", "n3"]);
        assert_eq!(nodes(&replica, "context"), ["n1", "n2", "n3"]);
    }
    let shown = cluster.kvctl("n1", &carts(&["get", "cart"]));
    let note = String::from_utf8(shown.stderr).unwrap();
    assert_eq!(String::from_utf8(shown.stdout).unwrap().lines().count(), 2);
    assert!(note.contains("2 siblings") && note.contains("--context"), "{note}");
    // A client reads both, reconciles them, and writes D5, handled by Sx.
    put("n1", "D5", context(&both));
    let d5 = read(&cluster, "n3", "cart", &["-r", "all"]);
    assert_eq!(values(&d5), ["D5"]);
    for replica in why(&cluster, "cart") {
        assert_eq!(nodes(&replica, "versions"), ["n1"]);
        assert_eq!(nodes(&replica, "context"), ["n1", "n2", "n3"]);
    }
    let report = cluster.run("n2", &carts(&["why", "cart"]));
    assert!(
        report.starts_with("mode causal, partition ")
            && report.contains("  value")
            && report.contains("replaced"),
        "{report}"
    );
}

fn client(cluster: &Cluster, node: &str, keyspace: &str) -> Client {
    let config = Config::new([cluster.node(node).client.clone()])
        .keyspace(keyspace)
        .timeout(Duration::from_secs(20));
    Client::lazy(config).unwrap()
}

fn in_runtime<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// A replica that missed a delete and a later write must neither resurrect the deleted value nor
/// lose the new one (Riak's "doomstone" problem).
#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn deletes_and_writes_while_a_node_is_down_lose_nothing() {
    let mut cluster = cluster();
    cluster.run("n1", &carts(&["put", "cart", "old", "-w", "all"]));
    let old = read(&cluster, "n1", "cart", &[]);
    cluster.node_mut("n3").kill();
    cluster.run("n1", &carts(&["del", "cart", "--context", context(&old)]));
    let gone = read(&cluster, "n2", "cart", &[]);
    assert_eq!((values(&gone), &gone["found"]), (vec![], &Value::Bool(false)));
    cluster.run("n2", &carts(&["put", "cart", "new", "--context", context(&gone)]));
    cluster.node_mut("n3").restart();
    cluster.wait_until_up(3);
    // n3 still has the old value, so it coordinates this write without having seen the newer
    // versions.
    wait_for("n3 writes to all", || {
        cluster
            .kvctl("n3", &carts(&["put", "cart", "late", "-w", "all"]))
            .status
            .success()
            .then_some(())
    });
    let all = read(&cluster, "n1", "cart", &["-r", "all"]);
    let mut siblings = values(&all);
    siblings.sort_unstable();
    siblings.dedup();
    assert_eq!(
        siblings,
        ["late", "new"],
        "no write may be lost, and the deleted value must stay deleted"
    );
    for node in ["n1", "n2"] {
        assert_eq!(read(&cluster, node, "cart", &["-r", "one"])["found"], true);
    }
    cluster.run("n3", &carts(&["del", "cart", "-w", "all", "--context", context(&all)]));
    assert_eq!(values(&read(&cluster, "n2", "cart", &["-r", "all"])), [""; 0]);
}

#[test]
fn a_foreign_or_corrupt_context_is_rejected() {
    let cluster = CLUSTER.get();
    cluster.run("n1", &["keyspace", "create", "wishes", "--mode", "causal"]);
    for keyspace in ["carts", "wishes", "default"] {
        cluster.run("n1", &["-k", keyspace, "put", "k", "v", "-w", "all"]);
    }
    let seen = read(&cluster, "n1", "k", &[]);
    let seen = context(&seen);
    let flipped = if seen[9..].starts_with('A') { "B" } else { "A" };
    let damaged = format!("{}{flipped}{}", &seen[..9], &seen[10..]);
    let refusals = [
        (vec!["-k", "wishes", "put", "k", "w", "--context", seen], "another keyspace"),
        (vec!["-k", "default", "del", "k", "--context", seen], "another keyspace"),
        (
            vec!["-k", "carts", "put", "other", "w", "--context", seen],
            "belongs to another key or cluster",
        ),
        (vec!["-k", "carts", "put", "k", "w", "--context", &damaged], "corrupt"),
    ];
    for (arguments, words) in refusals {
        let output = cluster.kvctl("n2", &arguments);
        let message = String::from_utf8(output.stderr).unwrap();
        assert_eq!(
            (output.status.code(), message.contains(words)),
            (Some(4), true),
            "{arguments:?}: {message}"
        );
    }
    let other = Cluster::start(1, &[]);
    other.run("n1", &["keyspace", "create", "carts", "--mode", "causal"]);
    let output = other.kvctl("n1", &["-k", "carts", "put", "k", "w", "--context", seen]);
    assert_eq!(output.status.code(), Some(4), "{}", String::from_utf8_lossy(&output.stderr));
    let output = cluster.kvctl("n1", &["-k", "carts", "put", "k", "w", "--context", "no context"]);
    assert_eq!(output.status.code(), Some(2));
    assert_eq!(values(&read(&cluster, "n1", "k", &["-r", "all"])), ["v"]);
}

#[test]
fn expired_values_are_gone_on_every_replica_and_later_ones_inherit_nothing() {
    let cluster = CLUSTER.get();
    cluster.run("n1", &["keyspace", "create", "codes", "--ttl", "1h"]);
    cluster.run("n1", &["-k", "codes", "put", "short", "839201", "-w", "all"]);
    let live = cluster.kvctl("n2", &["-k", "codes", "-o", "json", "get", "short"]);
    cluster.run("n1", &["keyspace", "alter", "codes", "--ttl", "1s"]);
    cluster.run("n1", &["-k", "codes", "put", "short", "839201", "-w", "all"]);
    cluster.run("n1", &["-k", "codes", "put", "kept", "x", "--no-ttl", "-w", "all"]);
    cluster.run("n1", &carts(&["put", "mixed", "short", "--ttl", "1s", "-w", "all"]));
    cluster.run("n1", &carts(&["put", "mixed", "long", "-w", "all"]));
    let live: Value = serde_json::from_slice(&live.stdout).unwrap();
    let left_ms = live["values"][0]["expires_in_ms"].as_u64().unwrap();
    assert!((3_000_000..=3_600_000).contains(&left_ms), "{live}");
    let is_gone = |node: &str| {
        cluster.kvctl(node, &["-k", "codes", "get", "short", "-r", "one"]).status.code() == Some(1)
    };
    for node in ["n1", "n2", "n3"] {
        wait_for("the code expires", || is_gone(node).then_some(()));
        wait_for("one of two values expires", || {
            (values(&read(&cluster, node, "mixed", &["-r", "one"])) == ["long"]).then_some(())
        });
        assert_eq!(cluster.run(node, &["-k", "codes", "get", "kept", "-r", "one"]), "x\n");
    }
    assert_eq!(cluster.run("n3", &["-k", "codes", "scan", "--keys-only"]), "kept\n");
    let report = cluster.run("n3", &["-k", "codes", "why", "short"]);
    assert_eq!(report.matches("expired value").count(), 3, "{report}");
    cluster.run("n2", &["keyspace", "alter", "codes", "--no-ttl"]);
    cluster.run("n2", &["-k", "codes", "put", "short", "again"]);
    let again = cluster.kvctl("n2", &["-k", "codes", "-o", "json", "get", "short"]);
    let again: Value = serde_json::from_slice(&again.stdout).unwrap();
    assert_eq!(
        again["values"][0]["expires_at"],
        Value::Null,
        "a new value must not inherit the previous TTL"
    );
}

#[test]
fn a_delete_removes_only_the_versions_in_its_context() {
    let cluster = CLUSTER.get();
    in_runtime(async {
        let client = client(&cluster, "n1", "carts");
        let absent = client.get("basket").await.unwrap();
        client.put("basket", "unseen").await.unwrap();
        let options = DeleteOptions::new().context(absent.context);
        client.delete_with("basket", &options).await.unwrap();
        assert_eq!(
            client.get("basket").await.unwrap().versions.len(),
            1,
            "a delete with an empty context must remove nothing"
        );
        client.delete("basket").await.unwrap();
        let level = "all".parse::<Level>().unwrap();
        let gone = client.get_with("basket", &GetOptions::new().level(level)).await.unwrap();
        assert_eq!(gone.versions.len(), 0, "a delete without a context must read first");
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn blind_writes_hit_the_sibling_limit_only_in_causal_keyspaces() {
    let cluster = cluster();
    in_runtime(async {
        let causal = client(&cluster, "n1", "carts");
        let lww = client(&cluster, "n1", "default");
        let mut stored = 0;
        let mut refused = 0;
        // Whichever replica coordinates a write, it has all earlier siblings.
        let all = PutOptions::new().level(Level::All);
        for n in 0..200 {
            match causal.put_with("cart", format!("{n}"), &all).await {
                Ok(_) => stored += 1,
                Err(Error::Precondition { message, .. }) => {
                    assert!(
                        message.contains("100 siblings") && message.contains("read the key"),
                        "{message}"
                    );
                    refused += 1;
                }
                Err(error) => panic!("{error}"),
            }
            lww.put("cart", format!("{n}")).await.unwrap();
        }
        assert_eq!((stored, refused), (100, 100));
        assert_eq!(causal.get("cart").await.unwrap().versions.len(), 100);
        let versions = lww.get("cart").await.unwrap().versions;
        assert_eq!((versions.len(), &versions[0].value[..]), (1, &b"199"[..]));
    });
    let refused = cluster.kvctl("n1", &carts(&["put", "cart", "one more"]));
    assert_eq!(refused.status.code(), Some(4), "{}", String::from_utf8_lossy(&refused.stderr));
    let seen = read(&cluster, "n2", "cart", &[]);
    cluster.run("n3", &carts(&["put", "cart", "merged", "--context", context(&seen)]));
    assert_eq!(values(&read(&cluster, "n1", "cart", &[])), ["merged"]);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn writes_with_recent_contexts_cause_no_sibling_explosion() {
    let cluster = cluster();
    in_runtime(async {
        let clients = [client(&cluster, "n1", "carts"), client(&cluster, "n2", "carts")];
        let mut latest: [Option<Got>; 2] = [None, None];
        for round in 0..200 {
            for (who, client) in clients.iter().enumerate() {
                let seen = latest[who].as_ref().map_or_default(|got| got.context.clone());
                client
                    .put_with("cart", format!("{who}-{round}"), &PutOptions::new().context(seen))
                    .await
                    .unwrap();
            }
            // Each client has now replaced the versions that it read before the other one
            // wrote.
            for (who, client) in clients.iter().enumerate() {
                let got = client.get("cart").await.unwrap();
                assert!((1..=2).contains(&got.versions.len()), "{got:?}");
                latest[who] = Some(got);
            }
        }
    });
}
