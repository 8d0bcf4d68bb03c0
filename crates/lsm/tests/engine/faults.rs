//! Tests of I/O errors without a crash, missing or corrupt files, and repair.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvorum_lsm::disk::Disk;
use kvorum_lsm::disk::sim::{Operation, SimDisk};
use kvorum_lsm::{Batch, Db, Durability, Error, Result, repair_on};

use crate::support::{Model, Random, collect, everything, open, tiny};

const DIR: &str = "db";

/// Writes until a write fails, and returns the acknowledged entries.
fn fill(db: &Db, random: &mut Random, count: u64, durability: Durability) -> (Model, Result<()>) {
    let mut model = Model::new();
    for _ in 0..count {
        let (key, value) = (random.key(500), random.value(300));
        let mut batch = Batch::new();
        batch.put(&key, &value).unwrap();
        if let Err(error) = db.write(batch, durability) {
            return (model, Err(error));
        }
        model.insert(key, value);
        if random.one_in(10) {
            db.run_one();
        }
    }
    (model, Ok(()))
}

/// Asserts that all acknowledged writes are present. The one failed write is indeterminate.
fn assert_has(found: &Model, acknowledged: &Model, what: &str) {
    let others = acknowledged.iter().filter(|(key, value)| found.get(*key) != Some(value)).count();
    assert!(others <= 1, "{what}: {others} acknowledged writes are missing");
    assert!(found.len() <= acknowledged.len() + 1, "{what}: found keys that were never written");
}

#[test]
fn after_a_failed_call_nothing_more_is_acknowledged_and_nothing_is_lost() {
    for (at, operation) in [
        Operation::Write,
        Operation::Sync,
        Operation::SyncDir,
        Operation::Create,
        Operation::Rename,
        Operation::Allocate,
    ]
    .into_iter()
    .enumerate()
    {
        for after in [0, 1, 2, 3, 5, 8, 13, 21, 34, 55, 89, 144] {
            let what = format!("{operation:?} fails after {after}");
            let random = &mut Random::new(after * 7 + at as u64);
            let disk = SimDisk::new(after);
            let db = open(&disk, Path::new(DIR)).unwrap();
            disk.fail(operation, after, ErrorKind::Other);
            let (acknowledged, failed) = fill(&db, random, 400, Durability::Always);
            if let Err(error) = failed {
                assert!(matches!(error, Error::Io { .. } | Error::Poisoned(_)), "{what}: {error}");
                for _ in 0..3 {
                    assert!(matches!(db.put("more", ""), Err(Error::Poisoned(_))), "{what}");
                }
                assert!(db.flush().is_err() && db.drop_range("a".."b").is_err(), "{what}");
                // Acknowledged writes remain readable.
                assert_has(&everything(&db).unwrap(), &acknowledged, &what);
            }
            drop(db);
            let after = disk.crash(after);
            assert_has(
                &everything(&open(&after, Path::new(DIR)).unwrap()).unwrap(),
                &acknowledged,
                &what,
            );
        }
    }
}

#[test]
fn a_full_disk_is_an_error_and_loses_no_data() {
    for seed in 0..20 {
        let disk = SimDisk::new(seed);
        let db = open(&disk, Path::new(DIR)).unwrap();
        disk.fill_after(20_000 + 7_000 * seed);
        let (acknowledged, failed) = fill(&db, &mut Random::new(seed), 5_000, Durability::Always);
        let error = failed.expect_err("the disk is too small for that");
        assert!(
            error.to_string().contains("write") || error.to_string().contains("cannot"),
            "{error}"
        );
        drop(db);
        disk.make_room();
        assert_has(
            &everything(&open(&disk, Path::new(DIR)).unwrap()).unwrap(),
            &acknowledged,
            "full disk",
        );
    }
}

#[test]
fn a_flush_on_a_full_disk_leaves_no_table() {
    let tables = |disk: &SimDisk| {
        files(disk)
            .iter()
            .filter(|(path, _)| path.extension().is_some_and(|it| it == "table"))
            .count()
    };
    let mut tried = 0;
    // The WAL needs space first, then the table, then the manifest. After a failed manifest write
    // the table must be kept, because the manifest may refer to it.
    for free_bytes in (0..60_000).step_by(2_000) {
        let disk = SimDisk::new(5);
        let db = open(&disk, Path::new(DIR)).unwrap();
        fill(&db, &mut Random::new(5), 45, Durability::Always).1.unwrap();
        let before = tables(&disk);
        disk.fill_after(free_bytes);
        if db.flush().is_err_and(|error| error.to_string().contains(".table")) {
            assert_eq!(tables(&disk), before, "with {free_bytes} bytes free");
            tried += 1;
        }
    }
    assert!(tried > 0, "no flush failed while writing a table");
}

