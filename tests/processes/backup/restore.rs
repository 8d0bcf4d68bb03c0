//! Restores: into other clusters and keyspaces, in each mode, and what they refuse.

mod checks;
mod interrupted;
mod modes;

use kvorum_client::{Bytes, Client, Keyspace, Level, PutOptions};
use serde_json::{Value, json};

use super::cluster::an_hour_behind;
use super::harness::{Place, assert_same, client_of, content, fill, key, stderr};
use crate::harness::{Cluster, assert_success, block_on, finish, kvctl, now_ms};

/// Keys of every Redis type, as `kvctl import` reads them.
const COLLECTIONS: &str = r#"
{"key":"hash","type":"hash","value":{"name":"Ada"},"expires_at":4102444800000}
{"key":"list","type":"list","value":["b","a","b"]}
{"key":"set","type":"set","value":["x","y"]}
{"key":"zset","type":"zset","value":{"ada":"1.5"}}
{"key":"string","value":""}
"#;

/// Runs `kvctl` with the words of `line`.
fn run(cluster: &Cluster, line: &str) -> String {
    cluster.run("n1", &line.split(' ').collect::<Vec<_>>())
}

fn import(cluster: &Cluster, keyspace: &str, jsonl: &[u8]) {
    let arguments = ["import", "-", "--format", "jsonl", "-k", keyspace];
    assert_success(&kvctl(&cluster.node("n1").client, &arguments, jsonl), arguments);
}

fn with_client<T>(cluster: &Cluster, keyspace: &str, act: impl AsyncFnOnce(&Client) -> T) -> T {
    block_on(async { act(&client_of(cluster, keyspace)).await })
}

/// Writes the values blindly, so that they are siblings in a causal keyspace.
fn put_all(cluster: &Cluster, keyspace: &str, key: &str, values: &[&str], options: &PutOptions) {
    with_client(cluster, keyspace, async |client| {
        for value in values {
            client.put_with(key.to_owned(), (*value).to_owned(), options).await.unwrap();
        }
    });
}

/// A key's values, newest first.
fn values(cluster: &Cluster, keyspace: &str, key: &str) -> Vec<Bytes> {
    let got = with_client(cluster, keyspace, async |it| it.get(key.to_owned()).await.unwrap());
    got.versions.into_iter().map(|version| version.value).collect()
}

fn describe(cluster: &Cluster, name: &str) -> Option<Keyspace> {
    let all = with_client(cluster, name, async |client| client.admin().keyspaces().await.unwrap());
    all.keyspaces.into_iter().find(|it| it.name == name)
}

/// The numbers of written, unchanged, deleted and expired keys.
fn counts(result: &Value) -> [u64; 4] {
    ["written", "unchanged", "deleted", "expired"].map(|name| result[name].as_u64().unwrap())
}

