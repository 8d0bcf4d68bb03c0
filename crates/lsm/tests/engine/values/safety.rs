//! A test for each rule that keeps a stub and its value together.

use std::ops::RangeInclusive;
use std::sync::Mutex;

use kvorum_lsm::{Error, repair_on};

use super::*;

type Lost = Vec<RangeInclusive<Vec<u8>>>;

/// Opens the database without a table's corrupt parts, and returns the lost keys too.
fn set_aside(disk: &SimDisk, table: &Path) -> (Db, Lost) {
    let lost = Arc::new(Mutex::new(Lost::new()));
    let reported = lost.clone();
    let builder = builder(disk).set_aside([table.to_owned()]).on_lost_keys(move |ranges| {
        reported.lock().unwrap().extend_from_slice(ranges);
        Ok(())
    });
    let db = builder.open().unwrap();
    db.verify().unwrap();
    let lost = lost.lock().unwrap().clone();
    (db, lost)
}

/// Runs an operation with a crash at each of its calls, and checks what can be read afterwards.
fn crash_everywhere(
    prepare: impl Fn(&Db),
    operation: impl Fn(&Db) -> bool,
    check: impl Fn(Model, bool),
) {
    for calls in 0.. {
        let (disk, db) = new_db();
        prepare(&db);
        disk.crash_at(disk.calls() + calls);
        let is_done = operation(&db);
        for seed in 0..8 {
            check(everything(&builder(&disk.crash(seed)).open().unwrap()).unwrap(), is_done);
        }
        if is_done {
            return;
        }
    }
}

#[test]
fn a_crash_in_a_flush_or_a_rewrite_leaves_no_stub_without_its_value() {
    let prepare = |db: &Db| {
        flush(db, 0..10, 0);
        put(db, 0..5, 1);
        db.sync().unwrap();
    };
    let expected: Model = model(0..5, 1).into_iter().chain(model(5..10, 0)).collect();
    crash_everywhere(prepare, |db| db.compact().is_ok(), |found, _| assert!(found == expected));
}

#[test]
fn a_write_in_a_memtable_kills_no_value() {
    let (disk, db) = new_db();
    flush(&db, 0..100, 0);
    flush(&db, 0..60, 1);
    put(&db, 60..100, 2);
    work(&db);
    assert_eq!(stored_values(&db), 100, "the first table was rewritten");
    let has_lost_writes = (0..20).any(|seed| {
        let found = everything(&builder(&disk.crash(seed)).open().unwrap()).unwrap();
        assert_eq!(found.len(), 100);
        found[&key(99)] == value(99, 0)
    });
    assert!(has_lost_writes);
}

#[test]
fn values_that_no_sample_has_met_survive() {
    let (_, db) = new_db();
    flush(&db, 0..200, 0);
    (1..200).for_each(|number| db.delete(key(number)).unwrap());
    db.flush().unwrap();
    let mut estimate = 0;
    while db.run_one() {
        estimate = estimate.max(db.metrics().dead_value_bytes);
    }
    assert_eq!(estimate, db.metrics().value_tables.read, "all samples were dead");
    assert_eq!(stored_values(&db), 1);
    assert!(everything(&db).unwrap() == model(0..1, 0));
}

#[test]
fn a_value_stays_while_a_snapshot_or_a_baseline_sees_it() {
    let (_, db) = new_db();
    flush(&db, 0..50, 0);
    let snapshot = db.snapshot();
    flush(&db, 0..50, 1);
    let baseline = db.add_baseline();
    flush(&db, 0..50, 2);
    flush(&db, 0..50, 3);
    db.compact().unwrap();
    idle(&db);
    assert_eq!(stored_values(&db), 150);
    assert!(snapshot.iter().collect::<Result<Model, _>>().unwrap() == model(0..50, 0));
    let mut old_values = Model::new();
    let between = baseline..db.add_baseline();
    let visit = |key: &[u8], old: Option<&[u8]>, _: Option<&[u8]>| {
        old_values.insert(key.to_vec(), old.unwrap().to_vec());
    };
    db.visit_changes::<[u8]>(.., between, usize::MAX, visit).unwrap();
    assert!(old_values == model(0..50, 1));

    drop(snapshot);
    db.retain_baselines(&[]);
    idle(&db);
    assert_eq!(stored_values(&db), 50);
}

