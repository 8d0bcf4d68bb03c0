//! A Redis database whose replicas are restored from snapshots, or lost and added again.

use std::fs;
use std::ops::Range;

use serde_json::Value as Json;

use super::NODES;
use crate::harness::{Cluster, wait_for};
use crate::placement::{assert_refused, json, run};
use crate::redis::harness::{Raw, Value, start};

const FLAGS: [&str; 2] = ["--partitions", "4"];

/// Repeats an idempotent command until it succeeds.
fn redis(cluster: &Cluster, node: &str, command: &str) -> Value {
    let mut client = Raw::connect(&cluster.node(node).redis);
    wait_for(command, || Some(client.run(command)).filter(|reply| !reply.is_retryable()))
}

/// Repeats a command of `kvctl` until it succeeds.
fn operate(cluster: &Cluster, node: &str, command: &str) {
    let words: Vec<_> = command.split(' ').collect();
    wait_for(command, || Some(cluster.kvctl(node, &words)).filter(|ran| ran.status.success()));
}

/// Adds to a sorted set, which needs pages from a few hundred members on.
fn add_scores(cluster: &Cluster, scores: Range<u32>) {
    let members: Vec<_> = scores.map(|score| format!("{score} {score:0100}")).collect();
    for some in members.chunks(100) {
        redis(cluster, "n1", &format!("ZADD scores {}", some.join(" "))).integer();
    }
}

fn count_scores(cluster: &Cluster, node: &str) -> usize {
    let count = redis(cluster, node, "ZRANGE scores 0 -1").items().len();
    assert_eq!(redis(cluster, node, "ZCARD scores").integer(), count as i64);
    count
}

/// Copies a node's directory once it has all writes, and their rows.
fn take_snapshot(cluster: &Cluster, name: &str) {
    let total = |metric| NODES.iter().map(|name| cluster.node(name).metric(metric)).sum::<f64>();
    // The metrics lag. Once they count a further entry, they are newer than the earlier writes.
    let entries = total("kvorum_journal_entries_total");
    redis(cluster, "n1", "SET marker 1");
    redis(cluster, "n1", "DEL marker");
    wait_for("the metrics are fresh", || {
        Some(total("kvorum_journal_entries_total")).filter(|count| *count > entries)
    });
    wait_for("the journal is flushed", || {
        Some(total("kvorum_journal_unflushed_bytes")).filter(|bytes| *bytes == 0.0)
    });
    operate(cluster, name, "repair");
    cluster.node(name).copy_data(&cluster.path(&format!("{name}.snapshot")));
}

/// Stops three nodes, and restores them. Only n3's snapshot has `late`, and 1,000 scores.
fn restored_cluster() -> Cluster {
    let mut cluster = start(3, &FLAGS);
    add_scores(&cluster, 0..500);
    take_snapshot(&cluster, "n1");
    take_snapshot(&cluster, "n2");
    add_scores(&cluster, 500..1000);
    redis(&cluster, "n1", "MSET late 1 password old");
    take_snapshot(&cluster, "n3");
    redis(&cluster, "n1", "SET lost 1");
    for name in NODES {
        cluster.node_mut(name).kill();
        let data = cluster.node(name).data();
        fs::remove_dir_all(data).unwrap();
        fs::rename(cluster.path(&format!("{name}.snapshot")), data).unwrap();
    }
    cluster
}

fn start_together(cluster: &mut Cluster, names: &[&str]) {
    for name in names {
        cluster.node_mut(name).launch();
    }
    for name in names {
        cluster.node_mut(name).wait_until_ready();
    }
}

/// The same, after n1 and n2 have begun a second history.
fn forked_cluster() -> Cluster {
    let mut cluster = restored_cluster();
    // If n2's snapshot shows that n1's is older, n1 waits for n3, and no second history begins.
    fs::remove_file(cluster.node("n2").data().join("peers.ceiling")).unwrap();
    start_together(&mut cluster, &["n1", "n2"]);
    redis(&cluster, "n1", "SET password new");
    add_scores(&cluster, 2000..2001);
    cluster
}

fn wait_for_copy(cluster: &Cluster, node: &str, state: &str) -> Json {
    wait_for(&format!("{node} has a copy that is {state}"), || {
        let output = cluster.kvctl(node, &["-o", "json", "history", "list"]);
        let listed: Json = serde_json::from_slice(&output.stdout).ok()?;
        let mut copies = listed["copies"].as_array()?.iter();
        copies.find(|copy| copy["node"] == node && copy["state"] == state).cloned()
    })
}

