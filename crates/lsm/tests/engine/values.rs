//! Value tables: what they cost, when their space returns, and that every read finds its value.
//! The rules that keep them safe are in [`safety`].

mod safety;

use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvorum_lsm::disk::Disk;
use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{
    Builder, CompactionFilter, Db, Decision, Durability, Hint, OnMiss, Options, PageOptions,
    Runner, TryGet,
};

use crate::support::{Model, Random, everything, is_table, table_reads};

const MEMTABLE: usize = 256 << 10;
const VALUE_BYTES: u64 = 1000;

fn options() -> Options {
    Options::default()
        .memtable_bytes(MEMTABLE)
        .target_file_bytes(MEMTABLE as u64)
        .level_base_bytes(4 * MEMTABLE as u64)
        .block_bytes(1024)
        .cache_bytes(0)
        .min_separated_bytes(Some(500))
        .durability(Durability::Never)
}

fn builder(disk: &SimDisk) -> Builder {
    Db::at("db").disk(disk.clone()).options(options()).runner(Runner::Manual)
}

fn new_db() -> (SimDisk, Db) {
    let disk = SimDisk::new(1);
    let db = builder(&disk).open().unwrap();
    (disk, db)
}

fn key(number: u64) -> Vec<u8> {
    format!("key/{number:06}").into_bytes()
}

/// An incompressible value.
fn value(number: u64, version: u64) -> Vec<u8> {
    let mut random = Random::new(number << 32 | version);
    (0..VALUE_BYTES / 8).flat_map(|_| random.next().to_le_bytes()).collect()
}

fn model(numbers: Range<u64>, version: u64) -> Model {
    numbers.map(|number| (key(number), value(number, version))).collect()
}

fn put(db: &Db, numbers: impl IntoIterator<Item = u64>, version: u64) {
    for number in numbers {
        db.put(key(number), value(number, version)).unwrap();
    }
}

/// Puts values into one value table of their own.
fn flush(db: &Db, numbers: impl IntoIterator<Item = u64>, version: u64) {
    put(db, numbers, version);
    db.flush().unwrap();
}

fn work(db: &Db) {
    assert!((0..10_000).any(|_| !db.run_one()), "the work does not end");
}

fn idle(db: &Db) {
    for _ in 0..20 {
        db.advance_time(Duration::from_secs(1));
        work(db);
    }
}

fn stored_values(db: &Db) -> u64 {
    db.metrics().value_tables.entries
}

fn paths(disk: &SimDisk) -> Vec<PathBuf> {
    disk.list(Path::new("db")).unwrap().iter().map(|name| Path::new("db").join(name)).collect()
}

/// The tables, oldest first. A flush creates that of the tree after its value table, if the first
/// value is large.
fn tables(disk: &SimDisk) -> Vec<PathBuf> {
    paths(disk).into_iter().filter(|path| is_table(path)).collect()
}

#[test]
fn dead_values_are_noticed_while_a_flush_is_always_pending() {
    let options = options().l0_compact(100).l0_slow(100).l0_stop(101);
    let db = builder(&SimDisk::new(1)).options(options).open().unwrap();
    // Background work runs only when the writer has to wait for it.
    for version in 0..20 {
        put(&db, 0..250, version);
    }
    assert!(db.metrics().dead_value_bytes > 0);
}

#[test]
fn random_overwrites_cost_few_writes_and_little_space() {
    const KEYS: u64 = 6_000;
    let (_, db) = new_db();
    let mut random = Random::new(1);
    let mut expected = Model::new();
    let mut written = Vec::new();
    for pass in 0..3 {
        for at in 0..KEYS {
            let number = if pass == 0 { at * 7919 % KEYS } else { random.below(KEYS) };
            put(&db, [number], pass);
            expected.insert(key(number), value(number, pass));
            if at % 64 == 0 {
                work(&db);
            }
        }
        let metrics = db.metrics();
        written.push(metrics.write_amplification() * metrics.user_bytes as f64);
        assert!(metrics.table_bytes() < KEYS * VALUE_BYTES * 16 / 10, "{metrics:?}");
    }
    let per_byte = |bytes: f64| bytes / (KEYS * VALUE_BYTES) as f64;
    assert!(per_byte(written[0]) < 1.4 && per_byte(written[2] - written[1]) < 3.5, "{written:?}");
    assert!(db.metrics().value_tables.tables < 60);
    assert!(everything(&db).unwrap() == expected);
}