#[test]
fn ranges_deferred_reads_and_checkpoints_hold_their_value_tables() {
    let (disk, db) = new_db();
    flush(&db, 0..50, 0);
    let (range, deferred) = (db.iter(), db.defer_get(key(7)));
    db.checkpoint("copy").unwrap();
    flush(&db, 0..50, 1);
    db.compact().unwrap();
    assert_eq!(stored_values(&db), 50);
    assert_eq!(deferred().unwrap().unwrap(), value(7, 0));
    assert!(range.collect::<Result<Model, _>>().unwrap() == model(0..50, 0));
    let copy = Db::open_on(disk, "copy", options(), Runner::Manual).unwrap();
    assert!(everything(&copy).unwrap() == model(0..50, 0));
}

#[test]
fn the_loss_of_a_newer_table_uncovers_no_stub_without_a_value() {
    let (disk, db) = new_db();
    flush(&db, 0..100, 0);
    flush(&db, 0..60, 1);
    let newer_tree_table = tables(&disk)[3].clone();
    work(&db);
    assert_eq!(stored_values(&db), 100, "the old values are gone, but not their stubs");
    drop(db);
    disk.remove(&newer_tree_table).unwrap();
    let (db, lost) = set_aside(&disk, &newer_tree_table);
    assert!(everything(&db).unwrap() == model(60..100, 0));
    assert!((0..60).all(|number| lost.iter().any(|range| range.contains(&key(number)))));
}

#[test]
fn a_corrupt_value_is_found_and_costs_only_its_key() {
    let (disk, db) = new_db();
    flush(&db, 0..20, 0);
    let value_table = tables(&disk)[0].clone();
    disk.flip_bit(&value_table, 5_500, 0).unwrap();
    let verified_page = db.scan_page::<[u8]>(.., PageOptions::new(1 << 20).verify(true));
    for error in [db.verify().unwrap_err(), db.get(key(5)).unwrap_err(), verified_page.unwrap_err()]
    {
        assert_eq!(error.damaged_table(), Some(&*value_table));
    }
    drop(db);
    let (db, lost) = set_aside(&disk, &value_table);
    assert_eq!(lost, [key(5)..=key(5)]);
    assert!(
        everything(&db).unwrap() == model(0..5, 0).into_iter().chain(model(6..20, 0)).collect()
    );
}

#[test]
fn a_stub_without_a_value_is_corruption_until_it_is_set_aside() {
    let (disk, db) = new_db();
    flush(&db, [1, 2, 4], 0);
    drop(db);
    // A valid table with the same number, which lacks the second key.
    let (other_disk, other) = new_db();
    flush(&other, [1, 3, 4], 0);
    let value_table = tables(&disk)[0].clone();
    disk.open(&value_table)
        .unwrap()
        .write_all_at(&[&other_disk.read(&value_table).unwrap()], 0)
        .unwrap();

    let db = builder(&disk).open().unwrap();
    let error = db.get(key(2)).unwrap_err();
    assert!(matches!(error, Error::Corruption { .. }), "{error}");
    assert!(everything(&db).is_err() && db.scan_page::<[u8]>(.., PageOptions::new(9999)).is_err());
    drop(db);
    let (db, lost) = set_aside(&disk, error.damaged_table().unwrap());
    assert_eq!((lost, db.iter().count()), (vec![key(2)..=key(2)], 2));
}

