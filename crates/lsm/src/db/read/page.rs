//! Paged scans, in either direction, of the entries written since a sequence number.
//!
//! Sources with nothing newer are left out. That cannot expose an outdated version, because any
//! version that shadows a selected one is newer still.

use core::cmp::Ordering;

use super::cursors::{self, Source};
use super::values::ScanValues;
use super::views::View;
use crate::compaction::filter::CompactionFilter;
use crate::cursor::Cursor;
use crate::db::compact::bounds;
use crate::error::Result;
use crate::iter::{Direction, EdgeKind, Edges, MergeCursor, StubReader};
use crate::key::{self, Kind, LAST_SEQUENCE, Sequence};
use crate::table::Scan;
use crate::version::dropped::covered;
use crate::version::{Level, Stub};

/// Seeking is cheaper than stepping over more versions of one key than this.
const MAX_STEPS: usize = 16;

/// Options for [`Db::scan_page`](crate::Db::scan_page).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
#[non_exhaustive]
pub struct PageOptions {
    limit_bytes: usize,
    since: Sequence,
    verify: bool,
    reverse: bool,
    summaries: bool,
}

impl PageOptions {
    /// The page ends after the key with which [`Page::examined_bytes`] reaches `limit_bytes`.
    pub fn new(limit_bytes: usize) -> Self {
        Self { limit_bytes, since: 0, verify: false, reverse: false, summaries: false }
    }

    /// Selects only keys whose last write has a higher sequence number. The default, 0, selects
    /// all keys.
    pub fn since(self, since: Sequence) -> Self {
        Self { since, ..self }
    }

    /// Reads data blocks from the files, without using or filling the block cache. A page that
    /// finishes the first or last block of an index also checks that index, its filter and the
    /// table's other metadata. So forward pages over all keys, since 0, check every byte of every
    /// table, except that in value tables they only check the blocks of current values.
    pub fn verify(self, verify: bool) -> Self {
        Self { verify, ..self }
    }

    /// Starts at the highest key of the range.
    pub fn reverse(self, reverse: bool) -> Self {
        Self { reverse, ..self }
    }

    /// Returns the [summaries](crate::CompactionFilter::summary) of the values that have one. Such
    /// a value is not read from its value table, and in a memtable only its summary counts as
    /// examined.
    pub fn summaries(self, summaries: bool) -> Self {
        Self { summaries, ..self }
    }

    fn order(&self, key: &[u8], other: &[u8]) -> Ordering {
        if self.reverse { other.cmp(key) } else { key.cmp(other) }
    }

    fn first_key<'a>(&self, run: &'a Level) -> &'a [u8] {
        if self.reverse { run[run.len() - 1].meta.last() } else { run[0].meta.first() }
    }

    fn selects(&self, sequence: Sequence) -> bool {
        // A repair without a manifest may salvage staged entries, which have sequence number 0.
        sequence > self.since || self.since == 0
    }
}

/// The result of [`Db::scan_page`](crate::Db::scan_page).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The selected keys in the order of the scan, with their values. Any page may have none.
    pub entries: Vec<(Vec<u8>, Vec<u8>)>,
    /// The last key examined, after which the next page starts. `None` if the range is finished.
    pub resume_after: Option<Vec<u8>>,
    /// The uncompressed size of the entries examined, including older, overwritten and deleted
    /// ones. Each counts as its key, its value and 8 bytes.
    pub examined_bytes: u64,
}

impl View {
    /// Visits the selected keys as of `visible`. A deleted key has no value.
    pub(crate) fn visit_page(
        &self,
        visible: Sequence,
        edges: &Edges,
        options: PageOptions,
        filter: Option<&dyn CompactionFilter>,
        mut visit: impl FnMut(&[u8], Option<&[u8]>) -> bool,
    ) -> Result<Page> {
        let scan = Scan::new(bounds(edges).1, options.verify);
        scan.stop_after(options.limit_bytes);
        let selects = |sequence| options.selects(sequence);
        let summarizer = filter.filter(|_| options.summaries);
        let summary_of = |key: &[u8], value: &[u8]| summarizer?.summary(key, value);
        let memtables = cursors::memtables(self, selects);
        let memtable_count = memtables.len();
        let mut cursor = MergeCursor::new(memtables);
        seek_start(&mut cursor, edges, options)?;
        let mut versions =
            Versions { cursor, memtable_count, summarizer, scan: &scan, visible, options };
        // A run is opened only once the page reaches it. The nearest one is last.
        let mut runs = cursors::runs(&self.version, edges, selects);
        runs.sort_by(|a, b| options.order(options.first_key(b), options.first_key(a)));

        let mut values = ScanValues::new(&self.version, options.since, &scan);
        let direction = if options.reverse { Direction::Backward } else { Direction::Forward };
        let mut page = Page::default();
        let mut current = Vec::new();
        let mut buffer = Vec::new();
        let mut wants_more = true;
        loop {
            while let Some(run) = runs.pop_if(|run| versions.has_reached(options.first_key(run))) {
                let mut source = cursors::level(run, &scan);
                seek_start(&mut source, edges, options)?;
                versions.cursor.push(source)?;
            }
            let Some(user_key) = versions.key() else { break };
            if !edges.is_above_lower(user_key) || !edges.is_below_upper(user_key) {
                break;
            }
            if !wants_more || scan.progress() >= options.limit_bytes.max(1) as u64 {
                page.resume_after = Some(current);
                break;
            }
            user_key.clone_into(&mut current);
            let newest = |trailer: u64, value: &[u8]| {
                let sequence = trailer >> 8;
                if !options.selects(sequence) || covered(&self.version.dropped, &current, sequence)
                {
                    return Ok(());
                }
                wants_more = match Kind::from_byte(trailer as u8) {
                    Some(Kind::Put) => {
                        let summary = summary_of(&current, value);
                        visit(&current, Some(summary.as_deref().unwrap_or(value)))
                    }
                    Some(Kind::Stub)
                        if options.summaries
                            && let Some(summary) = Stub::decode(value).summary =>
                    {
                        visit(&current, Some(summary))
                    }
                    Some(Kind::Stub) => {
                        let separated = values.read(&current, sequence, direction)?;
                        scan.advance(separated.len().saturating_sub(value.len()));
                        let summary = summary_of(&current, &separated);
                        visit(&current, Some(summary.as_deref().unwrap_or(&separated)))
                    }
                    Some(Kind::Delete) | None => visit(&current, None),
                };
                Ok(())
            };
            if options.reverse {
                versions.retreat(&current, &mut buffer, newest)?;
            } else {
                versions.advance(&current, newest)?;
            }
        }
        page.examined_bytes = scan.progress();
        Ok(page)
    }
}

