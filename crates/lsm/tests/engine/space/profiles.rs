//! Tests that saved profiles spare the reads after a restart, and are never needed.

use std::io::ErrorKind;

use kvorum_lsm::disk::sim::Operation;

use super::*;
use crate::support::{image_after_kill, table_reads};

const FILE: &str = "db/PROFILES";

/// Creates tables whose profiles are not saved yet.
fn filled(prefix: &str) -> Store {
    let store = Store::new();
    store.fill(prefix, 300, 1000);
    store.db.compact_range::<str>(..).unwrap();
    store
}

fn closed(prefix: &str) -> SimDisk {
    let store = filled(prefix);
    store.db.close().unwrap();
    store.disk
}

fn killed(store: &Store) -> Store {
    Store::on(image_after_kill(&store.disk, &[Path::new("db")]))
}

fn reads_tables(store: &Store) -> bool {
    !table_reads(&store.disk, || store.idle(20)).is_empty()
}

fn assert_expires(store: &Store) {
    store.clock.time.store(100, Ordering::Relaxed);
    store.idle(20);
    assert!(store.db.metrics().table_bytes() < 20_000);
}

#[test]
fn no_table_is_read_after_a_close_or_a_kill() {
    let running = filled("ttl");
    running.idle(1);
    for store in [Store::on(closed("ttl")), killed(&running)] {
        assert!(!reads_tables(&store));
        assert_expires(&store);
    }
}

#[test]
fn deletes_are_looked_up_again_only_once_an_older_table_is_replaced() {
    let store = filled("a");
    // The snapshots postpone rewrites.
    let _snapshot = store.db.snapshot();
    (0..3).for_each(|number| store.db.delete(key("a", number)).unwrap());
    (3..30).for_each(|number| store.db.put(key("b", number), [7; 2000]).unwrap());
    store.db.flush().unwrap();
    store.idle(10);
    let garbage = store.db.metrics().reclaimable_bytes;
    assert!(garbage > 3000);

    let store = killed(&store);
    let snapshot = store.db.snapshot();
    assert!(!reads_tables(&store));
    assert_eq!(store.db.metrics().reclaimable_bytes, garbage);
    drop(snapshot);
    store.idle(20);
    assert_eq!(store.entries(), 297 + 27);
}

#[test]
fn a_corrupt_or_foreign_file_is_replaced() {
    let mut flipped = closed("ttl").read(Path::new(FILE)).unwrap();
    flipped[39] ^= 1;
    let same_numbers = closed("abc").read(Path::new(FILE)).unwrap();
    for bytes in [flipped, same_numbers, vec![1]] {
        let disk = closed("ttl");
        disk.rename(Path::new(FILE), Path::new("db/PROFILES.new")).unwrap();
        disk.create(Path::new(FILE)).unwrap().write_all_at(&[&bytes], 0).unwrap();
        let store = Store::on(disk);
        assert!(reads_tables(&store));
        assert!(!reads_tables(&killed(&store)));
        assert_expires(&store);
    }
}

#[test]
fn another_filter_samples_the_tables_again() {
    for hint_id in [Some("second"), None] {
        assert!(reads_tables(&Store::with_hint_id(closed("ttl"), hint_id)));
    }
}

#[test]
fn a_failed_survey_is_not_saved() {
    let store = killed(&filled("ttl"));
    store.disk.fail(Operation::Read, 0, ErrorKind::Other);
    store.idle(20);
    assert_expires(&killed(&store));
}

#[test]
fn a_save_that_fails_or_has_no_room_is_harmless_and_retried() {
    use Operation::{Create, Rename, Sync, Write};
    for failing in [Some(Create), Some(Write), Some(Sync), Some(Rename), None] {
        let store = filled("ttl");
        match failing {
            Some(operation) => store.disk.fail(operation, 0, ErrorKind::StorageFull),
            None => {
                store.work();
                store.db.limit_space(MEMTABLE);
            }
        }
        store.idle(20);
        let names = store.disk.list(Path::new("db")).unwrap();
        assert!(!names.iter().any(|name| name.starts_with("PROFILES")), "{failing:?}");
        store.db.limit_space(u64::MAX);
        store.idle(60);
        assert!(!reads_tables(&killed(&store)), "{failing:?}");
        store.db.put("still", "writable").unwrap();
    }
}
