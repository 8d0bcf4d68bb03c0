//! Tests of opening a database with a corrupt table quarantined.

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use kvorum_lsm::disk::Disk;
use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{Compression, Db, Error, Runner};

use crate::support::{Model, everything, open, tiny};

const DIR: &str = "db";
/// Few enough keys to fit in one table.
const KEYS: usize = 110;

/// Creates a closed database with old values in the last level, and new values for all keys in a
/// higher one. Returns the table with the new values.
fn two_versions() -> (SimDisk, PathBuf) {
    let disk = SimDisk::new(1);
    let db = open(&disk, Path::new(DIR)).unwrap();
    let put_all = |value: &str| {
        for key in 0..KEYS {
            db.put(format!("key/{key:04}"), format!("{value} {key}")).unwrap();
        }
        db.flush().unwrap();
    };
    put_all("old");
    db.compact_range::<str>(..).unwrap();
    let old = tables(&disk, Path::new(DIR));
    put_all("new");
    db.close().unwrap();
    let new = tables(&disk, Path::new(DIR)).into_iter().find(|table| !old.contains(table));
    (disk, new.expect("there is a new table"))
}

fn tables(disk: &SimDisk, dir: &Path) -> Vec<PathBuf> {
    let names = disk.list(dir).unwrap_or_default();
    names.iter().filter(|name| name.ends_with(".table")).map(|name| dir.join(name)).collect()
}

fn without(disk: &SimDisk, table: &Path) -> Db {
    let opening = Db::at(DIR).disk(disk.clone()).options(tiny()).runner(Runner::Manual);
    opening.set_aside([table.to_owned()]).open().unwrap()
}

/// Sets a table aside. Returns the contents of the database, and the ranges reported as lost.
fn salvaged(disk: &SimDisk, table: &Path) -> (Model, Vec<RangeInclusive<Vec<u8>>>) {
    let lost = Arc::new(Mutex::new(Vec::new()));
    let report = Arc::clone(&lost);
    let opening = Db::at(DIR).disk(disk.clone()).options(tiny()).runner(Runner::Manual);
    let opening = opening.set_aside([table.to_owned()]).on_lost_keys(move |ranges| {
        report.lock().unwrap().extend_from_slice(ranges);
        Ok(())
    });
    let found = everything(&opening.open().unwrap()).unwrap();
    (found, lost.lock().unwrap().clone())
}

fn is_in(ranges: &[RangeInclusive<Vec<u8>>], key: &[u8]) -> bool {
    ranges.iter().any(|range| range.contains(&key.to_vec()))
}

fn assert_only_reported_keys_revert(found: &Model, lost: &[RangeInclusive<Vec<u8>>]) {
    for (key, value) in found {
        assert!(value.starts_with(b"new") || is_in(lost, key), "{key:?} is not in {lost:?}");
    }
}

/// Counts the keys that have the new value, asserting that all others have the old one.
fn newer(found: &Model) -> usize {
    let is = |(key, value): &(&Vec<u8>, &Vec<u8>), which: &str| {
        let key: u32 = str::from_utf8(&key[4..]).unwrap().parse().unwrap();
        **value == format!("{which} {key}").into_bytes()
    };
    assert_eq!(found.len(), KEYS);
    assert!(found.iter().all(|entry| is(&entry, "old") || is(&entry, "new")));
    found.iter().filter(|entry| is(entry, "new")).count()
}

#[test]
fn quarantine_keeps_readable_entries_and_moves_the_file() {
    let (disk, table) = two_versions();
    disk.flip_bit(&table, 700, 3).unwrap();
    let content = disk.read(&table).unwrap();
    let db = open(&disk, Path::new(DIR)).unwrap();
    let checked = db.check_tables(|_| true).unwrap();
    let damage: Vec<_> = checked.damage.iter().map(Error::damaged_table).collect();
    assert_eq!(damage, [Some(&*table)]);
    assert!(checked.sound.tables > 0, "the others are checked too");
    assert!(everything(&db).is_err());
    drop(db);

    let db = without(&disk, &table);
    db.verify().unwrap();
    let kept = newer(&everything(&db).unwrap());
    assert!((KEYS / 2..KEYS).contains(&kept), "{kept} of {KEYS} keys have their newest value");
    let quarantine = Path::new(DIR).join("damaged");
    assert_eq!(tables(&disk, &quarantine), [quarantine.join(table.file_name().unwrap())]);
    assert_eq!(disk.read(&tables(&disk, &quarantine)[0]).unwrap(), content);
    assert!(!tables(&disk, Path::new(DIR)).contains(&table));
    db.compact_range::<str>(..).unwrap();
    assert_eq!(newer(&everything(&db).unwrap()), kept);
    drop(db);
    assert_eq!(
        newer(&everything(&without(&disk, &table)).unwrap()),
        kept,
        "quarantining is idempotent"
    );
}

#[test]
fn a_truncated_table_keeps_its_blocks_and_a_missing_one_is_discarded() {
    let (disk, table) = two_versions();
    let file = disk.open(&table).unwrap();
    file.truncate(file.len().unwrap() - 1).unwrap();
    file.sync().unwrap();
    assert_eq!(newer(&everything(&without(&disk.crash(1), &table)).unwrap()), KEYS);

    disk.remove(&table).unwrap();
    let Err(error) = open(&disk, Path::new(DIR)) else { panic!("a table is missing") };
    assert_eq!(error.damaged_table(), Some(&*table));
    let (found, lost) = salvaged(&disk, &table);
    assert_eq!(newer(&found), 0);
    assert!(found.keys().all(|key| is_in(&lost, key)), "{lost:?}");
}

