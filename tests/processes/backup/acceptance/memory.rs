//! `kvctl` stays within a fixed amount of memory, however large the store is.

use serde_json::Value;

use super::{Job, scale, scan};
use crate::backup::harness::{Place, client_of, id_of, key};
use crate::harness::{Cluster, block_on, for_each};

/// Each keyspace holds half of the data: a name, and the size of its values.
const KEYSPACES: [(&str, usize); 2] = [("small", 4000), ("large", 1_000_000)];
/// With the base, these make the most runs that a partition can have. A reader has them all open.
const INCREMENTS: usize = 7;

/// The number of keys and a hash of the pairs, for each keyspace.
type Digests = [(usize, blake3::Hash); 2];

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_store_far_larger_than_memory_is_backed_up_and_restored_within_the_budget() {
    // Each partition of a keyspace is as large as the budget.
    back_up_and_restore("2", &Place::both());
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn many_partitions_with_many_runs_stay_within_the_budget() {
    back_up_and_restore("16", &[Place::directory()]);
}

fn back_up_and_restore(partitions: &str, places: &[Place]) {
    let bytes = scale("BACKUP_MIB", 1024) << 20;
    let start = || Cluster::start(1, &["--partitions", partitions, "--memory", "1GiB"]);
    let source = start();
    for (keyspace, _) in KEYSPACES {
        source.run("n1", &["keyspace", "create", keyspace, "--max-pair", "1MiB"]);
    }
    let create = |place: &Place, name| {
        run(place, Some(&source), name, "backup create", &["--rate", "unlimited"])
    };

    write(&source, bytes, 0);
    let before = digests(&source);
    let full: Vec<_> = places.iter().map(|place| create(place, "full backup")).collect();
    for created in &full {
        let written = created["written_bytes"].as_u64().unwrap();
        assert!(written > bytes as u64 * 9 / 10, "the values should be incompressible: {created}");
    }

    for increment in 1..=INCREMENTS {
        write(&source, bytes, increment);
        for place in places {
            assert!(create(place, "incremental backup")["parent"].is_string());
        }
    }
    let after = digests(&source);
    assert_ne!(after, before);
    drop(source);

    for (place, full) in places.iter().zip(&full) {
        assert_eq!(run(place, None, "verify", "backup verify", &[])["ok"], true);
        let target = start();
        run(place, Some(&target), "restore", "restore", &[]);
        assert_eq!(digests(&target), after);
        let flags = ["--backup", &id_of(full), "--replace", "--yes"];
        run(place, Some(&target), "restore --replace", "restore", &flags);
        assert_eq!(digests(&target), before);
    }
}

fn run(place: &Place, cluster: Option<&Cluster>, name: &str, words: &str, flags: &[&str]) -> Value {
    let name = format!("{name} ({})", place.kind());
    Job::start(&name, place.command(cluster, words, flags)).finish()
}

/// Writes incompressible values: to all keys in round 0, and later to another twentieth each time.
fn write(cluster: &Cluster, bytes: usize, round: usize) {
    let step = if round == 0 { 1 } else { 20 };
    for (keyspace, value_bytes) in KEYSPACES {
        let numbers = Vec::from_iter((round..(bytes / 2).div_ceil(value_bytes)).step_by(step));
        block_on(async {
            let client = client_of(cluster, keyspace);
            let put = |index: usize| {
                let (client, key) = (client.clone(), key(numbers[index]));
                let mut value = vec![0; value_bytes];
                let seed = format!("{keyspace} {key} {round}");
                blake3::Hasher::new().update(seed.as_bytes()).finalize_xof().fill(&mut value);
                async move {
                    client.put(key, value).await.unwrap();
                }
            };
            for_each(0..numbers.len(), (4_000_000 / value_bytes).min(64), put).await;
        });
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
