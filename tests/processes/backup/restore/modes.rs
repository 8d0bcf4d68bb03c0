//! What a restore does with the keys and keyspaces that a cluster already has.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use kvorum_client::{Client, Level, PutOptions};

use super::{assert_refused, counts, describe, put_all, run, values};
use crate::backup::harness::{
    Place, assert_same, content, fill, id_of, json_of, key, on_both, stderr,
};
use crate::harness::{Cluster, block_on, config};

#[test]
#[ignore = "cargo xtask ci runs it"]
fn existing_data_is_overwritten_only_on_request() {
    let cluster = Cluster::start(1, &["--partitions", "4"]);
    on_both(|place| {
        let name = place.kind();
        let flags = |more: &[&'static str]| [&["-k", name], more].concat();
        let ttl = || describe(&cluster, name).unwrap().ttl;
        run(&cluster, &format!("keyspace create {name}"));
        fill(&cluster, name, 0..20, 10, 0);
        let first = place.create(&cluster, &[]);
        let saved = content(&cluster, name);
        let unneeded = place.run(Some(&cluster), "restore", &flags(&["--missing"]));
        assert!(unneeded.status.success() && stderr(&unneeded).is_empty(), "{unneeded:?}");

        // The originals do not pass as an interrupted restore, but restored copies do.
        run(&cluster, &format!("del {} -k {name}", key(0)));
        assert_refused(place, &cluster, &flags(&[]), &["is not empty", "--missing"]);
        run(&cluster, &format!("keyspace truncate {name} --yes"));
        run(&cluster, &format!("keyspace alter {name} --ttl 2h"));
        place.restore(&cluster, &flags(&["--missing"]));
        assert_eq!(ttl(), Some(Duration::from_secs(7200)), "--missing alters no settings");
        assert_eq!(counts(&place.restore(&cluster, &flags(&[]))), [0, 20, 0, 0]);

        // One key is deleted, one is added, and then one is changed.
        run(&cluster, &format!("del {} -k {name}", key(0)));
        run(&cluster, &format!("keyspace alter {name} --ttl 1h"));
        fill(&cluster, name, [20], 10, 1);
        assert_refused(place, &cluster, &flags(&[]), &[&key(20), "--missing", "--replace"]);
        fill(&cluster, name, [1], 10, 1);
        assert_refused(place, &cluster, &flags(&["--prefix", "key-00000"]), &[&key(1)]);
        let mut changed = content(&cluster, name);
        assert_eq!(changed.len(), 20, "a refused restore writes nothing");

        let added = place.restore(&cluster, &flags(&["--missing"]));
        assert_eq!((counts(&added), &added["kept"]), ([1, 19, 0, 0], &1.into()));
        changed.extend(saved.clone().pop_first());
        assert_same(&content(&cluster, name), &changed, "after --missing");
        assert_eq!(ttl(), Some(Duration::from_secs(3600)));

        // The latest backup is the default, and `--at` finds the one before it.
        let second = place.create(&cluster, &[]);
        let between = second["ended_at"].as_u64().unwrap() - 1;
        assert!(first["ended_at"].as_u64().unwrap() < between);
        let at = humantime::format_rfc3339_millis(
            std::time::UNIX_EPOCH + Duration::from_millis(between),
        );
        let (at, old) = (at.to_string(), format!("{name}-old"));
        let unneeded = place.run(Some(&cluster), "restore", &flags(&["--missing"]));
        assert_eq!(counts(&json_of(&unneeded)), [0, 21, 0, 0]);
        assert!(stderr(&unneeded).contains(&format!("--backup {}", id_of(&first))), "{unneeded:?}");
        let copied = place.restore(&cluster, &["-k", name, "--at", &at, "--into", &old]);
        assert_eq!(copied["backup"]["id"], first["id"]);
        assert_same(&content(&cluster, &old), &saved, "the copy");
        assert_same(&content(&cluster, name), &changed, "the original");

        let rewound = place.restore(&cluster, &["-k", name, "--at", &at, "--replace", "--yes"]);
        assert_eq!(counts(&rewound), [1, 19, 1, 0]);
        assert_same(&content(&cluster, name), &saved, "after --replace");
        assert_eq!(ttl(), None);
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_dropped_keyspace_is_created_again_and_no_other_is_touched() {
    let cluster = Cluster::start(1, &["--partitions", "4"]);
    run(&cluster, "keyspace create carts --mode causal --ttl 3h --strict");
    fill(&cluster, "carts", 0..20, 10, 0);
    fill(&cluster, "default", 0..20, 10, 0);
    let (saved, mut settings) = (content(&cluster, "carts"), describe(&cluster, "carts").unwrap());
    let places = Place::both();
    for place in &places {
        place.create(&cluster, &[]);
    }
    fill(&cluster, "default", 10..30, 10, 1);
    run(&cluster, "keyspace alter default --ttl 1h");
    let other = (content(&cluster, "default"), describe(&cluster, "default"));
    for place in &places {
        run(&cluster, "keyspace drop carts --yes");
        let planned = place.restore(&cluster, &["-k", "carts", "--dry-run"]);
        assert_eq!((counts(&planned), describe(&cluster, "carts")), ([20, 0, 0, 0], None));
        let restored = place.restore(&cluster, &["-k", "carts", "--replace", "--yes"]);
        assert_eq!(restored["keyspaces"], planned["keyspaces"]);
        assert_same(&content(&cluster, "carts"), &saved, place);
        let found = describe(&cluster, "carts").unwrap();
        settings.id = found.id;
        assert_eq!(found, settings);
        assert_eq!((content(&cluster, "default"), describe(&cluster, "default")), other);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_prefix_is_rewound_while_other_keys_are_written() {
    let cluster = Cluster::start(3, &["--partitions", "8"]);
    let blind = PutOptions::new();
    on_both(|place| {
        let name = place.kind();
        run(&cluster, &format!("keyspace create {name} --mode causal"));
        fill(&cluster, name, 0..300, 10, 0);
        put_all(&cluster, name, &key(100), &["milk", "milk"], &blind);
        place.create(&cluster, &[]);
        let saved = content(&cluster, name);
        // The prefix covers the keys from 100 to 199.
        fill(&cluster, name, (90..110).chain(195..205), 10, 1);
        put_all(&cluster, name, "key-0001-new", &["a", "b"], &blind);
        run(&cluster, &format!("del {} -k {name}", key(150)));
        run(&cluster, &format!("keyspace alter {name} --ttl 1h"));
        let mut expected = content(&cluster, name);
        expected.retain(|key, _| !key.starts_with(b"key-0001"));
        expected.extend(saved.into_iter().filter(|(key, _)| key.starts_with(b"key-0001")));

        let config = config(&cluster, &["n1", "n2", "n3"]).keyspace(name);
        let (sender, written) = mpsc::channel();
        let load = thread::spawn(move || {
            block_on(async {
                let client = Client::lazy(config).unwrap();
                let mut count = 0;
                while sender.send(count).is_ok() {
                    client.put(format!("load-{count}"), "value").await.unwrap();
                    count += 1;
                }
                count
            })
        });
        assert!(written.iter().any(|count| count > 0));
        let flags = |last| ["-k", name, "--prefix", "key-0001", "--replace", last];
        let [planned, done] = ["--dry-run", "--yes"].map(|it| place.restore(&cluster, &flags(it)));
        drop(written);
        let written = load.join().unwrap();
        assert_eq!(counts(&planned), [16, 84, 1, 0]);
        assert_eq!(done["keyspaces"], planned["keyspaces"]);
        let mut found = content(&cluster, name);
        let load = found.split_off(&b"load-"[..]);
        assert_same(&found, &expected, place);
        assert_eq!(load.len(), written);
        assert_eq!(values(&cluster, name, &key(100))[..2], ["milk", "milk"]);
        assert!(describe(&cluster, name).unwrap().ttl.is_some(), "settings stay");
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_key_with_too_many_siblings_is_skipped_unless_the_loss_is_accepted() {
    let mut cluster = Cluster::start(2, &["--partitions", "4", "--replication", "2"]);
    run(&cluster, "keyspace create carts --mode causal");
    put_all(&cluster, "carts", "small", &["milk", "bread"], &PutOptions::new());
    // Each replica takes 60 siblings while the other is down, and a read then merges them.
    let put_alone = |cluster: &Cluster, node: &str| {
        let client = Client::lazy(config(cluster, &[node]).keyspace("carts")).unwrap();
        let alone = PutOptions::new().level(Level::One);
        async move {
            for number in 0..60 {
                client.put_with("crowded", number.to_string(), &alone).await.unwrap();
            }
        }
    };
    cluster.node_mut("n2").kill();
    block_on(async { put_alone(&cluster, "n1").await });
    cluster.node_mut("n1").kill();
    cluster.node_mut("n2").restart();
    block_on(async { put_alone(&cluster, "n2").await });
    cluster.node_mut("n1").restart();
    cluster.wait_until_up(2);
    let saved = values(&cluster, "carts", "crowded");
    assert_eq!(saved.len(), 120);
    let place = Place::directory();
    place.create(&cluster, &[]);

    let flags = ["-k", "carts", "--into", "copy", "--accept-loss"];
    let skipping = place.run(Some(&cluster), "restore", &flags[..4]);
    assert_eq!(skipping.status.code(), Some(4), "{skipping:?}");
    assert!(stderr(&skipping).contains("skipped `crowded`"), "{skipping:?}");
    let report: serde_json::Value = serde_json::from_slice(&skipping.stdout).unwrap();
    assert_eq!(report["keyspaces"][0]["skipped_keys"][0]["key"], "crowded");
    assert_eq!(values(&cluster, "copy", "small").len(), 2);
    assert_eq!(values(&cluster, "copy", "crowded").len(), 0);

    place.restore(&cluster, &flags);
    let mut restored = values(&cluster, "copy", "crowded");
    let mut newest = saved[..100].to_vec();
    restored.sort();
    newest.sort();
    assert_eq!(restored, newest);
}
