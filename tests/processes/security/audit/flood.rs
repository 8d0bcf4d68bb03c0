//! Rate limits, and an audit log that cannot be written.

use std::time::Instant;

use kvorum_wire::{OUTCOME_HEADER, RETRY_AFTER_HEADER, v1};
use rustix::process::Signal;
use tonic::{Code, Status};

use super::connection::{Connection, TIMEOUT_MS, get, lines, put};
use crate::harness::{Cluster, Node, block_on, wait_for};

const PARTITIONS: usize = 16;

#[test]
#[ignore = "cargo xtask ci runs it"]
fn others_are_served_while_one_user_floods_and_the_audit_disk_is_full() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("audit.log");
    std::os::unix::fs::symlink("/dev/full", &log).unwrap();
    let (path, partitions) = (log.to_str().unwrap(), &PARTITIONS.to_string());
    let flags = ["--audit-log", path, "--shards", "2", "--partitions", partitions];
    let mut cluster = Cluster::bootstrap(1, &["--replication", "1"], &flags);
    let node = cluster.node("n1");
    block_on(async {
        let admin = Connection::open(node, None).await;
        let flooder = admin.create_user("flooder", "default", [200, 0]).await;
        let other = admin.create_user("other", "default", [0, 0]).await;
        admin.audit("default").await;
        let refused = flood_beside(node, &flooder, &other).await;
        let counted = node.metric_with("kvorum_refused_requests_total", "rate_limited");
        assert_eq!(counted, Some(refused as f64));

        bytes_are_limited(node, &admin).await;
        a_scan_is_slowed_down(node, &admin).await;

        wait_for("the lines of the other user are counted as dropped", || {
            let dropped = node.metric_with("kvorum_audit_dropped_lines_total", "write_failed")?;
            (dropped >= 2500.0).then_some(())
        });
        assert_eq!(node.metric("kvorum_audit_lines_total"), 0.0);
        let warnings = admin.warnings().await;
        assert!(warnings.contains(&format!("lines of its audit log {path}")), "{warnings}");
    });
    cluster.run("n1", &["health"]);
    assert!(node.log().contains("No space left on device"), "{}", node.log());

    std::fs::remove_file(&log).unwrap();
    cluster.node_mut("n1").process().signal(Signal::HUP);
    let gap = wait_for("the new file accounts for the gap", || {
        lines(&log).into_iter().find(|line| line["outcome"] == "write_failed")
    });
    assert!(gap["action"] == "audit.dropped" && gap["count"].as_u64() >= Some(2500), "{gap}");
}

/// Returns the number of refused requests.
async fn flood_beside(node: &Node, flooder: &str, other: &str) -> usize {
    let (began, mut refused) = (Instant::now(), 0);
    let other = Connection::open(node, Some(other)).await;
    for round in 0..5 {
        // New connections reach both shards, and must not bring a new budget.
        let flooder = Connection::open(node, Some(flooder)).await;
        let (errors, others_errors) = tokio::join!(flooder.flood(1000), other.flood(500));
        assert_eq!(others_errors, []);
        assert!(round > 0 || errors.len() <= 800, "one session can use the whole budget");
        for error in &errors {
            assert_eq!(error.kind(), v1::error::Kind::Overloaded, "{error:?}");
            assert!(error.retry_after_ms > 0 && error.message.contains("200 requests a second"));
        }
        refused += errors.len();
    }
    let budget = 200.0 * (1.0 + began.elapsed().as_secs_f64());
    assert!((5000 - refused) as f64 <= budget, "{refused} refused, with a budget of {budget}");
    refused
}

/// At one byte a second, the debt of one value outlasts the test.
async fn bytes_are_limited(node: &Node, admin: &Connection) {
    let writer = admin.create_user("writer", "default", [0, 1]).await;
    let reader = admin.create_user("reader", "default", [0, 1]).await;
    let writer = Connection::open(node, Some(&writer)).await;
    writer.kv().put(put("default", "k", &"v".repeat(5000))).await.unwrap();
    assert_must_wait(&writer.kv().put(put("default", "k", "lost")).await.unwrap_err());

    let connection = Connection::open(node, Some(&reader)).await;
    let read = connection.kv().get(get("default", "k")).await.unwrap().into_inner();
    assert_eq!(read.versions[0].value.len(), 5000);
    for _ in 0..3 {
        let connection = Connection::open(node, Some(&reader)).await;
        assert_must_wait(&connection.kv().get(get("default", "k")).await.unwrap_err());
    }
    let trace = v1::TraceRequest { key: "k".into(), ..Default::default() };
    assert_must_wait(&connection.maintenance().trace(trace).await.unwrap_err());

    let lift = v1::SetLimitsRequest {
        user: "reader".into(),
        requests_per_second: None,
        bytes_per_second: Some(0),
        timeout_ms: TIMEOUT_MS,
    };
    admin.security().set_limits(lift).await.unwrap();
    connection.kv().get(get("default", "k")).await.unwrap();
}

#[track_caller]
fn assert_must_wait(status: &Status) {
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert_eq!(status.metadata().get(OUTCOME_HEADER).unwrap(), "rejected");
    let wait_ms = status.metadata().get(RETRY_AFTER_HEADER).unwrap().to_str().unwrap();
    assert!((4_000_000..6_000_000).contains(&wait_ms.parse().unwrap()), "{wait_ms}");
    assert!(status.message().ends_with(&format!("retry in {wait_ms} ms")), "{status}");
}

async fn a_scan_is_slowed_down(node: &Node, admin: &Connection) {
    let token = admin.create_user("scanner", "default", [PARTITIONS as u64 / 2, 0]).await;
    let scanner = Connection::open(node, Some(&token)).await;
    let request = v1::ScanRequest { timeout_ms: TIMEOUT_MS, ..Default::default() };
    let (mut pages, mut rows) = (scanner.kv().scan(request).await.unwrap().into_inner(), 0);
    while let Some(page) = pages.message().await.unwrap() {
        rows += page.rows.len();
    }
    assert_eq!(rows, 1);
}
