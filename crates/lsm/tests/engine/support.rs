//! Shared test helpers: a seeded PRNG, options that trigger flushes and compactions early, and
//! functions that read a whole database.

use std::collections::BTreeMap;
use std::path::Path;

use kvorum_lsm::disk::Disk;
use kvorum_lsm::disk::sim::{Operation, SimDisk};
use kvorum_lsm::{Db, Options, Range, Result, Runner};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

/// All keys with their values.
pub type Model = BTreeMap<Vec<u8>, Vec<u8>>;

/// A seeded PRNG (SplitMix64).
#[derive(Clone)]
pub struct Random(SplitMix64);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    pub fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    pub fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    pub fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    /// One of a few keys that share prefixes.
    pub fn key(&mut self, keys: u64) -> Vec<u8> {
        format!("key/{:04}", self.below(keys)).into_bytes()
    }

    pub fn value(&mut self, longest: u64) -> Vec<u8> {
        let len = self.below(longest + 1) as usize;
        let byte = self.next();
        (0..len).map(|at| (byte >> (at % 8)) as u8).collect()
    }
}

/// Small memtables, tables and levels: a few hundred writes go through all levels.
pub fn tiny() -> Options {
    Options::default()
        .memtable_bytes(16 << 10)
        .cache_bytes(64 << 10)
        .block_bytes(512)
        .restart_interval(4)
        .level_base_bytes(4 << 10)
        .level_multiplier(3)
        .target_file_bytes(6 << 10)
        .l0_compact(2)
        .l0_slow(4)
        .l0_stop(8)
}

/// The same, and for an odd seed with value tables for most values.
pub fn tiny_for(seed: u64) -> Options {
    tiny().min_separated_bytes((seed % 2 == 1).then_some(64))
}

pub fn open(disk: &(impl Disk + Clone), dir: &Path) -> Result<Db> {
    Db::open_on(disk.clone(), dir, tiny(), Runner::Manual)
}

pub fn collect(range: Range) -> Result<Model> {
    range.collect()
}

pub fn everything(db: &Db) -> Result<Model> {
    collect(db.range::<[u8]>(..))
}

/// Runs `work`, and returns the size of each of its reads from a table.
pub fn table_reads(disk: &SimDisk, work: impl FnOnce()) -> Vec<u64> {
    disk.record_calls();
    let before = disk.recorded_calls().len();
    work();
    let calls = disk.recorded_calls().into_iter().skip(before);
    let reads = calls.filter(|call| call.operation == Operation::Read && is_table(&call.path));
    reads.map(|call| call.len).collect()
}

pub fn is_table(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "table")
}

/// Copies a disk as processes see it now, including unsynced data. This is the state after a
/// process kill without a machine crash.
pub fn image_after_kill(disk: &SimDisk, dirs: &[&Path]) -> SimDisk {
    let image = SimDisk::new(1);
    for dir in dirs {
        let Ok(names) = disk.list(dir) else { continue };
        image.create_dir(dir).unwrap();
        for path in names.iter().map(|name| dir.join(name)) {
            let file = image.create(&path).unwrap();
            file.write_all_at(&[&disk.read(&path).unwrap()], 0).unwrap();
            file.sync().unwrap();
        }
        image.sync_dir(dir).unwrap();
    }
    image.sync_dir(Path::new("")).unwrap();
    image
}
