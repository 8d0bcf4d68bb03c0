//! Scans, ranges, exports and imports across the boundaries of a keyspace.

use std::process::Command;

use bytes::Bytes;
use kvorum_client::{Client, Error, RangeOptions, ScanOptions};
use kvorum_wire::v1::{self, kv_client::KvClient};
use serde_json::Value;
use tonic::Code;
use tonic::transport::Endpoint;

use crate::harness::{Cluster, REDIS, SharedCluster, assert_success, block_on, client, finish};
use crate::placement::{json, run};
use crate::redis::harness::{Raw, require_tool};

/// The range from `k35` has no keys, and `k7` is a prefix of the keys in its range.
pub(super) const BOUNDARIES: [&str; 4] = ["k20", "k35", "k36", "k7"];

pub(super) static CLUSTER: SharedCluster = SharedCluster::new(|| {
    Cluster::start(3, &["--partitions", "8", "--shards", "2", REDIS[0], REDIS[1]])
});

pub(super) fn create(cluster: &Cluster, keyspace: &str) {
    let splits = BOUNDARIES.map(|key| format!("--split-at {key}")).join(" ");
    let flags = "--mode strong --placement range --max-pair 1MiB";
    run(cluster, &format!("keyspace create {keyspace} {flags} {splits}"));
}

/// Sends a request to the HTTP API, and returns the body of its response.
pub(super) fn http(cluster: &Cluster, node: &str, path: &str, flags: &[&str]) -> String {
    require_tool("curl");
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail-with-body", "--noproxy", "*"]).args(flags);
    curl.arg(format!("http://{}/v1/{path}", cluster.node(node).client));
    let output = finish(curl);
    assert_success(&output, (path, String::from_utf8_lossy(&output.stdout)));
    String::from_utf8(output.stdout).unwrap()
}

/// Creates a keyspace, and returns its keys in order.
fn create_filled(cluster: &Cluster, keyspace: &str) -> Vec<String> {
    create(cluster, keyspace);
    let keys: Vec<_> = (10..90).step_by(2).map(|number| format!("k{number}")).collect();
    let path = cluster.path(&format!("{keyspace}.tsv"));
    std::fs::write(&path, keys.iter().map(|key| format!("{key}\tv\n")).collect::<String>())
        .unwrap();
    run(cluster, &format!("import {} -k {keyspace}", path.display()));
    keys
}

fn text(key: &Bytes) -> String {
    String::from_utf8(key.to_vec()).unwrap()
}

