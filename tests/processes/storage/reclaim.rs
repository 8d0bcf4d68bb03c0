//! Reclaiming disk space: on request, and on a node whose own data has filled its disk.

use std::fmt::Write as _;
use std::time::Duration;

use tempfile::TempDir;

use super::disk::{mount, wait_for_low};
use crate::harness::{Cluster, SmallDisk, wait_for};

const VALUE_BYTES: usize = 4000;

/// Writes a TSV file of about this size, with the keys `k0`, `k1`, ... and random values.
fn pairs(cluster: &Cluster, mebibytes: usize) -> String {
    let (mut text, mut state) = (String::new(), 1_u64);
    for key in 0..(mebibytes << 20) / VALUE_BYTES {
        write!(text, "k{key}\t").unwrap();
        for _ in 0..VALUE_BYTES / 8 {
            state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            let letters = ((state ^ state >> 32) & 0x1f1f_1f1f_1f1f_1f1f) + 0x3030_3030_3030_3030;
            text += str::from_utf8(&letters.to_le_bytes()).unwrap();
        }
        text.push('\n');
    }
    let path = cluster.path("pairs.tsv");
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// A single node that has filled a small disk with the keyspace `big`. The fields are dropped in
/// this order.
struct Full {
    cluster: Cluster,
    _disk: SmallDisk,
    _directory: TempDir,
}

impl Full {
    /// Returns `None` if this process may not mount file systems.
    fn start(mebibytes: usize, flags: &[&str], keyspace: &[&str]) -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        let disk = mount(directory.path(), mebibytes)?;
        let flags = [&["--replication", "1", "--partitions", "16"], flags].concat();
        let cluster = Cluster::single_in(directory.path(), &flags);
        cluster.run("n1", &["put", "small", "v"]);
        cluster.run("n1", &[&["keyspace", "create", "big"], keyspace].concat());
        // Each letter has five random bits, and value tables store little more than those.
        let file = pairs(&cluster, 2 * mebibytes);
        // On a slow machine, a write may time out before the disk is full.
        let printed = wait_for("the import is rejected", || {
            let import = cluster.kvctl("n1", &["import", "-k", "big", &file]);
            let printed = String::from_utf8(import.stderr).unwrap();
            (!printed.contains("did not respond in time")).then_some(printed)
        });
        assert!(printed.contains("its disk is almost full"), "{printed}");
        Some(Self { cluster, _disk: disk, _directory: directory })
    }

    /// Waits until the node has reclaimed space, and checks that it takes writes and
    /// that its store never failed.
    fn assert_recovers(&self) {
        let node = self.cluster.node("n1");
        wait_for("the space is reclaimed", || {
            let reserve = node.metric("kvorum_disk_reserved_bytes");
            (node.metric("kvorum_disk_free_bytes") > 1.5 * reserve).then_some(())
        });
        wait_for_low(&self.cluster, false);
        wait_for("the node accepts writes", || {
            self.cluster.kvctl("n1", &["put", "more", "v"]).status.success().then_some(())
        });
        assert_eq!(self.cluster.run("n1", &["get", "small"]), "v\n");
        assert!(!node.log().contains("No space left"), "{}", node.log());
    }
}

