//! Tests of whole tables: against a sorted map, and with corruption at every offset.

mod corruption;
mod filters;
mod memory;
mod model;
mod parts;
mod speed;

use std::path::Path;
use std::sync::Arc;

use super::{Block, Table, TableBuilder, TableMeta, TableOptions};
use crate::cache::{BlockCache, LruCache};
use crate::error::Result;
use crate::key::{self, Kind, Sequence};
use crate::options::Compression;
use memory::MemoryDisk;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

/// Entries as they are added: internal key and value.
type Entries = Vec<(Vec<u8>, Vec<u8>)>;

const PATH: &str = "table";

/// All parameters that affect the encoding of a table.
#[derive(Clone, Copy, Debug)]
struct Form {
    options: TableOptions,
    number: u64,
}

/// Small blocks and partitions, so that a few entries produce many of each.
const SMALL: Form = Form {
    options: TableOptions {
        block_bytes: 256,
        restart_interval: 4,
        compression: Compression::None,
        filter_bits: 10,
        partition_bytes: 64,
    },
    number: 7,
};

fn compressions() -> Vec<Compression> {
    vec![
        Compression::None,
        Compression::Lz4,
        #[cfg(feature = "zstd")]
        Compression::Zstd,
    ]
}

fn write(disk: &MemoryDisk, entries: &Entries, form: Form) -> TableMeta {
    let mut builder = TableBuilder::new(disk, Path::new(PATH), form.number, form.options).unwrap();
    for (internal, value) in entries {
        builder.add(internal, value).unwrap();
    }
    builder.finish().unwrap()
}

/// A cache that pins any small table.
fn pinning_cache() -> Arc<dyn BlockCache> {
    Arc::new(LruCache::new(64 << 20))
}

/// A cache with no capacity.
fn no_cache() -> Arc<dyn BlockCache> {
    Arc::new(LruCache::new(0))
}

fn open(disk: &MemoryDisk, number: u64, cache: Arc<dyn BlockCache>) -> Result<Table> {
    Table::open(disk, Path::new(PATH), number, cache)
}

fn internal(user_key: &[u8], sequence: Sequence, kind: Kind) -> Vec<u8> {
    let mut internal = Vec::new();
    key::encode(user_key, sequence, kind, &mut internal);
    internal
}

/// Returns a block of about `bytes` bytes, for cache tests.
pub(crate) fn some_block(bytes: usize) -> Arc<Block> {
    let mut builder = super::block::BlockBuilder::new(16);
    builder.add(b"key", 0, key::trailer(1, Kind::Put), &vec![0; bytes], false);
    builder.finish();
    Arc::new(Block::parse(builder.bytes().to_vec()).unwrap())
}

/// Writes a table with integer keys and 100-byte values.
pub(crate) fn some_table(entries: u64) -> (impl crate::disk::Disk, &'static str) {
    let disk = MemoryDisk::default();
    let entry = |number: u64| (internal(&number.to_be_bytes(), 1, Kind::Put), vec![0; 100]);
    let options = TableOptions { block_bytes: 4096, partition_bytes: 4096, ..SMALL.options };
    write(&disk, &(0..entries).map(entry).collect(), Form { options, number: 7 });
    (disk, PATH)
}

/// A seeded PRNG (SplitMix64).
struct Random(SplitMix64);

impl Random {
    fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound as u64) as usize
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())]
    }

    fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| self.next() as u8).collect()
    }
}

/// Prints the seed of a test that fails.
struct Seed(u64);

impl Drop for Seed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("failed with seed {}", self.0);
        }
    }
}
