//! Nodes and clients never guess their cluster or their member identity.

#[cfg(feature = "slow")]
mod clients;
#[cfg(feature = "slow")]
mod duplicates;
#[cfg(feature = "slow")]
mod seed_names;
mod settings;

use crate::harness::{Node, kvctl, wait_for};

/// The id of a node's cluster; empty if it has none.
fn cluster_id(node: &Node) -> String {
    let output = kvctl(&node.client, &["-o", "json", "status"], b"");
    let status: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    status["cluster"].as_str().unwrap_or_default().to_owned()
}

/// Waits for a line of the log that contains `words`, and returns it.
fn logged(node: &Node, words: &str) -> String {
    wait_for(&format!("{} logs `{words}`", node.name), || {
        node.log().lines().find(|line| line.contains(words)).map(str::to_owned)
    })
}
