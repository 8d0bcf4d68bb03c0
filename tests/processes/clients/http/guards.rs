//! Rights, limits and browsers.

use std::fs;

use kvorum_wire::v1;
use prost::Message as _;
use serde_json::json;

use super::{Connection, create_keyspace};
use crate::clients::{SMALL, Secured, succeed, user_command};
use crate::harness::{Cluster, wait_for};

#[test]
#[ignore = "cargo xtask ci runs it"]
fn each_request_of_a_connection_has_its_own_user_with_present_rights_and_limits() {
    let secured = Secured::start_open();
    secured.admin("keyspace create bank --mode strong --placement single");
    secured.admin("user create root --admin");
    secured.admin("security audit bank on");
    let [writer, reader, stranger] =
        ["writer --write bank", "reader --read bank", "stranger --read default"].map(|user| {
            format!("authorization: Bearer {}", secured.admin(&format!("user create {user}")))
        });
    let mut http = Connection::to(secured.cluster.node("n1"));
    for (line, body) in [
        ("DELETE kv/bank/k", ""),
        ("PUT kv/bank/k", "1"),
        ("POST incr/bank/k", ""),
        ("POST txn/bank", r#"{"else": [{"delete": {"key": "k"}}]}"#),
        ("POST batch/bank", r#"{"operations": [{"incr": {"key": "k"}}]}"#),
    ] {
        assert!(http.ask(line, &[&writer], body).status < 300, "{line}");
        http.ask(line, &[&reader], body).expect(403);
    }
    for line in ["GET kv/bank/k", "GET scan/bank", "GET range/bank", "GET watch/bank?limit=0"] {
        http.ask(line, &[&reader, "host: any.example"], "").expect(200);
        http.ask(line, &[&stranger], "").expect(403);
        http.ask(line, &["authorization: Bearer wrong"], "").expect(401);
    }
    let too_large = "PUT /v1/kv/bank/k HTTP/1.1\r\ncontent-length: 3000000";
    for (user, status) in [(&reader, 403), (&writer, 413)] {
        let mut http = Connection::to(secured.cluster.node("n1"));
        http.write(format!("{too_large}\r\n{user}\r\n\r\n"));
        http.receive_head().expect(status);
    }
    secured.admin("user limit stranger --requests 1");
    let limited = wait_for("the rate limit", || {
        Some(http.ask("GET kv/default/k", &[&stranger], "")).filter(|got| got.status == 429)
    });
    assert!(limited.headers.contains_key("retry-after"));
    // Any status but 200 would close an `EventSource` permanently.
    secured.admin("user grant stranger --read bank");
    wait_for("a watch that the rate limit refuses", || {
        let headers = [&stranger, "accept: text/event-stream"];
        let watch = http.ask("GET watch/bank?limit=0", &headers, "").expect(200);
        watch.events().into_iter().find(|event| event["code"] == "rate_limited")
    });
    wait_for("the audit log", || {
        let log = fs::read_to_string(secured.secrets.path("audit.log")).ok()?;
        log.lines().position(|line| line.contains("writer") && line.contains("increment"))
    });

    http.send("GET watch/bank", &[&reader], "");
    let head = http.receive_head().expect(200);
    secured.admin("user drop reader --yes");
    assert_eq!(http.receive_body(head).events()[0]["code"], "unauthenticated");
    http.ask("GET kv/bank/k", &[&reader], "").expect(401);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_page_of_another_site_cannot_pass_for_a_grpc_client() {
    let Secured { cluster, secrets } = Secured::start_open();
    let put = v1::PutRequest { key: "k".into(), timeout_ms: 40_000, ..Default::default() };
    let frame = [vec![0, 0, 0, 0], put.encode_length_delimited_to_vec()].concat();
    fs::write(cluster.path("frame"), frame).unwrap();
    for (content_type, status) in [("text/plain", 404), ("application/grpc", 200)] {
        let mut curl = user_command("curl", &cluster);
        curl.args(["-sS", "--cacert", &secrets.ca, "--data-binary", "@frame"]);
        curl.args([
            "-H",
            "origin: https://other.example",
            "-H",
            &format!("content-type: {content_type}"),
        ]);
        curl.arg(format!("https://{}/kvorum.v1.Kv/Put", cluster.nodes[0].client));
        succeed(curl);
        Connection::to(cluster.node("n1")).get("kv/default/k").expect(status);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn input_beyond_a_limit_is_refused_before_its_end() {
    let cluster = Cluster::start(1, &SMALL);
    let put = "PUT /v1/kv/default/k HTTP/1.1\r\n";
    let filler = "x".repeat(200_000);
    for (unfinished, status) in [
        (format!("{put}content-length: 10240\r\nexpect: 100-continue\r\n\r\n"), 413),
        (format!("{put}transfer-encoding: chunked\r\n\r\nfffffff\r\n{filler}"), 413),
        ("POST /v1/txn/default HTTP/1.1\r\ncontent-length: 99999999999\r\n\r\n".into(), 413),
        (format!("{put}cookie: {filler}"), 431),
        // Their number is checked at the end of the head, which is within its size limit.
        (format!("{put}{}\r\n", "a: b\r\n".repeat(200)), 431),
        (format!("GET /v1/kv/default/{filler}"), 414),
    ] {
        let mut http = Connection::to(cluster.node("n1"));
        http.write(unfinished);
        http.receive_head().expect(status);
    }

    create_keyspace(&cluster, "large --max-pair 1MiB");
    let mut http = Connection::to(cluster.node("n1"));
    http.get("kv/large/k?timeout=1h").expect(400);
    http.get(&format!("kv/large/{}", &filler[..1024])).expect(404);
    http.get(&format!("kv/large/{}", &filler[..1025])).expect(400);
    http.get(&format!("scan/large?prefix={}", &filler[..5000])).expect(400);
    http.ask("PUT kv/large/k", &[], vec![b'v'; (1 << 20) - 1]).expect(204);
    let gets = |count| json!({"operations": vec![json!({"get": {"key": "k"}}); count]});
    assert_eq!(http.post("batch/large", &gets(1000))["failed"], 996);
    http.ask("POST batch/large", &[], gets(1001).to_string()).expect(400);
}

mod acceptance {
    use super::*;

    /// The bodies exceed the windows of HTTP/2 and TCP. A node discards them only briefly.
    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_client_that_sends_all_of_a_refused_body_gets_the_error() {
        let cluster = Cluster::start(1, &SMALL);
        fs::write(cluster.path("value"), vec![0; 3 << 20]).unwrap();
        let mut curl = user_command("curl", &cluster);
        curl.args(["-sS", "--http2-prior-knowledge", "-T", "value"]);
        curl.arg(format!("http://{}/v1/kv/default/k", cluster.nodes[0].client));
        assert!(succeed(curl).contains("too_large"));
        Connection::to(cluster.node("n1"))
            .ask("PUT kv/default/k", &[], vec![0; 8 << 20])
            .expect(413);
    }

    /// The description cannot say which keyspaces, cursors and ids exist, so a request that fits it
    /// may still be refused.
    const CHECKS: [&str; 2] = ["--checks=all", "--exclude-checks=positive_data_acceptance"];

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn schemathesis_finds_no_server_error_and_no_mismatch() {
        let cluster = Cluster::start(1, &SMALL);
        create_keyspace(&cluster, "causal --mode causal");
        create_keyspace(&cluster, "strong --mode strong --placement single");
        for keyspace in ["causal", "strong"] {
            // Without a limit, a watch would never end.
            let settings = format!(
                "parameters = {{ keyspace = '{keyspace}' }}
                 [[operations]]
                 include-operation-id = 'Watch'
                 parameters = {{ keyspace = '{keyspace}', limit = 0 }}"
            );
            fs::write(cluster.path("schemathesis.toml"), settings).unwrap();
            let mut run = user_command("schemathesis", &cluster);
            // `data_too_large` concerns Schemathesis's generator, and would end the search early.
            run.args(["run", "--seed=1", "--suppress-health-check=data_too_large"]).args(CHECKS);
            run.arg(format!("http://{}/v1/openapi.json", cluster.nodes[0].client));
            println!("{}", succeed(run));
        }
    }
}
