//! The parts of the data directory.

use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::{JOB_BYTES, connect, find, push_jobs};
use crate::harness::{Cluster, WAIT_TIMEOUT, finish, wait_for};
use crate::redis::harness::start;

const JOBS: usize = 6000;
const QUEUE_BYTES: u64 = (JOBS * JOB_BYTES) as u64;

fn du(cluster: &Cluster) -> Option<u64> {
    let mut command = Command::new("du");
    command.arg("-sk").arg(cluster.node("n1").data());
    let output = String::from_utf8(finish(command).stdout).ok()?;
    Some(output.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

/// Waits until the parts of n1 sum to `du`, and are as expected. A busy node measures only every
/// 30 s, so this waits longer than other tests.
fn wait_for_parts(cluster: &Cluster, what: &str, is_expected: impl Fn(&Value) -> bool) {
    let holds = |node: &Value| {
        let sum: u64 = node["parts"].as_object()?.values().filter_map(Value::as_u64).sum();
        Some(sum.abs_diff(du(cluster)?) < QUEUE_BYTES / 50 && is_expected(node))
    };
    let deadline = Instant::now() + 4 * WAIT_TIMEOUT;
    loop {
        let node = find(&cluster.json("n2", &["disk"])["nodes"], "node", "n1");
        if node.as_ref().and_then(holds) == Some(true) {
            return;
        }
        assert!(Instant::now() < deadline, "timed out waiting until {what}: {node:?}");
        std::thread::sleep(Duration::from_millis(250));
    }
}

/// A part of db0, in percent of the queue.
fn percent(node: &Value, part: &str) -> u64 {
    node["keyspaces"]["db0"][part].as_u64().unwrap_or(0) * 100 / QUEUE_BYTES
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_parts_sum_to_du_and_follow_a_queue_from_the_log_to_its_deletion() {
    let mut cluster = start(3, &[]);
    let mut producer = connect(&cluster, "n1", "web");
    push_jobs(&mut producer, "mail", JOBS);
    let is_stored_twice =
        |node: &Value| (90..130).contains(&percent(node, "live")) && percent(node, "journal") > 90;
    wait_for_parts(&cluster, "the queue is in the log", is_stored_twice);

    cluster.run("n1", &["compact", "n1"]);
    wait_for_parts(&cluster, "the queue is in tables", |node| {
        is_stored_twice(node) && percent(node, "log") == 0
    });

    producer.run("DEL mail");
    cluster.node_mut("n3").kill();
    wait_for_parts(&cluster, "the queue is gone, and hints are held", |node| {
        // Further writes would keep `du` ahead of the last measurement.
        if node["parts"]["hints"] == 0 {
            cluster.kvctl("n1", &["put", "cart", &"x".repeat(9000)]);
        }
        percent(node, "live") < 10 && node["parts"]["hints"].as_u64() > Some(0)
    });
    wait_for("n3 is named", || cluster.run("n1", &["disk"]).find("the return or removal of n3"));
    let history = cluster.json("n1", &["disk", "n1", "-k", "db0"])["history"].clone();
    let live = history.as_array().unwrap().iter().map(|point| point["parts"]["live"].as_u64());
    assert!(live.max().flatten() > Some(QUEUE_BYTES / 2), "{history}");
    assert!(!cluster.kvctl("n1", &["disk", "n9"]).status.success());
}
