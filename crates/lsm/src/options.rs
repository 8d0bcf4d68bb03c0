//! Database options with their defaults and limits, and the policies derived from them: level and
//! filter sizes ([`levels`]), and write and compaction throttling ([`pace`]). This module does no
//! I/O and reads no clock.

mod levels;
mod pace;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub(crate) use levels::{LAST_LEVEL, LEVELS, LevelTargets, TABLES_PER_LEVEL};
pub(crate) use pace::{Pace, Pressure, TokenBucket};

use crate::error::{Error, Result};

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// After the WAL is synced, so the write survives a power loss. Concurrent writers share one
    /// sync.
    #[default]
    Always,
    /// After the write reaches the operating system, so it survives a process crash. The WAL is
    /// synced within [`sync_interval`](Options::sync_interval), and a power loss can lose the
    /// writes since the last sync.
    Interval,
    /// Like [`Interval`](Self::Interval), but without a scheduled sync. A power loss can lose any
    /// write that has been neither flushed to a table nor written back by the OS. The WAL segments
    /// of such writes are deleted after the flush, usually before the OS writes them back. A later
    /// synced write makes all unflushed writes durable too, and has to wait for that.
    Never,
}

/// The compression algorithm for blocks. A block that barely shrinks is stored uncompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// No compression.
    None,
    /// LZ4: fast, and suitable for hot data.
    Lz4,
    /// Zstandard: smaller but slower, and suitable for large amounts of cold data.
    #[cfg(feature = "zstd")]
    Zstd,
}

