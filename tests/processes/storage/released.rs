//! What released versions stored is opened by the nodes of today, whole. `tests/released` holds it.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::harness::{Cluster, Node, block_on, client, wait_for};

/// The nodes know each other by these ports.
const FIRST_PORT: u16 = 19_700;

/// The pairs of an export, concurrent values in order. That a value never ends is said now, and was
/// left away.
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

#[test]
fn data_directories_of_commit_632ad12_open_whole() {
    let ports = FIRST_PORT..FIRST_PORT + 23;
    if let Some(taken) = ports.clone().find(|port| TcpListener::bind(("127.0.0.1", *port)).is_err())
    {
        crate::harness::missing(&format!("port {taken}, by which these nodes know each other"));
        return;
    }
    let released = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/released/632ad12"));
    let directory = tempfile::tempdir().unwrap();
    let mut unpack = Command::new("tar");
    unpack.arg("-xzf").arg(released.join("cluster.tar.gz")).arg("-C").arg(directory.path());
    assert!(unpack.status().unwrap().success());
    let node = |number: u16| {
        // Its hints are as old as it is, and count all the same.
        let mut flags = vec!["--hint-age", "36500d"];
        if number > 1 {
            flags.extend(["--seeds", "127.0.0.1:19701"]);
        }
        let mut node = Node::unready(directory.path(), &format!("n{number}"), &flags);
        let port = |offset| format!("127.0.0.1:{}", FIRST_PORT + 10 * (number - 1) + offset);
        (node.client, node.peer, node.http) = (port(0), port(1), port(2));
        node.launch();
        node
    };
    let mut nodes: Vec<Node> = (1..=3).map(node).collect();
    nodes.iter_mut().for_each(Node::wait_until_ready);
    let cluster = Cluster::of_nodes(nodes, directory);
    cluster.wait_until_up(3);
    for n in 1..=50 {
        let key = format!("missed{n}");
        // The hints of an earlier process are counted first, then sent.
        wait_for("n3 has what it missed", || {
            let why = block_on(async { client(&cluster, &["n1"]).why(key.clone()).await }).unwrap();
            let held = why
                .replicas
                .iter()
                .filter(|replica| replica.found && replica.versions == why.replicas[0].versions);
            (held.count() == 3).then_some(())
        });
    }
    for keyspace in ["default", "carts", "sessions"] {
        let stored = std::fs::read_to_string(released.join(format!("{keyspace}.jsonl"))).unwrap();
        for node in ["n1", "n3"] {
            let found = cluster.run(node, &["-k", keyspace, "export", "--format", "jsonl"]);
            assert_eq!(pairs(&found), pairs(&stored), "{keyspace} through {node}");
        }
        cluster.run("n2", &["-k", keyspace, "put", "new", "value", "-w", "all"]);
    }
}
