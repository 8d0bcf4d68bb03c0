//! A network partition, two data centres, mixed versions, and a full disk.

use super::super::{assert_only_requests_failed, run, url, visit, visit_all, wait_for_fact};
use super::{FLAGS, open_healthy, wait_for_answer};
use crate::harness::{Cluster, Network, Node, SmallDisk, skip_without_privilege};

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn each_side_of_a_network_partition_says_what_works_there() {
    let network = Network::new();
    let cluster = Cluster::behind(&network, 3, &FLAGS);
    let mut browser = open_healthy(&cluster, "n1");
    network.cut(&["n1"], &["n2", "n3"]);
    wait_for_answer(&mut browser, "requests", "Reads and writes fail");
    wait_for_answer(&mut browser, "copies", "1 of 3 copies");
    browser.wait_for_text(".problems", "is unreachable");
    assert!(!browser.text(".problems").contains("remove --lost"), "n1 may be the one cut off");
    visit_all(&mut browser);

    browser.open(&url(&cluster, "n2"));
    browser.wait_for_text("header", "via n2");
    wait_for_answer(&mut browser, "requests", "Reads and writes work");
    wait_for_answer(&mut browser, "next", "The failure of n2 or n3 would stop reads and writes");
    run_through(&cluster, "n2");

    network.heal();
    browser.wait_for_text("h1", "Healthy");
    wait_for_answer(&mut browser, "copies", "3 of 3 copies");
    assert_only_requests_failed(&browser);
}

/// Checks that reads and writes work through a node, as its console has said.
fn run_through(cluster: &Cluster, node: &str) {
    cluster.run(node, &["put", "k", "v"]);
    assert_eq!(cluster.run(node, &["get", "k"]), "v\n");
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn the_outage_of_a_data_centre_stops_the_keyspaces_that_were_named_before() {
    let [paris, rome] = ["paris", "rome"].map(|centre| [&FLAGS[..], &["--dc", centre]].concat());
    let mut cluster = Cluster::of(&[&paris, &paris, &rome, &rome], &["--replication", "2"], None);
    run(&cluster, "keyspace alter default -r local_quorum -w local_quorum");
    run(&cluster, "keyspace create bank --mode strong");
    let mut browser = open_healthy(&cluster, "n1");
    wait_for_answer(&mut browser, "copies", "4 of 4 copies");
    let forecast = "data centre paris or rome would stop reads and writes in keyspace bank.";
    wait_for_answer(&mut browser, "next", forecast);
    visit(&mut browser, "nodes");
    browser.wait_for_text("main", "4 nodes in 2 data centres");

    cluster.node_mut("n3").kill();
    cluster.node_mut("n4").kill();
    browser.wait_for_text(".centre:has([data-node=n3])", "0 of 2 running");
    visit(&mut browser, "");
    browser.wait_for_text(".problems", "data centre rome (2 nodes) is");
    wait_for_answer(&mut browser, "requests", "in keyspace bank. The other keyspaces work.");
    wait_for_answer(&mut browser, "copies", "2 of 4 copies");
    run_through(&cluster, "n1");
    visit_all(&mut browser);
    assert_only_requests_failed(&browser);
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_cluster_is_shown_while_only_some_nodes_speak_the_new_protocol() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes: Vec<Node> = Vec::new();
    for name in ["n1", "n2", "n3"] {
        let role = match nodes.first() {
            Some(first) => ["--seeds", &first.peer],
            None => ["--initial-nodes", "3"],
        };
        let mut node = Node::configured(directory.path(), name, &[&FLAGS[..], &role].concat());
        node.variables.push(("KVORUM_TEST_PEER_PROTOCOLS", "15-15".to_owned()));
        node.restart();
        nodes.push(node);
    }
    let mut cluster = Cluster::of_nodes(nodes, directory);
    cluster.wait_until_up(3);
    cluster.run("n1", &["put", "k", "v", "-w", "all"]);
    let mut browser = open_healthy(&cluster, "n2");

    cluster.node_mut("n1").stop();
    browser.wait_for_text(".problems", "n1 is down");
    browser.wait_for_text(".verdict-head", "2 of 3 nodes up");
    cluster.node_mut("n1").variables.retain(|(name, _)| *name != "KVORUM_TEST_PEER_PROTOCOLS");
    cluster.node_mut("n1").restart();
    cluster.wait_until_up(3);
    for node in ["n1", "n2"] {
        browser.open(&url(&cluster, node));
        browser.wait_for_text("header", &format!("via {node}"));
        browser.wait_for_text("h1", "Healthy");
        wait_for_answer(&mut browser, "copies", "3 of 3 copies");
        wait_for_fact(&mut browser, "Keys", "1estimated");
        visit_all(&mut browser);
    }
    assert_only_requests_failed(&browser);
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_full_disk_leaves_writes_to_the_other_nodes() {
    let directory = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(directory.path(), 200 << 10) else {
        return skip_without_privilege("mount a file system");
    };
    let flags = [&FLAGS[..], &["--memory", "64MiB"]].concat();
    let mut cluster = Cluster::with_first_data_in(directory.path(), 3, &flags);
    let mut browser = open_healthy(&cluster, "n1");
    run(&cluster, "put old v -w all");
    disk.fill(10 << 10);
    browser.wait_for_text(".problems", "n1 rejects writes: its disk is almost full");
    wait_for_answer(&mut browser, "next", "The failure of n2 or n3 would stop writes in");
    run_through(&cluster, "n2");
    visit(&mut browser, "disk");
    let room = "[aria-label='Disk by node'] tbody tr:first-child [data-title='Room for writes']";
    browser.wait_until(&format!("document.querySelector(\"{room}\").textContent === '0 B'"));

    visit(&mut browser, "");
    cluster.node_mut("n3").kill();
    wait_for_answer(&mut browser, "requests", "Writes fail");
    wait_for_answer(&mut browser, "requests", "Reads work, except");
    assert_eq!(cluster.run("n2", &["get", "old"]), "v\n");
    assert!(!cluster.kvctl("n2", &["put", "k", "w"]).status.success());
    disk.free_space();
    wait_for_answer(&mut browser, "requests", "Reads and writes work");
    assert_only_requests_failed(&browser);
}
