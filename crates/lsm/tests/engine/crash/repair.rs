//! Crashes during a repair or a quarantine. Repeating the operation must recover all the keys that
//! an uninterrupted run would, and no data that was never written. A second repair may recover
//! more, from WAL segments that the first did not need.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use kvorum_lsm::disk::Disk;
use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{Db, Result, Runner, repair_on};

use super::watch::{Activity, Seen, SkipSync, Watched};
use super::workload::DIR;
use crate::support::{Model, Random, everything, image_after_kill, tiny, tiny_for};

/// Every entry that was ever written.
type Written = BTreeSet<(Vec<u8>, Vec<u8>)>;

/// A way to fix a database whose table at this path is corrupt.
type Fix = fn(Watched, &Path) -> Result<()>;

fn repair(disk: Watched, _: &Path) -> Result<()> {
    repair_on(Arc::new(disk), DIR, &tiny()).map(drop)
}

fn set_aside(disk: Watched, table: &Path) -> Result<()> {
    let opening = Db::at(DIR).disk(disk).options(tiny()).runner(Runner::Manual);
    opening.set_aside([table.to_owned()]).open()?.close()
}

fn unwatched(disk: &SimDisk) -> Watched {
    Watched::new(disk.clone(), None, Arc::new(|_, _| Ok(())))
}

/// Creates a closed database with one flipped bit in a table.
fn corrupt(seed: u64) -> (SimDisk, PathBuf, Written) {
    let (disk, random, mut written) = (SimDisk::new(seed), &mut Random::new(seed), Written::new());
    let db = Db::open_on(disk.clone(), DIR, tiny_for(seed), Runner::Manual).unwrap();
    for round in 0..4 {
        for _ in 0..60 {
            let (key, value) = (random.key(300), random.value(200));
            db.put(&key, &value).unwrap();
            written.insert((key, value));
        }
        if round == 1 {
            db.compact_range::<str>(..).unwrap();
        } else {
            db.flush().unwrap();
        }
    }
    db.put("last", "in the log").unwrap();
    written.insert((b"last".to_vec(), b"in the log".to_vec()));
    db.close().unwrap();
    drop(db);
    let disk = image_after_kill(&disk, &[Path::new(DIR)]);
    let names = disk.list(Path::new(DIR)).unwrap();
    // With value tables, the last flush has written one of those after its table of the tree.
    let mut tables = names.iter().rev().filter(|name| name.ends_with(".table"));
    let table = tables.nth(usize::from(seed % 4 == 3)).expect("there are tables");
    let table = Path::new(DIR).join(table);
    disk.flip_bit(&table, 20, 3).unwrap();
    (disk, table, written)
}

fn found(disk: &SimDisk) -> Result<Model> {
    let db = Db::open_on(disk.clone(), DIR, tiny(), Runner::Manual)?;
    db.verify()?;
    everything(&db)
}

/// Crashes at every call of a repair. Returns the number of crashes, or the first violation.
fn crash_everywhere(fix: Fix, seed: u64, skip: Option<SkipSync>) -> Result<u64, String> {
    let (start, table, written) = corrupt(seed);
    let whole = start.crash(0);
    fix(unwatched(&whole), &table).map_err(|error| error.to_string())?;
    let expected = found(&whole).map_err(|error| error.to_string())?;

    let (repaired, crashed) = (start.crash(0), Arc::new(Mutex::new(Vec::new())));
    let disk = {
        let crashed = crashed.clone();
        let watch = move |disk: &SimDisk, _: &Seen<'_>| {
            let mut crashed = crashed.lock().unwrap();
            for again in 0..3 {
                let image = disk.crash(seed ^ (crashed.len() as u64) << 8 ^ again);
                crashed.push(image);
            }
            Ok(())
        };
        Watched::new(repaired.clone(), skip, Arc::new(watch))
    };
    disk.begin(Activity::Repair);
    fix(disk, &table).map_err(|error| error.to_string())?;
    // A completed repair must be durable.
    for again in 0..8 {
        match found(&repaired.crash(again)) {
            Ok(found) if found == expected => {}
            Ok(_) => {
                return Err(format!("seed {seed}: a crash after the repair changed the data"));
            }
            Err(error) => return Err(format!("seed {seed}, a crash after the repair: {error}")),
        }
    }
    let crashed = std::mem::take(&mut *crashed.lock().unwrap());
    for (number, image) in crashed.iter().enumerate() {
        let checked = fix(unwatched(image), &table).and_then(|()| found(image));
        let what = match checked {
            Ok(found) => match expected.keys().find(|key| !found.contains_key(*key)) {
                Some(key) => format!("{} is missing", String::from_utf8_lossy(key)),
                None if found.into_iter().all(|entry| written.contains(&entry)) => continue,
                None => "the database has data that was never written".to_owned(),
            },
            Err(error) => error.to_string(),
        };
        return Err(format!("seed {seed}, crash at call {}: {what}", number / 3 + 1));
    }
    Ok(crashed.len() as u64)
}

#[test]
fn a_repair_can_be_repeated_after_a_crash() {
    for seed in 1..=6 {
        crash_everywhere(repair, seed, None).unwrap_or_else(|what| panic!("{what}"));
    }
}

#[test]
fn a_quarantine_can_be_repeated_after_a_crash() {
    for seed in 1..=6 {
        crash_everywhere(set_aside, seed, None).unwrap_or_else(|what| panic!("{what}"));
    }
    let skip: SkipSync = |at| at.path.ends_with(".table");
    let noticed = (1..=20).find_map(|seed| crash_everywhere(set_aside, seed, Some(skip)).err());
    assert!(noticed.is_some(), "skipping table syncs went undetected");
}

/// The manifest's directory sync also covers the table names, so there is no separate directory
/// sync to test.
#[test]
fn syncs_of_a_repair_are_needed() {
    let syncs: [(&str, SkipSync); 3] = [
        ("tables", |at| at.path.ends_with(".table")),
        ("the manifest", |at| at.path.contains("/MANIFEST-")),
        ("CURRENT", |at| at.path.ends_with("/CURRENT.new")),
    ];
    for (what, skip) in syncs {
        let noticed = (1..=20).find_map(|seed| crash_everywhere(repair, seed, Some(skip)).err());
        println!(
            "{what}: {}",
            noticed.unwrap_or_else(|| panic!("skipping the sync of {what} went undetected"))
        );
    }
}
