//! Tests of unsynced WAL segments that lose their tail in a crash. Writes after such a gap are
//! discarded permanently, unless a later frame claims that the missing ones were durable. A segment
//! that is flushed before any sync request is never synced.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvorum_lsm::disk::Disk;
use kvorum_lsm::disk::sim::{Call, Operation, SimDisk};
use kvorum_lsm::{Batch, Db, Durability, Error, Options, Result, Runner, repair_on};

use crate::support::{Model, everything, image_after_kill, tiny};

const DIR: &str = "db";
/// Number of puts. They fill three segments and start a fourth.
const PUTS: u64 = 400;
/// The WAL size of one put. `FIRST` is the offset of the first frame.
const FRAME: u64 = 40 + 112;
const FIRST: u64 = 40;

fn options() -> Options {
    tiny().memtable_bytes(16 << 10).memtables(16)
}

fn open(disk: &SimDisk) -> Result<Db> {
    Db::open_on(disk.clone(), DIR, options(), Runner::Manual)
}

fn put(db: &Db, number: u64, value: u8, durability: Durability) {
    let mut batch = Batch::new();
    batch.put(&number.to_be_bytes(), &[value; 100]).unwrap();
    db.write(batch, durability).unwrap();
}

fn logs(disk: &SimDisk) -> Vec<PathBuf> {
    let names =
        disk.list(Path::new(DIR)).unwrap().into_iter().filter(|name| name.ends_with(".log"));
    names.map(|name| Path::new(DIR).join(name)).collect()
}

/// Returns the state after the first `count` puts.
fn puts(count: u64) -> Model {
    (0..count).map(|number| (number.to_be_bytes().to_vec(), vec![1; 100])).collect()
}

/// Creates a database whose WAL is unsynced, except for an optional sync after `synced_after` puts.
fn database(synced_after: Option<u64>) -> SimDisk {
    let disk = SimDisk::new(1);
    let db = open(&disk).unwrap();
    for number in 0..PUTS {
        put(&db, number, 1, Durability::Never);
        if synced_after == Some(number + 1) {
            db.sync().unwrap();
        }
    }
    let image = image_after_kill(&disk, &[Path::new(DIR)]);
    assert!(logs(&image).len() >= 4, "{:?}", logs(&image));
    image
}

/// Zeroes the second half of a segment, as a crash might.
fn lose_tail(disk: &SimDisk, log: &Path) {
    let bytes = disk.read(log).unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).expect("it is used") + 1;
    lose_from(disk, log, used as u64 / 2 / 512 * 512);
}

fn lose_from(disk: &SimDisk, log: &Path, from: u64) {
    let len = disk.read(log).unwrap().len();
    disk.open(log).unwrap().write_all_at(&[&vec![0; len - from as usize]], from).unwrap();
}

/// Asserts that `found` is a prefix of the puts, and returns its length.
fn prefix(found: &Model) -> u64 {
    let count = found.len() as u64;
    assert_eq!(*found, puts(count), "the recovered puts are not a prefix");
    count
}

/// Asserts that the writes discarded on open never reappear, and do not interfere with later ones.
fn assert_discarded_permanently(disk: &SimDisk, expected: std::ops::Range<u64>, behind: usize) {
    let stale: Vec<_> = logs(disk).into_iter().map(|log| (disk.read(&log).unwrap(), log)).collect();
    let db = open(disk).unwrap();
    let mut model = everything(&db).unwrap();
    let count = prefix(&model);
    assert!(expected.contains(&count), "{count} are left");
    assert!(db.metrics().torn_bytes > behind as u64 * 1000, "all discarded segments are counted");
    // New writes reuse the sequence numbers of the lost ones.
    for number in count..2 * PUTS {
        put(&db, number, 2, if number % 7 == 0 { Durability::Always } else { Durability::Never });
        model.insert(number.to_be_bytes().to_vec(), vec![2; 100]);
        if number % 100 == 0 {
            // Recovery must not depend on the removal of the old segments being durable, even after
            // another crash.
            let image = disk.crash(number);
            for (bytes, log) in &stale {
                assert!(disk.read(log).is_err(), "{} is removed", log.display());
                if image.read(log).is_err() {
                    image.create(log).unwrap().write_all_at(&[bytes], 0).unwrap();
                }
            }
            let found = everything(&open(&image).unwrap()).unwrap();
            assert!(found.len() as u64 > number / 7 * 7, "synced writes are present");
            assert!(
                found.iter().all(|(key, value)| model.get(key) == Some(value)),
                "no discarded write reappears"
            );
        }
    }
}

#[test]
fn writes_after_a_torn_tail_are_discarded_permanently() {
    for lost in 0..3 {
        let disk = database(None);
        let old = logs(&disk);
        lose_tail(&disk, &old[lost]);
        assert_discarded_permanently(&disk, 10..PUTS - 30, old.len() - lost - 1);
    }
    // The same applies if all remaining writes are known to be durable, or are already in tables.
    let disk = database(Some(20));
    let old = logs(&disk);
    lose_from(&disk, &old[0], FIRST + 20 * FRAME);
    assert_discarded_permanently(&disk, 20..21, old.len() - 1);
    let disk = database(None);
    lose_from(&disk, &old[0], FIRST);
    assert_discarded_permanently(&disk, 0..1, old.len() - 1);
}

#[test]
fn a_torn_last_segment_keeps_earlier_writes() {
    let disk = database(None);
    let old = logs(&disk);
    let whole = prefix(&everything(&open(&disk.crash(0)).unwrap()).unwrap());
    assert_eq!(whole, PUTS);
    lose_tail(&disk, old.last().unwrap());
    assert!(prefix(&everything(&open(&disk).unwrap()).unwrap()) > PUTS / 2);
}

