//! The commands that ask every member work through one address, as behind a port-forward.

use std::fs;

use serde_json::Value;

use crate::harness::{Cluster, Node, Secrets, assert_success, free_port, wait_for};

/// Starts two nodes that advertise ports on which nothing listens. Only n2 gets `variable`.
fn unreachable_cluster(flags: &[&str], variable: (&'static str, &str)) -> Cluster {
    let directory = tempfile::tempdir().unwrap();
    let configure = |name, role: &str| {
        let advertised = format!("--advertise=127.0.0.1:{}", free_port());
        let own = ["--partitions", "16", "--replication", "2", role, &advertised];
        Node::configured(directory.path(), name, &[flags, &own].concat())
    };
    let n1 = configure("n1", "--initial-nodes=2");
    let mut n2 = configure("n2", &format!("--seeds={}", n1.peer));
    n2.variables.push((variable.0, variable.1.to_owned()));
    let mut nodes = vec![n1, n2];
    for node in &mut nodes {
        node.launch();
    }
    for node in &mut nodes {
        node.wait_until_ready();
    }
    let cluster = Cluster::of_nodes(nodes, directory);
    cluster.wait_until_up(2);
    cluster
}

fn names(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|node| node["name"].as_str().unwrap()).collect()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_member_is_reached_through_one_node_and_checks_the_callers_rights() {
    let secrets = Secrets::new();
    let audit = secrets.path("audit.log");
    let cluster = unreachable_cluster(&secrets.node_flags(), ("KVORUM_AUDIT_LOG", &audit));
    cluster.wait_until_healthy();
    let token_file = |user: &str, right: &str| {
        let file = secrets.path(&format!("{user}.token"));
        fs::write(&file, cluster.run("n1", &["user", "create", user, right])).unwrap();
        file
    };
    let (ada, watcher) = (token_file("ada", "--admin"), token_file("watcher", "--monitor"));
    let as_user = |token: &str, line: &str| {
        let words = format!("--token-file {token} -o json {line}");
        cluster.kvctl("n1", &secrets.with_tls(&Vec::from_iter(words.split(' '))))
    };
    let json = |token: &str, line: &str| {
        let output = as_user(token, line);
        assert_success(&output, line);
        serde_json::from_slice::<Value>(&output.stdout).unwrap()
    };
    // By then, n2 knows both users, and the nodes have switched to the protocol that relays.
    wait_for("n2 answers the watcher", || {
        let output = as_user(&watcher, "security status");
        (output.status.success() && output.stderr.is_empty()).then_some(())
    });

    for line in ["repair", "verify", "compact", "security status"] {
        assert_eq!(names(&json(&ada, line)["nodes"]), ["n1", "n2"], "{line}");
    }
    assert_eq!(json(&ada, "history list")["unanswered"], serde_json::json!([]));
    assert_eq!(json(&watcher, "hints")["silent"], serde_json::json!([]));
    assert_eq!(as_user(&watcher, "compact n2").status.code(), Some(4));
    let with_key = cluster.json("n1", &secrets.as_admin(&["compact", "n2"]));
    assert_eq!(names(&with_key["nodes"]), ["n2"]);

    // n2 has recorded the callers, and not the node that has relayed their calls.
    let compactions = wait_for("n2 has audited both compactions", || {
        let log = fs::read_to_string(&audit).ok()?;
        let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let found: Vec<Value> = lines.filter(|line| line["action"] == "compact").collect();
        (found.len() == 2).then_some(found)
    });
    assert_eq!(
        (&compactions[0]["user"], &compactions[0]["auth"]),
        (&"ada".into(), &"token".into())
    );
    assert_eq!(compactions[1]["auth"], "cluster_key");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn nothing_is_relayed_before_the_upgrade_has_finished() {
    let cluster = unreachable_cluster(&[], ("KVORUM_TEST_PEER_PROTOCOLS", "15-15"));
    let output = cluster.kvctl("n1", &["compact", "-o", "json"]);
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(3));
    assert_eq!((names(&report["nodes"]), &report["failed"][0]), (vec!["n1"], &"n2".into()));
    for line in [&["security", "status"][..], &["verify"]] {
        let said = String::from_utf8(cluster.kvctl("n1", line).stderr).unwrap();
        assert!(said.contains("run kvctl where"), "{said}");
    }
    wait_for("n1 reports the hints of n2", || {
        (cluster.kvctl("n1", &["hints"]).stdout == b"no pending hints\n").then_some(())
    });
}
