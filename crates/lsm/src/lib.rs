#![doc = include_str!("../README.md")]
//!
//! # Module map
//!
//! | Module | Responsibility |
//! |---|---|
//! | `db` | the public API and its operations: `commit`, `read`, `background`, `install`, ... |
//! | `write` | the write queue and its group commit leader |
//! | `jobs` | scheduling of background work |
//! | `version` | the set of live tables and value tables, edits to it, and the manifest |
//! | `compaction` | picking compactions, and deciding which entries they keep |
//! | `reclaim` | estimating the garbage in tables, and reclaiming it within the free space |
//! | `log`, `batch` | the write-ahead log (WAL) and write batches |
//! | `memtable` | the most recent writes, in memory |
//! | `table`, `cache` | SSTables and the block cache |
//! | `iter` | merging sorted sources into a user-facing iterator |
//! | `options`, `metrics`, `names`, `key`, `cursor`, `error` | options, metrics and shared types |
//! | [`disk`] | the file system, real or simulated |
//!
//! # Write path
//!
//! [`Db::write`] queues the batch (`write`). If there is no leader, the writer becomes the leader
//! and commits all queued batches as a group under the WAL lock (`db/commit`). It stalls if
//! background work is behind, seals the memtable if it is full, appends one frame per batch to the
//! WAL in a single write, and syncs if any batch requires it. It then inserts the operations into
//! the memtable, publishes them with one atomic store of the last sequence number, and wakes the
//! other writers.
//!
//! A sealed memtable is flushed to an L0 table (`db/background`). The table is synced, then the
//! directory, and then an edit is appended to the manifest and synced. After that, readers get the
//! new version, and the WAL segment is recycled, or deleted if it was never synced (`db/install`).
//! Compactions install new versions in the same way.
//!
//! # Read path
//!
//! [`Db::get`] acquires the current view, a single `Arc` of the memtables and the version
//! (`db/read/views`), and then loads the last visible sequence number. It searches the active
//! memtable, the sealed memtables, the L0 tables from newest to oldest, and then the one table in
//! each level that can contain the key. The first version found is the newest. Within a table, it
//! checks the Bloom filter, then the index, then one data block. If it finds a stub, it reads the
//! value from a value table in the same way (`version/lookup`).

mod batch;
mod cache;
mod compaction;
mod cursor;
mod db;
pub mod disk;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzz;
mod iter;
mod jobs;
mod key;
mod log;
mod memtable;
mod metrics;
mod names;
mod options;
mod table;
mod version;
mod write;

pub use batch::{Batch, MAX_BATCH, MAX_KEY, MAX_VALUE, Operation, Operations};
pub use compaction::filter::{CompactionFilter, Decision, Hint};
pub use db::{
    Builder, Checked, Db, GroupTimes, IngestWriter, OnMiss, Page, PageOptions, Repaired, Snapshot,
    Space, Ticket, TryGet, Value, Verified, repair, repair_on,
};
pub use error::{Error, Result};
pub use iter::Range;
pub use jobs::Runner;
pub use key::Sequence;
pub use metrics::{LevelMetrics, Metrics};
pub use options::{Compression, Durability, Options};
