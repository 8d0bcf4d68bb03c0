//! Keys and values of every kind, and pages of keys.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{STATUS, Visitor, single};
use crate::harness::{REDIS, block_on, client, for_each, wait_for};

const HTML: &str = "<script>alert(1)</script>";

fn look_up(visitor: &Visitor, query: &str) -> Value {
    let is_whole = |it: &Value| it["read"]["error"].is_null() && it["why"]["error"].is_null();
    visitor.json_when(&format!("/api/key?{query}"), is_whole)
}

#[test]
fn values_are_cut_short_decoded_and_downloadable() {
    let (cluster, visitor) =
        single(&[&["--console", "data", "--max-pair", "1MiB"][..], &REDIS].concat());
    let large = "0123456789abcdef".repeat((1 << 16) - 1);
    block_on(async {
        let client = client(&cluster, &["n1"]);
        client.put("large", large.clone()).await.unwrap();
        client.put(&b"\0\xff"[..], &b"\x01\xfe"[..]).await.unwrap();
    });
    cluster.run("n1", &["put", "<b> &", HTML, "--ttl", "1h"]);
    let first = |query: &str| look_up(&visitor, query)["read"]["values"][0].clone();

    let cut = json!({"bytes": large.len(), "cut": true, "text": large[..4096], "hex": null});
    assert_eq!(first("key=large")["value"], cut);
    assert!(visitor.get("/api/value?key=large").body == large.as_bytes());
    let binary = look_up(&visitor, "key_hex=00ff");
    assert_eq!(binary["key"], json!({"text": null, "hex": "00ff"}));
    assert_eq!(binary["read"]["values"][0]["value"]["hex"], "01fe");
    let version = &binary["why"]["replicas"][0]["versions"][0];
    assert!(binary["why"]["token"].is_string() && version["timestamp"].is_string(), "{binary}");
    assert_eq!(version["node"], "n1");

    let html = first("key=%3Cb%3E+%26");
    assert_eq!(html["value"]["text"], HTML);
    assert!((1..=3_601_000).contains(&html["ttl_ms"].as_u64().unwrap()), "{html}");
    let download = visitor.get("/api/value?key=%3Cb%3E+%26");
    assert_eq!(download.text(), HTML);
    assert_eq!(download.header("content-type"), Some("application/octet-stream"));
    assert!(download.header("content-disposition").unwrap().starts_with("attachment"));

    cluster.run("n1", &["keyspace", "create", "carts", "--mode", "causal"]);
    for value in ["one", "two"] {
        cluster.run("n1", &["-k", "carts", "put", "k", value]);
    }
    assert_eq!(look_up(&visitor, "keyspace=carts&key=k")["read"]["sibling_count"], 2);
    assert_eq!(visitor.get("/api/value?keyspace=carts&key=k&sibling=1").text(), "one");

    let redis = redis::Client::open(format!("redis://{}", cluster.node("n1").redis)).unwrap();
    let mut commands = redis::pipe();
    commands.hset("hash", "field", "value").zadd("scores", "best", "inf");
    commands.rpush("list", (0..150).collect::<Vec<_>>());
    commands.exec(&mut redis.get_connection().unwrap()).unwrap();
    let [hash, scores, list] =
        ["hash", "scores", "list"].map(|key| first(&format!("keyspace=db0&key={key}")));
    let field = &hash["collection"]["items"][0];
    let shown = json!([hash["type"], field["name"]["text"], field["value"]["text"]]);
    assert_eq!(shown, json!(["hash", "field", "value"]));
    assert_eq!(scores["collection"]["items"][0]["score"], "inf");
    let list = &list["collection"];
    let size = json!([list["count"], list["cut"], list["items"].as_array().unwrap().len()]);
    assert_eq!(size, json!([150, true, 100]));

    let trace = visitor.json_when("/api/trace?key=large", |it| it["error"].is_null());
    assert_eq!(trace["steps"].as_array().unwrap().last().unwrap()["event"], "done");
    assert_eq!(look_up(&visitor, "key=absent")["read"]["found"], false);
    visitor.get("/api/value?key=absent").assert_refused(404, "not_found");
    visitor.get("/api/key?key_hex=0").assert_refused(400, "key_hex");
    visitor.get("/api/key?keyspace=absent&key=k").assert_refused(400, "no keyspace `absent`");
    visitor.get("/api/keys?cursor=16").assert_refused(400, "cursor");
}

#[test]
fn keys_are_scanned_only_on_request_and_one_page_at_a_time() {
    const KEYS: usize = 1700;
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("audit.jsonl");
    let (cluster, visitor) = single(&["--console", "data", "--audit-log", log.to_str().unwrap()]);
    block_on(async {
        let client = client(&cluster, &["n1"]);
        let put = |number| {
            let client = client.clone();
            async move { client.put(format!("k{number}"), "v").await.map(|_| ()).unwrap() }
        };
        for_each(0..KEYS, 32, put).await;
    });
    cluster.run("n1", &["security", "audit", "default", "on"]);
    let has_logged = |action| std::fs::read_to_string(&log).unwrap().contains(action);
    STATUS.iter().for_each(|path| drop(visitor.json(path)));
    look_up(&visitor, "key=k1");
    wait_for("the lookup is audited", || has_logged("\"get\"").then_some(()));
    assert!(!has_logged("\"scan\""));

    for (prefix, count) in [("", KEYS), ("k1", 811), ("x", 0)] {
        let (mut seen, mut cursor) = (BTreeSet::new(), String::new());
        loop {
            let page = visitor.json(&format!("/api/keys?prefix={prefix}{cursor}"));
            let keys = page["keys"].as_array().unwrap();
            assert!(keys.len() <= 100);
            assert_eq!(page["partial"], !cursor.is_empty() || page["cursor"].is_string());
            for key in keys.iter().map(|it| it["key"]["text"].as_str().unwrap()) {
                assert!(key.starts_with(prefix) && seen.insert(key.to_owned()), "{key}");
            }
            let Some(next) = page["cursor"].as_str() else { break };
            cursor = format!("&cursor={next}");
        }
        assert_eq!(seen.len(), count, "{prefix}");
    }
    wait_for("the scans are audited", || has_logged("\"scan\"").then_some(()));
}
