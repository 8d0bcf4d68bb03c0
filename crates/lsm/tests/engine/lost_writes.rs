//! Damage to the WAL and the manifest that no crash can cause. It is reported before anything is
//! destroyed, and the database then opens with a prefix of its writes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kvorum_lsm::disk::Disk;
use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{Builder, Db, Error, Runner, repair_on};

use crate::support::{everything, image_after_kill, tiny};

const DIR: &str = "db";
const WATERMARK: &str = "db/SYNCED";
const PUTS: u64 = 240;
/// The preallocation of a segment, the offset of its first frame, and the WAL size of one put.
const SEGMENT: usize = 16 << 10;
const FIRST: u64 = 40;
const FRAME: u64 = 152;

fn builder(disk: &SimDisk, segment: usize) -> Builder {
    let options = tiny().memtable_bytes(segment).memtables(16);
    Db::at(DIR).disk(disk.clone()).options(options).runner(Runner::Manual)
}

fn create() -> (SimDisk, Db) {
    let disk = SimDisk::new(1);
    let db = builder(&disk, SEGMENT).open().unwrap();
    (disk, db)
}

fn put(db: &Db, keys: std::ops::Range<u64>) {
    keys.for_each(|key| db.put(key.to_be_bytes(), [1; 100]).unwrap());
}

fn killed(disk: &SimDisk) -> SimDisk {
    image_after_kill(disk, &[Path::new(DIR)])
}

fn files(disk: &SimDisk, kind: &str) -> Vec<PathBuf> {
    let names = disk.list(Path::new(DIR)).unwrap();
    names.iter().filter(|name| name.contains(kind)).map(|name| Path::new(DIR).join(name)).collect()
}

