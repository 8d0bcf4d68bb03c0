//! Requests to keyspaces in pools, in every mode and placement, and through the Redis port.

use std::collections::BTreeSet;

use kvorum_client::{Client, RangeOptions, Route, Step, Transaction, WatchOptions};
use tokio::time::timeout;

use super::{create, kinds, own_replication, replicas};
use crate::harness::{Cluster, WAIT_TIMEOUT, block_on, config};
use crate::placement::{assert_intact, json, run};
use crate::redis::harness::{Raw, Value, start};

const FLAGS: [&str; 6] = ["--partitions", "4", "--replication", "2", "--engine", "memory"];

/// Commits a transaction, and finds it in a watch that starts at the snapshot of a range.
fn assert_journal_works(cluster: &Cluster, keyspace: &str) {
    block_on(async {
        let config = config(cluster, &["n2"]).keyspace(keyspace).route(Route::Replicas);
        let client = Client::lazy(config).unwrap();
        let mut range = client.range(RangeOptions::new().prefix("{u5}"));
        let snapshot = range.next_page().await.unwrap().unwrap().snapshot.unwrap();
        let transaction =
            Transaction::new().then(Step::put("{u5}/a", "1")).then(Step::put("{u5}/b", "2"));
        client.transact(&transaction).await.unwrap();
        let options = WatchOptions::new().prefix("{u5}").from(snapshot);
        let mut watch = client.watch(options).await.unwrap();
        for key in ["{u5}/a", "{u5}/b"] {
            let event = timeout(WAIT_TIMEOUT, watch.next_event()).await.unwrap().unwrap();
            assert_eq!(event.key, key, "{keyspace}");
        }
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_mode_and_placement_serves_its_requests_in_a_pool() {
    let cluster = Cluster::start(3, &FLAGS);
    for (keyspace, flags) in kinds() {
        create(&cluster, &keyspace, &format!("{flags} --replication 3"));
        assert_eq!(replicas(&cluster, &keyspace), 3, "{keyspace}");
        assert_intact(&cluster, &keyspace);
        if keyspace.ends_with("-key") {
            continue;
        }
        let range = run(&cluster, &format!("-k {keyspace} range --prefix {{u5}}"));
        assert_eq!(range.lines().count(), 10, "{keyspace}");
        if keyspace.starts_with("strong") {
            assert_journal_works(&cluster, &keyspace);
        }
    }
    assert_eq!(replicas(&cluster, "default"), 2);
    assert_eq!(json(&cluster, "layout show")["pools"].as_array().unwrap().len(), kinds().len());
    let layout = run(&cluster, "layout show");
    assert!(layout.contains("pool 1: partitions 4-7, replication 3, for keyspace lww-key"));
    cluster.wait_until_healthy();
    for node in &cluster.nodes {
        assert!(!node.log().contains("recovering:"), "a new pool has no data that could be lost");
    }
}

fn scan(redis: &mut Raw) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    let mut cursor = "0".to_owned();
    loop {
        let reply = redis.call(&["SCAN", &cursor]);
        keys.extend(reply.items()[1].items().iter().map(|key| key.text().to_string()));
        cursor = reply.items()[0].text().to_string();
        if cursor == "0" {
            return keys;
        }
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn redis_scans_counts_and_flushes_a_database_in_a_pool() {
    let cluster = start(3, &FLAGS);
    let mut redis = Raw::resp3(&cluster.node("n3").redis);
    for (number, placement) in ["single", "key", "tag", "range"].into_iter().enumerate() {
        let database = format!("db{number}");
        let flags = format!("--mode strong --placement {placement} --replication 3");
        create(&cluster, &database, &flags);
        assert_eq!(redis.run(&format!("SELECT {number}")), Value::ok());
        assert_eq!(scan(&mut redis).len(), 100, "{placement}");
        assert_eq!(redis.run("DBSIZE"), Value::Integer(100), "{placement}");
        assert_eq!(redis.run("FLUSHDB"), Value::ok(), "{placement}");
        assert_eq!(redis.run("SET after flush"), Value::ok(), "{placement}");
        assert_eq!(Vec::from_iter(scan(&mut redis)), ["after"], "{placement}");
        assert_eq!(own_replication(&cluster, &database).unwrap(), "3");
    }
}