#[test]
fn every_kind_of_read_returns_the_value() {
    let (_, db) = new_db();
    flush(&db, (0..100).step_by(2), 0);
    flush(&db, (1..100).step_by(2), 0);
    assert_eq!(stored_values(&db), 100);
    let expected = model(0..100, 0);
    assert_eq!(db.try_get(key(7)).unwrap(), TryGet::WouldRead);
    assert_eq!(db.get(key(7)).unwrap().unwrap(), value(7, 0));
    assert!(db.iter().rev().collect::<Result<Model, _>>().unwrap() == expected);

    for (reverse, verify) in [(false, false), (false, true), (true, false)] {
        let options = PageOptions::new(10_000).reverse(reverse).verify(verify);
        let mut found = Model::new();
        let mut next = Some(Unbounded);
        while let Some(edge) = next {
            let range = if reverse { (Unbounded, edge) } else { (edge, Unbounded) };
            let page = db.scan_page::<Vec<u8>>(range, options).unwrap();
            assert!(page.entries.len() <= 10, "a stub counts with the size of its value");
            found.extend(page.entries);
            next = page.resume_after.map(Excluded);
        }
        assert!(found == expected);
    }

    let sizes = db.approximate_sizes(&[(key(0), key(25)), (key(25), key(100))]).unwrap();
    assert!((22_000..32_000).contains(&sizes[0]) && sizes[1] > 70_000, "{sizes:?}");
    flush(&db, 0..50, 1);
    let space = db.space(&[vec![(key(0), key(100))]]).unwrap()[0];
    assert!((45_000..65_000).contains(&space.table_garbage_bytes), "{space:?}");
}

#[test]
fn an_idle_database_reclaims_overwritten_values() {
    let (disk, db) = new_db();
    put(&db, 0..1000, 0);
    db.flush().unwrap();
    (0..1000).for_each(|number| db.put(key(number), "a link").unwrap());
    idle(&db);
    assert_eq!(stored_values(&db), 0);
    assert_eq!(table_reads(&disk, || idle(&db)), []);
}

#[test]
fn the_garbage_of_an_earlier_run_is_found() {
    let (disk, db) = new_db();
    flush(&db, 0..100, 0);
    flush(&db, 0..100, 1);
    drop(db);
    let db = builder(&disk).open().unwrap();
    idle(&db);
    assert_eq!(stored_values(&db), 100);
}

#[test]
fn after_a_compaction_no_file_has_a_deleted_key() {
    let (disk, db) = new_db();
    let secret = b"a customer's address";
    db.put(secret, value(0, 0)).unwrap();
    flush(&db, 0..150, 0);
    db.delete(secret).unwrap();
    db.compact().unwrap();
    for path in paths(&disk) {
        let bytes = disk.read(&path).unwrap();
        assert!(!bytes.windows(secret.len()).any(|window| window == secret), "{path:?}");
    }
    let written = db.metrics().value_tables.written;
    db.compact().unwrap();
    assert_eq!(db.metrics().value_tables.written, written, "no value is dead any more");
}

/// Removes a value from the time that its first byte names. Values with 255 there are short-lived.
#[derive(Clone, Default)]
struct Expiring(Arc<AtomicU64>);

impl CompactionFilter for Expiring {
    fn decide(&self, _: &[u8], value: &[u8]) -> Decision {
        match value {
            [at, ..] if u64::from(*at) <= self.now() => Decision::Replace(Vec::new()),
            _ => Decision::Keep,
        }
    }

    fn hint(&self, _: &[u8], value: &[u8]) -> Hint {
        match value {
            [255, ..] => Hint::default().short_lived(),
            [at, ..] => Hint::default().expires(u64::from(*at), value.len() as u64),
            [] => Hint::default(),
        }
    }

    fn header_len(&self, _: &[u8], _: &[u8]) -> Option<usize> {
        Some(1)
    }

