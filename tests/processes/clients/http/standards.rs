//! What RFC 9110, RFC 9112 and the clients of server-sent events expect.

use std::io::ErrorKind;
use std::net::Shutdown;

use serde_json::json;

use super::Connection;
use super::data::{CLUSTER, connect};

#[test]
#[ignore = "cargo xtask ci runs it"]
fn conditions_follow_rfc_9110() {
    let cluster = CLUSTER.get();
    let mut http = connect(&cluster, "rfc --mode strong");
    let uuid = "idempotency-key: 8e03978e-40d5-43e8-bc93-6894a57f9324";
    for (line, headers, status) in [
        ("PUT kv/rfc/k", &["if-match: *"][..], 204),
        ("PUT kv/rfc/missing", &["if-match: *"], 412),
        ("DELETE kv/rfc/k", &["if-match: *"], 204),
        ("PUT kv/rfc/k", &["if-match: \"1\", ETAG"], 204),
        ("PUT kv/rfc/k", &["if-match: \"1\"", "if-match: ETAG"], 204),
        ("PUT kv/rfc/k", &["if-match: \"other\""], 412),
        ("PUT kv/rfc/k", &["if-match: W/ETAG"], 412),
        ("PUT kv/rfc/k", &["if-none-match: W/ETAG"], 412),
        ("PUT kv/rfc/k", &["if-none-match: \"1\""], 204),
        ("PUT kv/rfc/k", &["if-match: *", "if-none-match: ETAG"], 412),
        ("PUT kv/rfc/k", &["if-match: ETAG", uuid], 204),
        ("PUT kv/rfc/k", &["if-match: *", uuid], 400),
        ("GET kv/rfc/k", &["if-match: \"1\""], 412),
        ("GET kv/rfc/k", &["if-match: ETAG"], 200),
        ("GET kv/rfc/missing", &["if-match: *"], 404),
        ("GET kv/rfc/k", &["if-none-match: ETAG"], 304),
    ] {
        let etag = &http.ask("PUT kv/rfc/k", &[], "").expect(204).headers["etag"];
        let headers: Vec<_> = headers.iter().map(|header| header.replace("ETAG", etag)).collect();
        let headers: Vec<_> = headers.iter().map(String::as_str).collect();
        let response = http.ask(line, &headers, "");
        assert_eq!(response.status, status, "{line} {headers:?}: {response:?}");
        assert!(status == 204 || response.headers["cache-control"] == "no-store");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn messages_follow_rfc_9112() {
    let cluster = CLUSTER.get();
    let put = "PUT /v1/kv/default/encoded HTTP/1.1\r\n";
    for (request, status) in [
        ("\r\nGET /v1/openapi.json HTTP/1.1\r\n\r\n".to_owned(), 200),
        ("PURGE /v1/kv/default/k HTTP/1.1\r\n\r\n".to_owned(), 501),
        (format!("{put}transfer-encoding: gzip, chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n"), 501),
        (format!("{put}content-encoding: gzip\r\ncontent-length: 1\r\n\r\nx"), 415),
        ("GET /v1/kv/default/encoded?timeout=40s HTTP/1.1\r\n\r\n".to_owned(), 404),
        ("PUT /v1/kv/misspelt/k HTTP/1.1\r\ncontent-length: 3000000\r\n\r\n".to_owned(), 400),
    ] {
        let mut http = Connection::to(cluster.node("n1"));
        http.write(&request);
        // The node may have answered and closed already.
        if let Err(error) = http.0.get_ref().shutdown(Shutdown::Write) {
            assert_eq!(error.kind(), ErrorKind::NotConnected);
        }
        assert_eq!(http.receive_head().status, status, "{request}");
    }
    let refused = Connection::to(cluster.node("n1")).ask("POST kv/default/k", &[], "").expect(405);
    assert_eq!(refused.headers["allow"], "GET, HEAD, PUT, DELETE");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn numbers_are_exact_and_never_null() {
    let cluster = CLUSTER.get();
    let mut http = connect(&cluster, "numbers --mode strong --placement single");
    let incr = |by| json!({"incr": {"key": "n", "by": by, "ttl": 3600}});
    let done =
        http.post("batch/numbers", &json!({"operations": [incr(json!("9007199254740993"))]}));
    assert_eq!(done["results"][0]["value_string"], "9007199254740993");
    for inexact in [json!(null), json!(0.5), json!(1.8e18), json!("NaN")] {
        http.ask("POST txn/numbers", &[], json!({"then": [incr(inexact)]}).to_string()).expect(400);
    }
    let at_least = json!([{"key": "n", "at_least": "9007199254740993"}]);
    http.post("txn/numbers", &json!({"if": at_least, "then": [incr(json!(30.0))], "else": null}));
    let sum = http.ask("POST incr/numbers/n?by=2.0&ttl=60", &[], "{}").expect(200).json();
    assert_eq!(sum["value_string"], "9007199254741025");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_put_returns_a_context_only_if_that_replaces_nothing_unseen() {
    let cluster = CLUSTER.get();
    let mut http = connect(&cluster, "contexts --mode causal");
    let context = http.ask("PUT kv/contexts/k", &[], "1").headers["kvorum-context"].clone();
    let header = format!("kvorum-context: {context}");
    // A proxy may repeat a put.
    http.ask("PUT kv/contexts/k", &[&header], "2").expect(204);
    let context = http.ask("PUT kv/contexts/k", &[&header], "2").headers["kvorum-context"].clone();
    assert_eq!(http.get("kv/contexts/k").expect(200).body, "2");
    let put = json!({"operations": [{"put": {"key": "k", "value": "3", "context": context}}]});
    assert!(http.post("batch/contexts", &put)["results"][0]["context"].is_string());
    assert_eq!(http.get("kv/contexts/k").expect(200).body, "3");
    let sibling = http.ask("PUT kv/contexts/k", &[], "4").expect(204);
    assert!(!sibling.headers.contains_key("kvorum-context"));
    http.get("kv/contexts/k").expect(300);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_scan_omits_only_the_values_that_are_too_large() {
    let cluster = CLUSTER.get();
    let mut http = connect(&cluster, "db7 --mode strong --placement single");
    let mut redis = redis::Client::open(format!("redis://{}/7", cluster.node("n1").redis)).unwrap();
    for (key, elements) in [("large", 1200), ("paged", 100)] {
        let elements = vec!["x".repeat(1000); elements];
        redis::cmd("RPUSH").arg(key).arg(elements).exec(&mut redis).unwrap();
    }
    http.ask("PUT kv/db7/string", &[], "v").expect(204);
    for request in ["scan/db7", "range/db7"] {
        let page = http.get(request).expect(200).json();
        let [large, paged, string] = [0, 1, 2].map(|row| &page["rows"][row]["values"][0]);
        assert_eq!(json!([large["omitted"], large["length"]]), json!([true, 1200]));
        assert_eq!(paged["value"].as_array().unwrap().len(), 100);
        assert_eq!(string["value"], "v");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_watch_begins_with_a_cursor_that_has_data() {
    let cluster = CLUSTER.get();
    let mut http = connect(&cluster, "heartbeats --mode strong --placement single");
    let body = http.get("watch/heartbeats?limit=0").expect(200).body;
    let fields: Vec<_> = str::from_utf8(&body).unwrap().trim().lines().collect();
    let cursor = fields[1].strip_prefix("id: ").unwrap();
    assert_eq!(fields[0], "event: cursor");
    assert!(fields[2].starts_with("data: {") && fields[2].contains(cursor));
}
