//! Backups that are interrupted, and backups that are damaged afterwards.

use rustix::process::Signal;
use serde_json::{Value, json};

use super::harness::{
    Content, Place, Running, assert_same, content, fill, id_of, json_of, key, on_both, stderr,
};
use crate::harness::{Cluster, SmallDisk, skip_without_privilege};

const PARTITIONS: [&str; 2] = ["--partitions", "16"];

/// Runs a `verify` that must find damage, and returns the problems as one text.
fn problems(place: &Place) -> String {
    let output = place.run(None, "backup verify", &[]);
    assert_eq!(output.status.code(), Some(5), "{place}: {}", stderr(&output));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["ok"], false, "{report}");
    report["problems"].to_string()
}

fn flip_a_bit(place: &Place, name: &str) {
    let mut bytes = place.read(name);
    let middle = bytes.len() / 2;
    bytes[middle] ^= 4;
    place.write(name, &bytes);
}

/// Creates a backup after damage, checks it, and removes the damaged ones.
fn assert_heals(place: &Place, cluster: &Cluster, expected: &Content) {
    let id = id_of(&place.create(cluster, &[]));
    assert_eq!(place.verify(&["--backup", &id])["ok"], true);
    assert_same(&place.export(&[]), expected, place);
    place.prune(&["--keep", "1"]);
    assert_eq!(place.verify(&[])["ok"], true);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn verify_finds_a_damaged_pack_and_the_next_backup_replaces_it() {
    let cluster = Cluster::start(1, &["--partitions", "4"]);
    fill(&cluster, "default", 0..200, 200, 0);
    let expected = content(&cluster, "default");
    on_both(|place| {
        place.create(&cluster, &[]);
        for damage in [flip_a_bit, Place::delete] {
            // The largest pack holds values, and the smallest an index.
            for rank in [Iterator::max, Iterator::min] {
                let packs = place.objects("packs").into_iter().map(|(name, size)| (size, name));
                let (_, pack) = rank(packs.collect::<Vec<_>>().into_iter()).unwrap();
                damage(place, &pack);
                let problems = problems(place);
                assert!(problems.contains(pack.trim_start_matches("packs/")), "{problems}");
                let export = place.run(None, "backup export", &[]);
                assert_eq!(export.status.code(), Some(5), "{}", stderr(&export));
                assert_heals(place, &cluster, &expected);
            }
        }
        assert!(place.objects("damaged").is_empty(), "{:?}", place.objects(""));
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_backup_does_not_build_on_a_missing_pack_or_a_corrupt_manifest() {
    let cluster = Cluster::start(1, &["--partitions", "4"]);
    fill(&cluster, "default", 0..200, 200, 0);
    let expected = content(&cluster, "default");
    on_both(|place| {
        place.create(&cluster, &[]);
        // No `verify` runs in between.
        let largest = place.objects("packs").into_iter().max_by_key(|(_, size)| *size).unwrap();
        place.delete(&largest.0);
        assert_heals(place, &cluster, &expected);

        let corrupt = id_of(&place.create(&cluster, &[]));
        flip_a_bit(place, &format!("backups/{corrupt}.manifest"));
        assert_eq!(place.list()["unreadable"], json!([corrupt]));
        assert!(problems(place).contains(&corrupt));
        let id = id_of(&place.create(&cluster, &[]));
        assert_same(&place.export(&["--backup", &id]), &expected, place);
        place.prune(&["--backup", &corrupt]);
        assert_eq!(place.verify(&[])["ok"], true);
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_keyspace_that_is_dropped_during_a_backup_is_left_out_with_a_warning() {
    let cluster = Cluster::start(1, &PARTITIONS);
    for keyspace in ["dropped", "recreated"] {
        cluster.run("n1", &["keyspace", "create", keyspace]);
    }
    for keyspace in ["default", "dropped", "recreated"] {
        fill(&cluster, keyspace, 0..100, 1_000, 0);
    }
    let places = Place::both();
    let backups = Place::start_and_pause(&places, &cluster, &["--rate", "56KiB"], 1);
    for keyspace in ["dropped", "recreated"] {
        cluster.run("n1", &["keyspace", "drop", keyspace, "--yes"]);
    }
    cluster.run("n1", &["keyspace", "create", "recreated"]);
    fill(&cluster, "recreated", 100..120, 20, 1);
    backups.iter().for_each(|backup| backup.signal(Signal::CONT));
    for (place, mut backup) in places.iter().zip(backups) {
        let created = json_of(&backup.finish());
        assert_eq!(created["keyspaces"].as_array().unwrap().len(), 1, "{created}");
        let warnings = created["warnings"].to_string();
        assert!(warnings.contains("`dropped`") && warnings.contains("`recreated`"), "{warnings}");
        assert_same(&place.export(&[]), &content(&cluster, "default"), place);
    }
}

/// Asserts that the only backup is unfinished, and that a rerun keeps the packs that it has stored.
fn assert_resumes(place: &Place, cluster: &Cluster, expected: &Content) {
    let listed = place.list();
    assert_eq!(listed["backups"], json!([]), "{listed}");
    assert_eq!(listed["unfinished"].as_array().unwrap().len(), 1, "{listed}");
    let restore = place.run(Some(cluster), "restore", &["-k", "default", "--into", "copy"]);
    assert_eq!(restore.status.code(), Some(1), "{}", stderr(&restore));

    let stored = place.bytes();
    let rerun = place.create(cluster, &[]);
    assert_eq!(rerun["resumed"], true, "{rerun}");
    let (uploaded, all) = (place.bytes() - stored, rerun["bytes"].as_u64().unwrap());
    println!("{place}: {stored} bytes before the rerun, which uploaded {uploaded} of {all}");
    assert!(uploaded < all * 19 / 20, "{place}: the rerun uploaded {uploaded} of {all} bytes");
    // The new backup must not depend on anything that goes with the unfinished one.
    place.prune(&["--abandon-after", "0s"]);
    assert_eq!(place.list()["unfinished"], json!([]));
    assert_eq!(place.verify(&[])["ok"], true);
    assert_same(&place.export(&[]), expected, place);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_killed_backup_is_not_listed_and_a_rerun_resumes_it() {
    let cluster = Cluster::start(1, &PARTITIONS);
    fill(&cluster, "default", 0..1_000, 1_000, 0);
    let places = Place::both();
    // Each checkpoint stores two packs, and then the progress. This kills during the third.
    let flags = ["--rate", "96KiB", "--parallel", "1"];
    Place::start_and_pause(&places, &cluster, &flags, 5).iter_mut().for_each(Running::kill);
    // The rerun must notice changes in the partitions that were finished.
    fill(&cluster, "default", (0..1_000).step_by(50), 1_000, 1);
    for number in (1..1_000).step_by(50) {
        cluster.run("n1", &["del", &key(number)]);
    }
    let expected = content(&cluster, "default");
    places.iter().for_each(|place| assert_resumes(place, &cluster, &expected));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_backup_that_fills_the_disk_fails_and_resumes_when_there_is_space() {
    let mount_point = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(mount_point.path(), 8 << 10) else {
        return skip_without_privilege("mount a file system");
    };
    let cluster = Cluster::start(1, &PARTITIONS);
    fill(&cluster, "default", 0..1_000, 1_000, 0);
    let expected = content(&cluster, "default");
    let place = Place::at(&mount_point.path().join("backups"));
    disk.fill(600);
    // At this rate, the backup has saved some progress by the time that the disk is full.
    let flags = ["--rate", "200KiB", "--parallel", "1"];
    let failed = place.run(Some(&cluster), "backup create", &flags);
    let message = stderr(&failed);
    assert_eq!(failed.status.code(), Some(5), "{message}");
    assert!(message.contains("space") && message.contains(place.location()), "{message}");
    disk.free_space();
    assert_resumes(&place, &cluster, &expected);
}
