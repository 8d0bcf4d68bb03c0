//! Anti-entropy repair: a replica receives its missing writes automatically, without hints or
//! reads. No other data is transferred.

use std::collections::BTreeMap;

use crate::harness::{Cluster, assert_success, block_on, client, kvctl, scan_one, wait_for};

const PAIRS: usize = 30_000;
const FLAGS: &[&str] = &["--hint-bytes", "0"];

fn key(n: usize) -> String {
    format!("key-{n:05}")
}

fn import(cluster: &Cluster, node: &str, pairs: impl Iterator<Item = (usize, String)>) {
    let lines: String = pairs.map(|(n, value)| format!("{}\t{value}\n", key(n))).collect();
    let said = kvctl(&cluster.node(node).client, &["import", "-"], lines.as_bytes());
    assert_success(&said, "import");
}

fn fetched(cluster: &Cluster, node: &str) -> f64 {
    cluster.node(node).figure("kvorum_repair_keys_total")
}

/// Asserts that a node stores exactly these entries. Kills all other nodes, so that a scan with R =
/// 1 is local.
fn assert_holds_alone(cluster: &mut Cluster, name: &str, expected: &BTreeMap<String, String>) {
    for other in cluster.nodes.iter_mut().filter(|node| node.name != name) {
        other.kill();
    }
    let found = block_on(async { scan_one(&client(cluster, &[name])).await });
    assert_eq!(found.len(), expected.len());
    assert!(BTreeMap::from_iter(found) == *expected, "a value is stale");
}

/// While a node is down, overwrites `rewritten` of `pairs` entries and deletes a tenth as many.
/// Asserts that repair transfers exactly these.
fn gets_what_it_missed_and_nothing_else(pairs: usize, rewritten: usize) {
    let missed = (rewritten + rewritten / 10) as f64;
    let left = pairs - rewritten / 10;
    let mut cluster = Cluster::start(3, FLAGS);
    import(&cluster, "n1", (0..pairs).map(|n| (n, format!("old {n}"))));
    cluster.node_mut("n3").kill();
    import(&cluster, "n1", (0..rewritten).map(|n| (n, format!("new {n}"))));
    let deleted: Vec<String> = (left..pairs).map(key).collect();
    for keys in deleted.chunks(500) {
        let command = ["del".to_owned()].into_iter().chain(keys.iter().cloned());
        cluster.run("n2", &command.collect::<Vec<_>>());
    }
    assert_eq!(cluster.node("n1").figure("kvorum_hints"), 0.0);
    cluster.node_mut("n3").restart();
    wait_for("n3 has its missed writes", || (fetched(&cluster, "n3") >= missed).then_some(()));
    cluster.run("n1", &["repair", "--watch"]);
    assert_eq!(fetched(&cluster, "n3"), missed, "each missed write must be transferred once");
    // Each write reached at least two nodes, and there are no hints for the third.
    assert!(fetched(&cluster, "n1") + fetched(&cluster, "n2") < 100.0);
    assert_eq!(cluster.node("n3").figure("kvorum_partitions_in_step"), 256.0);

    let value = |n: usize| if n < rewritten { format!("new {n}") } else { format!("old {n}") };
    let expected = (0..left).map(|n| (key(n), value(n))).collect();
    assert_holds_alone(&mut cluster, "n3", &expected);
}

#[test]
fn a_node_that_was_away_gets_what_it_missed_without_hints_or_reads_and_nothing_else() {
    gets_what_it_missed_and_nothing_else(3000, 2000);
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_node_that_was_away_for_20_000_writes_gets_them_and_nothing_else() {
        gets_what_it_missed_and_nothing_else(PAIRS, 20_000);
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_node_whose_data_directory_was_deleted_fetches_each_pair_once() {
        let mut cluster = Cluster::start(3, FLAGS);
        import(&cluster, "n1", (0..PAIRS).map(|n| (n, format!("value {n}"))));
        cluster.node_mut("n3").kill();
        std::fs::remove_dir_all(cluster.node("n3").data()).unwrap();
        cluster.node_mut("n3").restart();
        wait_for("n3 has recovered", || {
            let is_back = cluster.node("n3").figure("kvorum_partitions_in_step") == 256.0;
            (is_back && cluster.node("n3").figure("kvorum_in_doubt") == 0.0).then_some(())
        });
        assert_eq!(fetched(&cluster, "n3"), PAIRS as f64);
        let expected = (0..PAIRS).map(|n| (key(n), format!("value {n}"))).collect();
        assert_holds_alone(&mut cluster, "n3", &expected);
    }
}
