//! Flips every bit of every file of a small database, one at a time. Each flip must either have no
//! effect, or cause an error that names the file and an offset at or before the bit. All data that
//! is still returned must be correct.
//!
//! By default one bit per byte is flipped. Set `LSM_ALL_BITS=1` to flip all eight.

use std::path::{Path, PathBuf};

use kvorum_lsm::disk::Disk;
use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{Batch, Db, Durability, Error, Options, Result, Runner};

use crate::support::{Model, Random, everything, image_after_kill, tiny};

const DIR: &str = "db";
const COPY: &str = "copy";

fn options() -> Options {
    tiny().memtable_bytes(5 << 10).cache_bytes(16 << 10)
}

fn open(disk: &SimDisk, dir: &Path) -> Result<Db> {
    Db::open_on(disk.clone(), dir, options(), Runner::Manual)
}

/// The files of a database.
fn files(disk: &SimDisk, dir: &Path) -> Vec<PathBuf> {
    disk.list(dir).unwrap().iter().map(|name| dir.join(name)).collect()
}

/// Writes batches, and returns the initial state and the state after each.
fn put(db: &Db, model: &mut Model, random: &mut Random, count: u64) -> Vec<Model> {
    let mut states = vec![model.clone()];
    for _ in 0..count {
        let mut batch = Batch::new();
        for _ in 0..1 + random.below(3) {
            let (key, value) = (random.key(60), random.value(40));
            if random.one_in(5) {
                batch.delete(&key).unwrap();
                model.remove(&key);
            } else {
                batch.put(&key, &value).unwrap();
                model.insert(key, value);
            }
        }
        db.write(batch, if random.one_in(4) { Durability::Always } else { Durability::Never })
            .unwrap();
        states.push(model.clone());
    }
    states
}

/// Creates a database with tables in several levels, an ingested table, a dropped range, a WAL, a
/// manifest with several edits, and a checkpoint. Returns the states since the WAL segment was
/// started, ending with the current one.
fn database(closed: bool) -> (SimDisk, Vec<Model>) {
    let (disk, random, mut model) = (SimDisk::new(5), &mut Random::new(5), Model::new());
    let db = open(&disk, Path::new(DIR)).unwrap();
    put(&db, &mut model, random, 25);
    db.compact_range::<[u8]>(..).unwrap();
    put(&db, &mut model, random, 10);
    db.flush().unwrap();
    let mut ingest = db.ingest().unwrap();
    for key in ["ingested/a", "ingested/b"] {
        ingest.put(key, "value").unwrap();
        model.insert(key.into(), b"value".to_vec());
    }
    ingest.finish().unwrap();
    db.drop_range("key/0010".."key/0015").unwrap();
    model.retain(|key, _| key < &b"key/0010".to_vec() || key >= &b"key/0015".to_vec());
    db.checkpoint(COPY).unwrap();
    let copied = model.clone();
    let states = put(&db, &mut model, random, 6);
    if closed {
        db.close().unwrap();
    } else {
        db.sync().unwrap();
    }
    let image = image_after_kill(&disk, &[Path::new(DIR), Path::new(COPY)]);
    assert_eq!(everything(&open(&image.crash(0), Path::new(COPY)).unwrap()).unwrap(), copied);
    (image, states)
}

/// The data read from a database, and the first error.
struct Shown {
    forward: Model,
    /// The results of some point lookups.
    single: Model,
    error: Option<Error>,
}

fn inspect(disk: &SimDisk, dir: &Path, random: &mut Random) -> Shown {
    let mut shown = Shown { forward: Model::new(), single: Model::new(), error: None };
    let db = match open(disk, dir) {
        Ok(db) => db,
        Err(error) => return Shown { error: Some(error), ..shown },
    };
    let mut errors = Vec::new();
    for entry in db.range::<[u8]>(..) {
        match entry {
            Ok((key, value)) => drop(shown.forward.insert(key, value)),
            Err(error) => errors.push(error),
        }
    }
    for _ in 0..4 {
        let key = random.key(60);
        match db.get(&key) {
            Ok(Some(value)) => drop(shown.single.insert(key, value.to_vec())),
            Ok(None) => assert!(
                !errors.is_empty() || !shown.forward.contains_key(&key),
                "a lookup must agree with the scan"
            ),
            Err(error) => errors.push(error),
        }
    }
    errors.extend(db.verify().err());
    shown.error = errors.into_iter().next();
    shown
}

