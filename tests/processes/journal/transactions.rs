//! `kvctl txn`, and the Rust client's closure.

use std::sync::atomic::{AtomicUsize, Ordering};

use kvorum_client::Error;
use serde_json::{Value, json};

use super::{MIXED, NODES, PLACEMENTS, create, number};
use crate::backup::harness::{fill, key};
use crate::harness::{Cluster, block_on, client, kvctl};
use crate::placement::{self, run};

/// Asserts the exit code, and returns all output.
#[track_caller]
pub(super) fn txn(cluster: &Cluster, keyspace: &str, code: i32, transaction: &Value) -> String {
    let arguments = ["-k", keyspace, "txn", "--timeout", "30s"];
    let output = kvctl(&cluster.node("n2").client, &arguments, transaction.to_string().as_bytes());
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{printed}");
    printed
}

pub(super) fn put(key: &str, value: &str) -> Value {
    json!({"put": {"key": key, "value": value}})
}

#[test]
fn a_transaction_runs_one_branch_with_one_version() {
    let cluster = MIXED.get();
    for placement in PLACEMENTS {
        let shop = &format!("shop-{placement}");
        create(&cluster, shop, placement);
        let get = |key: &str| placement::json(&cluster, &format!("-k {shop} get {key}"));
        txn(&cluster, shop, 0, &json!({"then": [put("{a}stock", "1"), put("{a}cart", "tea")]}));
        let order = json!({
            "if": [
                {"key": "{a}stock", "value": "1"},
                {"key": "{a}order", "absent": true},
                {"key": "{a}cart", "version": get("{a}cart")["version"]},
            ],
            "then": [
                {"incr": {"key": "{a}stock", "by": -1}},
                put("{a}order", "Ada"),
                {"delete": {"key": "{a}cart"}},
            ],
            "else": [{"get": {"key": "{a}order"}}],
        });
        txn(&cluster, shop, 0, &order);
        assert!(txn(&cluster, shop, 1, &order).contains("Ada"));
        assert_eq!(
            run(&cluster, &format!("-k {shop} export --format tsv")),
            "{a}order\tAda\n{a}stock\t0\n"
        );
        assert_eq!(get("{a}order")["version"], get("{a}stock")["version"]);
    }
}

#[test]
fn a_refused_transaction_writes_nothing() {
    let cluster = MIXED.get();
    create(&cluster, "refused", "tag");
    create(&cluster, "hashed", "key");
    let large = put("{a}1", &"x".repeat(10_000));
    let get = json!({"get": {"key": "{a}1"}});
    for (keyspace, step, times, reason) in [
        ("refused", &put("{b}1", "v"), 1, "must stay in one group"),
        ("refused", &put("{a}2", &"x".repeat(11_000)), 1, "--max-pair"),
        ("refused", &json!({"incr": {"key": "{a}1", "by": 1}}), 1, "because of `{a}1`"),
        ("refused", &get, 1000, "1001 conditions and operations"),
        ("refused", &large, 220, "2 MiB"),
        ("refused", &get, 220, "returns exceed 2 MiB"),
        ("hashed", &get, 1, "kvctl keyspace convert hashed"),
        ("default", &get, 1, "--mode strong"),
    ] {
        let steps = [vec![&large], vec![step; times]].concat();
        let message = txn(&cluster, keyspace, 4, &json!({"then": steps}));
        assert!(message.contains(reason), "{reason}: {message}");
        assert_eq!(run(&cluster, &format!("-k {keyspace} count")), "0\n", "{reason}");
    }
    let file = cluster.path("too-long.json");
    std::fs::write(&file, vec![b' '; (16 << 20) + 1]).unwrap();
    let output = cluster.kvctl("n2", &["txn", file.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(4), "{output:?}");
}

#[test]
fn a_closure_runs_again_if_a_key_that_it_only_read_has_changed() {
    let cluster = MIXED.get();
    create(&cluster, "closure", "single");
    let runs = AtomicUsize::new(0);
    block_on(async {
        let client = client(&cluster, &NODES).in_keyspace("closure");
        let billed = client.transaction(async |tx| {
            let price = tx.get("price").await?.map_or(0, |value| number(&value));
            // The key is first created, and then changed.
            if runs.fetch_add(1, Ordering::Relaxed) < 2 {
                client.increment("price", 5).await?;
            }
            tx.put_with_ttl(format!("bill/{price}"), "due", std::time::Duration::from_secs(600));
            Ok::<_, Error>(price)
        });
        assert_eq!(billed.await.unwrap(), 10);
    });
    assert_eq!(run(&cluster, "-k closure range"), "bill/10\tdue\nprice\t10\n");
    let bill = cluster.json("n1", &["-k", "closure", "get", "bill/10"]);
    assert!(bill["values"][0]["expires_at"].is_u64(), "{bill}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_transaction_finds_flushed_rows_that_need_several_loads() {
    let cluster = MIXED.get();
    run(&cluster, "keyspace create large --mode strong --placement single --max-pair 1MiB");
    fill(&cluster, "large", 0..30, 50_000, 0);
    run(&cluster, "-k large why flushes --timeout 60s");
    let conditions: Vec<_> = (0..60).map(|n| json!({"key": key(n), "absent": n >= 30})).collect();
    txn(&cluster, "large", 0, &json!({"if": conditions}));
}
