//! Errors advise only what the user can do.

use crate::harness::{Cluster, wait_for};

/// Waits until a command through `n1` prints `phrase` on standard error, and returns all of that.
fn complaint(cluster: &Cluster, line: &str, phrase: &str) -> String {
    wait_for(&format!("`{line}` says `{phrase}`"), || {
        let output = cluster.kvctl("n1", &Vec::from_iter(line.split(' ')));
        String::from_utf8(output.stderr).ok().filter(|said| said.contains(phrase))
    })
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn advice_about_missing_members_can_be_followed() {
    let mut cluster = Cluster::start(2, &["--partitions", "16", "--replication", "2"]);
    cluster.run("n1", &["keyspace", "create", "bank", "--mode", "strong"]);
    cluster.node_mut("n2").kill();
    complaint(&cluster, "export --timeout 500ms", "or use `-r one`");
    for line in ["-k bank export --timeout 500ms", "trace k"] {
        let said = complaint(&cluster, line, "needs 2 of 2");
        assert!(!said.contains("one`"), "{said}");
    }
    cluster.node_mut("n1").kill();
    cluster.node_mut("n1").launch();
    for line in ["security status", "verify"] {
        complaint(&cluster, line, "its address is unknown");
    }
}