#[test]
fn a_failed_open_leaves_no_files() {
    let mut failed = 0;
    for free_bytes in (0..60_000).step_by(3_000) {
        let disk = SimDisk::new(5);
        let db = open(&disk, Path::new(DIR)).unwrap();
        let (acknowledged, _) = fill(&db, &mut Random::new(5), 200, Durability::Always);
        let disk = disk.crash(1);
        drop(db);
        let before = files(&disk);
        disk.fill_after(free_bytes);
        if open(&disk, Path::new(DIR)).is_err() {
            failed += 1;
            assert_eq!(files(&disk), before, "with {free_bytes} bytes free");
        }
        disk.make_room();
        let found = everything(&open(&disk, Path::new(DIR)).unwrap()).unwrap();
        assert_has(&found, &acknowledged, "after freeing space");
    }
    assert!(failed > 0, "the disk was never full");
}

/// All files of a database.
fn files(disk: &SimDisk) -> Vec<(PathBuf, u64)> {
    let dir = Path::new(DIR);
    let names = disk.list(dir).unwrap().into_iter().filter(|name| name != "LOCK");
    names
        .map(|name| dir.join(name))
        .map(|path| (path.clone(), disk.read(&path).unwrap().len() as u64))
        .collect()
}

/// This also shows that a closed database has no obsolete tables.
#[test]
fn a_missing_file_is_noticed() {
    let disk = SimDisk::new(9);
    let db = open(&disk, Path::new(DIR)).unwrap();
    fill(&db, &mut Random::new(9), 300, Durability::Never).1.unwrap();
    db.close().unwrap();
    drop(db);
    // A segment may be obsolete, and earlier versions write no watermark.
    for (path, _) in files(&disk)
        .into_iter()
        .filter(|(path, _)| path.extension().is_none_or(|kind| kind != "log"))
        .filter(|(path, _)| !path.ends_with("SYNCED"))
    {
        let disk = disk.crash(1);
        disk.remove(&path).unwrap();
        let opened = open(&disk, Path::new(DIR));
        assert!(
            matches!(opened, Err(Error::Corruption { .. })),
            "the loss of {} went undetected",
            path.display()
        );
    }
}

#[test]
fn a_corrupt_table_does_not_hide_the_others() {
    let disk = SimDisk::new(3);
    let db = open(&disk, Path::new(DIR)).unwrap();
    let random = &mut Random::new(3);
    let mut noise = || (0..50).map(|_| random.next() as u8).collect::<Vec<_>>();
    for at in 0..200 {
        db.put(format!("a{at:03}"), noise()).unwrap();
    }
    db.flush().unwrap();
    for at in 0..200 {
        db.put(format!("b{at:03}"), noise()).unwrap();
    }
    db.flush().unwrap();
    db.compact_range::<[u8]>(..).unwrap();
    db.close().unwrap();
    let tables: Vec<_> = files(&disk)
        .into_iter()
        .filter(|(path, _)| path.to_string_lossy().ends_with(".table"))
        .collect();
    assert!(tables.len() > 1, "there are several tables");
    let (path, _) = tables.last().unwrap();
    disk.flip_bit(path, 20, 3).unwrap();
    drop(db);
    let db = open(&disk, Path::new(DIR)).unwrap();
    assert!(matches!(db.verify(), Err(Error::Corruption { file, .. }) if file == *path));
    assert_eq!(collect(db.range("a000".."a050")).unwrap().len(), 50);
    assert!(everything(&db).is_err());
}

#[test]
fn repair_salvages_readable_data() {
    for seed in 0..60 {
        let disk = SimDisk::new(seed);
        let random = &mut Random::new(seed);
        let db = open(&disk, Path::new(DIR)).unwrap();
        for at in 0..300 {
            db.put(format!("a{at:03}"), random.value(200)).unwrap();
        }
        db.compact_range::<str>(..).unwrap();
        for at in 0..50 {
            db.put(format!("b{at:03}"), random.value(200)).unwrap();
        }
        let before = everything(&db).unwrap();
        db.close().unwrap();
        drop(db);
        let disk = disk.crash(seed);
        let all = files(&disk);
        let (path, len) = &all[random.below(all.len() as u64) as usize];
        disk.flip_bit(path, random.below((*len).min(4096)), 1).unwrap();
        let corrupt = open(&disk, Path::new(DIR)).and_then(|db| everything(&db)).is_err();
        let repaired = repair_on(Arc::new(disk.clone()), DIR, &tiny()).unwrap();
        assert_eq!(
            corrupt,
            !repaired.problems.is_empty(),
            "seed {seed}, {}: {:?}",
            path.display(),
            repaired.problems
        );
        let db = open(&disk, Path::new(DIR)).unwrap();
        db.verify().unwrap();
        let found = everything(&db).unwrap();
        assert_eq!(found.len() as u64, repaired.keys);
        assert!(
            found.iter().all(|(key, value)| before.get(key) == Some(value)),
            "seed {seed}: nothing is invented"
        );
        let name = path.to_string_lossy();
        let min = if name.ends_with(".table") {
            200
        } else if name.ends_with(".log") {
            300
        } else {
            350
        };
        assert!(
            found.len() >= min,
            "seed {seed}: of {} only {} are left, {name}",
            before.len(),
            found.len()
        );
        db.put("more", "").unwrap();
    }
}