/// Options that control a database's use of memory, disk and CPU.
///
/// Options are not persisted. They can change on every open, and apply to data written from then
/// on.
///
/// | Field | Default | Effect of a higher value |
/// |---|---|---|
/// | `memtable_bytes` | 64 MiB | more overwrites absorbed in memory; slower recovery |
/// | `memtables` | 3 | longer write bursts without a stall; more memory |
/// | `cache_bytes` | 64 MiB | fewer disk reads |
/// | `block_bytes` | 4 KiB | better compression, smaller index; more decoding per point read |
/// | `restart_interval` | 16 | better key compression; more decoding per block search |
/// | `compression` | Lz4 | (zstd) less disk space; slower compactions and disk reads |
/// | `bottom_compression` | Lz4 | (zstd) the same, for the level with 90% of the data |
/// | `uncompressed_levels` | 2 | less CPU spent on short-lived tables; more disk space |
/// | `filter_bits` | 10 | fewer disk reads for absent keys; more memory and disk space |
/// | `level_base_bytes` | 256 MiB | fewer levels; longer L0 compactions |
/// | `level_multiplier` | 10 | fewer levels, less space overhead; more write amplification |
/// | `target_file_bytes` | 64 MiB | fewer files; larger compactions that need more free space |
/// | `l0_compact` | 4 | less write amplification; more read amplification |
/// | `l0_slow` | 12 | longer write bursts; more read amplification during them |
/// | `l0_stop` | 36 | gentler throttling; more read amplification during bursts |
/// | `debt_slow_bytes` | 16 GiB | longer write bursts; more disk space during them |
/// | `debt_stop_bytes` | 64 GiB | gentler throttling; more disk space during bursts |
/// | `compaction_bytes_per_second` | None | faster compaction; less disk bandwidth for reads |
/// | `durability` | Always | (weaker) lower latency; a power loss can lose recent writes |
/// | `sync_interval` | 100 ms | fewer syncs; a power loss can lose more writes |
/// | `workers` | 2 | more concurrent compactions; less CPU for reads |
/// | `file_growth` | 1 | fewer files in a large database; compactions need more free space |
/// | `open_tables` | Some(128) | fewer reads that open a file first; more file descriptors |
/// | `min_separated_bytes` | None | faster scans; more write amplification |
/// | `value_compression` | Lz4 | (zstd) less disk space; slower flushes and disk reads |
///
/// ```
/// use kvorum_lsm::{Durability, Options};
///
/// let options = Options::default().cache_bytes(1 << 30).durability(Durability::Interval);
/// assert!(options.validate().is_ok());
/// ```
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Options {
    /// Memory usage at which a memtable is sealed and flushed. At least 4 KiB.
    pub memtable_bytes: usize,
    /// Maximum number of memtables, including the active one and those being flushed. At least 2.
    pub memtables: usize,
    /// Capacity of the block cache, which also holds the filters and indexes of open tables. 0
    /// disables it.
    pub cache_bytes: usize,
    /// Target size of a data block. 256 bytes to 1 MiB.
    pub block_bytes: usize,
    /// Number of entries between restart points, which store their key in full. 1 to 256.
    pub restart_interval: usize,
    /// Compression for the levels between the [uncompressed](Self::uncompressed_levels) ones and
    /// the last.
    pub compression: Compression,
    /// Compression for the last level.
    pub bottom_compression: Compression,
    /// Number of levels, starting with L0, that are not compressed. Never includes the last level.
    /// At most 7.
    pub uncompressed_levels: usize,
    /// Bloom filter bits per key, averaged over all levels; smaller levels get more. 0 disables
    /// filters. At most 20.
    pub filter_bits: u8,
    /// Target size of the base level, which L0 is compacted into. Up to four times this, the last
    /// level is the base level. At least 4 KiB. A good value is about
    /// [`memtable_bytes`](Self::memtable_bytes) times [`l0_compact`](Self::l0_compact).
    pub level_base_bytes: u64,
    /// Largest size ratio between adjacent levels, which all have the same ratio. 2 to 100.
    pub level_multiplier: u64,
    /// Size at which a compaction starts a new output table. At least 4 KiB.
    pub target_file_bytes: u64,
    /// Number of L0 tables that triggers a compaction. At least 1.
    pub l0_compact: usize,
    /// Number of L0 tables above which writes are delayed. At least
    /// [`l0_compact`](Self::l0_compact).
    pub l0_slow: usize,
    /// Number of L0 tables at which writes stall until a compaction finishes. More than
    /// [`l0_slow`](Self::l0_slow).
    pub l0_stop: usize,
    /// Compaction debt in bytes above which writes are delayed. They are also delayed above a debt
    /// of eight memtables or a tenth of the tables, whichever is more.
    pub debt_slow_bytes: u64,
    /// Compaction debt in bytes at which writes stall until a compaction finishes. More than
    /// [`debt_slow_bytes`](Self::debt_slow_bytes).
    pub debt_stop_bytes: u64,
    /// Combined rate limit for all compactions in bytes per second, or `None` for no limit. Flushes
    /// are not limited. At least 64 KiB.
    pub compaction_bytes_per_second: Option<u64>,
    /// Durability of writes that do not specify one.
    pub durability: Durability,
    /// Maximum time before a write with [`Durability::Interval`] is synced. At least 1 ms.
    pub sync_interval: Duration,
    /// Number of flush and compaction threads. 1 to 64.
    pub workers: usize,
    /// The tables of a level that would have over 512 grow to at most this many times
    /// [`target_file_bytes`](Self::target_file_bytes). 1 to 64.
    pub file_growth: u64,
    /// The number of tables that keep a file descriptor between reads, or `None` for all. With a
    /// limit, a range that outlives the database fails once its files are deleted. At least 4.
    pub open_tables: Option<usize>,
    /// The size from which new values go to [value tables](crate#large-values), or `None` to keep
    /// them with their keys. At least 64 bytes; 2 KiB is a good choice. Versions of this crate up
    /// to 0.1.3 cannot open a database that has value tables.
    pub min_separated_bytes: Option<usize>,
    /// Compression for value tables. Those of short-lived values use
    /// [`compression`](Self::compression).
    pub value_compression: Compression,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            memtable_bytes: 64 << 20,
            memtables: 3,
            cache_bytes: 64 << 20,
            block_bytes: 4 << 10,
            restart_interval: 16,
            compression: Compression::Lz4,
            bottom_compression: Compression::Lz4,
            uncompressed_levels: 2,
            filter_bits: 10,
            level_base_bytes: 256 << 20,
            level_multiplier: 10,
            target_file_bytes: 64 << 20,
            l0_compact: 4,
            l0_slow: 12,
            l0_stop: 36,
            debt_slow_bytes: 16 << 30,
            debt_stop_bytes: 64 << 30,
            compaction_bytes_per_second: None,
            durability: Durability::Always,
            sync_interval: Duration::from_millis(100),
            workers: 2,
            file_growth: 1,
            open_tables: Some(128),
            min_separated_bytes: None,
            value_compression: Compression::Lz4,
        }
    }
}

