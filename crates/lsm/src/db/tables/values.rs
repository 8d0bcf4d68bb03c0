//! Writes value tables, and decides which new values go there.

use crate::compaction::filter::CompactionFilter;
use crate::compaction::outputs::file_meta;
use crate::error::Result;
use crate::key::{self, Kind};
use crate::names;
use crate::options::{LEVELS, Options};
use crate::table::{TableBuilder, TableOptions};
use crate::version::values::{LASTING, SHORT_LIVED, VALUE_LEVELS};
use crate::version::{FileMeta, Stub, TableEnv, Version};

/// A short-lived value is separated from this size on. Below it, the stub saves too little.
const MIN_SHORT_LIVED_BYTES: usize = 256;

/// Writes value tables, with one open for each level.
pub(crate) struct ValueWriter<'a> {
    env: &'a TableEnv,
    options: &'a Options,
    version: &'a Version,
    new_number: &'a dyn Fn() -> u64,
    /// The size at which a table ends.
    table_bytes: u64,
    is_cached: bool,
    open: [Option<(u64, TableBuilder)>; 2],
    done: Vec<(usize, FileMeta)>,
}

impl<'a> ValueWriter<'a> {
    pub(crate) fn new(
        env: &'a TableEnv,
        options: &'a Options,
        version: &'a Version,
        new_number: &'a dyn Fn() -> u64,
    ) -> Self {
        // The tables of one flush cover the same sequence numbers, so it should write only one.
        let table_bytes = options.level_table_bytes(version.value_bytes());
        let table_bytes = table_bytes.max(options.memtable_bytes as u64).saturating_mul(2);
        let (open, done) = Default::default();
        Self { env, options, version, new_number, table_bytes, is_cached: false, open, done }
    }

    /// Adds the new blocks to the cache while it has free space.
    pub(crate) fn cached(self) -> Self {
        Self { is_cached: true, ..self }
    }

    /// Appends a put. Internal keys must be strictly ascending.
    pub(crate) fn add(&mut self, level: usize, internal: &[u8], value: &[u8]) -> Result<()> {
        let slot = level - LEVELS;
        if self.open[slot].as_ref().is_some_and(|(_, table)| table.size() >= self.table_bytes) {
            self.close(level)?;
        }
        if self.open[slot].is_none() {
            self.open[slot] = Some(self.begin(level)?);
        }
        let (_, table) = self.open[slot].as_mut().expect("created above");
        table.add(internal, value)
    }

    /// Returns the approximate number of bytes written so far.
    pub(crate) fn bytes(&self) -> u64 {
        let open: u64 = self.open.iter().flatten().map(|(_, table)| table.size()).sum();
        open + self.done.iter().map(|(_, meta)| meta.size).sum::<u64>()
    }

    /// Returns the tables with their levels. Their contents are durable, but the directory is not
    /// synced.
    pub(crate) fn finish(mut self) -> Result<Vec<(usize, FileMeta)>> {
        VALUE_LEVELS.into_iter().try_for_each(|level| self.close(level))?;
        Ok(self.done)
    }

    fn begin(&self, level: usize) -> Result<(u64, TableBuilder)> {
        let Self { env, options, version, .. } = *self;
        let table_options = TableOptions {
            block_bytes: options.block_bytes,
            restart_interval: options.restart_interval,
            compression: match level {
                SHORT_LIVED => options.compression,
                _ => options.value_compression,
            },
            filter_bits: options.filter_bits,
            partition_bytes: options.partition_bytes(version.value_bytes()),
        };
        let number = (self.new_number)();
        let path = names::table(&env.dir, number);
        let table = TableBuilder::new(&*env.disk, &path, number, table_options)?.holding_values();
        Ok((number, if self.is_cached { table.cached_by(env.cache.clone()) } else { table }))
    }

    fn close(&mut self, level: usize) -> Result<()> {
        if let Some((number, table)) = self.open[level - LEVELS].take() {
            self.done.push((level, file_meta(number, table.finish()?, 0)));
        }
        Ok(())
    }
}

/// The rule for which values go to value tables.
#[derive(Clone, Copy, Default)]
pub(crate) struct Separation<'a> {
    /// `None` if no value does.
    pub(crate) min_bytes: Option<usize>,
    pub(crate) filter: Option<&'a dyn CompactionFilter>,
}

impl Separation<'_> {
    /// Returns the level and the stub for a value, or `None` if it stays in the tree.
    fn place<'v>(&self, key: &[u8], value: &'v [u8]) -> Option<(usize, Stub<'v>)> {
        let min_bytes = self.min_bytes?;
        if value.len() < min_bytes.min(MIN_SHORT_LIVED_BYTES) {
            return None;
        }
        let is_short_lived =
            self.filter.is_some_and(|filter| filter.hint(key, value).is_short_lived);
        if !is_short_lived && value.len() < min_bytes {
            return None;
        }
        let header_len = self.filter.map_or(Some(0), |filter| filter.header_len(key, value))?;
        if header_len > value.len() / 2 {
            return None;
        }
        let value_len = value.len().try_into().ok()?;
        let stub = Stub { value_len, header: &value[..header_len], summary: None };
        Some((if is_short_lived { SHORT_LIVED } else { LASTING }, stub))
    }
}

/// Takes the large values out of entries that are on their way into the tree.
pub(crate) struct Separator<'a> {
    rule: Separation<'a>,
    values: ValueWriter<'a>,
    internal: Vec<u8>,
    stub: Vec<u8>,
}

impl<'a> Separator<'a> {
    pub(crate) fn new(rule: Separation<'a>, values: ValueWriter<'a>) -> Self {
        Self { rule, values, internal: Vec::new(), stub: Vec::new() }
    }

    /// Returns the entry for the tree: a stub if the value has gone to a value table.
    #[inline]
    pub(crate) fn separate<'e>(
        &'e mut self,
        internal: &'e [u8],
        value: &'e [u8],
    ) -> Result<(&'e [u8], &'e [u8])> {
        let (user_key, trailer) = key::split(internal);
        if trailer as u8 != Kind::Put as u8 {
            return Ok((internal, value));
        }
        let Some((level, stub)) = self.rule.place(user_key, value) else {
            return Ok((internal, value));
        };
        self.values.add(level, internal, value)?;
        self.internal.clear();
        key::encode(user_key, trailer >> 8, Kind::Stub, &mut self.internal);
        self.stub.clear();
        let filter = self.rule.filter.filter(|_| stub.header.is_empty());
        let summary = filter.and_then(|filter| filter.summary(user_key, value));
        Stub { summary: summary.as_deref(), ..stub }.encode(&mut self.stub);
        Ok((&self.internal, &self.stub))
    }

    /// See [`ValueWriter::finish`]. The tables must be installed by the same edit as the stubs, or
    /// a crash could leave a stub without its value.
    pub(crate) fn finish(self) -> Result<Vec<(usize, FileMeta)>> {
        self.values.finish()
    }
}
