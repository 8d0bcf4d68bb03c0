//! Creating, altering and dropping keyspaces through any node. Changes need a majority of voters,
//! reach all nodes and survive SIGKILL.

use std::process::Output;

use serde_json::Value;

use crate::harness::{Cluster, assert_success, kvctl, wait_for};

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

/// The JSON output of `kvctl keyspace`.
fn keyspace(cluster: &Cluster, node: &str, arguments: &[&str]) -> Value {
    json(&cluster.run(node, &[&["-o", "json", "keyspace"], arguments].concat()))
}

/// The keyspaces as a node lists them.
fn listed(cluster: &Cluster, node: &str) -> Value {
    keyspace(cluster, node, &["list"])
}

fn names(cluster: &Cluster, node: &str) -> Vec<String> {
    let list = listed(cluster, node);
    let keyspaces = list["keyspaces"].as_array().unwrap();
    keyspaces.iter().map(|keyspace| keyspace["name"].as_str().unwrap().to_owned()).collect()
}

fn refused(output: &Output, code: i32, words: &str) {
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{message}");
    assert!(message.contains(words) && message.trim_end().lines().count() == 1, "{message}");
}

#[test]
fn keyspace_changes_need_any_majority_of_voters() {
    let mut cluster = Cluster::start(3, &["--partitions", "16"]);
    cluster.run("n2", &["keyspace", "create", "carts"]);
    cluster.node_mut("n1").kill();
    cluster.run("n2", &["keyspace", "create", "later"]);
    cluster.run("n3", &["keyspace", "alter", "carts", "--ttl", "5m"]);
    cluster.run("n2", &["keyspace", "drop", "later", "--yes"]);
    cluster.run("n3", &["-k", "carts", "put", "ada", "milk"]);
    assert_eq!(cluster.run("n2", &["-k", "carts", "get", "ada"]), "milk\n");

    cluster.node_mut("n2").kill();
    wait_for("n3 sees that n2 is down", || {
        let states = cluster.states("n3")?;
        states.iter().all(|(name, state)| name == "n3" || state != "up").then_some(())
    });
    for change in
        [&["create", "never"][..], &["alter", "carts", "--no-ttl"], &["drop", "carts", "--yes"]]
    {
        let output = cluster.kvctl("n3", &[&["keyspace"], change].concat());
        refused(&output, 3, "2 of 3 voters must agree, and n1 and n2 are not up");
    }
    assert_eq!(cluster.run("n3", &["-k", "carts", "get", "ada", "-r", "one"]), "milk\n");

    for name in ["n1", "n2"] {
        cluster.node_mut(name).restart();
    }
    cluster.wait_until_up(3);
    cluster.run("n1", &["keyspace", "create", "last"]);
    for node in ["n1", "n2", "n3"] {
        wait_for("the node has all changes", || {
            (names(&cluster, node) == ["default", "carts", "last"]).then_some(())
        });
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn concurrent_creations_yield_one_keyspace() {
    let cluster = Cluster::start(3, &[]);
    let [n2, n3] = ["n2", "n3"].map(|name| cluster.node(name).client.as_str());
    let create = |endpoint, arguments: &[&str]| {
        kvctl(endpoint, &[&["-o", "json", "keyspace", "create"], arguments].concat(), b"")
    };
    let both = |first: &[&str], second: &[&str]| {
        std::thread::scope(|scope| {
            let first = scope.spawn(|| create(n2, first));
            let second = create(n3, second);
            [first.join().unwrap(), second]
        })
    };
    for round in 0..5 {
        let same = format!("same-{round}");
        let [first, second] = both(&[&same], &[&same]);
        assert_success(&first, &same);
        assert_success(&second, &same);
        assert_eq!(first.stdout, second.stdout);

        let other = format!("other-{round}");
        let outputs = both(&[&other, "--mode", "causal"], &[&other, "--mode", "lww"]);
        let won = outputs
            .iter()
            .position(|output| output.status.success())
            .expect("one creation should succeed");
        refused(
            &outputs[1 - won],
            4,
            &format!("keyspace `{other}` already exists with different settings"),
        );
        let made = keyspace(&cluster, "n1", &["show", &other]);
        assert_eq!(made["mode"], ["causal", "lww"][won]);
    }
    let list = listed(&cluster, "n1");
    assert_eq!(list["keyspaces"].as_array().unwrap().len(), 11);
    assert!(list["version"].as_u64().unwrap() > 10, "each change must raise the version");
}

#[test]
fn invalid_keyspace_changes_are_rejected_with_the_reason() {
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    for (arguments, code, words) in [
        (&["create", "a b"][..], 4, "invalid keyspace name `a b`"),
        (&["create", "a\nb"], 4, "invalid keyspace name"),
        (&["create", &"x".repeat(100_000)], 4, "invalid keyspace name"),
        (&["create", "default", "--mode", "causal"], 4, "already exists"),
        (&["create", "a", "--mode", "strong", "-r", "one"], 4, "a majority of the replicas"),
        (&["create", "a", "--mode", "loose"], 2, "possible values"),
        (&["create", "a", "--replication", "2"], 4, "2 replicas need 2 nodes"),
        (&["create", "a", "--replication", "many"], 4, "many"),
        (&["create", "a", "--min-w", "2"], 4, "min_w 2 exceeds the number of replicas (1)"),
        (&["create", "a", "-r", "3"], 4, "the default r cannot be met"),
        (&["alter", "default"], 2, "required"),
        (&["alter", "a", "--no-ttl"], 1, "there is no keyspace `a`"),
        (&["drop", "default", "--yes"], 4, "cannot be dropped"),
        (&["drop", "a", "--yes"], 1, "there is no keyspace `a`"),
        (&["show", "a"], 1, "see kvctl keyspace list"),
    ] {
        refused(&cluster.kvctl("n1", &[&["keyspace"], arguments].concat()), code, words);
    }
    assert_eq!(names(&cluster, "n1"), ["default"]);
    cluster.run("n1", &["keyspace", "create", "a", "--replication", "3"]);
    refused(&cluster.kvctl("n1", &["-k", "b", "put", "k", "v"]), 4, "kvctl keyspace list");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn dropping_a_keyspace_deletes_only_its_data() {
    for engine in ["lsm", "sled", "memory"] {
        let mut cluster = Cluster::start(3, &["--engine", engine, "--partitions", "32"]);
        for name in ["before", "dropped", "after"] {
            cluster.run("n1", &["keyspace", "create", name]);
            let pairs: String = (0..300).map(|n| format!("k{n}\t{name} {n}\n")).collect();
            let imported = kvctl(
                &cluster.node("n2").client,
                &["-k", name, "import", "-", "-w", "all"],
                pairs.as_bytes(),
            );
            assert_success(&imported, name);
        }
        // Read the data once, to fill the caches.
        assert_eq!(cluster.run("n1", &["-k", "dropped", "export"]).lines().count(), 300);
        assert_eq!(
            keyspace(&cluster, "n3", &["drop", "dropped", "--yes"]),
            json(r#"{"dropped":"dropped"}"#)
        );
        for node in ["n1", "n2", "n3"] {
            refused(
                &cluster.kvctl(node, &["-k", "dropped", "get", "k1"]),
                4,
                "see `kvctl keyspace list`",
            );
            let removed = || {
                cluster
                    .node(node)
                    .log()
                    .contains("removed the data of a dropped keyspace")
                    .then_some(())
            };
            wait_for("the data is removed", removed);
        }
        refused(
            &cluster.kvctl("n3", &["keyspace", "drop", "dropped", "--yes"]),
            1,
            "there is no keyspace `dropped`",
        );
        if engine != "memory" {
            for node in &mut cluster.nodes {
                node.kill();
                node.restart();
            }
            cluster.wait_until_up(3);
        }
        let made_again = keyspace(&cluster, "n2", &["create", "dropped"]);
        assert_eq!(made_again["id"], 5, "ids must not be reused");
        assert_eq!(cluster.run("n1", &["-k", "dropped", "export", "-r", "all"]), "");
        for name in ["before", "after"] {
            let exported = cluster.run("n3", &["-k", name, "export", "-r", "all"]);
            assert_eq!(exported.lines().count(), 300, "{name} on {engine}");
            assert_eq!(cluster.run("n3", &["-k", name, "get", "k7"]), format!("{name} 7\n"));
        }
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_new_keyspace_works_on_all_nodes_and_survives_a_full_crash() {
    let mut cluster = Cluster::start(3, &[]);
    let made = keyspace(&cluster, "n2", &["create", "sessions", "--ttl", "30m", "-w", "all"]);
    let expected = concat!(
        r#"{"name":"sessions","id":2,"mode":"lww","replication":"3","read":null,"#,
        r#""write":"all","min_read":1,"min_write":1,"ttl_ms":1800000,"consistency":"default","#,
        r#""max_pair_bytes":10240,"placement":"key","partition":null}"#
    );
    assert_eq!(made, json(expected));
    cluster.run("n3", &["-k", "sessions", "put", "user:1", "token"]);
    assert_eq!(cluster.run("n1", &["-k", "sessions", "get", "user:1"]), "token\n");
    assert_eq!(
        cluster.kvctl("n1", &["get", "user:1"]).status.code(),
        Some(1),
        "keyspaces share no keys"
    );

    let carts = keyspace(&cluster, "n3", &["create", "carts", "--mode", "causal", "--strict"]);
    assert_eq!(carts["consistency"], "strict");
    cluster.run("n1", &["-k", "carts", "put", "ada", "milk"]);
    assert_eq!(cluster.run("n2", &["-k", "carts", "get", "ada"]), "milk\n");

    let altered = keyspace(
        &cluster,
        "n1",
        &["alter", "sessions", "--no-ttl", "-w", "default", "--min-w", "2"],
    );
    assert_eq!(
        (&altered["ttl_ms"], &altered["write"], &altered["min_write"]),
        (&Value::Null, &Value::Null, &2.into())
    );
    let list = listed(&cluster, "n1");
    assert_eq!(list["keyspaces"].as_array().unwrap().len(), 3);
    for node in ["n2", "n3"] {
        wait_for("the node has all changes", || (listed(&cluster, node) == list).then_some(()));
        assert_eq!(keyspace(&cluster, node, &["show", "sessions"]), altered);
    }
    assert!(cluster.run("n2", &["keyspace", "list"]).contains("carts      3  causal  3"));

    for node in &mut cluster.nodes {
        node.kill();
    }
    for name in ["n3", "n2", "n1"] {
        cluster.node_mut(name).restart();
    }
    cluster.wait_until_up(3);
    for node in ["n1", "n2", "n3"] {
        assert_eq!(listed(&cluster, node), list, "{node} lost keyspace changes");
        assert_eq!(cluster.run(node, &["-k", "sessions", "get", "user:1"]), "token\n");
        assert_eq!(cluster.run(node, &["-k", "carts", "get", "ada"]), "milk\n");
    }
    cluster.join(&[]);
    wait_for("the new node knows the keyspaces", || (listed(&cluster, "n4") == list).then_some(()));
    assert_eq!(keyspace(&cluster, "n4", &["create", "more"])["id"], 4);
    assert_eq!(cluster.run("n4", &["-k", "sessions", "get", "user:1"]), "token\n");
}