/// Returns a copy of the disk with one file changed.
fn changed(disk: &SimDisk, path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> SimDisk {
    let mut bytes = disk.read(path).unwrap();
    change(&mut bytes);
    let copy = without(disk, path);
    copy.create(path).unwrap().write_all_at(&[&bytes], 0).unwrap();
    killed(&copy)
}

fn without(disk: &SimDisk, path: &Path) -> SimDisk {
    let copy = killed(disk);
    copy.remove(path).unwrap();
    killed(&copy)
}

/// Opens the database, accepting a loss. Also returns whether one was reported.
fn accept(disk: &SimDisk) -> (Result<Db, Error>, bool) {
    let reports = Arc::new(AtomicU64::new(0));
    let counter = reports.clone();
    let only_once = move |_: &Error| counter.fetch_add(1, Ordering::Relaxed) == 0;
    let opened = builder(disk, SEGMENT).on_lost_writes(only_once).open();
    (opened, reports.load(Ordering::Relaxed) > 0)
}

fn is_refused(disk: &SimDisk) -> bool {
    let opened = builder(disk, SEGMENT).on_lost_writes(|_| false).open();
    matches!(opened, Err(Error::Corruption { .. }))
}

/// Asserts that a prefix of the puts is left, and that a loss is reported until it is accepted.
fn assert_no_silent_loss(disk: &SimDisk, what: &str) {
    let was_refused = is_refused(disk);
    let (db, is_reported) = accept(disk);
    let db = db.unwrap();
    let found = everything(&db).unwrap();
    assert!(found.keys().zip(0_u64..).all(|(key, n)| *key == n.to_be_bytes()), "{what}");
    assert!(is_reported || found.len() as u64 == PUTS, "{what}: {} are left", found.len());
    assert_eq!(was_refused, is_reported, "{what}");
    db.put("later", "").unwrap();
    let reopened = builder(&disk.crash(1), SEGMENT).open().unwrap();
    assert_eq!(everything(&reopened).unwrap().len(), found.len() + 1, "{what}");
}

#[test]
fn no_damage_to_a_segment_loses_writes_silently() {
    let (disk, db) = create();
    put(&db, 0..10);
    // Leaves a segment for recycling.
    db.flush().unwrap();
    put(&db, 10..PUTS);
    let after_kill = killed(&disk);
    db.close().unwrap();
    for disk in [after_kill, disk.crash(1)] {
        let logs = files(&disk, ".log");
        assert!(logs.len() >= 3, "{logs:?}");
        for log in logs {
            assert_no_silent_loss(&without(&disk, &log), &format!("{log:?} is missing"));
            let last = disk.read(&log).unwrap().iter().rposition(|byte| *byte == 1).unwrap();
            for at in [0, 20, FIRST as usize, 100, (FIRST + FRAME) as usize, 512, last] {
                let damages: [fn(&mut Vec<u8>, usize); 4] = [
                    Vec::truncate,
                    |bytes, at| bytes[at..].fill(0),
                    |bytes, at| bytes[at..].fill(0xa5),
                    |bytes, at| bytes[at] ^= 4,
                ];
                for (kind, damage) in damages.iter().enumerate() {
                    let disk = changed(&disk, &log, |bytes| damage(bytes, at));
                    assert_no_silent_loss(&disk, &format!("damage {kind} at {at} of {log:?}"));
                }
            }
        }
    }
}

#[test]
fn a_cut_is_noticed_although_a_power_failure_left_the_watermark_behind() {
    let (disk, db) = create();
    put(&db, 0..1);
    db.close().unwrap();
    // The manifest names only the segment of the first run.
    let db = builder(&disk, SEGMENT).open().unwrap();
    let stale = disk.read(Path::new(WATERMARK)).unwrap();
    put(&db, 1..PUTS);
    let disk = changed(&disk, Path::new(WATERMARK), |bytes| *bytes = stale);
    let logs = files(&disk, ".log");
    assert!(is_refused(&changed(&disk, logs[2..].last().unwrap(), |bytes| bytes.truncate(100))));

    // The watermark names the first segment of the run, so that one needs no frame as evidence.
    let disk = logs[2..].iter().fold(disk, |disk, log| without(&disk, log));
    let log = logs[1].clone();
    assert!(is_refused(&without(&disk, &log)));
    for len in [0, FIRST, 100, FIRST + 3 * FRAME, 1024] {
        assert!(is_refused(&changed(&disk, &log, |bytes| bytes.truncate(len as usize))), "{len}");
    }
    assert!(!is_refused(&disk));
}

#[test]
fn a_shortened_manifest_is_noticed_and_its_tables_are_kept() {
    let (disk, db) = create();
    let manifest = files(&disk, "MANIFEST").remove(0);
    let before_flush = disk.read(&manifest).unwrap().len();
    put(&db, 0..10);
    db.flush().unwrap();
    let before_drop = disk.read(&manifest).unwrap().len();
    db.drop_range(2_u64.to_be_bytes()..4_u64.to_be_bytes()).unwrap();
    assert!(is_refused(&changed(&disk, &manifest, |bytes| bytes.truncate(before_drop))));

    let disk = changed(&disk, &manifest, |bytes| bytes.truncate(before_flush));
    let repaired = repair_on(Arc::new(killed(&disk)), DIR, &tiny()).unwrap();
    assert_eq!((repaired.problems.len(), repaired.keys), (1, 10));
    assert_no_silent_loss(&disk, "the flush is forgotten");
    let kept = disk.list(Path::new("db/damaged")).unwrap();
    assert!(kept.iter().any(|name| name.ends_with(".table")), "{kept:?}");
}

#[test]
fn a_crash_while_opening_does_not_hide_a_loss() {
    let (disk, db) = create();
    put(&db, 0..PUTS);
    let damaged = without(&disk, &files(&disk, ".log").pop().unwrap());
    for call in 1.. {
        let disk = damaged.crash(0);
        disk.crash_at(call);
        let (opened, was_reported) = accept(&disk);
        let (reopened, is_reported) = accept(&disk.crash(call));
        assert!(reopened.is_ok() && (was_reported || is_reported), "call {call}: {reopened:?}");
        if opened.is_ok() {
            break;
        }
    }
}

#[test]
fn a_version_that_ignores_the_watermark_raises_no_alarm() {
    let disk = SimDisk::new(1);
    drop(builder(&disk, 8 * SEGMENT).open().unwrap());
    let ignored = disk.read(Path::new(WATERMARK)).unwrap();
    put(&builder(&disk, SEGMENT).open().unwrap(), 0..5);
    assert!(!is_refused(&changed(&disk, Path::new(WATERMARK), |bytes| *bytes = ignored)));
    assert!(!is_refused(&without(&disk, Path::new(WATERMARK))));
}

#[test]
fn a_segment_recycled_from_a_run_with_other_options_raises_no_alarm() {
    let disk = SimDisk::new(1);
    put(&builder(&disk, SEGMENT * 3 / 2).open().unwrap(), 0..1);
    let db = builder(&disk, SEGMENT).open().unwrap();
    // Each value fills a memtable. The last goes to the segment of the first run.
    for key in ["a", "b", "c"] {
        db.put(key, [1; SEGMENT]).unwrap();
        while db.run_one() {}
    }
    db.close().unwrap();
    assert!(!is_refused(&disk));
}

#[test]
fn a_durable_write_takes_one_sync() {
    let (disk, db) = create();
    let before = disk.syncs();
    put(&db, 0..5);
    assert_eq!(disk.syncs() - before, 5);
}
