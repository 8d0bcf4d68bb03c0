//! Each kind of request, on one node.

use serde_json::{Value, json};

use super::{Connection, create_keyspace};
use crate::clients::SMALL;
use crate::harness::{Cluster, REDIS, SharedCluster, kvctl, now_ms};

pub(super) static CLUSTER: SharedCluster =
    SharedCluster::new(|| Cluster::start(1, &[&SMALL[..], &REDIS].concat()));

pub(super) fn connect(cluster: &Cluster, new_keyspace: &str) -> Connection {
    create_keyspace(cluster, new_keyspace);
    Connection::to(cluster.node("n1"))
}

fn puts(keys: &[String], value: &str) -> Value {
    keys.iter().map(|key| json!({"put": {"key": key, "value": value}})).collect()
}

fn keys_of(rows: &[Value]) -> Vec<String> {
    rows.iter().map(|row| row["key"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn any_bytes_are_stored_as_they_are_and_never_served_as_a_page() {
    let cluster = CLUSTER.get();
    let mut http = connect(&cluster, "bytes");
    let value = b"<script>alert(1)</script>\xff\r\n";
    http.ask("PUT kv/bytes/%ff/a+b.html?ttl=1h&w=all", &["content-type: text/html"], value)
        .expect(204);
    let got = http.get("kv/bytes/%FF%2fa%2Bb.html?r=one").expect(200);
    assert_eq!(got.body, value[..]);
    assert_eq!(got.headers["content-type"], "application/octet-stream");
    assert_eq!(got.headers["x-content-type-options"], "nosniff");
    assert!(got.headers["content-security-policy"].starts_with("sandbox;"));
    assert!(got.headers["kvorum-expires-at"].parse::<u64>().unwrap() > now_ms() + 3_000_000);
    let head = http.ask("HEAD kv/bytes/%ff/a+b.html", &[], "").expect(200);
    assert_eq!(head.headers["content-length"], value.len().to_string());

    let page = http.get("scan/bytes?prefix=%ff").expect(200).json();
    let listed = cluster.json("n1", &["-k", "bytes", "scan"]);
    for field in
        ["key", "key_encoding", "values/0/value", "values/0/encoding", "values/0/expires_at"]
    {
        let field = format!("/rows/0/{field}");
        assert_eq!(page.pointer(&field).unwrap(), listed.pointer(&field).unwrap());
    }
}

#[test]
fn a_mistake_is_rejected_and_changes_nothing() {
    let cluster = CLUSTER.get();
    let mut http = connect(&cluster, "typos --mode strong");
    let made_up_id = format!("idempotency-key: {}", "0f".repeat(32));
    for (line, header, status) in [
        ("PUT kv/typos/k?tll=1h", None, 400),
        ("PUT kv/typos/k?ttl=0", None, 400),
        ("PUT kv/typos/k?timeout=30", None, 400),
        ("PUT kv/typos/k?ttl=5M", None, 400),
        ("PUT kv/typos/k?ttl=0s", None, 400),
        ("PUT kv/typos/k?ttl=1h&ttl=2h", None, 400),
        ("PUT kv/typos/k?ttl=1h&no_ttl", None, 400),
        ("PUT kv/typos/k?w=most", None, 400),
        ("PUT kv/typos/k?w=all", Some("if-none-match: *"), 400),
        ("PUT kv/typos/k", Some("if-match: "), 400),
        ("PUT kv/typos/k", Some("if-none-match: \"1"), 400),
        ("PUT kv/typos/k", Some("kvorum-context: "), 400),
        ("PUT kv/typos/k", Some("idempotency-key: mine"), 400),
        ("PUT kv/typos/k", Some("content-range: bytes 1-1/2"), 400),
        ("PUT kv/typos/k", Some("origin: http://other.example"), 403),
        ("PUT kv/typos/k", Some("host: other.example"), 403),
        ("PUT kv/typos/k", Some(&made_up_id), 400),
        ("PUT kv/nowhere/k", None, 400),
        ("PUT kv/default/k", Some("if-none-match: *"), 409),
        ("POST kv/typos/k", None, 405),
        ("POST incr/typos/k", None, 400),
        ("POST txn/typos", None, 400),
    ] {
        let response = Connection::to(cluster.node("n1")).ask(line, header.as_slice(), "5");
        assert_eq!(response.status, status, "{line} {header:?}: {response:?}");
        assert_eq!(response.json()["outcome"], "rejected");
    }
    http.get("kv/typos/k").expect(404);
    let on_wrong_port = cluster.node("n1").http("/v1/kv/typos/k");
    assert!(on_wrong_port.contains(&cluster.node("n1").client), "{on_wrong_port}");
}

#[test]
fn a_delete_removes_the_siblings_of_its_context_or_else_all() {
    let cluster = CLUSTER.get();
    let mut http = connect(&cluster, "carts --mode causal");
    http.ask("PUT kv/carts/k", &[], "milk").expect(204);
    let context = format!("kvorum-context: {}", http.get("kv/carts/k").headers["kvorum-context"]);
    http.ask("PUT kv/carts/k", &[], "eggs").expect(204);
    assert_eq!(http.get("kv/carts/k").expect(300).json()["values"][1]["value"], "milk");
    http.ask("DELETE kv/carts/k", &[&context], "").expect(204);
    assert_eq!(http.get("kv/carts/k").expect(200).body, "eggs");
    for key in ["k", "never"] {
        http.ask(&format!("DELETE kv/carts/{key}"), &[], "").expect(204);
        assert!(http.get("kv/carts/k").expect(404).headers.contains_key("kvorum-context"));
    }
}

#[test]
fn an_etag_holds_until_the_next_write() {
    let cluster = CLUSTER.get();
    let mut http = connect(&cluster, "tags --mode strong");
    let first = http.ask("PUT kv/tags/k", &[], "1").expect(204).headers["etag"].clone();
    let if_first = format!("if-match: {first}");
    let unless_first = format!("if-none-match: \"7\", W/{first}");
    http.ask("GET kv/tags/k", &[&unless_first], "").expect(304);
    http.ask("PUT kv/tags/k", &["if-none-match: *"], "2").expect(412);
    let second = http.ask("PUT kv/tags/k", &[&if_first], "2").expect(204).headers["etag"].clone();
    assert_eq!(http.ask("GET kv/tags/k", &[&unless_first], "").expect(200).headers["etag"], second);
    assert_eq!(http.ask("DELETE kv/tags/k", &[&if_first], "").expect(412).headers["etag"], second);
    http.ask("DELETE kv/tags/k", &[&format!("if-match: {second}")], "").expect(204);
    http.get("kv/tags/k").expect(404);
}

#[test]
fn a_batch_keeps_the_order_of_each_key_and_reports_each_failure() {
    let cluster = CLUSTER.get();
    let mut http = connect(&cluster, "batches --mode causal");
    let batch = json!({"operations": [
        {"put": {"key": "a", "value": "1"}}, {"incr": {"key": "b"}}, {"get": {"key": "a"}},
        {"delete": {"key": "a"}}, {"get": {"key": "a"}},
    ]});
    let done = http.post("batch/batches", &batch);
    assert_eq!(done["failed"], 1);
    assert_eq!(done["results"][1]["code"], "conflict");
    assert_eq!(done["results"][2]["values"][0]["value"], "1");
    assert_eq!(done["results"][4]["values"], json!([]));
    http.ask("POST batch/nowhere", &[], batch.to_string()).expect(400);
}

#[test]
fn pages_list_each_key_once_and_a_watch_continues_from_the_last() {
    let cluster = CLUSTER.get();
    let keys: Vec<_> = (10..40).map(|number| format!("k {number}")).collect();
    for (request, placement) in
        [("scan", "key"), ("scan", "tag"), ("scan", "single"), ("range", "single")]
    {
        let name = format!("{request}-{placement}");
        let mut http = connect(&cluster, &format!("{name} --mode strong --placement {placement}"));
        http.post(&format!("batch/{name}"), &json!({"operations": puts(&keys, "old")}));
        let first_page = format!("{request}/{name}?prefix=k+&limit=7");
        let mut page = http.get(&first_page).expect(200).json();
        let mut listed = keys_of(page["rows"].as_array().unwrap());
        assert_eq!(listed.len(), 7);
        http.post(&format!("batch/{name}"), &json!({"operations": puts(&listed[..1], "new")}));
        while let Some(next) = page["next"].as_str() {
            page = http.get(&format!("{first_page}&next={next}")).expect(200).json();
            listed.extend(keys_of(page["rows"].as_array().unwrap()));
        }
        if placement != "key" {
            let watch = format!("watch/{name}?limit=1&from={}", page["cursor"].as_str().unwrap());
            assert_eq!(http.get(&watch).expect(200).events()[0]["value"], "new");
        }
        listed.sort();
        assert_eq!(listed, keys, "{name}");
    }
    let backwards = "range/range-single?from=k+11&to=k+20&after=k+13&reverse&keys-only=true";
    let page = Connection::to(cluster.node("n1")).get(backwards).expect(200).json();
    assert_eq!(page["rows"], json!([{"key": "k 12"}, {"key": "k 11"}]));
}

#[test]
fn transactions_and_changes_have_the_json_of_kvctl() {
    let cluster = CLUSTER.get();
    let node = cluster.node("n1");
    let mut http = connect(&cluster, "db0 --mode strong --placement single");
    let mut keys: Vec<_> = (100..400).map(|number| number.to_string()).collect();
    keys.push("a\n\ndata: {}".into());
    let written = http.post("txn/db0", &json!({"then": puts(&keys, "\r\nid: 1")}));
    let mut redis = redis::Client::open(format!("redis://{}", node.redis)).unwrap();
    redis::cmd("HSET").arg(&["hash", "name", "Ada"]).exec(&mut redis).unwrap();
    assert_eq!(http.get("kv/db0/hash").expect(200).json()["value"], json!({"name": "Ada"}));
    http.ask("PUT kv/db0/%ff?ttl=1h", &[], b"\xfe").expect(204);
    http.ask("DELETE kv/db0/100", &[], "").expect(204);

    let reads = json!({
        "if": [{"key": "100", "absent": false}],
        "else": [{"get": {"key": "hash"}}, {"get": {"key": "100"}},
                 {"get": {"key": "/w==", "key_encoding": "base64"}}],
    });
    let printed =
        kvctl(&node.client, &["-k", "db0", "txn", "-ojson"], reads.to_string().as_bytes());
    let expected: Value = serde_json::from_slice(&printed.stdout).unwrap();
    let mut result = http.post("txn/db0", &reads);
    result["cursor"] = expected["cursor"].clone();
    assert_eq!(result, expected);

    let from = written["cursor"].as_str().unwrap();
    let mut events = http.get(&format!("watch/db0?from={from}&limit=150")).expect(200).events();
    let resume = format!("last-event-id: {}", events[149]["cursor"].as_str().unwrap());
    events
        .extend(http.ask(&format!("GET watch/db0?from={from}&limit=154"), &[&resume], "").events());
    let printed =
        cluster.run("n1", &["-k", "db0", "watch", "--from", from, "--limit=304", "-ojson"]);
    assert_eq!(events.len(), 304);
    for (mut event, line) in events.into_iter().zip(printed.lines()) {
        // The cursor of a batch's last event may be anywhere before the next change.
        let expected: Value = line.parse().unwrap();
        event["cursor"] = expected["cursor"].clone();
        assert_eq!(event, expected);
    }
    cluster.run("n1", &["keyspace", "truncate", "db0", "--yes"]);
    http.get(&format!("watch/db0?from={from}")).expect(410);
}
