//! Tests of paged scans: their results, their reads, and the corruption that they find.

use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kvorum_lsm::disk::Disk;
use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{Db, Decision, Durability, Options, PageOptions, Result, Runner, repair_on};

use crate::support::{Random, everything, is_table, open, table_reads, tiny};

const DIR: &str = "db";
const ALL: Bounds = (Unbounded, Unbounded);
const PAGE: usize = 256 << 10;

type Bounds = (Bound<Vec<u8>>, Bound<Vec<u8>>);

fn pass(db: &Db, mut range: Bounds, options: PageOptions) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut entries = Vec::new();
    loop {
        let page = db.scan_page::<Vec<u8>>(range.clone(), options)?;
        entries.extend(page.entries);
        let Some(last) = page.resume_after else { return Ok(entries) };
        assert!(range.contains(&last), "a page must make progress");
        if options == options.reverse(true) {
            range.1 = Excluded(last);
        } else {
            range.0 = Excluded(last);
        }
    }
}

fn tables(disk: &SimDisk) -> Vec<PathBuf> {
    let names = disk.list(Path::new(DIR)).unwrap();
    names.iter().map(|name| Path::new(DIR).join(name)).filter(|path| is_table(path)).collect()
}

fn key(number: u64) -> Vec<u8> {
    format!("key/{number:04}").into_bytes()
}

fn bound(random: &mut Random) -> Bound<Vec<u8>> {
    match random.below(4) {
        0 => Included(random.key(300)),
        1 => Excluded(random.key(300)),
        _ => Unbounded,
    }
}

#[test]
fn scans_since_a_sequence_match_a_model() {
    for seed in 0..6 {
        let random = &mut Random::new(seed);
        let disk = SimDisk::new(seed);
        let open = || {
            let builder = Db::at(DIR).disk(disk.clone()).runner(Runner::Manual);
            let filter = |_: &[u8], value: &[u8]| Decision::Replace(value.to_vec());
            builder.options(tiny().durability(Durability::Never)).compaction_filter(filter).open()
        };
        let mut db = open().unwrap();
        let mut model = BTreeMap::new();
        let mut sequence = 0;
        for step in 0..1500 {
            let key = random.key(300);
            let value = random.value(200);
            match random.below(200) {
                0 => db.compact().unwrap(),
                1 => db.compact_range::<Vec<u8>>(key..).unwrap(),
                2 => {
                    let range = key..random.key(300);
                    model.retain(|key, _| !range.contains(key));
                    db.drop_range::<Vec<u8>>(range).unwrap();
                }
                3..6 => {
                    db.close().unwrap();
                    assert_eq!(db.sequence(), sequence);
                    if random.one_in(4) {
                        repair_on(Arc::new(disk.clone()), DIR, &tiny()).unwrap();
                    }
                    db = open().unwrap();
                }
                6..8 => {
                    let mut ingest = db.ingest().unwrap();
                    ingest.put(&key, &value).unwrap();
                    sequence = ingest.finish().unwrap();
                    model.insert(key, (sequence, value));
                }
                8..12 => db.flush().unwrap(),
                12..40 => {
                    db.advance_time(Duration::from_secs(1));
                    (0..3).for_each(|_| _ = db.run_one());
                }
                40..60 => {
                    db.delete(&key).unwrap();
                    sequence += 1;
                    model.remove(&key);
                }
                60..75 => {
                    let range = (bound(random), bound(random));
                    let since = sequence.saturating_sub(random.below(2000) >> random.below(8));
                    let limit = random.below(4000) >> random.below(12);
                    let options =
                        PageOptions::new(limit as usize).since(since).verify(random.one_in(2));
                    let expected: Vec<_> = model
                        .iter()
                        .filter(|(key, (written, _))| range.contains(*key) && *written > since)
                        .map(|(key, (_, value))| (key.clone(), value.clone()))
                        .collect();
                    let reversed = pass(&db, range.clone(), options.reverse(true)).unwrap();
                    assert!(reversed.iter().rev().eq(&expected), "seed {seed}, step {step}");
                    assert!(
                        pass(&db, range, options).unwrap() == expected,
                        "seed {seed}, step {step}"
                    );
                }
                choice => {
                    let outdated = if choice < 78 { 30 } else { 0 };
                    (0..outdated).for_each(|_| db.put(&key, "outdated").unwrap());
                    db.put(&key, &value).unwrap();
                    sequence += outdated + 1;
                    model.insert(key, (sequence, value));
                }
            }
            assert_eq!(db.sequence(), sequence, "seed {seed}, step {step}");
        }
    }
}

