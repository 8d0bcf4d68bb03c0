//! `kvctl backup prune` next to unfinished and running backups. Nothing takes a lock.

use std::collections::BTreeSet;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::harness::{
    Gate, Place, Running, assert_same, content, fill, id_of, json_of, on_both, stderr,
};
use crate::harness::Cluster;

const KEYS: usize = 200;
const VALUE_BYTES: usize = 1_000;
/// With these flags a backup takes five seconds, and stores its first packs after one.
const SLOW: [&str; 4] = ["--rate", "40KiB", "--parallel", "1"];

fn start() -> Cluster {
    let cluster = Cluster::start(1, &["--partitions", "16"]);
    fill(&cluster, "default", 0..KEYS, VALUE_BYTES, 0);
    cluster
}

fn texts(list: &Value) -> BTreeSet<String> {
    list.as_array().unwrap().iter().map(|text| text.as_str().unwrap().to_owned()).collect()
}

fn unfinished(place: &Place) -> BTreeSet<String> {
    place.list()["unfinished"].as_array().unwrap().iter().map(id_of).collect()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn unfinished_backups_are_listed_apart_and_pruned() {
    let cluster = start();
    let expected = content(&cluster, "default");
    let places = Place::both();
    let complete: Vec<_> = places.iter().map(|place| id_of(&place.create(&cluster, &[]))).collect();
    let objects: Vec<_> = places.iter().map(|place| place.objects("")).collect();
    for round in 1..=2 {
        fill(&cluster, "default", 0..KEYS, VALUE_BYTES, round);
        Place::start_and_pause(&places, &cluster, &SLOW, 2).iter_mut().for_each(Running::kill);
    }
    for ((place, complete), objects) in places.iter().zip(complete).zip(objects) {
        let killed = unfinished(place);
        assert_eq!((killed.len(), place.ids()), (2, vec![complete.clone()]));
        assert_eq!(place.verify(&[])["ok"], true);
        assert_same(&place.export(&[]), &expected, place);

        let littered = place.objects("");
        let spared = place.prune(&["--keep", "1"]);
        assert_eq!(spared["abandoned"], json!([]), "they might still be running: {spared}");
        let dry_run = place.prune(&["--abandon-after", "0s", "--dry-run"]);
        assert_eq!(place.objects(""), littered);
        let pruned = place.prune(&["--abandon-after", "0s"]);
        assert_eq!((texts(&pruned["abandoned"]), &pruned["kept"]), (killed, &json!([complete])));
        for field in ["abandoned", "removed", "packs", "bytes"] {
            assert_eq!(dry_run[field], pruned[field], "{field}");
        }
        assert_eq!(place.objects(""), objects);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_small_unchanged_keyspace_does_not_keep_the_old_packs_of_a_large_one() {
    let cluster = start();
    cluster.run("n1", &["keyspace", "create", "settings"]);
    fill(&cluster, "settings", 0..20, 20, 0);
    let places = Place::both();
    for round in 1..=3 {
        fill(&cluster, "default", 0..KEYS, VALUE_BYTES, round);
        for place in &places {
            place.create(&cluster, &[]);
            place.prune(&["--keep", "1"]);
            let data = (KEYS * VALUE_BYTES) as u64;
            assert!(place.bytes() < data * 3 / 2, "round {round}: {:?}", place.objects(""));
        }
    }
    let expected = content(&cluster, "settings");
    places.iter().for_each(|it| assert_same(&it.export(&["-k", "settings"]), &expected, it));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn prune_spares_what_a_running_backup_needs() {
    let cluster = start();
    let places = Place::both();
    let parents: Vec<_> = places.iter().map(|place| id_of(&place.create(&cluster, &[]))).collect();
    fill(&cluster, "default", (0..KEYS).step_by(3), VALUE_BYTES, 1);
    let expected = content(&cluster, "default");
    let mut backups = Place::start_and_pause(&places, &cluster, &SLOW, 2);
    for ((place, parent), slow) in places.iter().zip(&parents).zip(&mut backups) {
        // This one shares no pack with the parent of the slow one.
        let full = id_of(&place.create(&cluster, &["--full"]));
        let pruned = place.prune(&["--keep", "1"]);
        assert_eq!((&pruned["removed"], &pruned["kept"]), (&json!([parent]), &json!([full])));
        slow.signal(Signal::CONT);
    }
    // Both must end first, or one would warn about the keyspace that the restore creates.
    let finished: Vec<_> = backups.iter_mut().map(|slow| json_of(&slow.finish())).collect();
    for ((place, parent), slow) in places.iter().zip(&parents).zip(finished) {
        assert_eq!((&slow["parent"], &slow["warnings"]), (&json!(parent), &json!([])));
        place.restore(&cluster, &["-k", "default", "--backup", &id_of(&slow), "--into", "a"]);
        assert_same(&content(&cluster, "a"), &expected, place);
        cluster.run("n1", &["keyspace", "drop", "a", "--yes"]);

        let newest = place.ids().pop().unwrap();
        let refused = place.run(None, "backup prune", &["--backup", &newest]);
        assert!(!refused.status.success() && stderr(&refused).contains("newest"));
        // No backup is young enough for this rule.
        place.prune(&["--keep-within", "1ms", "--yes"]);
        assert_eq!(place.ids(), [newest]);
        assert_same(&place.export(&[]), &expected, place);
    }

    // A backup that `prune` takes for abandoned loses its packs, and must not be listed.
    fill(&cluster, "default", (0..KEYS).step_by(3), VALUE_BYTES, 2);
    let backups = Place::start_and_pause(&places, &cluster, &SLOW, 2);
    for (place, mut doomed) in places.iter().zip(backups) {
        let complete = place.ids();
        assert_ne!(place.prune(&["--abandon-after", "0s"])["packs"], 0);
        doomed.signal(Signal::CONT);
        let output = doomed.finish();
        assert!(!output.status.success() && stderr(&output).contains("prune"), "{output:?}");
        assert_eq!((place.ids(), unfinished(place)), (complete, BTreeSet::new()));
        assert_eq!(place.verify(&[])["ok"], true);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_listed_backup_is_intact_after_backups_and_prunes_have_raced() {
    let cluster = start();
    on_both(|place| {
        place.create(&cluster, &[]);
        for round in 1..=4 {
            fill(&cluster, "default", (round..KEYS).step_by(4), VALUE_BYTES, round as u64);
            let flags: [&[&str]; 2] = [&[], if round % 2 == 0 { &["--full"] } else { &[] }];
            let mut backups =
                flags.map(|flags| place.spawn(Some(&cluster), "backup create", flags));
            while backups.iter_mut().any(Running::is_running) {
                place.prune(&["--keep", "1"]);
            }
            let created = backups.map(|mut backup| id_of(&json_of(&backup.finish())));
            let listed = place.ids();
            assert!(created.contains(listed.last().unwrap()), "{created:?}, {listed:?}");
            assert_eq!(place.verify(&[])["ok"], true);
            let expected = content(&cluster, "default");
            for id in listed.iter().filter(|id| created.contains(id)) {
                assert_same(&place.export(&["--backup", id]), &expected, place);
            }
        }
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_restore_fails_if_its_backup_is_pruned_meanwhile() {
    let cluster = Cluster::start(1, &["--partitions", "64"]);
    // The gate holds back the first writes, long before the restore has read this many keys.
    fill(&cluster, "default", 0..10_000, VALUE_BYTES, 0);
    let place = Place::directory();
    let old = id_of(&place.create(&cluster, &[]));
    place.create(&cluster, &["--full"]);
    let gate = Gate::start(cluster.node("n1"), "key-0");
    let mut command = place.kvctl_at(&gate.address);
    command.args(["restore", place.location(), "-k", "default", "--into", "copy"]);
    command.args(["--backup", &old, "--timeout", "1m"]);
    let mut restore = Running::start(command);
    gate.wait_until_reached();
    assert_eq!(place.prune(&["--keep", "1"])["removed"], json!([old]));
    gate.open();
    let output = restore.finish();
    assert_eq!(output.status.code(), Some(5), "{}", stderr(&output));
    assert!(stderr(&output).contains("the restore is incomplete"), "{}", stderr(&output));
}