/// The runbook in `docs/operating/recovery.md`.
#[test]
#[ignore = "cargo xtask ci runs it"]
fn snapshots_of_different_times_give_the_state_of_one() {
    let mut cluster = restored_cluster();
    start_together(&mut cluster, &NODES);
    cluster.wait_until_healthy();
    operate(&cluster, "n1", "repair");
    cluster.wait_until_healthy();

    let scores = count_scores(&cluster, "n1");
    assert_eq!(scores, if redis(&cluster, "n1", "GET late").is_null() { 500 } else { 1000 });
    assert!(redis(&cluster, "n1", "GET lost").is_null());
    redis(&cluster, "n1", "SET password new");
    cluster.wait_until_healthy();
    let leader = super::leader(&cluster);
    cluster.node_mut(&leader).kill();
    let other = if leader == "n1" { "n2" } else { "n1" };
    assert_eq!(redis(&cluster, other, "GET password"), Value::bulk("new"));
    assert_eq!(count_scores(&cluster, other), scores);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_late_copy_of_the_first_history_is_set_aside_until_an_operator_drops_it() {
    let mut cluster = forked_cluster();
    cluster.node_mut("n3").restart();
    let copy = wait_for_copy(&cluster, "n3", "abandoned");
    let id = copy["id"].as_str().unwrap();
    wait_for("health passes with a warning", || {
        let health = cluster.kvctl("n1", &["health"]);
        let warnings = String::from_utf8(health.stderr).unwrap();
        warnings.find("n3 has set aside 1 copy").filter(|_| health.status.success())
    });
    cluster.node_mut("n3").kill();
    cluster.node_mut("n3").restart();
    assert_eq!(wait_for_copy(&cluster, "n3", "abandoned"), copy);
    assert!(cluster.node("n3").metric("kvorum_abandoned_copies") > 0.0);
    cluster.wait_until_healthy();
    assert_eq!(redis(&cluster, "n3", "GET password"), Value::bulk("new"));
    assert_eq!(count_scores(&cluster, "n3"), 501);

    let file = cluster.path("old.jsonl").display().to_string();
    assert_eq!(json(&cluster, &format!("history export {id} --file {file}"))["exported"], 3);
    run(&cluster, &format!("-k db0 import {file}"));
    assert_eq!(redis(&cluster, "n3", "GET password"), Value::bulk("old"));
    assert_eq!(count_scores(&cluster, "n3"), 1000);

    assert_refused(&cluster, "history keep n3 --force", "no such copy in dispute");
    assert_refused(&cluster, "history drop 0123456789abcdef", "has a copy");
    run(&cluster, &format!("history drop {id} --yes"));
    wait_for("the copy is gone", || run(&cluster, "history list").find("no copy"));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn without_a_majority_an_operator_chooses_the_history() {
    let mut cluster = forked_cluster();
    cluster.node_mut("n2").kill();
    cluster.node_mut("n3").restart();
    wait_for_copy(&cluster, "n1", "split");
    wait_for_copy(&cluster, "n3", "split");
    wait_for("health names the journal", || {
        let health = cluster.kvctl("n1", &["health"]).stderr;
        String::from_utf8(health).unwrap().find("keyspace db0 rejects requests")
    });
    assert_refused(&cluster, "-k db0 get password --timeout 2s", "");

    run(&cluster, "history keep n1 --force");
    wait_for_copy(&cluster, "n3", "abandoned");
    cluster.node_mut("n2").restart();
    cluster.wait_until_healthy();
    assert_eq!(redis(&cluster, "n3", "GET password"), Value::bulk("new"));
}

/// Removes all replicas of the database as lost, runs a command, and adds one of them again.
fn lose_and_add_again(command: &str) -> (Cluster, String) {
    let mut cluster = start(4, &FLAGS);
    add_scores(&cluster, 0..1000);
    redis(&cluster, "n1", "SET password old");
    operate(&cluster, "n1", "repair");
    let why = run(&cluster, "-k db0 why password");
    let names = ["n1", "n2", "n3", "n4"].into_iter();
    let (lost, others): (Vec<_>, Vec<_>) =
        names.partition(|name| why.contains(&format!("\n{name} ")));
    for name in &lost {
        cluster.node_mut(name).kill();
    }
    let survivor = others[0];
    // A survivor that still takes them for up would make them voters again.
    wait_for("the survivor misses the others", || {
        let states = cluster.states(survivor)?;
        let is_gone = |state: &str| ["unreachable", "down"].contains(&state);
        (states.iter().filter(|(_, state)| is_gone(state)).count() == lost.len()).then_some(())
    });
    operate(&cluster, survivor, "cluster recover --force");
    for name in &lost {
        operate(&cluster, survivor, &format!("node remove --lost {name} --force"));
    }
    operate(&cluster, survivor, "layout show --watch");
    redis(&cluster, survivor, command);
    cluster.node_mut(lost[0]).launch();
    operate(&cluster, survivor, &format!("node add {}", lost[0]));
    operate(&cluster, survivor, "layout show --watch");
    (cluster, lost[0].to_owned())
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_that_is_added_again_undoes_no_newer_write() {
    let (cluster, added) = lose_and_add_again("SET password new");
    wait_for_copy(&cluster, &added, "abandoned");
    assert_eq!(redis(&cluster, &added, "GET password"), Value::bulk("new"));
    assert_eq!(count_scores(&cluster, &added), 0);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_that_is_added_again_brings_back_a_database_that_was_only_read() {
    let (cluster, added) = lose_and_add_again("GET password");
    wait_for_copy(&cluster, &added, "adopted");
    assert_eq!(redis(&cluster, &added, "GET password"), Value::bulk("old"));
    assert_eq!(count_scores(&cluster, &added), 1000);
}