#[test]
fn salvaged_entries_keep_their_sequence_numbers() {
    let disk = SimDisk::new(1);
    let db = open(&disk, Path::new(DIR)).unwrap();
    (0..40).for_each(|number| db.put(key(number), [7; 100]).unwrap());
    db.flush().unwrap();
    drop(db);
    disk.flip_bit(&tables(&disk)[0], 20, 0).unwrap();
    let db = Db::at(DIR).set_aside(tables(&disk)).disk(disk).options(tiny()).open().unwrap();
    assert!(everything(&db).unwrap().len() < 40);
    assert_eq!(db.sequence(), 40);
    assert_eq!(pass(&db, ALL, PageOptions::new(PAGE).since(30)).unwrap().len(), 10);
}

/// Opens three overlapping tables of 4,000, 400 and 40 values.
fn layered(disk: &SimDisk) -> Db {
    let options = Options::default().cache_bytes(256 << 10).durability(Durability::Never);
    let db = Db::open_on(disk.clone(), DIR, options, Runner::Manual).unwrap();
    let random = &mut Random::new(1);
    for step in [1, 10, 100] {
        for number in (0..4000).step_by(step) {
            let value: Vec<_> = (0..120).flat_map(|_| random.next().to_le_bytes()).collect();
            db.put(key(number), value).unwrap();
        }
        db.flush().unwrap();
    }
    db
}

#[test]
fn older_tables_and_memtables_are_skipped() {
    let disk = SimDisk::new(1);
    let db = layered(&disk);
    db.put("last", "value").unwrap();
    let page = |since| db.scan_page::<str>(.., PageOptions::new(PAGE).since(since)).unwrap();
    assert_eq!(table_reads(&disk, || assert_eq!(page(4441).examined_bytes, 0)), []);
    assert_eq!(table_reads(&disk, || assert_eq!(page(4440).entries.len(), 1)), []);
    let reads = table_reads(&disk, || assert_eq!(page(4400).entries.len(), 41));
    assert!(reads.iter().sum::<u64>() < 60_000, "{reads:?}");
    let sparse = page(3999);
    assert!(sparse.entries.len() < 30);
    assert!((PAGE..PAGE + 3000).contains(&(sparse.examined_bytes as usize)));
}

#[test]
fn paged_passes_read_the_data_about_once() {
    let disk = SimDisk::new(1);
    let db = layered(&disk);
    db.first().unwrap();
    let assert_once = |reads: Vec<u64>| {
        let percent = 100 * reads.iter().sum::<u64>() / db.metrics().table_bytes();
        assert!((90..112).contains(&percent) && reads.len() < 500, "{percent}%: {reads:?}");
    };
    for verify in [true, false] {
        let cached = db.cache_bytes();
        let options = PageOptions::new(PAGE).verify(verify);
        assert_once(table_reads(&disk, || {
            assert_eq!(pass(&db, ALL, options).unwrap().len(), 4000)
        }));
        assert_eq!(db.cache_bytes() == cached, verify);
    }
    assert_once(table_reads(&disk, || {
        for start in (0..4000).step_by(250) {
            let mut range = db.range(key(start)..);
            range.limit_readahead(250 * 968);
            assert_eq!(range.take(250).count(), 250);
        }
    }));
    assert_once(table_reads(&disk, || {
        for start in (0..4000).step_by(250) {
            assert_eq!(db.range(key(start)..key(start + 250)).count(), 250);
        }
    }));
    // This loads the indexes.
    db.first().unwrap();
    let reads = table_reads(&disk, || drop(db.scan_page(key(2001).., PageOptions::new(1))));
    assert!(reads.len() <= 4 && reads.iter().all(|len| *len < 4200), "{reads:?}");
}