/// Asserts that a restore is refused, with a message that has all of `parts`.
#[track_caller]
fn assert_refused(place: &Place, cluster: &Cluster, flags: &[&str], parts: &[&str]) {
    let output = place.run(Some(cluster), "restore", flags);
    let message = stderr(&output);
    assert_eq!(output.status.code(), Some(4), "{flags:?}: {message}");
    assert!(parts.iter().all(|part| message.contains(part)), "{parts:?} in {message}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn five_nodes_are_restored_into_one_with_other_partitions_and_another_engine() {
    const KEYSPACES: [&str; 4] = ["default", "carts", "db0", "unused"];
    let source = Cluster::start(5, &["--partitions", "16"]);
    run(&source, "keyspace alter default --ttl 2h");
    run(&source, "keyspace create carts --mode causal -r one -w three --min-w 2 --strict");
    run(&source, "keyspace create db0 --mode strong --ttl 1h --max-pair 64KiB");
    run(&source, "keyspace create unused --max-pair 2KiB");
    for keyspace in &KEYSPACES[..3] {
        fill(&source, keyspace, 0..150, 50, 0);
        put_all(&source, keyspace, "permanent", &["value"], &PutOptions::new().forever());
    }
    put_all(&source, "carts", "cart", &["milk", "bread", "milk", "eggs"], &PutOptions::new());
    let expiring = PutOptions::new().expires_at_ms(now_ms() + 3_600_000);
    put_all(&source, "carts", "cart", &["milk"], &expiring);
    fill(&source, "db0", [150], 40_000, 0);
    import(&source, "db0", COLLECTIONS.as_bytes());
    let saved = KEYSPACES.map(|keyspace| content(&source, keyspace));
    let total = saved.iter().map(|content| content.len() as u64).sum();

    // A single partition covers more of the backup's than are merged at a time.
    for (place, partitions) in Place::both().iter().zip(["1", "64"]) {
        place.create(&source, &[]);
        let target = Cluster::start(1, &["--partitions", partitions, "--engine", "memory"]);
        let assert_restored = || {
            for (keyspace, saved) in KEYSPACES.iter().zip(&saved) {
                assert_same(&content(&target, keyspace), saved, format!("{keyspace}, {place}"));
            }
        };
        let started_ms = now_ms();
        let restored = place.restore(&target, &[]);
        assert_eq!(counts(&restored), [total, 0, 0, 0]);
        assert_restored();
        assert_eq!(values(&target, "carts", "cart"), values(&source, "carts", "cart"), "the order");
        for name in KEYSPACES {
            let [mut expected, found] = [&source, &target].map(|it| describe(it, name).unwrap());
            if name == "carts" {
                expected.write = Some(Level::All);
                expected.min_write = 1;
            }
            let settings = |keyspace: &Keyspace| {
                let Keyspace { read, write, min_read, min_write, ttl, consistency, .. } = *keyspace;
                (keyspace.mode.clone(), read, write, min_read, min_write, ttl, consistency)
            };
            assert_eq!(settings(&found), settings(&expected));
            assert_eq!(found.max_pair_bytes, expected.max_pair_bytes);
        }
        let warnings = restored["warnings"].to_string();
        assert!(warnings.contains("`carts` gets write all, not three"), "{warnings}");

        // Fencing tokens are ahead of those that the source can have issued until the restore.
        let token = with_client(&target, "db0", async |it| it.put("lock", "me").await.unwrap());
        assert!(token.timestamp.millis() >= started_ms + 60_000, "{token:?} at {started_ms}");

        for keyspace in &KEYSPACES[..3] {
            fill(&target, keyspace, (0..20).chain(200..230), 50, 1);
            run(&target, &format!("del permanent -k {keyspace}"));
        }
        run(&target, "put list string -k db0");
        let rewound = place.restore(&target, &["--replace", "--yes"]);
        assert_eq!(counts(&rewound), [64, total - 64, 91, 0]);
        assert_restored();

        // An export of the backup needs no cluster, and imports to the same content.
        for keyspace in &KEYSPACES[..3] {
            let mut export = place.kvctl(None);
            export.args(["backup", "export", place.location(), "-k", keyspace]);
            run(&target, &format!("keyspace truncate {keyspace} --yes"));
            import(&target, keyspace, &finish(export).stdout);
        }
        assert_restored();
        let some = place.export(&["--prefix", "key-00001"]).into_keys();
        assert!(some.eq((10..20).map(|number| key(number).into_bytes())));
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_target_that_cannot_hold_the_data_is_refused_before_any_write() {
    let source = Cluster::start(1, &["--partitions", "4"]);
    run(&source, "keyspace create carts --mode causal");
    run(&source, "keyspace create db0 --mode strong");
    run(&source, "keyspace create pages --max-pair 64KiB");
    fill(&source, "default", 0..10, 10, 0);
    put_all(&source, "carts", "cart", &["milk", "eggs"], &PutOptions::new());
    import(&source, "db0", COLLECTIONS.as_bytes());
    fill(&source, "pages", [0], 20_000, 0);
    run(&source, "keyspace alter pages --max-pair 4KiB");
    for place in &Place::both() {
        place.create(&source, &[]);
        let target = Cluster::start(1, &["--partitions", "4"]);
        run(&target, "keyspace create pages");
        let command = "kvctl keyspace alter pages --max-pair 20KiB";
        assert_refused(place, &target, &[], &["20010", command]);
        assert_refused(place, &target, &["-k", "carts", "--into", "pages"], &["2 siblings"]);
        let flags = ["-k", "db0", "--prefix", "l", "--into", "pages", "--replace", "--yes"];
        assert_refused(place, &target, &flags, &["`list`", "is a list", "lww"]);
        assert!(content(&target, "default").is_empty() && content(&target, "pages").is_empty());
        assert_eq!(describe(&target, "carts"), None);

        // A new keyspace gets the limit that its pairs need.
        let restored = place.restore(&target, &["-k", "pages", "--into", "copy"]);
        assert!(restored["warnings"].to_string().contains("max-pair 20KiB, not 4KiB"));
        assert_same(&content(&target, "copy"), &content(&source, "pages"), place);

        run(&target, command.strip_prefix("kvctl ").unwrap());
        assert_eq!(counts(&place.restore(&target, &[])), [17, 0, 0, 0]);
        checks::assert_corruption_is_refused(place, &target);
        checks::assert_rights_are_checked(place, &target);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn expired_values_are_skipped_and_counted() {
    // The expiring values are alive by the source's clock, and have expired by all others.
    let source = an_hour_behind();
    run(&source, "keyspace create carts --mode causal");
    put_all(&source, "carts", "mixed", &["salt"], &PutOptions::new());
    let alive = content(&source, "carts");
    let expiring = PutOptions::new().expires_at_ms(now_ms() - 60_000);
    put_all(&source, "carts", "gone", &["milk", "eggs"], &expiring);
    put_all(&source, "carts", "mixed", &["milk"], &expiring);
    let cluster = Cluster::start(1, &["--partitions", "4"]);
    for place in &Place::both() {
        assert_eq!(place.create(&source, &[])["keys"], 2);
        let restored = place.restore(&cluster, &["-k", "carts", "--into", place.kind()]);
        assert_eq!(counts(&restored), [1, 0, 0, 1]);
        assert_same(&content(&cluster, place.kind()), &alive, place);
        assert_same(&place.export(&["-k", "carts"]), &alive, place);

        // A key that has expired in the backup is not among its keys any more.
        put_all(&cluster, place.kind(), "gone", &["new"], &PutOptions::new());
        let flags = ["-k", "carts", "--into", place.kind(), "--replace", "--yes"];
        assert_eq!(counts(&place.restore(&cluster, &flags)), [0, 1, 1, 1]);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn users_are_restored_only_on_request() {
    let source = Cluster::start(1, &["--partitions", "4"]);
    fill(&source, "default", 0..5, 10, 0);
    let root = run(&source, "user create root --admin").trim().to_owned();
    let shop = run(&source, "user create shop --write default").trim().to_owned();
    for place in &Place::both() {
        place.create(&source, &[]);
        let target = Cluster::start(1, &["--partitions", "4"]);
        let own = run(&target, "user create root --admin").trim().to_owned();
        let accepted = || {
            [&own, &root, &shop].map(|token| {
                let mut command = place.kvctl(Some(&target));
                command.env("KVORUM_TOKEN", token).arg("whoami");
                finish(command).status.success()
            })
        };
        place.restore(&target, &[]);
        place.restore(&target, &["--users", "--replace", "--dry-run"]);
        assert_eq!(accepted(), [true, false, false]);
        let added = place.restore(&target, &["--users"]);
        assert_eq!(added["warnings"], json!([]), "nothing was revoked in another cluster");
        assert_eq!(accepted(), [true, false, true]);
        place.restore(&target, &["--users", "--replace", "--yes"]);
        assert_eq!(accepted(), [false, true, true]);
    }

    // In the cluster that was backed up, restoring the users undoes revocations.
    let place = Place::directory();
    run(&source, "user create clerk --write default");
    place.create(&source, &[]);
    run(&source, "user drop shop --yes");
    run(&source, "user revoke clerk --write default");
    let warnings =
        |mode| place.restore(&source, &["--users", "--dry-run", mode])["warnings"].to_string();
    let (added, replaced) = (warnings("--missing"), warnings("--replace"));
    assert!(added.contains("with their tokens: shop") && !added.contains("clerk"), "{added}");
    assert!(replaced.contains("valid again for: clerk") && replaced.contains("shop"), "{replaced}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn expired_values_are_revived_on_request_and_only_once() {
    const MODES: [&str; 3] = ["lww", "causal", "strong"];
    const DAY_MS: u64 = 86_400_000;
    let source = an_hour_behind();
    let expiring = PutOptions::new().expires_at_ms(now_ms() - 60_000);
    for mode in MODES {
        run(&source, &format!("keyspace create {mode} --mode {mode}"));
        put_all(&source, mode, "gone", &["milk", "eggs", "milk"], &expiring);
        put_all(&source, mode, "permanent", &["salt"], &PutOptions::new());
    }
    let place = Place::directory();
    place.create(&source, &[]);
    let target = Cluster::start(1, &["--partitions", "4"]);
    let note = stderr(&place.run(Some(&target), "restore", &[]));
    assert!(note.contains("skipping 3 keys") && note.contains("--revive-expired"), "{note}");

    for (days, flags) in [(1, "--revive-expired=1d"), (2, "--revive-expired=2d --replace --yes")] {
        let started_ms = now_ms();
        let restored = place.restore(&target, &Vec::from_iter(flags.split(' ')));
        assert_eq!(counts(&restored), [3, 3, 0, 0]);
        assert_eq!(restored["revived"], 3);
        assert_eq!(counts(&place.restore(&target, &["--revive-expired=9d"])), [0, 6, 0, 0]);
        for mode in MODES {
            assert_eq!(values(&target, mode, "gone"), values(&source, mode, "gone"));
            let got = with_client(&target, mode, async |client| client.get("gone").await.unwrap());
            let revived_ms = got.versions[0].expires_at_ms.unwrap() - days * DAY_MS;
            assert!((started_ms..=now_ms()).contains(&revived_ms), "{mode}");
        }
    }
}
