//! What a backup contains: exact increments, their size, encryption, and use without a cluster.

use std::collections::BTreeSet;

use kvorum_client::ValueType;
use serde_json::{Value, json};

use super::harness::{
    Content, Place, assert_same, content, fill, id_of, json_of, key, on_both, stderr,
};
use crate::harness::{Cluster, assert_success, finish, kvctl};
use crate::replication::gc::wait_until_absent;

const PARTITIONS: [&str; 2] = ["--partitions", "16"];

fn keyspace_names(backup: &Value) -> BTreeSet<&str> {
    backup["keyspaces"].as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap()).collect()
}

/// Creates a backup, and returns its summary and the objects that it added or resized.
fn create_and_measure(place: &Place, cluster: &Cluster) -> (Value, Vec<(String, u64)>) {
    let before = place.objects("");
    let created = place.create(cluster, &[]);
    let after = place.objects("").into_iter();
    (created, after.filter(|(name, size)| before.get(name) != Some(size)).collect())
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_increment_costs_about_as_much_as_has_changed() {
    const KEYS: usize = 2_000;
    const VALUE_BYTES: usize = 1_000;
    // More than the number of runs at which a partition's increments are merged.
    const ROUNDS: usize = 12;
    let cluster = Cluster::start(1, &["--partitions", "4"]);
    fill(&cluster, "default", 0..KEYS, VALUE_BYTES, 0);
    let original = content(&cluster, "default");
    let places = Place::both();
    for place in &places {
        let first = place.create(&cluster, &[]);
        assert_eq!((&first["keys"], &first["parent"]), (&json!(KEYS), &Value::Null), "{first}");
        let data = (KEYS * VALUE_BYTES) as u64;
        assert!((data..data * 11 / 10).contains(&place.bytes()), "{:?}", place.objects(""));

        let (second, added) = create_and_measure(place, &cluster);
        assert_eq!(second["parent"], first["id"]);
        assert_eq!([&second["keys"], &second["changed"], &second["deleted"]], [KEYS, 0, 0]);
        let [(name, size)] = &added[..] else { panic!("nothing changed, but {added:?} are new") };
        assert_eq!(*name, format!("backups/{}.manifest", id_of(&second)));
        assert!(*size < data / 100, "the manifest has {size} bytes");
    }

    let full: Vec<u64> = places.iter().map(Place::bytes).collect();
    for round in 1..=ROUNDS {
        fill(&cluster, "default", (round..KEYS).step_by(100), VALUE_BYTES, round as u64);
        for place in &places {
            let created = place.create(&cluster, &[]);
            assert_eq!([&created["changed"], &created["deleted"]], [KEYS / 100, 0], "{created}");
        }
    }
    let latest = content(&cluster, "default");
    for (place, full) in places.iter().zip(full) {
        let average = (place.bytes() - full) / ROUNDS as u64;
        println!("{place}: {full} bytes at first, then {average} for each 1% that changed");
        assert!(average < full * 4 / 100, "{place}: {average} of {full} bytes");
        assert_same(&place.export(&[]), &latest, place);
        assert_same(&place.export(&["--backup", &place.ids()[1]]), &original, place);
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn no_key_returns_after_its_keyspace_was_dropped_or_truncated() {
    const KEYSPACES: [&str; 4] = ["default", "recreated", "truncated", "dropped"];
    let cluster = Cluster::start(1, &PARTITIONS);
    for keyspace in KEYSPACES {
        if keyspace != "default" {
            cluster.run("n1", &["keyspace", "create", keyspace]);
        }
        fill(&cluster, keyspace, 0..100, 20, 0);
    }
    let before = content(&cluster, "default");
    let places = Place::both();
    let firsts: Vec<_> = places.iter().map(|place| id_of(&place.create(&cluster, &[]))).collect();

    cluster.run("n1", &["keyspace", "drop", "dropped", "--yes"]);
    cluster.run("n1", &["keyspace", "drop", "recreated", "--yes"]);
    cluster.run("n1", &["keyspace", "create", "recreated", "--mode", "causal"]);
    cluster.run("n1", &["keyspace", "truncate", "truncated", "--yes"]);
    // Some of these keys existed before, and most partitions stay empty.
    fill(&cluster, "recreated", 98..103, 20, 1);
    fill(&cluster, "truncated", 98..103, 20, 1);
    let after = content(&cluster, "recreated");
    assert_eq!(after.len(), 5);

    for (place, first) in places.iter().zip(&firsts) {
        let second = place.create(&cluster, &[]);
        assert_eq!(keyspace_names(&second), KEYSPACES[..3].iter().copied().collect());
        assert_eq!(second["keys"], 110, "{second}");
        assert_same(&place.export(&[]), &before, place);
        let gone = place.run(None, "backup export", &["-k", "dropped"]);
        assert_eq!(gone.status.code(), Some(1), "{}", stderr(&gone));
        for keyspace in KEYSPACES {
            assert_same(&place.export(&["-k", keyspace, "--backup", first]), &before, keyspace);
        }
        for (keyspace, mode) in [("recreated", "causal"), ("truncated", "lww")] {
            let into = format!("{keyspace}-{}", place.kind());
            place.restore(&cluster, &["-k", keyspace, "--into", &into]);
            assert_same(&content(&cluster, &into), &after, &into);
            let shown = json_of(&cluster.kvctl("n1", &["-o", "json", "keyspace", "show", &into]));
            assert_eq!(shown["mode"], mode, "{shown}");
            cluster.run("n1", &["keyspace", "drop", &into, "--yes"]);
        }
    }
}

/// Stores an expiring value, siblings, binary data and a collection, and returns the content.
fn store_every_kind(cluster: &Cluster) -> [(&'static str, Content); 3] {
    let import = |keyspace, line: Value| {
        let arguments = ["-k", keyspace, "import", "--format", "jsonl", "-"];
        let output = kvctl(&cluster.node("n1").client, &arguments, line.to_string().as_bytes());
        assert_success(&output, line);
    };
    cluster.run("n1", &["keyspace", "create", "carts", "--mode", "causal"]);
    cluster.run("n1", &["keyspace", "create", "locks", "--mode", "strong"]);
    fill(cluster, "default", 0..50, 100, 0);
    cluster.run("n1", &["put", "session", "token", "--ttl", "1h"]);
    cluster.run("n1", &["put", "empty", ""]);
    import("carts", json!({"key": "cart", "values": [{"value": "milk"}, {"value": "eggs"}]}));
    import("locks", json!({"key": "queue", "type": "list", "value": ["a", "b"]}));
    let all = ["default", "carts", "locks"].map(|name| (name, content(cluster, name)));
    assert!(all[0].1[&b"session"[..]].values[0].1.is_some());
    assert_eq!(all[1].1[&b"cart"[..]].values.len(), 2);
    assert_eq!(all[2].1[&b"queue"[..]].value_type, ValueType::LIST);
    all
}

#[test]
fn backups_are_listed_verified_and_exported_without_a_cluster() {
    assert_usable_without_a_cluster(&Place::directory());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn backups_in_s3_are_listed_verified_and_exported_without_a_cluster() {
    assert_usable_without_a_cluster(&Place::s3());
}

fn assert_usable_without_a_cluster(place: &Place) {
    let mut cluster = Cluster::start(1, &PARTITIONS);
    let keyspaces = store_every_kind(&cluster);
    let created = place.create(&cluster, &[]);
    assert_eq!(place.create(&cluster, &[])["changed"], 0, "every kind is seen as unchanged");
    cluster.node_mut("n1").kill();

    let objects = place.objects("");
    let failed = place.run(None, "backup create", &["--timeout", "1s"]);
    assert_eq!(failed.status.code(), Some(3), "{}", stderr(&failed));
    assert_eq!(place.objects(""), objects);

    let listed = place.list();
    assert_eq!(listed["backups"].as_array().unwrap().len(), 2, "{listed}");
    for field in ["id", "cluster", "keys", "bytes", "ended_at", "keyspaces"] {
        assert_eq!(listed["backups"][0][field], created[field], "{field}");
    }
    assert_eq!(created["keys"], 54);
    let verified = place.verify(&[]);
    assert_eq!((&verified["ok"], &verified["backups"]), (&json!(true), &json!(2)));
    assert_eq!(verified["packs"], place.objects("packs").len());
    for (name, expected) in &keyspaces {
        assert_same(&place.export(&["-k", name]), expected, format!("{name} in {place}"));
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_backups_of_another_cluster_are_not_continued() {
    let [ours, theirs] = [(); 2].map(|()| Cluster::start(1, &PARTITIONS));
    fill(&theirs, "default", 0..20, 20, 0);
    on_both(|place| {
        let created = place.create(&theirs, &[]);
        let owner = created["cluster"].as_str().unwrap();
        let objects = place.objects("");
        for flags in [&[][..], &["--full"]] {
            let refused = place.run(Some(&ours), "backup create", flags);
            let message = stderr(&refused);
            assert_eq!(refused.status.code(), Some(4), "{message}");
            assert!(message.contains(owner) && message.lines().count() == 1, "{message}");
            assert_eq!(place.objects(""), objects);
        }

        let mut restore = place.kvctl(Some(&ours));
        restore.args(["restore", place.location(), "-k", "default", "--into", place.kind()]);
        let output = finish(restore);
        assert_success(&output, "restore");
        let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), stderr(&output));
        assert!(text.contains(owner), "the restore does not name {owner}: {text}");
        assert_same(&content(&ours, place.kind()), &content(&theirs, "default"), place);
    });
}

/// Whether an object shows `secret`: in its name, its bytes, or any zstd frame inside it.
fn reveals(place: &Place, secret: &[u8]) -> bool {
    const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
    let has_secret = |bytes: &[u8]| bytes.windows(secret.len()).any(|window| window == secret);
    place.objects("").keys().any(|name| {
        let bytes = place.read(name);
        let starts = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(&ZSTD_MAGIC));
        let mut frames = starts.map(|at| {
            let mut plain = Vec::new();
            // Decoding fails at the end of the frame, and leaves the frame's content.
            let _ = zstd::stream::copy_decode(&bytes[at..], &mut plain);
            plain
        });
        has_secret(name.as_bytes()) || has_secret(&bytes) || frames.any(|it| has_secret(&it))
    })
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_encrypted_backup_shows_no_key_value_or_keyspace() {
    const KEYSPACE: &str = "patient-records";
    let cluster = Cluster::start(1, &PARTITIONS);
    cluster.run("n1", &["keyspace", "create", KEYSPACE]);
    fill(&cluster, KEYSPACE, 0..1, 64, 0);
    let expected = content(&cluster, KEYSPACE);
    let name = key(0);
    let secrets = [KEYSPACE.as_bytes(), name.as_bytes(), &expected[name.as_bytes()].values[0].0];
    let [right, wrong] = ["1", "2"].map(|digit| {
        let path = cluster.path(&format!("backup-{digit}.key"));
        std::fs::write(&path, digit.repeat(64)).unwrap();
        path.display().to_string()
    });
    let (right, wrong) = (["--key-file", &right], ["--key-file", &wrong]);

    let plain = Place::directory();
    plain.create(&cluster, &[]);
    assert!(secrets.iter().all(|secret| reveals(&plain, secret)), "the search must find them");
    on_both(|place| {
        let first = place.create(&cluster, &right);
        let second = place.create(&cluster, &right);
        assert_eq!((&second["parent"], &second["changed"]), (&first["id"], &json!(0)));
        for secret in secrets {
            assert!(!reveals(place, secret), "{place} shows {}", secret.escape_ascii());
        }
        let objects = place.objects("");
        for flags in [&[][..], &wrong] {
            for words in ["backup create", "backup list", "backup verify", "backup prune"] {
                let refused = place.run(Some(&cluster), words, flags);
                let message = stderr(&refused);
                assert_eq!(refused.status.code(), Some(4), "{words} {flags:?}: {message}");
                assert!(message.contains("key"), "{message}");
            }
        }
        assert_eq!(place.objects(""), objects, "a command without the key changed something");
        assert_eq!(place.verify(&right)["ok"], true);
        place.restore(&cluster, &[&right[..], &["-k", KEYSPACE, "--into", place.kind()]].concat());
        assert_same(&content(&cluster, place.kind()), &expected, place);
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_deletion_is_recorded_although_its_tombstone_was_purged() {
    const KEYSPACES: [&str; 2] = ["default", "carts"];
    let cluster = Cluster::start(1, &[&PARTITIONS[..], &["--gc-grace", "10s"]].concat());
    cluster.run("n1", &["keyspace", "create", "carts", "--mode", "causal"]);
    for keyspace in KEYSPACES {
        fill(&cluster, keyspace, 0..100, 20, 0);
    }
    let before = content(&cluster, "default");
    let places = Place::both();
    let firsts: Vec<_> = places.iter().map(|place| id_of(&place.create(&cluster, &[]))).collect();

    let deleted: Vec<String> = (0..100).step_by(10).map(key).collect();
    let each = || KEYSPACES.iter().flat_map(|name| deleted.iter().map(move |key| (*name, key)));
    for (keyspace, key) in each() {
        cluster.run("n1", &["-k", keyspace, "del", key]);
    }
    // No replica has a record of these keys any more, so no scan can report their deletion.
    each().for_each(|(keyspace, key)| wait_until_absent(&cluster, keyspace, key));
    let mut after = before.clone();
    after.retain(|name, _| !deleted.iter().any(|key| key.as_bytes() == name));

    for (place, first) in places.iter().zip(&firsts) {
        let second = place.create(&cluster, &[]);
        assert_eq!(second["parent"], **first);
        assert_eq!([&second["keys"], &second["changed"], &second["deleted"]], [180, 0, 20]);
        for keyspace in KEYSPACES {
            assert_same(&place.export(&["-k", keyspace]), &after, place);
            assert_same(&place.export(&["-k", keyspace, "--backup", first]), &before, place);
        }
        place.restore(&cluster, &["-k", "carts", "--into", place.kind()]);
        assert_same(&content(&cluster, place.kind()), &after, place);
        cluster.run("n1", &["keyspace", "drop", place.kind(), "--yes"]);
    }
}