    fn now(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[test]
fn a_filter_expires_values_by_their_headers() {
    let filter = Expiring::default();
    let db = builder(&SimDisk::new(1)).compaction_filter(filter.clone()).open().unwrap();
    let expiring = |number: u64| [vec![10 + 10 * (number % 2) as u8], value(number, 0)].concat();
    (0..100).for_each(|number| db.put(key(number), expiring(number)).unwrap());
    db.flush().unwrap();
    idle(&db);
    assert_eq!(stored_values(&db), 100);
    filter.0.store(10, Ordering::Relaxed);
    idle(&db);
    assert_eq!(stored_values(&db), 50);
    assert_eq!(db.get(key(0)).unwrap().unwrap(), b"");
    assert_eq!(db.get(key(1)).unwrap().unwrap(), expiring(1));
}

/// The summary of a value of this module is its first word.
struct Summarizing;

impl CompactionFilter for Summarizing {
    fn decide(&self, _: &[u8], value: &[u8]) -> Decision {
        assert_ne!(value.len(), 8, "a summary is no header");
        Decision::Keep
    }

    fn header_len(&self, _: &[u8], _: &[u8]) -> Option<usize> {
        Some(0)
    }

    fn summary(&self, _: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        if value.len() as u64 == VALUE_BYTES { Some(value[..8].to_vec()) } else { None }
    }
}

#[test]
fn summaries_are_read_without_their_values() {
    let with_cache = builder(&SimDisk::new(1)).options(options().cache_bytes(1 << 20));
    let db = with_cache.compaction_filter(Summarizing).open().unwrap();
    flush(&db, 0..50, 0);
    db.put(key(100), [7; 600]).unwrap();
    db.compact().unwrap();
    put(&db, 50..100, 0);
    let mut expected: Vec<_> = (0..100).map(|at| (key(at), value(at, 0)[..8].to_vec())).collect();
    expected.push((key(100), vec![7; 600]));
    for (key, summary) in &expected {
        // This disk has no reads that do not block, so a get has to fill the cache.
        db.get(key).unwrap();
        let found = db.try_get_summary(key, || OnMiss::Return).unwrap();
        assert!(matches!(found, TryGet::Found(found) if found == *summary));
    }
    for reverse in [false, true] {
        // Ten of the values would fill this page.
        let options = PageOptions::new(10 * VALUE_BYTES as usize).summaries(true).reverse(reverse);
        let page = db.scan_page::<[u8]>(.., options).unwrap();
        assert!(page.entries == expected && page.resume_after.is_none());
        expected.reverse();
    }
    assert_eq!(db.get(key(0)).unwrap().unwrap(), value(0, 0));
}

#[test]
fn a_filter_without_headers_still_sees_whole_values() {
    let filter = |_: &[u8], found: &[u8]| {
        if found == value(0, 0) { Decision::Remove } else { Decision::Keep }
    };
    let db = builder(&SimDisk::new(1)).compaction_filter(filter).open().unwrap();
    flush(&db, 0..10, 0);
    assert_eq!(stored_values(&db), 0);
    assert!(everything(&db).unwrap() == model(1..10, 0));
}

#[test]
fn short_lived_values_die_without_a_rewrite_of_the_others() {
    let db = builder(&SimDisk::new(1)).compaction_filter(Expiring::default()).open().unwrap();
    for number in 0..100 {
        db.put(key(2 * number), [254; 1000]).unwrap();
        db.put(key(2 * number + 1), [255; 300]).unwrap();
    }
    db.flush().unwrap();
    let before = db.metrics().value_tables;
    (0..100).for_each(|number| db.delete(key(2 * number + 1)).unwrap());
    idle(&db);
    let after = db.metrics().value_tables;
    assert_eq!((before.entries, after.entries, after.written), (200, 100, before.written));
}

#[test]
fn value_tables_need_little_room_to_shrink() {
    let (_, db) = new_db();
    flush(&db, 0..200, 0);
    (10..200).for_each(|number| db.delete(key(number)).unwrap());
    db.flush().unwrap();
    // That leaves less than the table's size, beside the next WAL segment.
    db.limit_space(MEMTABLE as u64 * 7 / 4);
    idle(&db);
    assert_eq!(stored_values(&db), 10);
}

#[test]
fn readers_on_other_threads_never_miss_a_value_that_moves() {
    const KEYS: u64 = 200;
    let options = options().memtable_bytes(32 << 10).cache_bytes(64 << 10);
    let db = Db::open_on(SimDisk::new(1), "db", options, Runner::Threads).unwrap();
    put(&db, 0..KEYS, 0);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut random = Random::new(1);
            put(&db, (0..4_000).map(|_| random.below(KEYS)), 0);
            db.compact().unwrap();
        });
        while !writer.is_finished() {
            let snapshot = db.snapshot();
            assert!(everything(&db).unwrap() == model(0..KEYS, 0));
            for number in 0..KEYS {
                assert_eq!(snapshot.get(key(number)).unwrap().unwrap(), value(number, 0));
            }
        }
    });
}
