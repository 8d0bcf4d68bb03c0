//! `kvctl` stays within a fixed amount of memory, however large the store is.

use serde_json::Value;

use super::{Job, scale, scan};
use crate::backup::harness::{Place, id_of};
use crate::harness::{Cluster, binary};

const BUDGET_BYTES: u64 = 256 << 20;
/// Each keyspace holds half of the data: a name, and the size of its values.
const KEYSPACES: [(&str, usize); 2] = [("small", 2000), ("large", 1_000_000)];
/// With two partitions, each part of a keyspace is as large as the budget.
const NODE_FLAGS: [&str; 4] = ["--partitions", "2", "--memory", "1GiB"];

/// The number of keys and a hash of the pairs, for each keyspace.
type Digests = [(usize, blake3::Hash); 2];

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_store_far_larger_than_memory_is_backed_up_and_restored_within_the_budget() {
    let bytes = scale("BACKUP_MIB", 1024) << 20;
    let places = Place::both();
    let source = Cluster::start(1, &NODE_FLAGS);
    for (keyspace, _) in KEYSPACES {
        source.run("n1", &["keyspace", "create", keyspace, "--max-pair", "1MiB"]);
    }
    let create = |place: &Place, name| {
        within_budget(place, Some(&source), name, "backup create", &["--rate", "unlimited"])
    };

    load(&source, bytes, "1");
    let before = digests(&source);
    let full: Vec<_> = places.iter().map(|place| create(place, "full backup")).collect();
    for created in &full {
        let written = created["written_bytes"].as_u64().unwrap();
        assert!(written > bytes as u64 * 9 / 10, "the values should be incompressible: {created}");
    }

    load(&source, bytes / 3, "2");
    let after = digests(&source);
    assert_ne!(after, before);
    for (place, full) in places.iter().zip(&full) {
        assert_eq!(create(place, "incremental backup")["parent"], id_of(full));
    }
    drop(source);

    for (place, full) in places.iter().zip(&full) {
        assert_eq!(within_budget(place, None, "verify", "backup verify", &[])["ok"], true);
        let target = Cluster::start(1, &NODE_FLAGS);
        within_budget(place, Some(&target), "restore", "restore", &[]);
        assert_eq!(digests(&target), after);
        let flags = ["--backup", &id_of(full), "--replace", "--yes"];
        within_budget(place, Some(&target), "restore --replace", "restore", &flags);
        assert_eq!(digests(&target), before);
    }
}

fn within_budget(
    place: &Place,
    cluster: Option<&Cluster>,
    name: &str,
    words: &str,
    flags: &[&str],
) -> Value {
    let name = format!("{name} ({})", place.kind());
    let finished = Job::start(&name, place.command(cluster, words, flags)).finish();
    let peak = finished.peak_bytes;
    assert!((1..BUDGET_BYTES).contains(&peak), "{name} had a peak RSS of {peak} bytes");
    finished.json()
}

/// Writes random values to the first keys of both keyspaces.
fn load(cluster: &Cluster, bytes: usize, seed: &str) {
    for (keyspace, value_bytes) in KEYSPACES {
        let records = (bytes / 2).div_ceil(value_bytes);
        let clients = if value_bytes > 100_000 { "4" } else { "64" };
        let mut command = binary("kvbench");
        command.args(["load", "-e", &cluster.nodes[0].client, "-k", keyspace, "--seed", seed]);
        command.args(["--records", &records.to_string(), "--value-size", &value_bytes.to_string()]);
        command.args(["--clients", clients, "--timeout", "60s"]);
        Job::start(&format!("load {keyspace}"), command).finish();
    }
}

/// Comparable between clusters with the same number of partitions, whose scans have one order.
fn digests(cluster: &Cluster) -> Digests {
    KEYSPACES.map(|(keyspace, _)| {
        let (mut keys, mut hasher) = (0, blake3::Hasher::new());
        scan(cluster, keyspace, |row| {
            keys += 1;
            hasher.update(&row.key).update(&row.versions[0].value);
        });
        (keys, hasher.finalize())
    })
}