#[test]
fn a_repair_takes_no_keys_from_value_tables() {
    for has_manifest in [true, false] {
        let (disk, db) = new_db();
        flush(&db, 0..100, 0);
        db.delete(key(0)).unwrap();
        // Only the tree overlaps this range, and it forgets the deleted key.
        db.put("zero", "").unwrap();
        db.compact_range("zero"..).unwrap();
        db.delete("zero").unwrap();
        assert_eq!((db.metrics().tombstones, stored_values(&db)), (1, 100));
        drop(db);
        if !has_manifest {
            disk.remove(Path::new("db/CURRENT")).unwrap();
        }
        repair_on(Arc::new(disk.clone()), "db", &options()).unwrap();
        let db = builder(&disk).open().unwrap();
        assert!(everything(&db).unwrap() == model(1..100, 0));
        assert_eq!(stored_values(&db), 99);
    }
}

fn backfill(db: &Db, entries: &Model) -> kvorum_lsm::Result<Vec<usize>> {
    db.backfill(&entries.iter().map(|(key, value)| (&key[..], &value[..])).collect::<Vec<_>>())
}

#[test]
fn a_backfill_installs_its_values_and_stubs_together() {
    let new = model(0..10, 0);
    let check = |found: Model, is_done: bool| assert!(found == new || found.is_empty() && !is_done);
    crash_everywhere(|_| {}, |db| backfill(db, &new).is_ok(), check);
}

#[test]
fn backfills_may_share_their_sequence_number_and_key_range() {
    // Without filters, each lookup also searches the tables that lack the value.
    let db = builder(&SimDisk::new(1)).options(options().filter_bits(0)).open().unwrap();
    for first in 0..40 {
        let entries = (first..120).step_by(40).map(|number| (key(number), value(number, 0)));
        let entries: Model = entries.collect();
        assert_eq!(backfill(&db, &entries).unwrap(), []);
        work(&db);
    }
    assert_eq!(db.metrics().value_tables.tables, 40);
    assert!(everything(&db).unwrap() == model(0..120, 0));
    (0..120).for_each(|number| assert_eq!(db.get(key(number)).unwrap().unwrap(), value(number, 0)));
}

#[test]
fn a_backfill_never_reuses_the_key_and_number_of_a_dead_value() {
    let (_, db) = new_db();
    assert_eq!(backfill(&db, &model(0..100, 0)).unwrap(), []);
    db.drop_range(key(50)..key(51)).unwrap();
    work(&db);
    assert_eq!((db.metrics().dropped_ranges, stored_values(&db)), (0, 100));
    if !backfill(&db, &model(50..51, 1)).unwrap().is_empty() {
        put(&db, [50], 1);
    }
    assert!(db.get(key(50)).unwrap().unwrap() == value(50, 1));
}

#[test]
fn dropped_ranges_free_their_values() {
    let (_, db) = new_db();
    flush(&db, 0..100, 0);
    flush(&db, 100..200, 0);
    db.drop_range(key(0)..key(115)).unwrap();
    assert_eq!(stored_values(&db), 100, "a table within the range is deleted at once");
    // Overwritten values would not be worth a rewrite at this share.
    work(&db);
    assert_eq!(stored_values(&db), 85);
    assert!(everything(&db).unwrap() == model(115..200, 0));
}

#[test]
fn value_tables_are_only_written_once_they_are_switched_on() {
    let disk = SimDisk::new(1);
    let open = || builder(&disk).options(options().min_separated_bytes(None)).open().unwrap();
    let db = open();
    flush(&db, 0..50, 0);
    assert!(matches!(db.set_min_separated_bytes(Some(1)), Err(Error::Option { .. })));
    db.set_min_separated_bytes(Some(500)).unwrap();
    flush(&db, 50..60, 0);
    db.compact_range::<[u8]>(..).unwrap();
    assert_eq!(stored_values(&db), 10, "old values stay where they are");
    drop(db);
    assert!(everything(&open()).unwrap() == model(0..60, 0));
}