async fn keys_of(client: &Client, options: RangeOptions) -> Vec<String> {
    client.range_rows(options).await.unwrap().iter().map(|row| text(&row.key)).collect()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn ranges_and_scans_cross_boundaries_in_both_directions() {
    let cluster = CLUSTER.get();
    let keys = create_filled(&cluster, "ordered");
    block_on(async {
        let client = client(&cluster, &["n1", "n2", "n3"]).in_keyspace("ordered");
        let bounds = ["", "k20", "k21", "k35", "k36", "k7", "z"];
        for (index, start) in bounds.into_iter().enumerate() {
            for &end in &bounds[index + 1..] {
                let mut expected = keys.clone();
                expected.retain(|key| (start..end).contains(&key.as_str()));
                let options = RangeOptions::new().start(start).end(end);
                assert_eq!(keys_of(&client, options.clone()).await, expected, "{start}..{end}");
                expected.reverse();
                expected.truncate(12);
                let last = keys_of(&client, options.reverse().limit(12)).await;
                assert_eq!(last, expected, "{start}..{end} in reverse");
            }
        }
        let after = RangeOptions::new().prefix("k3").after(Bytes::from("k32"));
        assert_eq!(keys_of(&client, after.clone()).await, ["k34", "k36", "k38"]);
        assert_eq!(keys_of(&client, after.reverse()).await, ["k30"]);

        // Each part resumes from the text of a cursor.
        let mut scanned = Vec::new();
        let mut cursor = None;
        while scanned.len() < keys.len() {
            let mut rows = client.scan_rows(ScanOptions::new().from(cursor).limit(5));
            for _ in 0..5 {
                scanned.push(text(&rows.next_row().await.unwrap().unwrap().key));
            }
            assert_eq!(rows.next_row().await.unwrap(), None);
            cursor = Some(rows.cursor().to_string().parse().unwrap());
        }
        assert_eq!(scanned, keys);
    });

    for path in ["scan/ordered?", "range/ordered?", "range/ordered?reverse=true&"] {
        let mut listed = Vec::new();
        let mut next = Value::from("");
        while let Some(token) = next.as_str() {
            let page =
                http(&cluster, "n2", &format!("{path}limit=7&timeout=40s&next={token}"), &[]);
            let mut page: Value = page.parse().unwrap();
            let rows = page["rows"].as_array().unwrap();
            listed.extend(rows.iter().map(|row| row["key"].as_str().unwrap().to_owned()));
            next = page["next"].take();
        }
        if path.contains("reverse") {
            listed.reverse();
        }
        assert_eq!(listed, keys, "{path}");
    }

    assert_eq!(run(&cluster, "-k ordered scan --keys-only"), keys.join("\n") + "\n");
    assert_eq!(json(&cluster, "-k ordered del --prefix k3 --yes")["deleted"], 5);
    assert_eq!(json(&cluster, "-k ordered count")["count"], keys.len() - 5);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn scans_of_released_clients_that_would_miss_data_are_refused() {
    let cluster = CLUSTER.get();
    create_filled(&cluster, "released");
    block_on(async {
        let endpoint = Endpoint::from_shared(format!("http://{}", cluster.node("n2").client));
        let mut kv = KvClient::new(endpoint.unwrap().connect().await.unwrap());
        // A released backup program names each partition in turn.
        for partition in (0..8).map(Some).chain([None]) {
            let cursor =
                partition.map(|partition| v1::Cursor { partition, after: None, placement: 0 });
            let scan =
                v1::ScanRequest { keyspace: "released".into(), cursor, ..Default::default() };
            let refusal = kv.scan(scan).await.unwrap().into_inner().message().await.unwrap_err();
            assert_eq!(refusal.code(), Code::FailedPrecondition, "{refusal}");
            assert!(refusal.message().contains("upgrade the client"), "{refusal}");
        }
        let client = client(&cluster, &["n1"]).in_keyspace("released");
        let pages = client.scan(ScanOptions::new().pages()).next_page().await;
        assert!(matches!(pages, Err(Error::Precondition { .. })), "{pages:?}");
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn large_values_of_several_journals_pass_through_exports_and_backups() {
    let cluster =
        Cluster::start(1, &["--partitions", "8", "--replication", "1", REDIS[0], REDIS[1]]);
    let mut redis = Raw::connect(&cluster.node("n1").redis);
    for keyspace in ["db0", "db1"] {
        let flags = "--mode strong --placement single --max-pair 1MiB --max-value 8MiB";
        run(&cluster, &format!("keyspace create {keyspace} {flags}"));
    }
    for (key, count) in [("k10", 300), ("k30", 100), ("k80", 1200)] {
        let elements = (0..count).map(|number| format!("{key}{number:04}").repeat(130));
        let pushed = redis.run(&format!("RPUSH {key} {}", Vec::from_iter(elements).join(" ")));
        assert_eq!(pushed.integer(), count);
    }
    assert_eq!(redis.run("SETRANGE k50 1500000 end").integer(), 1_500_003);
    let reads = ["LRANGE k10 0 -1", "LRANGE k30 0 -1", "LRANGE k80 0 -1", "GET k50", "DBSIZE"];
    let expected = redis.pipeline(&reads);

    let path = |name: &str| cluster.path(name).display().to_string();
    let copy = |from: &str, to: &str| {
        let dump = path(&format!("{from}.jsonl"));
        run(&cluster, &format!("export {dump} -k {from}"));
        run(&cluster, &format!("import {dump} -k {to}"));
    };
    create(&cluster, "paged");
    run(&cluster, "keyspace alter paged --max-value 8MiB");
    copy("db0", "paged");
    run(&cluster, "keyspace drop db0 --yes");
    let backups = path("backups");
    run(&cluster, &format!("backup create {backups} --rate unlimited"));
    let restore = format!("restore {backups} -k paged --into restored");
    run(&cluster, &restore);
    let repeated = json(&cluster, &restore);
    assert_eq!(repeated["keyspaces"][0]["unchanged"], 4, "{repeated}");
    copy("restored", "db1");
    redis.run("SELECT 1");
    assert!(redis.pipeline(&reads) == expected);
}