/// Passes over the versions of one key at a time.
struct Versions<'a> {
    cursor: MergeCursor<Source>,
    /// The first this many sources of the cursor are memtables.
    memtable_count: usize,
    summarizer: Option<&'a dyn CompactionFilter>,
    scan: &'a Scan,
    visible: Sequence,
    options: PageOptions,
}

impl Versions<'_> {
    fn key(&self) -> Option<&[u8]> {
        self.cursor.entry().map(|(internal, _)| key::split(internal).0)
    }

    fn has_reached(&self, user_key: &[u8]) -> bool {
        self.key().is_none_or(|here| self.options.order(here, user_key).is_ge())
    }

    /// Moves past a key, and gives `newest` the trailer and value of its newest visible version.
    fn advance(
        &mut self,
        user_key: &[u8],
        mut newest: impl FnMut(u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut visible_versions = 0;
        while let Some((trailer, value)) = self.examine(user_key) {
            visible_versions += usize::from(trailer >> 8 <= self.visible);
            if visible_versions == 1 {
                newest(trailer, value)?;
            }
            if visible_versions >= MAX_STEPS && !self.options.verify {
                return self.cursor.seek(&after(user_key));
            }
            self.cursor.next()?;
        }
        Ok(())
    }

    /// Like [`Self::advance`], but backwards, where the oldest version comes first. `buffer` holds
    /// the newest visible value so far.
    fn retreat(
        &mut self,
        user_key: &[u8],
        buffer: &mut Vec<u8>,
        newest: impl FnOnce(u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut found = None;
        for _ in 0..MAX_STEPS {
            let Some((trailer, value)) = self.examine(user_key) else {
                if let Some(trailer) = found {
                    newest(trailer, buffer)?;
                }
                return Ok(());
            };
            if trailer >> 8 <= self.visible {
                found = Some(trailer);
                value.clone_into(buffer);
            }
            self.cursor.prev()?;
        }
        self.cursor.seek(&target(user_key, self.visible))?;
        if let Some((trailer, value)) = self.examine(user_key) {
            newest(trailer, value)?;
        }
        self.cursor.seek_before(&target(user_key, LAST_SEQUENCE))
    }

    /// If the cursor is at a version of this key, counts it and returns its trailer and value.
    fn examine(&self, user_key: &[u8]) -> Option<(u64, &[u8])> {
        let (internal, value) = self.cursor.entry()?;
        let (here, trailer) = key::split(internal);
        if here != user_key {
            return None;
        }
        // Passing a value in a memtable costs nothing. One in a table has been read with its block.
        let mut value_bytes = value.len();
        if let Some(summarizer) = self.summarizer
            && self.cursor.source().is_some_and(|source| source < self.memtable_count)
            && let Some(summary) = summarizer.summary(user_key, value)
        {
            value_bytes = summary.len();
        }
        self.scan.advance(internal.len() + value_bytes);
        Some((trailer, value))
    }
}

/// Moves to the entry at which a page starts.
fn seek_start(cursor: &mut impl Cursor, edges: &Edges, options: PageOptions) -> Result<()> {
    let Edges { lower, upper } = edges;
    if options.reverse {
        match upper.kind {
            EdgeKind::Open => cursor.last(),
            EdgeKind::Included => cursor.seek_before(&after(&upper.key)),
            EdgeKind::Excluded => cursor.seek_before(&target(&upper.key, LAST_SEQUENCE)),
        }
    } else if lower.kind == EdgeKind::Excluded {
        cursor.seek(&after(&lower.key))
    } else {
        cursor.seek(&target(&lower.key, LAST_SEQUENCE))
    }
}

/// The internal key at which a key's versions up to `sequence` start.
fn target(user_key: &[u8], sequence: Sequence) -> Vec<u8> {
    [user_key, &key::trailer(sequence, Kind::SEEK).to_le_bytes()].concat()
}

/// The first internal key after all versions of a key.
fn after(user_key: &[u8]) -> Vec<u8> {
    target(&[user_key, &[0]].concat(), LAST_SEQUENCE)
}
