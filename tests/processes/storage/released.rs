//! The current version opens the data of released commits with nothing lost. `tests/released` holds
//! the data, and its README describes the state in which each cluster was stopped.

#[cfg(feature = "slow")]
mod outdated;
#[cfg(feature = "slow")]
mod settings;
mod with_backups;

use std::collections::BTreeSet;
use std::fs::File;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use flate2::read::GzDecoder;
use kvorum_client::WhyReplica;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Cluster, Node, block_on, client, wait_for};

/// Two tests start the cluster of 2819341, whose ports are fixed. A poisoned lock excludes too.
static PORTS_OF_2819341: Mutex<()> = Mutex::new(());

/// The cluster that a released commit stored.
struct Release {
    /// The name of its folder.
    commit: &'static str,
    nodes: u16,
    /// The client port of n1. The stored cluster state names the nodes by their ports.
    first_port: u16,
    flags: &'static [&'static str],
}

impl Release {
    fn file(&self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(self.commit).join(name)
    }

    fn extract(&self, archive: &str) -> TempDir {
        let directory = tempfile::tempdir().unwrap();
        let archive = GzDecoder::new(File::open(self.file(archive)).unwrap());
        tar::Archive::new(archive).unpack(directory.path()).unwrap();
        directory
    }

    /// The nodes on a copy of their data, not yet started.
    fn unpack(&self) -> Cluster {
        let address =
            |node: u16, offset| format!("127.0.0.1:{}", self.first_port + 10 * node + offset);
        for address in (0..self.nodes).flat_map(|node| [0, 1, 2].map(|n| address(node, n))) {
            wait_for(&format!("{address}, which the stored cluster uses, is free"), || {
                TcpListener::bind(&address).ok()
            });
        }
        let directory = self.extract("cluster.tar.gz");
        let seed = address(0, 1);
        let node = |index: u16| {
            // The stored hints are as old as the release.
            let mut flags = [&["--hint-age", "36500d"], self.flags].concat();
            if index > 0 {
                flags.extend(["--seeds", &seed]);
            }
            let mut node = Node::configured(directory.path(), &format!("n{}", index + 1), &flags);
            [node.client, node.peer, node.http] = [0, 1, 2].map(|offset| address(index, offset));
            node
        };
        let nodes = (0..self.nodes).map(node).collect();
        Cluster::of_nodes(nodes, directory)
    }

    fn assert_exports(&self, cluster: &Cluster, keyspace: &str, nodes: &[&str]) {
        let stored = match File::open(self.file(&format!("{keyspace}.jsonl.gz"))) {
            Ok(file) => std::io::read_to_string(GzDecoder::new(file)),
            Err(_) => std::fs::read_to_string(self.file(&format!("{keyspace}.jsonl"))),
        };
        let stored = pairs(&stored.unwrap());
        for node in nodes {
            let export = ["-k", keyspace, "export", "--format", "jsonl", "--timeout", "60s"];
            let found = pairs(&cluster.run(node, &export));
            let different: Vec<_> = found.symmetric_difference(&stored).collect();
            assert!(different.is_empty(), "{keyspace} through {node} differs in {different:?}");
        }
    }
}

/// The lines of an export, with siblings sorted. Older exports omit `"expires_at": null`.
fn pairs(export: &str) -> BTreeSet<String> {
    let in_order = |line: &str| {
        let mut pair: Value = serde_json::from_str(line).unwrap();
        if let Some(values) = pair.get_mut("values").and_then(Value::as_array_mut) {
            values.sort_by_key(Value::to_string);
        }
        pair.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        pair.to_string()
    };
    export.lines().map(in_order).collect()
}

/// Starts the nodes that are not running, except those named, and waits until they are ready.
fn start_all_but(cluster: &mut Cluster, except: &[&str]) {
    let is_due = |node: &&mut Node| node.process.is_none() && !except.contains(&&*node.name);
    let mut nodes: Vec<&mut Node> = cluster.nodes.iter_mut().filter(is_due).collect();
    nodes.iter_mut().for_each(|node| node.launch());
    nodes.iter_mut().for_each(|node| node.wait_until_ready());
}

/// Waits until each of the keys `{prefix}1` to `{prefix}{keys}` has three replicas that respond and
/// meet a condition.
fn wait_for_replicas(
    cluster: &Cluster,
    prefix: &str,
    keys: usize,
    condition: impl Fn(&[WhyReplica]) -> bool,
) {
    for key in (1..=keys).map(|number| format!("{prefix}{number}")) {
        wait_for(&format!("the replicas of {key} are up to date"), || {
            let why = block_on(async { client(cluster, &["n1"]).admin().why(key.clone()).await })
                .unwrap();
            let responding = why.replicas.iter().filter(|replica| replica.error.is_none());
            (responding.count() == 3 && condition(&why.replicas)).then_some(())
        });
    }
}

fn wait_until_replicas_agree(cluster: &Cluster, prefix: &str, keys: usize) {
    wait_for_replicas(cluster, prefix, keys, |replicas| {
        replicas.iter().all(|replica| replica.found && replica.versions == replicas[0].versions)
    });
}

