//! Bootstrap, and restarts after disk loss: no second cluster ever forms, and no node loses its
//! replicas.

use serde_json::Value;

use crate::harness::{Cluster, Node, kvctl, wait_for};

/// The JSON output of `kvctl cluster show` through a node.
fn shown(cluster: &Cluster, node: &str) -> Value {
    cluster.json(node, &["cluster", "show"])
}

fn ids(cluster: &Cluster) -> Vec<String> {
    let names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    let id = |name: &String| shown(cluster, name)["cluster"].as_str().unwrap().to_owned();
    let mut ids: Vec<String> = names.iter().map(id).collect();
    ids.dedup();
    ids
}

fn lose_disk(node: &mut Node) {
    node.kill();
    std::fs::remove_dir_all(node.data()).unwrap();
}

/// Nodes, not yet started, that all list each other as seeds.
fn with_shared_seeds(directory: &std::path::Path, nodes: usize) -> Vec<Node> {
    let mut nodes: Vec<Node> =
        (1..=nodes).map(|n| Node::configured(directory, &format!("n{n}"), &[])).collect();
    let seeds: Vec<String> = nodes.iter().map(|node| node.peer.clone()).collect();
    for node in &mut nodes {
        node.variables.push(("KVORUM_SEEDS", seeds.join(",")));
        node.variables.push(("KVORUM_PARTITIONS", "16".to_owned()));
    }
    nodes
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_first_node_rejoins_after_disk_loss_without_split_brain() {
    let mut cluster = Cluster::start(3, &["--partitions", "16"]);
    cluster.run("n2", &["put", "before", "1"]);
    let before = ids(&cluster);
    lose_disk(cluster.node_mut("n1"));
    // Restart with the original command, which has no seeds.
    cluster.node_mut("n1").restart();
    // The node rejects writes until its cluster has contacted it.
    wait_for("n1 accepts a write", || {
        cluster.kvctl("n1", &["put", "after", "2"]).status.success().then_some(())
    });
    assert_eq!(
        cluster.run("n2", &["get", "after"]),
        "2\n",
        "the write must reach the original cluster"
    );
    cluster.wait_until_up(3);
    assert_eq!(cluster.run("n1", &["get", "before"]), "1\n");
    assert_eq!(ids(&cluster), before);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_keeps_its_replicas_after_disk_loss_during_a_full_outage() {
    let mut cluster = Cluster::start(3, &["--partitions", "16"]);
    for lost in ["n2", "n1"] {
        cluster.run("n3", &["put", "k", lost]);
        cluster.nodes.iter_mut().for_each(Node::kill);
        std::fs::remove_dir_all(cluster.node(lost).data()).unwrap();
        cluster.nodes.iter_mut().for_each(Node::launch);
        cluster.nodes.iter_mut().for_each(Node::wait_until_ready);
        cluster.wait_until_up(3);
        wait_for("all replicas accept writes", || {
            cluster.kvctl("n3", &["put", "-w", "all", "all", lost]).status.success().then_some(())
        });
        wait_for("the node has recovered", || {
            (cluster.node(lost).metric("kvorum_in_doubt") == 0.0).then_some(())
        });
        assert_eq!(cluster.run(lost, &["get", "k"]), format!("{lost}\n"));
    }
    assert_eq!(ids(&cluster).len(), 1);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_first_node_waits_for_its_cluster_after_disk_loss() {
    let mut cluster = Cluster::start(3, &["--partitions", "16"]);
    cluster.run("n2", &["put", "k", "v"]);
    let before = ids(&cluster);
    cluster.nodes.iter_mut().for_each(Node::kill);
    std::fs::remove_dir_all(cluster.node("n1").data()).unwrap();
    cluster.node_mut("n1").restart();
    let refused = cluster.kvctl("n1", &["put", "lost", "v", "--timeout", "300ms"]);
    assert_eq!(refused.status.code(), Some(3), "n1 must wait for the two other nodes");
    cluster.nodes[1..].iter_mut().for_each(Node::launch);
    cluster.nodes[1..].iter_mut().for_each(Node::wait_until_ready);
    cluster.wait_until_up(3);
    assert_eq!(ids(&cluster), before);
    let there = &cluster.node("n2").client;
    let put = |id: &str| kvctl(&format!("{id}@{there}"), &["put", "named", "v"], b"").status.code();
    assert_eq!(
        [put(&before[0]), put(&before[0][..4]), put("ffff0"), put("g")].map(Option::unwrap),
        [0, 0, 4, 2]
    );
    // If one endpoint belongs to another cluster, the write is applied to neither.
    let other = Cluster::start(1, &["--engine", "memory"]);
    let elsewhere = &other.node("n1").client;
    for endpoints in [format!("{there},{elsewhere}"), format!("{elsewhere},{there}")] {
        let put = kvctl(&format!("{}@{endpoints}", before[0]), &["put", "astray", "v"], b"");
        assert_eq!(put.status.code(), Some(4), "{put:?}");
    }
    assert_eq!(other.kvctl("n1", &["get", "astray"]).status.code(), Some(1));
    assert_eq!(cluster.kvctl("n2", &["get", "astray"]).status.code(), Some(1));
    wait_for("n1 serves reads again", || {
        (cluster.kvctl("n1", &["get", "k"]).stdout == b"v\n").then_some(())
    });
}

#[test]
fn identical_configurations_bootstrap_one_cluster_and_survive_disk_loss() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = with_shared_seeds(directory.path(), 3);
    nodes[0].launch();
    wait_for("the HTTP port is open", || nodes[0].returns_ok("/livez").then_some(()));
    wait_for("the first node lists the seeds that it waits for", || {
        let waits = nodes[0].http("/readyz");
        (waits.contains(&nodes[1].peer) && waits.contains(&nodes[2].peer)).then_some(())
    });
    nodes[1..].iter_mut().for_each(Node::launch);
    nodes.iter_mut().for_each(Node::wait_until_ready);
    let mut cluster = Cluster::of_nodes(nodes, directory);
    cluster.wait_until_up(3);
    assert_eq!(ids(&cluster).len(), 1);
    cluster.run("n1", &["put", "-w", "all", "k", "v"]);
    for lost in ["n1", "n3"] {
        lose_disk(cluster.node_mut(lost));
        cluster.node_mut(lost).restart();
        cluster.wait_until_up(3);
        cluster.run(lost, &["put", "-w", "all", "k", lost]);
    }
    assert_eq!(ids(&cluster).len(), 1);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn all_seeds_recover_from_disk_loss() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = with_shared_seeds(directory.path(), 4);
    let seeds = nodes[..3].iter().map(|node| node.peer.as_str()).collect::<Vec<_>>().join(",");
    for node in &mut nodes {
        node.variables.push(("KVORUM_SEEDS", seeds.clone()));
        node.variables.push(("KVORUM_INITIAL_NODES", "4".to_owned()));
        node.variables.push(("KVORUM_REPLICATION", "4".to_owned()));
    }
    nodes.iter_mut().for_each(Node::launch);
    nodes.iter_mut().for_each(Node::wait_until_ready);
    let mut cluster = Cluster::of_nodes(nodes, directory);
    cluster.wait_until_up(4);
    cluster.run("n4", &["put", "-w", "all", "k", "v"]);
    let before = ids(&cluster);
    for lost in ["n1", "n2", "n3"] {
        lose_disk(cluster.node_mut(lost));
    }
    // Started together, they would race n4's reconnection. `node` tests that in virtual time.
    cluster.node_mut("n1").launch();
    wait_for("n1 has found its cluster", || {
        cluster.states("n1")?.iter().any(|(name, _)| name == "n4").then_some(())
    });
    for lost in ["n2", "n3"] {
        cluster.node_mut(lost).launch();
    }
    for node in ["n1", "n2", "n3"] {
        wait_for("the node has its data again", || {
            (cluster.kvctl(node, &["get", "k"]).stdout == b"v\n").then_some(())
        });
    }
    cluster.wait_until_up(4);
    assert_eq!(ids(&cluster), before, "the seeds must not bootstrap a second cluster");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn forced_recovery_restores_a_lost_metadata_quorum() {
    let mut cluster = Cluster::start(3, &["--partitions", "16"]);
    cluster.run("n1", &["keyspace", "create", "carts"]);
    let refused = cluster.kvctl("n3", &["cluster", "recover", "--force"]);
    assert_eq!(refused.status.code(), Some(4), "a majority of voters is still up");
    for lost in ["n1", "n2"] {
        lose_disk(cluster.node_mut(lost));
    }
    wait_for("n3 sees that it is alone", || {
        let states = cluster.states("n3")?;
        let lost = states.iter().filter(|(_, state)| state == "unreachable" || state == "down");
        (lost.count() == 2).then_some(())
    });
    assert_eq!(cluster.kvctl("n3", &["keyspace", "create", "users"]).status.code(), Some(3));
    let asked = cluster.kvctl("n3", &["cluster", "recover"]);
    let message = String::from_utf8_lossy(&asked.stderr);
    assert_eq!(asked.status.code(), Some(4), "{message}");
    assert!(
        message.contains("lost") && message.contains("--force"),
        "the error must explain the risk: {message}"
    );
    let recovered = cluster.run("n3", &["cluster", "recover", "--force"]);
    assert!(recovered.contains(", recovered once, "), "{recovered}");
    cluster.run("n3", &["keyspace", "create", "users"]);
    for name in ["n1", "n2"] {
        cluster.node_mut(name).launch();
    }
    cluster.nodes[..2].iter_mut().for_each(Node::wait_until_ready);
    cluster.wait_until_up(3);
    let names = cluster.run("n1", &["keyspace", "list", "--names"]);
    assert_eq!(names, "default\ncarts\nusers\n");
    assert_eq!(ids(&cluster).len(), 1);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_earlier_of_two_duplicate_processes_serves() {
    let mut cluster = Cluster::start(3, &["--partitions", "16"]);
    for round in 0..4 {
        let temp = tempfile::tempdir().unwrap();
        let data = temp.path().join("copy");
        cluster.node("n2").copy_data(&data);
        cluster.node_mut("n2").kill();
        cluster.node_mut("n2").launch();
        wait_for("the original has started", || {
            cluster.node("n2").returns_ok("/livez").then_some(())
        });
        // The copy meets the original at different stages of its startup check.
        std::thread::sleep(std::time::Duration::from_millis(50 + 450 * round));
        let copy = cluster.node("n2").launch_duplicate(data);
        cluster.node_mut("n2").wait_until_ready();
        wait_for("the copy is fenced", || {
            copy.log().contains("this one has stopped serving").then_some(())
        });
        cluster.run("n2", &["put", "k", "v"]);
        cluster.wait_until_up(3);
        assert!(copy.http("/readyz").starts_with("HTTP/1.1 503"));
    }
}

/// The peer protocol range of a future release.
const NEXT: &str = "7-17";

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_rolling_upgrade_can_be_rolled_back_until_the_new_protocol_is_in_use() {
    let mut cluster = Cluster::start(3, &["--partitions", "16"]);
    let protocol = |cluster: &Cluster| shown(cluster, "n3")["protocol"].as_u64().unwrap();
    let mut written = 0;
    let mut restart_as = |cluster: &mut Cluster, name: &str, protocols: Option<&str>| {
        let node = cluster.node_mut(name);
        node.kill();
        node.variables.retain(|(variable, _)| *variable != "KVORUM_TEST_PEER_PROTOCOLS");
        let newer = protocols.map(|range| ("KVORUM_TEST_PEER_PROTOCOLS", range.to_owned()));
        node.variables.extend(newer);
        node.launch();
        wait_for("the node is ready, while another takes writes", || {
            let other = if name == "n3" { "n1" } else { "n3" };
            let is_ready = cluster.node(name).returns_ok("/readyz");
            cluster.run(other, &["put", &format!("k{written}"), "v"]);
            written += 1;
            is_ready.then_some(())
        });
        cluster.node_mut(name).wait_until_ready();
        cluster.wait_until_up(3);
    };
    restart_as(&mut cluster, "n1", Some(NEXT));
    restart_as(&mut cluster, "n2", Some(NEXT));
    assert_eq!(protocol(&cluster), 16, "n3 does not support the next protocol");
    cluster.run("n1", &["cluster", "upgrade", "hold"]);
    assert!(cluster.node("n1").data().join("upgrade-hold").exists());
    restart_as(&mut cluster, "n3", Some(NEXT));
    // Without the hold, a change would switch first.
    cluster.run("n3", &["keyspace", "create", "carts"]);
    restart_as(&mut cluster, "n2", None);
    restart_as(&mut cluster, "n2", Some(NEXT));
    assert!(cluster.run("n1", &["status"]).contains("held at peer protocol 16"));
    let finished = cluster.run("n3", &["cluster", "upgrade", "finish"]);
    assert_eq!(finished, "finished: the cluster uses peer protocol 17\n");
    assert_eq!(cluster.run("n2", &["count"]).trim(), written.to_string());
    wait_for("n1 has switched", || (shown(&cluster, "n1")["protocol"] == 17).then_some(()));
    // An older version logs why its peers reject it.
    let node = cluster.node_mut("n1");
    node.kill();
    node.variables.clear();
    node.launch();
    wait_for("the old node logs that it needs an upgrade", || {
        cluster.node("n1").log().contains("start a newer kvnode").then_some(())
    });
}
