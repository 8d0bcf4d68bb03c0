//! `keyspace truncate` and size limits per keyspace, and both before peer protocol 9.

use std::cell::Cell;

use kvorum_client::{Client, GetOptions, Level, PutOptions};
use kvorum_wire::v1;
use serde_json::{Value, json};
use tonic::transport::Endpoint;

use crate::harness::{
    Cluster, assert_success, block_on, client, config, for_each, kvctl, wait_for,
    wait_until_no_hints,
};

const MIB: usize = 1 << 20;

fn keyspace(cluster: &Cluster, node: &str, arguments: &[&str]) -> Value {
    let arguments = [&["-o", "json", "keyspace"], arguments].concat();
    serde_json::from_str(&cluster.run(node, &arguments)).unwrap()
}

fn assert_fails(cluster: &Cluster, arguments: &[&str], code: i32, words: &str) {
    let output = cluster.kvctl("n1", arguments);
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{message}");
    assert!(message.contains(words), "{message}");
}

fn data_format(cluster: &Cluster, node: &str) -> String {
    let identity = std::fs::read_to_string(cluster.node(node).data().join("identity.toml"));
    identity.unwrap().lines().find_map(|line| line.strip_prefix("format = ")).unwrap().to_owned()
}

#[test]
fn truncated_data_stays_away_after_a_node_returns() {
    let mut cluster = Cluster::start(3, &["--partitions", "32"]);
    let other = keyspace(&cluster, "n1", &["create", "other", "--ttl", "1h"]);
    cluster.run("n1", &["put", "old", "v", "-w", "all"]);
    cluster.run("n1", &["-k", "other", "put", "kept", "v", "-w", "all"]);
    cluster.node_mut("n3").kill();
    cluster.run("n1", &["put", "hinted", "v"]);
    let truncated = keyspace(&cluster, "n2", &["truncate", "default", "--yes"]);
    assert_eq!(truncated["truncated"], "default");
    assert!(truncated["unconfirmed"].as_array().unwrap().contains(&json!("n3")), "{truncated}");
    cluster.run("n1", &["put", "new", "v"]);
    cluster.node_mut("n3").restart();
    cluster.wait_until_up(3);
    block_on(async { wait_until_no_hints(&client(&cluster, &["n1"])).await });
    for node in ["n3", "n2", "n1"] {
        assert_eq!(cluster.run(node, &["export", "--format", "tsv", "-r", "all"]), "new\tv\n");
        assert_eq!(cluster.run(node, &["-k", "other", "get", "kept"]), "v\n");
        let removed = || cluster.node(node).log().contains("removed the data").then_some(());
        wait_for("the old data is deleted", removed);
        assert_eq!(data_format(&cluster, node), "9");
    }
    cluster.run("n1", &["why", "new"]);
    cluster.run("n1", &["trace", "new"]);
    cluster.run("n1", &["keyspace", "truncate", "other", "--yes"]);
    assert_eq!(keyspace(&cluster, "n1", &["show", "other"]), other);
    assert_fails(
        &cluster,
        &["keyspace", "truncate", "none", "--yes"],
        1,
        "there is no keyspace `none`",
    );
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn requests_succeed_during_repeated_truncations() {
    let cluster = Cluster::start(4, &["--engine", "memory"]);
    block_on(async {
        let client = client(&cluster, &["n1", "n2", "n3", "n4"]);
        let is_done = Cell::new(false);
        let truncations = async {
            for round in 0..15 {
                client.put("old", "v").await.unwrap();
                client.truncate_keyspaces(["default"]).await.unwrap();
                assert_eq!(client.get("old").await.unwrap().value(), None, "round {round}");
            }
            is_done.set(true);
        };
        let requests = async |key: &'static str| {
            while !is_done.get() {
                client.put(key, "v").await.unwrap();
                client.get(key).await.unwrap();
            }
        };
        tokio::join!(truncations, requests("a"), requests("b"), requests("c"));
    });
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
#[cfg(feature = "slow")]
mod long {
    use super::*;

    /// A value that makes an entry of exactly 1 MiB with a key of two bytes.
    fn largest(number: usize) -> Vec<u8> {
        vec![b'a' + number as u8; MIB - 2]
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn entries_of_1_mib_work_on_every_path() {
        const KEYS: usize = 6;
        // With four nodes, some requests are forwarded.
        let mut cluster = Cluster::start(4, &[]);
        keyspace(&cluster, "n1", &["create", "copy", "--max-pair", "1MiB", "--mode", "causal"]);
        let altered = keyspace(&cluster, "n1", &["alter", "default", "--max-pair", "1MiB"]);
        assert_eq!(altered["max_pair_bytes"], MIB);
        let knows = |node| keyspace(&cluster, node, &["show", "default"]) == altered;
        wait_for("all nodes know the limit", || ["n2", "n3"].into_iter().all(knows).then_some(()));
        cluster.node_mut("n4").kill();
        block_on(async {
            let client = client(&cluster, &["n1", "n2", "n3"]);
            for_each(0..KEYS, KEYS, |number| {
                let client = client.clone();
                let (key, value) = (format!("k{number}"), largest(number));
                async move { client.put(key, value).await.map(drop).unwrap() }
            })
            .await;
            let error = client.put("k10", largest(0)).await.unwrap_err().to_string();
            assert!(error.contains("cannot exceed 1 MiB"), "{error}");
        });
        // Hints and repair deliver the entries although the limit is lower by then.
        keyspace(&cluster, "n1", &["alter", "default", "--max-pair", "1KiB"]);
        cluster.node_mut("n4").restart();
        cluster.wait_until_up(4);
        block_on(async {
            let client = client(&cluster, &["n4"]);
            wait_until_no_hints(&client).await;
            for number in 0..KEYS {
                let all = GetOptions::new().level(Level::All);
                let got = client.get_with(format!("k{number}"), &all).await.unwrap();
                assert!(got.value().is_some_and(|value| *value == largest(number)));
            }
            let address = format!("http://{}", cluster.node("n1").client);
            let channel = Endpoint::from_shared(address).unwrap().connect().await.unwrap();
            let mut kv = v1::kv_client::KvClient::new(channel);
            let get = |n| v1::GetRequest {
                key: format!("k{n}").into(),
                timeout_ms: 60_000,
                ..Default::default()
            };
            let batch = v1::BatchGetRequest { gets: (0..KEYS).map(get).collect() };
            let results = kv.batch_get(batch).await.unwrap().into_inner().results;
            let is_value =
                |it: &&v1::Response| matches!(it.result, Some(v1::response::Result::Get(_)));
            assert_eq!(results.iter().filter(is_value).count(), 3, "as many as fit in 4 MiB");

            let causal = Client::lazy(config(&cluster, &["n1"]).keyspace("copy")).unwrap();
            for number in 0..2 {
                let all = PutOptions::new().level(Level::All);
                causal.put_with("s1", largest(number), &all).await.unwrap();
            }
            assert_eq!(causal.get("s1").await.unwrap().versions.len(), 2);
            causal.truncate_keyspaces(["copy"]).await.unwrap();
        });
        let exported = cluster.run("n2", &["export", "--format", "tsv", "--timeout", "60s"]);
        assert_eq!(exported.len(), KEYS * (MIB + 2));
        let import = ["-k", "copy", "import", "-", "--timeout", "60s"];
        assert_success(&kvctl(&cluster.node("n3").client, &import, exported.as_bytes()), "import");
        assert_eq!(cluster.run("n3", &["-k", "copy", "count"]).trim(), KEYS.to_string());
    }
}