#[test]
fn lost_durable_writes_are_reported_for_their_segment() {
    let mut claimed_by_frames = 0;
    for synced_after in [PUTS / 2, PUTS - 1] {
        for lost in 0..3 {
            let disk = database(Some(synced_after));
            let old = logs(&disk);
            let before = open(&disk.crash(0)).and_then(|db| everything(&db)).unwrap();
            assert_eq!(prefix(&before), PUTS);
            lose_tail(&disk, &old[lost]);
            match open(&disk) {
                Err(Error::Corruption { file, offset, .. }) => {
                    assert_eq!(file, old[lost], "synced after {synced_after}");
                    assert!(offset > 40);
                    claimed_by_frames += u64::from(synced_after == PUTS - 1);
                }
                Err(error) => panic!("{error}"),
                // Only writes after the sync were lost.
                Ok(db) => assert!(prefix(&everything(&db).unwrap()) >= synced_after),
            }
        }
    }
    assert_eq!(
        claimed_by_frames, 3,
        "the last frame of the last segment marks all earlier ones as durable"
    );
}

#[test]
fn repair_keeps_durable_writes_and_none_after_a_torn_tail() {
    let disk = database(None);
    lose_tail(&disk, &logs(&disk)[1]);
    let opened = prefix(&everything(&open(&disk.crash(0)).unwrap()).unwrap());
    let repaired = repair_on(Arc::new(disk.clone()), DIR, &options()).unwrap();
    assert!(repaired.problems.is_empty(), "{:?}", repaired.problems);
    assert_eq!(prefix(&everything(&open(&disk).unwrap()).unwrap()), opened);

    let disk = database(Some(PUTS - 1));
    lose_tail(&disk, &logs(&disk)[1]);
    assert!(open(&disk.crash(0)).is_err());
    repair_on(Arc::new(disk.clone()), DIR, &options()).unwrap();
    let found = everything(&open(&disk).unwrap()).unwrap();
    assert!(
        found.len() as u64 > opened && found.contains_key(&(PUTS - 1).to_be_bytes()[..]),
        "{}",
        found.len()
    );
    assert!(found.iter().all(|(key, value)| puts(PUTS).get(key) == Some(value)));
}

#[test]
fn a_flushed_segment_is_never_synced() {
    let disk = SimDisk::new(1);
    let db = open(&disk).unwrap();
    disk.record_calls();
    for number in 0..PUTS {
        put(&db, number, 1, Durability::Never);
        while db.run_one() {}
    }
    let calls = disk.recorded_calls();
    let of_logs = |operation| {
        calls.iter().filter(move |call| call.operation == operation && is_log(&call.path))
    };
    assert!(of_logs(Operation::Remove).count() >= 2, "logs are removed");
    for removed in of_logs(Operation::Remove) {
        let syncs = of_logs(Operation::Sync).filter(|call| call.path == removed.path).count();
        assert!(syncs <= 1, "{} is synced for its header alone", removed.path.display());
    }
    assert_eq!(of_logs(Operation::Rename).count(), 0, "no segment is recycled");
    // Synced segments are recycled.
    for number in 0..PUTS {
        put(&db, number, 1, Durability::Always);
        while db.run_one() {}
    }
    let again = |call: &&Call| call.operation == Operation::Rename && is_log(&call.path);
    assert!(disk.recorded_calls().iter().filter(again).count() >= 2, "segments are recycled");
}

#[test]
fn a_cleanly_closed_segment_is_not_searched_for_a_torn_tail() {
    let disk = SimDisk::new(1);
    let large = || options().memtable_bytes(8 << 20);
    let reopen = || Db::open_on(disk.clone(), DIR, large(), Runner::Manual).unwrap();
    for number in 0..2 {
        let db = reopen();
        put(&db, number, 1, Durability::Never);
        db.close().unwrap();
    }
    disk.record_calls();
    assert_eq!(everything(&reopen()).unwrap(), puts(2));
    let calls = disk.recorded_calls();
    let reads = calls.iter().filter(|call| call.operation == Operation::Read && is_log(&call.path));
    let bytes: u64 = reads.map(|call| call.len).sum();
    assert!((1..2 << 20).contains(&bytes), "{bytes} bytes were read from two segments of 8 MiB");
}

fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|kind| kind == "log")
}

/// The segment that a failed open creates claims that all earlier writes are durable, but that is
/// only true once its manifest is current.
#[test]
fn data_recovered_after_a_failed_open_is_durable() {
    let disk = SimDisk::new(1);
    let db = open(&disk).unwrap();
    (0..20).for_each(|number| put(&db, number, 1, Durability::Never));
    // The process ends without a sync.
    disk.fail(Operation::Write, 0, ErrorKind::Other);
    assert!(db.put("one more", "").is_err() && db.close().is_err());
    drop(db);
    disk.fail(Operation::Rename, 0, ErrorKind::Other);
    // Its cleanup also fails, leaving a table, a WAL segment and a manifest behind.
    (0..4).for_each(|after| disk.fail(Operation::Remove, after, ErrorKind::NotFound));
    assert!(matches!(open(&disk), Err(Error::Io { action: "rename", .. })));
    let before = logs(&disk).len();
    let db = open(&disk).unwrap();
    assert!(before > logs(&disk).len(), "the failed open had created a WAL segment");
    assert_eq!(prefix(&everything(&db).unwrap()), 20);
    for seed in 0..50 {
        assert_eq!(prefix(&everything(&open(&disk.crash(seed)).unwrap()).unwrap()), 20);
    }
}