/// Flips bits in all files of a directory. Returns the number of detected and total flips for each
/// file.
fn flip_bits(disk: &SimDisk, dir: &str) -> Vec<(String, u64, u64)> {
    let (dir, random) = (Path::new(dir), &mut Random::new(9));
    let all = std::env::var_os("LSM_ALL_BITS").is_some();
    let expected = everything(&open(&disk.crash(0), dir).unwrap()).unwrap();
    let mut noticed_of = Vec::new();
    for path in files(disk, dir) {
        let (mut noticed, mut flipped) = (0, 0);
        let bytes = disk.read(&path).unwrap();
        // Only sample the preallocated part of a WAL segment, unless all bits were requested.
        let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let offsets = (0..bytes.len()).filter(|place| all || *place < used || place % 64 == 0);
        for (offset, bit) in offsets.flat_map(|place| (0..8).map(move |bit| (place as u64, bit))) {
            if !all && bit != (offset.wrapping_mul(0x9e37_79b9) >> 7) as u8 % 8 {
                continue;
            }
            let disk = disk.crash(0);
            disk.flip_bit(&path, offset, bit).unwrap();
            flipped += 1;
            let what = format!("bit {bit} of byte {offset} of {}", path.display());
            let shown = inspect(&disk, dir, random);
            match shown.error {
                None => {
                    assert!(shown.forward == expected, "{what} silently changes the data");
                }
                Some(Error::Corruption { file, offset: place, what: why }) => {
                    noticed += 1;
                    assert_eq!(file, path, "{what}: {why}");
                    assert!(place <= offset, "{what} is reported at {place}: {why}");
                    let right =
                        |(key, value): (&Vec<u8>, &Vec<u8>)| expected.get(key) == Some(value);
                    assert!(
                        shown.forward.iter().chain(&shown.single).all(right),
                        "{what}: wrong data is returned"
                    );
                }
                Some(error) => panic!("{what} is not reported as corruption: {error}"),
            }
        }
        noticed_of.push((path.to_string_lossy().into_owned(), noticed, flipped));
    }
    println!("detected: {noticed_of:?}");
    noticed_of
}

/// Every flip in a live table or in `CURRENT` must be detected, and most in the manifest, where
/// only padding is exempt.
fn assert_most_are_noticed(noticed_of: &[(String, u64, u64)]) {
    let mut tables = 0;
    for (path, noticed, flipped) in noticed_of {
        if path.ends_with(".table") {
            assert!(
                *noticed == 0 || noticed == flipped,
                "{path}: {noticed} of {flipped} flips were detected"
            );
            tables += u64::from(*noticed > 0);
        } else if path.ends_with("CURRENT") {
            assert_eq!(noticed, flipped);
        } else if path.contains("MANIFEST") {
            assert!(
                *noticed > flipped * 8 / 10,
                "{path}: {noticed} of {flipped} flips were detected"
            );
        }
    }
    assert!(tables >= 3, "there are tables in use");
}

#[test]
fn a_bit_flip_in_a_closed_database_is_detected_or_harmless() {
    let (disk, _) = database(true);
    let noticed = flip_bits(&disk, DIR);
    assert_most_are_noticed(&noticed);
    let of_logs = noticed.iter().filter(|(path, ..)| path.ends_with(".log"));
    assert!(of_logs.map(|(_, noticed, _)| noticed).sum::<u64>() > 500, "the WAL has batches");
}

#[test]
fn a_bit_flip_in_a_checkpoint_is_detected_or_harmless() {
    let (disk, _) = database(true);
    assert_most_are_noticed(&flip_bits(&disk, COPY));
}

/// No later frame records that the last batches are durable, but the watermark does.
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_bit_flip_after_a_kill_is_detected_or_harmless() {
    let (disk, _) = database(false);
    assert_most_are_noticed(&flip_bits(&disk, DIR));
}

#[test]
fn the_lock_file_contents_are_ignored() {
    let (disk, states) = database(true);
    let lock = disk.open(&Path::new(DIR).join("LOCK")).unwrap();
    lock.write_all_at(&[&[0x5a; 1000]], 0).unwrap();
    assert_eq!(everything(&open(&disk, Path::new(DIR)).unwrap()).ok(), states.last().cloned());
}

#[test]
fn a_corrupt_only_frame_is_reported_for_its_own_segment() {
    let (disk, dir) = (SimDisk::new(1), Path::new(DIR));
    let options = options().memtables(8).durability(Durability::Never);
    let db = Db::open_on(disk.clone(), dir, options, Runner::Manual).unwrap();
    // Each fills a memtable.
    for key in ["a", "b", "c"] {
        db.put(key, [7; 6 << 10]).unwrap();
    }
    db.close().unwrap();
    let mut logs = files(&disk, dir);
    logs.retain(|path| path.extension().is_some_and(|it| it == "log"));
    logs.sort();
    let disk = disk.crash(0);
    disk.flip_bit(&logs[1], 40, 1).unwrap();
    let Err(Error::Corruption { file, offset, .. }) = open(&disk, dir) else { panic!("unnoticed") };
    assert_eq!((&file, offset), (&logs[1], 40));
}
