//! Restores that are killed, stopped or paused halfway, and what they find when they go on.

use kvorum_client::{PutOptions, ScanOptions};
use rustix::process::Signal;

use super::{
    COLLECTIONS, assert_refused, counts, describe, import, now_ms, put_all, run, values,
    with_client,
};
use crate::backup::harness::{
    Gate, Place, Running, assert_same, content, fill, json_of, on_both, stderr,
};
use crate::harness::{Cluster, wait_for};

/// Waits until `keyspace` has more than `keys` keys, and returns their number.
fn wait_for_more(cluster: &Cluster, keyspace: &str, keys: usize, restore: &mut Running) -> usize {
    wait_for("the restore has written keys", || {
        restore.assert_running();
        describe(cluster, keyspace)?;
        with_client(cluster, keyspace, async |client| {
            let mut scan = client.scan(ScanOptions::new().keys_only());
            let mut found = 0;
            while let Some(page) = scan.next_page().await.ok()? {
                found += page.rows.len();
            }
            (found > keys).then_some(found)
        })
    })
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_repeated_restore_goes_on_and_writes_no_sibling_twice() {
    const KEYS: usize = 200;
    let mut cluster = Cluster::start(3, &["--partitions", "8"]);
    run(&cluster, "keyspace create carts --mode causal");
    for round in [0, 1, 0] {
        fill(&cluster, "carts", 0..KEYS, 100, round);
    }
    let saved = content(&cluster, "carts");
    let places = Place::both();
    for place in &places {
        place.create(&cluster, &[]);
    }
    let flags = |place: &Place, more: &[&'static str]| {
        [&["-k", "carts", "--into", place.kind()], more].concat()
    };
    // At this rate, all keys would take a minute.
    let slowly = ["--rate", "1KiB"];
    for place in &places {
        let name = place.kind();
        let mut killed = place.spawn(Some(&cluster), "restore", &flags(place, &slowly));
        wait_for_more(&cluster, name, 0, &mut killed);
        killed.kill();
        let keys = content(&cluster, name).len();

        let mut stopped = place.spawn(Some(&cluster), "restore", &flags(place, &slowly));
        let keys = wait_for_more(&cluster, name, keys + 1, &mut stopped);
        stopped.signal(Signal::INT);
        let output = stopped.finish();
        let advice = format!("again with --backup {}", place.ids()[0]);
        assert!(!output.status.success() && stderr(&output).contains(&advice), "{output:?}");

        let [written, unchanged, ..] = counts(&place.restore(&cluster, &flags(place, &[])));
        assert_eq!(written + unchanged, KEYS as u64);
        assert!(unchanged + 1 >= keys as u64, "{unchanged} of {keys} were done");
        assert_same(&content(&cluster, name), &saved, place);

        // The same with `--replace`, which has siblings to remove and keys to delete.
        fill(&cluster, name, 0..KEYS + 20, 100, 2);
        let replace = flags(place, &["--replace", "--yes", "--rate", "1KiB"]);
        let before = content(&cluster, name);
        let mut killed = place.spawn(Some(&cluster), "restore", &replace);
        wait_for("the restore has replaced a key", || {
            killed.assert_running();
            let now = content(&cluster, name);
            saved.keys().any(|key| now.get(key) != before.get(key)).then_some(())
        });
        killed.kill();
    }

    // Both restores lose a node after they have connected to it.
    let mut restores = Vec::new();
    for place in &places {
        let before = content(&cluster, place.kind());
        let replace = flags(place, &["--replace", "--yes", "--rate", "12KiB"]);
        let restore = place.spawn(Some(&cluster), "restore", &replace);
        wait_for("the restore goes on", || {
            (content(&cluster, place.kind()) != before).then_some(())
        });
        restore.signal(Signal::STOP);
        restores.push(restore);
    }
    cluster.node_mut("n3").kill();
    restores.iter().for_each(|restore| restore.signal(Signal::CONT));
    for (place, restore) in places.iter().zip(&mut restores) {
        json_of(&restore.finish());
        assert_same(&content(&cluster, place.kind()), &saved, place);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn siblings_are_restored_whatever_earlier_restores_left() {
    let cluster = Cluster::start(1, &["--partitions", "4"]);
    run(&cluster, "keyspace create carts --mode causal");
    for key in ["partial", "resolved", "deleted"] {
        put_all(&cluster, "carts", key, &["milk", "eggs", "milk"], &PutOptions::new());
    }
    on_both(|place| {
        let name = place.kind();
        place.create(&cluster, &[]);
        run(&cluster, &format!("keyspace create {name} --mode causal"));
        // A killed restore wrote the oldest sibling; an application chose the same value.
        put_all(&cluster, name, "partial", &["milk"], &PutOptions::new().copy(1, now_ms()));
        put_all(&cluster, name, "resolved", &["milk"], &PutOptions::new());
        // A machine whose clock is ahead restored a sibling, which was then deleted.
        put_all(
            &cluster,
            name,
            "deleted",
            &["eggs"],
            &PutOptions::new().copy(0, now_ms() + 20_000),
        );
        run(&cluster, &format!("del deleted -k {name}"));

        let added = place.restore(&cluster, &["-k", "carts", "--into", name, "--missing"]);
        assert_eq!((counts(&added), &added["kept"]), ([2, 1, 0, 0], &1.into()));
        let siblings =
            ["partial", "resolved", "deleted"].map(|key| values(&cluster, name, key).len());
        assert_eq!(siblings, [3, 1, 3]);

        put_all(&cluster, name, "deleted", &["salt"], &PutOptions::new());
        place.restore(&cluster, &["-k", "carts", "--into", name, "--replace", "--yes"]);
        assert_same(&content(&cluster, name), &content(&cluster, "carts"), place);

        // In a backup of restored siblings, those are the originals.
        place.create(&cluster, &[]);
        assert_refused(place, &cluster, &["-k", name], &["is not empty"]);
        run(&cluster, &format!("keyspace truncate {name} --yes"));
        for expected in [[3, 0, 0, 0], [0, 3, 0, 0]] {
            assert_eq!(counts(&place.restore(&cluster, &["-k", name])), expected);
        }
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_write_to_a_strong_keyspace_during_a_restore_is_never_overwritten() {
    // With one partition, the restore has scanned the target before its first write, and then
    // writes in key order.
    let cluster = Cluster::start(1, &["--partitions", "1"]);
    run(&cluster, "keyspace create db0 --mode strong");
    import(&cluster, "db0", COLLECTIONS.as_bytes());
    fill(&cluster, "db0", 0..10, 1000, 0);
    on_both(|place| {
        place.create(&cluster, &[]);
        let name = place.kind();
        let gate = Gate::start(cluster.node("n1"), "key-0000");
        let mut command = place.kvctl_at(&gate.address);
        command.args(["-o", "json", "restore", place.location(), "-k", "db0", "--into", name]);
        // The rate keeps concurrent writes from overtaking each other.
        command.args(["--timeout", "1m", "--rate", "32KiB"]);
        let mut restore = Running::start(command);
        gate.wait_until_reached();
        for key in ["string", "zset"] {
            put_all(&cluster, name, key, &["concurrent"], &PutOptions::new());
        }
        gate.open();
        let restored = json_of(&restore.finish());
        assert_eq!([&restored["written"], &restored["kept"]], [13, 2]);
        assert!(restored["warnings"].to_string().contains("other clients"), "{restored}");
        for key in ["string", "zset"] {
            assert_eq!(values(&cluster, name, key), ["concurrent"]);
        }
    });
}