#[test]
fn compact_reports_the_size_of_each_node_and_names_those_that_are_down() {
    let mut cluster = Cluster::start(2, &["--replication", "2"]);
    let file = pairs(&cluster, 2);
    cluster.run("n1", &["import", "-w", "all", &file]);
    let compact = |names: &[&str]| -> Vec<(String, u64)> {
        let printed = cluster.run("n1", &[&["-o", "json", "compact"], names].concat());
        let report: serde_json::Value = serde_json::from_str(&printed).unwrap();
        let size = |node: &serde_json::Value| {
            (node["name"].as_str().unwrap().to_owned(), node["bytes_after"].as_u64().unwrap())
        };
        report["nodes"].as_array().unwrap().iter().map(size).collect()
    };
    let before = compact(&[]);
    assert_eq!(before.len(), 2);
    cluster.run("n1", &["del", "-w", "all", "--prefix", "k", "--yes"]);
    let [(name, after)] = &compact(&["n2"])[..] else { panic!("only n2 is compacted") };
    assert!(name == "n2" && after + (1 << 20) < before[1].1, "{name}: {after}, {before:?}");

    assert_eq!(cluster.kvctl("n1", &["compact", "n1", "n9"]).status.code(), Some(1));
    cluster.node_mut("n2").kill();
    let partial = cluster.kvctl("n1", &["compact"]);
    let [out, error] = [&partial.stdout, &partial.stderr].map(|it| String::from_utf8_lossy(it));
    assert_eq!(partial.status.code(), Some(3), "{error}");
    assert!(out.contains("\nn1 ") && error.contains("cannot compact `n2`"), "{out}{error}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn value_tables_wait_for_the_end_of_an_upgrade() {
    let directory = tempfile::tempdir().unwrap();
    let flags = ["--replication", "1", "--partitions", "4"];
    let mut node = crate::harness::Node::configured(directory.path(), "n1", &flags);
    node.variables.push(("KVORUM_TEST_PEER_PROTOCOLS", "15-15".to_owned()));
    node.restart();
    let mut cluster = Cluster::of_nodes(vec![node], directory);
    let file = pairs(&cluster, 1);
    let value_bytes_after_import = |cluster: &Cluster| {
        cluster.run("n1", &["import", &file]);
        cluster.run("n1", &["compact"]);
        cluster.node("n1").metric("kvorum_lsm_value_bytes")
    };
    cluster.run("n1", &["cluster", "upgrade", "hold"]);
    let node = cluster.node_mut("n1");
    node.kill();
    node.variables.retain(|(name, _)| *name != "KVORUM_TEST_PEER_PROTOCOLS");
    node.restart();
    assert_eq!(value_bytes_after_import(&cluster), 0.0, "the last release could not read them");

    cluster.run("n1", &["cluster", "upgrade", "finish"]);
    wait_for("a flush writes a value table", || {
        (value_bytes_after_import(&cluster) > 500_000.0).then_some(())
    });
    wait_for("kvctl disk shows the value tables", || {
        let disk = &cluster.json("n1", &["disk"])["nodes"][0];
        let has_values = disk["value_table_bytes"].as_u64() > Some(500_000);
        (has_values && disk["write_amplification"].as_f64() > Some(1.0)).then_some(())
    });
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
#[cfg(feature = "slow")]
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn deleting_keys_on_a_full_disk_lets_writes_resume() {
        let Some(full) = Full::start(24, &["--memory", "64MiB"], &[]) else { return };
        assert_eq!(full.cluster.run("n1", &["get", "-k", "big", "k0"]).len(), VALUE_BYTES + 1);
        full.cluster.run("n1", &["del", "-k", "big", "--prefix", "k", "--yes", "--timeout", "30s"]);
        full.assert_recovers();
    }
}

/// Slow tests: only `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    /// With this much memory, one memtable would be larger than the disk.
    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn dropping_a_keyspace_on_a_full_disk_lets_writes_resume() {
        let Some(full) = Full::start(24, &["--memory", "1GiB"], &[]) else { return };
        full.cluster.run("n1", &["compact"]);
        full.cluster.run("n1", &["keyspace", "drop", "big", "--yes"]);
        full.assert_recovers();
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn truncating_a_keyspace_on_a_full_disk_lets_writes_resume() {
        let Some(full) = Full::start(24, &["--memory", "64MiB"], &[]) else { return };
        full.cluster.run("n1", &["keyspace", "truncate", "big", "--yes"]);
        full.assert_recovers();
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn adding_a_node_frees_space_on_a_full_one() {
        let flags = ["--memory", "64MiB"];
        let Some(mut full) = Full::start(24, &flags, &[]) else { return };
        let count = full.cluster.run("n1", &["count", "-k", "big"]);
        full.cluster.join(&flags);
        full.assert_recovers();
        assert_eq!(full.cluster.run("n1", &["count", "-k", "big"]), count);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn expired_values_free_a_full_disk_without_further_writes() {
        let Some(full) = Full::start(24, &["--memory", "64MiB"], &["--ttl", "30s"]) else { return };
        wait_for("the values have expired", || {
            full.cluster.run("n1", &["scan", "-k", "big", "--keys-only"]).is_empty().then_some(())
        });
        // A node keeps expired values for twice the permitted clock drift.
        std::thread::sleep(Duration::from_secs(60));
        full.assert_recovers();
    }
}