#[test]
fn any_flipped_bit_loses_at_most_its_block_and_reports_its_keys() {
    let (disk, table) = two_versions();
    let len = disk.read(&table).unwrap().len() as u64;
    let mut harmless = 0;
    for offset in (0..len).step_by(7) {
        let disk = disk.crash(1);
        disk.flip_bit(&table, offset, 3).unwrap();
        let (found, lost) = salvaged(&disk, &table);
        assert_only_reported_keys_revert(&found, &lost);
        let reported = found.keys().filter(|key| is_in(&lost, key)).count();
        // Each bound may be a key of the neighbouring block.
        assert!(reported <= KEYS - newer(&found) + 2, "byte {offset}: {lost:?}");
        assert!(reported < KEYS / 2, "byte {offset}: {lost:?}");
        harmless += usize::from(lost.is_empty());
    }
    assert!(harmless >= 48 / 7, "the footer and the indexes hold no entries");
}

#[test]
fn the_blocks_between_two_bad_ones_are_kept() {
    let (disk, table) = two_versions();
    let len = disk.read(&table).unwrap().len() as u64;
    disk.flip_bit(&table, 0, 3).unwrap();
    disk.flip_bit(&table, len * 2 / 3, 3).unwrap();
    let (found, lost) = salvaged(&disk, &table);
    assert_eq!(lost.len(), 2, "{lost:?}");
    assert_only_reported_keys_revert(&found, &lost);
}

#[test]
fn without_the_footer_all_keys_from_a_bad_block_on_are_reported() {
    let (disk, table) = two_versions();
    let len = disk.read(&table).unwrap().len() as u64;
    disk.flip_bit(&table, 700, 3).unwrap();
    disk.flip_bit(&table, len - 1, 3).unwrap();
    let (found, lost) = salvaged(&disk, &table);
    assert!((1..KEYS).contains(&newer(&found)));
    assert!(!is_in(&lost, b"key/0000"), "{lost:?}");
    assert_only_reported_keys_revert(&found, &lost);
}

#[test]
fn large_and_compressed_blocks_are_found_without_the_footer() {
    for compression in [Compression::None, Compression::Lz4] {
        let disk = SimDisk::new(1);
        let options = tiny().memtable_bytes(1 << 20).compression(compression);
        let db = Db::open_on(disk.clone(), Path::new(DIR), options, Runner::Manual).unwrap();
        // Some of these blocks have their trailer across the end of a read of 8 KiB.
        for len in 8130..8200 {
            db.put(format!("key/{len}"), vec![b'v'; len]).unwrap();
        }
        db.flush().unwrap();
        let written = everything(&db).unwrap();
        db.close().unwrap();
        let table = tables(&disk, Path::new(DIR)).remove(0);
        let len = disk.read(&table).unwrap().len() as u64;
        disk.flip_bit(&table, len - 1, 3).unwrap();
        let (found, lost) = salvaged(&disk, &table);
        assert!(found == written && lost.is_empty(), "{compression:?}: {lost:?}");
    }
}

#[test]
fn a_loss_that_cannot_be_recorded_hides_nothing() {
    let (disk, table) = two_versions();
    disk.flip_bit(&table, 700, 3).unwrap();
    let opening = Db::at(DIR).disk(disk.clone()).options(tiny()).runner(Runner::Manual);
    let opening = opening.set_aside([table.clone()]);
    assert!(opening.on_lost_keys(|_| Err(io::Error::other("no space"))).open().is_err());
    assert!(everything(&open(&disk, Path::new(DIR)).unwrap()).is_err());
    assert_eq!(salvaged(&disk, &table).1.len(), 1);
}

#[test]
fn an_intact_table_is_kept() {
    let (disk, new) = two_versions();
    let db = without(&disk, &new);
    assert_eq!(newer(&everything(&db).unwrap()), KEYS);
    assert!(tables(&disk, Path::new(DIR)).contains(&new));
}

#[test]
fn a_compaction_reports_corruption_once() {
    let (disk, new) = two_versions();
    disk.flip_bit(&new, 700, 3).unwrap();
    let reported: Arc<Mutex<Vec<Error>>> = Arc::default();
    let report = reported.clone();
    let opening = Db::at(DIR).disk(disk).options(tiny()).runner(Runner::Manual);
    let opening = opening.on_failure(move |error| report.lock().unwrap().push(error.clone()));
    let db = opening.open().unwrap();
    for _ in 0..2 {
        assert!(db.compact_range::<str>(..).is_err());
    }
    let reported = reported.lock().unwrap();
    assert_eq!(reported.len(), 1, "{reported:?}");
    assert_eq!(reported[0].damaged_table(), Some(&*new));
}

#[test]
fn the_caller_can_pace_and_cancel_a_check() {
    let (disk, _) = two_versions();
    let db = open(&disk, Path::new(DIR)).unwrap();
    let mut read = 0;
    let checked = db.check_tables(|bytes| {
        read += bytes;
        true
    });
    let sound = checked.unwrap().sound;
    assert!(read > 0 && read <= sound.bytes, "{read} of {sound:?}");
    assert_eq!(db.check_tables(|_| false).unwrap().sound.tables, 0);
}