#[test]
fn a_page_caches_only_its_first_blocks() {
    let disk = SimDisk::new(1);
    layered(&disk).close().unwrap();
    let db = Db::open_on(disk, DIR, Options::default(), Runner::Manual).unwrap();
    db.first().unwrap();
    let cached = db.cache_bytes();
    db.scan_page::<str>(.., PageOptions::new(PAGE)).unwrap();
    let added = db.cache_bytes() - cached;
    assert!((16_000..48_000).contains(&added), "{added}");
}

/// Flips a bit in every `step`th byte of every table, while the tables are open and cached.
fn assert_flips_are_found(disk: &SimDisk, db: &Db, step: usize) {
    everything(db).unwrap();
    for table in tables(disk) {
        for offset in (0..disk.read(&table).unwrap().len()).rev().step_by(step) {
            let flip = || disk.flip_bit(&table, offset as u64, offset as u8 % 8).unwrap();
            flip();
            let error = pass(db, ALL, PageOptions::new(offset % 1000).verify(true)).err();
            let damaged = error.as_ref().and_then(|error| error.damaged_table());
            assert_eq!(damaged, Some(&*table), "byte {offset}");
            flip();
        }
    }
    pass(db, ALL, PageOptions::new(1).verify(true)).unwrap();
}

#[test]
fn verified_pages_find_a_flipped_bit_even_in_hidden_entries() {
    let disk = SimDisk::new(1);
    let db = open(&disk, Path::new(DIR)).unwrap();
    let mut snapshots = Vec::new();
    for _ in 0..50 {
        db.put(key(5), [7; 40]).unwrap();
        snapshots.push(db.snapshot());
    }
    db.compact_range::<str>(..).unwrap();
    while db.run_one() {}
    (0..30).for_each(|number| db.put(key(number), [8; 40]).unwrap());
    db.delete(key(0)).unwrap();
    db.drop_range(key(15)..).unwrap();
    assert_flips_are_found(&disk, &db, 1);
}

#[test]
fn verified_pages_check_every_index_of_a_table() {
    let disk = SimDisk::new(1);
    let options = tiny().memtable_bytes(1 << 20).cache_bytes(4 << 20);
    let db = Db::open_on(disk.clone(), DIR, options, Runner::Manual).unwrap();
    let random = &mut Random::new(1);
    // Long separators fill an index with a few blocks.
    for _ in 0..12 {
        let prefix: Vec<_> = (0..600).flat_map(|_| random.next().to_le_bytes()).collect();
        (0..2).for_each(|last| db.put([&prefix[..], &[last]].concat(), "value").unwrap());
    }
    db.flush().unwrap();
    assert_flips_are_found(&disk, &db, 1999);
}

#[test]
fn a_page_over_deleted_keys_is_bounded_and_reads_only_the_tables_that_it_reaches() {
    let disk = SimDisk::new(1);
    let options = Options::default().durability(Durability::Never);
    let db = Db::open_on(disk.clone(), DIR, options, Runner::Manual).unwrap();
    db.put(key(500), "value").unwrap();
    db.flush().unwrap();
    (0..1000).for_each(|number| db.delete(key(number)).unwrap());
    for (reverse, last) in [(false, 9), (true, 990)] {
        let reads = table_reads(&disk, || {
            // `verify` bypasses the cache, which would hide a read.
            let options = PageOptions::new(160).reverse(reverse).verify(true);
            let page = db.scan_page::<str>(.., options).unwrap();
            assert_eq!((page.entries.len(), page.resume_after), (0, Some(key(last))));
        });
        assert_eq!(reads, []);
    }
}