#[test]
fn data_directories_of_commit_632ad12_open_without_loss() {
    let release = Release { commit: "632ad12", nodes: 3, first_port: 19_700, flags: &[] };
    let mut cluster = release.unpack();
    start_all_but(&mut cluster, &[]);
    cluster.wait_until_up(3);
    wait_until_replicas_agree(&cluster, "missed", 50);
    for keyspace in ["default", "carts", "sessions"] {
        release.assert_exports(&cluster, keyspace, &["n1", "n3"]);
        cluster.run("n2", &["-k", keyspace, "put", "new", "value", "-w", "all"]);
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn data_directories_of_commit_2819341_open_without_loss() {
    let flags = &["--memory", "64MiB"];
    let _ports = PORTS_OF_2819341.lock();
    let release = Release { commit: "2819341", nodes: 5, first_port: 19_800, flags };
    let mut cluster = release.unpack();

    // Without n5, its join cannot finish.
    start_all_but(&mut cluster, &["n5"]);
    assert_ne!(cluster.json("n1", &["status"])["phase"], "stable");

    start_all_but(&mut cluster, &[]);
    cluster.wait_until_up(5);
    let status = wait_for("n5 has joined", || {
        Some(cluster.json("n1", &["status"])).filter(|status| status["phase"] == "stable")
    });
    assert_eq!(status["partitions"], 16);
    let members = status["members"].as_array().unwrap();
    let replicas: Vec<_> = members.iter().map(|member| member["partitions"].clone()).collect();
    assert_eq!(replicas, [10, 10, 9, 10, 9]);
    wait_for("the hints are delivered", || {
        let hints = cluster.json("n1", &["hints"]);
        (hints["hints"] == json!([]) && hints["silent"] == json!([])).then_some(())
    });
    wait_until_replicas_agree(&cluster, "missed", 50);
    // The tombstones are older than the grace period, and a replica that misses the end of a
    // checkpoint purges its own only with a later one. So they need not agree.
    wait_for_replicas(&cluster, "deleted", 50, |replicas| {
        replicas.iter().flat_map(|replica| &replica.versions).all(|version| version.tombstone)
    });
    // Had the stored hints been lost, anti-entropy would have fetched all of these keys.
    let fetched = cluster.node("n3").metric("kvorum_repair_keys_total");
    assert!(fetched < 100.0, "n3 has fetched {fetched} keys");
    for key in (1..=50).map(|number| format!("deleted{number}")) {
        let read = cluster.kvctl("n3", &["get", &key, "-r", "all"]);
        assert_eq!(read.status.code(), Some(1), "{key}: {read:?}");
    }

    let keyspaces = cluster.json("n1", &["keyspace", "list"]);
    let settings = |keyspace: &Value| {
        let fields = ["name", "mode", "replication", "consistency", "min_write", "ttl_ms"];
        Value::from_iter(fields.map(|field| keyspace[field].clone()))
    };
    assert_eq!(
        Value::from_iter(keyspaces["keyspaces"].as_array().unwrap().iter().map(settings)),
        json!([
            ["default", "lww", "3", "default", 1, null],
            ["carts", "causal", "3", "default", 1, null],
            ["sessions", "lww", "3", "default", 2, 315_360_000_000_u64],
            ["accounts", "lww", "3", "strict", 1, null],
        ])
    );
    for keyspace in ["default", "carts", "sessions", "accounts"] {
        release.assert_exports(&cluster, keyspace, &["n1", "n3", "n5"]);
        cluster.run("n2", &["-k", keyspace, "put", "new", "value", "-w", "all", "--retry"]);
    }
    // The dropped keyspace is absent above, and its data does not return with its name.
    cluster.run("n1", &["keyspace", "create", "gone"]);
    assert_eq!(cluster.run("n1", &["-k", "gone", "export", "--format", "jsonl"]), "");
    wait_for("the cluster is healthy", || {
        cluster.kvctl("n1", &["health"]).status.success().then_some(())
    });
}

/// Tests that are too slow for CI.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;
    use crate::replication::gc::wait_until_absent;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_cluster_of_commit_2819341_collects_its_tombstones() {
        let flags = &["--memory", "64MiB", "--gc-grace", "10s"];
        let _ports = PORTS_OF_2819341.lock();
        let release = Release { commit: "2819341", nodes: 5, first_port: 19_800, flags };
        let mut cluster = release.unpack();
        start_all_but(&mut cluster, &[]);
        cluster.wait_until_up(5);
        let deleted = || (1..=50).map(|number| format!("deleted{number}"));
        deleted().for_each(|key| wait_until_absent(&cluster, "default", &key));

        // n3 had the deleted values on disk.
        let node = cluster.node_mut("n3");
        node.kill();
        node.restart();
        cluster.wait_until_up(5);
        cluster.run("n1", &["repair", "--watch"]);
        for key in deleted() {
            let read = cluster.kvctl("n3", &["get", &key, "-r", "all"]);
            assert_eq!(read.status.code(), Some(1), "{key}: {read:?}");
        }
        for keyspace in ["default", "carts", "sessions", "accounts"] {
            release.assert_exports(&cluster, keyspace, &["n1", "n3", "n5"]);
        }
    }
}