/// Generates a chainable setter for each field.
macro_rules! setters {
    ($($field:ident: $type:ty,)*) => {
        impl Options {
            $(
                #[doc = concat!(
                    "Sets [`", stringify!($field), "`](#structfield.", stringify!($field), ")."
                )]
                #[must_use]
                pub fn $field(mut self, $field: $type) -> Self {
                    self.$field = $field;
                    self
                }
            )*
        }
    };
}

setters! {
    memtable_bytes: usize,
    memtables: usize,
    cache_bytes: usize,
    block_bytes: usize,
    restart_interval: usize,
    compression: Compression,
    bottom_compression: Compression,
    uncompressed_levels: usize,
    filter_bits: u8,
    level_base_bytes: u64,
    level_multiplier: u64,
    target_file_bytes: u64,
    l0_compact: usize,
    l0_slow: usize,
    l0_stop: usize,
    debt_slow_bytes: u64,
    debt_stop_bytes: u64,
    compaction_bytes_per_second: Option<u64>,
    durability: Durability,
    sync_interval: Duration,
    workers: usize,
    file_growth: u64,
    open_tables: Option<usize>,
    min_separated_bytes: Option<usize>,
    value_compression: Compression,
}

impl Options {
    /// Checks every field against its documented limits. Opening a database calls this first.
    ///
    /// # Errors
    /// Returns [`Error::Option`] for the first field that is out of range.
    pub fn validate(&self) -> Result<()> {
        let checks = [
            ("memtable_bytes", self.memtable_bytes >= 4 << 10, "be at least 4 KiB"),
            ("memtables", self.memtables >= 2, "be at least 2"),
            (
                "block_bytes",
                (256..=1 << 20).contains(&self.block_bytes),
                "be from 256 bytes to 1 MiB",
            ),
            ("restart_interval", (1..=256).contains(&self.restart_interval), "be from 1 to 256"),
            ("uncompressed_levels", self.uncompressed_levels <= LEVELS, "be at most 7"),
            ("filter_bits", self.filter_bits <= levels::MAX_FILTER_BITS, "be at most 20"),
            ("level_base_bytes", self.level_base_bytes >= 4 << 10, "be at least 4 KiB"),
            ("level_multiplier", (2..=100).contains(&self.level_multiplier), "be from 2 to 100"),
            ("target_file_bytes", self.target_file_bytes >= 4 << 10, "be at least 4 KiB"),
            ("l0_compact", self.l0_compact >= 1, "be at least 1"),
            ("l0_slow", self.l0_slow >= self.l0_compact, "be at least l0_compact"),
            ("l0_stop", self.l0_stop > self.l0_slow, "be more than l0_slow"),
            (
                "debt_stop_bytes",
                self.debt_stop_bytes > self.debt_slow_bytes,
                "be more than debt_slow_bytes",
            ),
            (
                "compaction_bytes_per_second",
                self.compaction_bytes_per_second.is_none_or(|rate| rate >= 64 << 10),
                "be at least 64 KiB",
            ),
            ("sync_interval", self.sync_interval >= Duration::from_millis(1), "be at least 1 ms"),
            ("workers", (1..=64).contains(&self.workers), "be from 1 to 64"),
            ("file_growth", (1..=64).contains(&self.file_growth), "be from 1 to 64"),
            ("open_tables", self.open_tables.is_none_or(|limit| limit >= 4), "be at least 4"),
            (
                "min_separated_bytes",
                self.min_separated_bytes.is_none_or(|bytes| bytes >= 64),
                "be at least 64",
            ),
        ];
        match checks.iter().find(|(_, holds, _)| !holds) {
            Some((name, _, must)) => Err(Error::Option { name, must }),
            None => Ok(()),
        }
    }
}
