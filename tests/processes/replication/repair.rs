//! Anti-entropy repair: a replica receives its missing writes automatically, without hints or
//! reads. No other data is transferred.

#[cfg(feature = "slow")]
mod restarts;

use std::collections::BTreeMap;

use crate::harness::{Cluster, assert_success, block_on, client, kvctl, scan_one, wait_for};

const ENTRIES: usize = 30_000;
const FLAGS: &[&str] = &["--hint-bytes", "0", "--partitions", "16"];

fn key(n: usize) -> String {
    format!("key-{n:05}")
}

/// Writes the entries to every running node.
fn import(cluster: &Cluster, node: &str, entries: impl Iterator<Item = (usize, String)>) {
    let lines: String = entries.map(|(n, value)| format!("{}\t{value}\n", key(n))).collect();
    let running = cluster.nodes.iter().filter(|node| node.process.is_some()).count().to_string();
    let import = ["import", "-", "-w", &running, "--timeout", "60s"];
    let printed = kvctl(&cluster.node(node).client, &import, lines.as_bytes());
    assert_success(&printed, "import");
}

fn fetched(cluster: &Cluster, node: &str) -> f64 {
    cluster.node(node).metric("kvorum_repair_keys_total")
}

/// Asserts that a node stores exactly these entries. Kills all other nodes, so that a scan with R =
/// 1 is local.
fn assert_stores_all_locally(
    cluster: &mut Cluster,
    name: &str,
    expected: &BTreeMap<String, String>,
) {
    for other in cluster.nodes.iter_mut().filter(|node| node.name != name) {
        other.kill();
    }
    let found = block_on(async { scan_one(&client(cluster, &[name])).await });
    assert_eq!(found.len(), expected.len());
    assert!(BTreeMap::from_iter(found) == *expected, "a value is stale");
}

/// While a node is down, overwrites `rewritten` of `entries` entries and deletes a tenth as many.
/// Asserts that repair transfers exactly these.
fn assert_repairs_only_missed_writes(entries: usize, rewritten: usize) {
    let missed = (rewritten + rewritten / 10) as f64;
    let left = entries - rewritten / 10;
    let mut cluster = Cluster::start(3, FLAGS);
    import(&cluster, "n1", (0..entries).map(|n| (n, format!("old {n}"))));
    // Moves all cursors past the import. Writes that were in flight at a cursor may be sent again.
    cluster.run("n3", &["repair", "--watch"]);
    // A crash would leave it without trees, and a fetched record could then be sent back once.
    cluster.node_mut("n3").stop();
    import(&cluster, "n1", (0..rewritten).map(|n| (n, format!("new {n}"))));
    let deleted: Vec<String> = (left..entries).map(key).collect();
    for keys in deleted.chunks(500) {
        let command =
            ["del", "--timeout", "60s"].map(str::to_owned).into_iter().chain(keys.iter().cloned());
        cluster.run("n2", &command.collect::<Vec<_>>());
    }
    assert_eq!(cluster.node("n1").metric("kvorum_hints"), 0.0);
    cluster.node_mut("n3").restart();
    wait_for("n3 has its missed writes", || (fetched(&cluster, "n3") >= missed).then_some(()));
    cluster.run("n1", &["repair", "--watch"]);
    assert_eq!(fetched(&cluster, "n3"), missed, "each missed write must be transferred once");
    // Each write reached at least two nodes, and there are no hints for the third.
    assert!(fetched(&cluster, "n1") + fetched(&cluster, "n2") < 100.0);
    wait_for("all partitions of n3 are in sync", || {
        (cluster.node("n3").metric("kvorum_partitions_in_step") == 16.0).then_some(())
    });

    let value = |n: usize| if n < rewritten { format!("new {n}") } else { format!("old {n}") };
    let expected = (0..left).map(|n| (key(n), value(n))).collect();
    assert_stores_all_locally(&mut cluster, "n3", &expected);
}

#[test]
fn repair_transfers_only_missed_writes() {
    assert_repairs_only_missed_writes(3000, 2000);
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn repair_transfers_exactly_20_000_missed_writes() {
        assert_repairs_only_missed_writes(ENTRIES, 20_000);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_wiped_node_fetches_each_entry_once() {
        let mut cluster = Cluster::start(3, FLAGS);
        import(&cluster, "n1", (0..ENTRIES).map(|n| (n, format!("value {n}"))));
        cluster.node_mut("n3").kill();
        std::fs::remove_dir_all(cluster.node("n3").data()).unwrap();
        cluster.node_mut("n3").restart();
        wait_for("n3 has recovered", || {
            let is_back = cluster.node("n3").metric("kvorum_partitions_in_step") == 16.0;
            (is_back && cluster.node("n3").metric("kvorum_in_doubt") == 0.0).then_some(())
        });
        assert_eq!(fetched(&cluster, "n3"), ENTRIES as f64);
        let expected = (0..ENTRIES).map(|n| (key(n), format!("value {n}"))).collect();
        assert_stores_all_locally(&mut cluster, "n3", &expected);
    }
}
