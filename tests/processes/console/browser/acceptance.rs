//! What the console says about clusters with faults, and whether `kvctl` agrees. These tests take
//! too long for CI.

mod failures;
mod parity;
mod topologies;

use super::{Chromium, url};
use crate::harness::{Cluster, assert_success, kvctl};

const FLAGS: [&str; 4] = ["--partitions", "16", "--console", "data"];

fn open_healthy(cluster: &Cluster, node: &str) -> Chromium {
    cluster.wait_until_healthy();
    let mut browser = Chromium::start();
    browser.open(&url(cluster, node));
    browser.wait_for_text("h1", "Healthy");
    browser
}

/// Waits until one of the overview's answers on the safety of the data contains `text`.
fn wait_for_answer(browser: &mut Chromium, topic: &str, text: &str) {
    browser.wait_for_text(&format!(".safety [data-topic={topic}]"), text);
}

/// Stores values of 8 kB under the keys `prefix` and a number.
fn import(cluster: &Cluster, keyspace: &str, prefix: &str, count: usize) {
    let pairs: String = (0..count).map(|n| format!("{prefix}{n}\t{n:08000}\n")).collect();
    let import = ["-k", keyspace, "import", "-", "--timeout", "1m"];
    assert_success(&kvctl(&cluster.node("n1").client, &import, pairs.as_bytes()), import);
}
