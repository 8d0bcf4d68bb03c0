//! Reads a range of rows: scans the registers, and overlays the unflushed changes from memory.

pub(crate) mod gaps;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use self::gaps::{Division, Gaps};
use crate::format::{Kind, decode};
use crate::table::{Table, weight};
use crate::{Corrupt, Found, Page, PageRow, Portion, Range, RangeMap, Row};

/// A scan reads one more register for each unflushed delete in its range, since those hide stored
/// rows. It looks for such deletes among this many rows of each table.
const MAX_SKIPPED: usize = 1024;

/// A scan of the registers. Its page is correct even if commits or flushes happen meanwhile.
#[derive(Debug)]
pub(crate) struct Scan {
    pub(crate) range: Range,
    registers: Range,
    /// The registers of the read in flight, and those that are left after it. A scan takes several
    /// reads if its range has [gaps].
    pub(crate) reading: Range,
    unread: Option<Range>,
    stored: BTreeMap<Bytes, Option<Box<Row>>>,
    /// The size of the rows in `stored`, and of the tombstones among them.
    examined_bytes: usize,
    resume_after: Option<Bytes>,
    /// If journals share the keys: the part of `range` that is read, up to the next range boundary.
    pub(crate) portion: Option<Portion>,
    /// The tables that were flushed and dropped from memory since the scan began, oldest first. The
    /// scan may have read the registers before their rows arrived.
    pub(crate) evicted: Vec<Arc<Table>>,
}

impl Scan {
    pub(crate) fn new(kind: Kind, range: Range) -> Self {
        Self {
            registers: range.registers(kind),
            range,
            reading: Range::default(),
            unread: None,
            stored: BTreeMap::new(),
            examined_bytes: 0,
            resume_after: None,
            portion: None,
            evicted: Vec::new(),
        }
    }

    /// A scan for a request's range, of rows or of pages. With a range map, a scan of rows stops at
    /// the next boundary.
    pub(crate) fn of_request(range: Range, map: Option<&RangeMap>) -> Self {
        let Some(map) = map.filter(|_| !range.of_pages) else {
            return Self::new(range.kind(), range);
        };
        let portion = map.first_portion(&range);
        Self { range, portion: Some(portion.clone()), ..Self::new(Kind::Row, portion.range) }
    }

    /// The registers to read first. The limit is raised by the number of deletes in `tables`, which
    /// will remove stored rows from the result.
    pub(crate) fn first_read(&mut self, tables: [&Table; 2], gaps: &Gaps) -> Range {
        let first =
            tables.iter().flat_map(|table| table.in_order(&self.registers).take(MAX_SKIPPED));
        let deletes = first.filter(|(_, row)| row.is_none());
        let limit = self.range.limit.map(|limit| limit.saturating_add(deletes.count() as u32));
        self.begin_read(Range { limit, ..self.registers.clone() }, gaps)
    }

    /// Takes the result of a read.
    pub(crate) fn fill(&mut self, found: Found) -> Result<(), Corrupt> {
        self.resume_after = found.resume_after;
        if let Some(Range { limit: Some(limit), .. }) = &mut self.unread {
            *limit = limit.saturating_sub(found.records.len() as u32);
        }
        self.examined_bytes += found.tombstones.iter().map(|key| weight(key, None)).sum::<usize>();
        for (register, value) in found.records {
            self.examined_bytes += weight(&register, None) + value.len();
            self.stored.insert(register, Some(decode(value)?));
        }
        Ok(())
    }

    /// The registers to read next, if the last read has ended at a gap, and the page has room.
    pub(crate) fn next_read(&mut self, gaps: &Gaps, limit_bytes: usize) -> Option<Range> {
        let rest = self.unread.take().filter(|_| self.resume_after.is_none())?;
        if rest.limit == Some(0) || self.examined_bytes >= limit_bytes {
            // The page ends with the first register of the gap, which is known to be absent.
            self.resume_after = rest.end.filter(|_| rest.reverse).or(self.reading.end.clone());
            return None;
        }
        Some(self.begin_read(rest, gaps))
    }

    fn begin_read(&mut self, registers: Range, gaps: &Gaps) -> Range {
        let Division { first, rest } = gaps.divide(registers);
        self.reading = first.clone();
        self.unread = rest;
        first
    }

    /// Builds the page: overlays `tables`, oldest first, on the rows that were read. The page ends
    /// where the scan has stopped, or earlier if a table or the result exceeds the page's limits.
    pub(crate) fn page(&self, tables: &[&Table], limit_bytes: usize) -> Page {
        let mut bounds = PageBounds {
            range: self.registers.clone(),
            last: self.resume_after.clone(),
            limit_bytes,
        };
        if let Some(last) = &bounds.last {
            bounds.range.stop_after(last);
        }
        let mut merged = self.stored.clone();
        for table in self.evicted.iter().map(Arc::as_ref).chain(tables.iter().copied()) {
            merged.extend(bounds.take(table.in_order(&bounds.range)));
        }
        let within = merged.range::<[u8], _>(bounds.range.bounds());
        let rows = bounds.take(bounds.range.in_direction(within)).into_iter();
        let rows = rows
            .filter_map(|(key, row)| Some(PageRow { key: key.slice(1..), row: *row? }))
            .collect();
        let boundary = || self.portion.as_ref()?.resume_after.clone();
        let resume_after = bounds.last.map(|key| key.slice(1..)).or_else(boundary);
        Page { rows, resume_after, ..Page::default() }
    }
}

/// The keys that a page covers. The range shrinks whenever a source of rows exceeds the page's
/// limits, so that all sources are complete within it.
struct PageBounds {
    range: Range,
    last: Option<Bytes>,
    limit_bytes: usize,
}

impl PageBounds {
    fn take<'a>(
        &mut self,
        rows: impl Iterator<Item = (&'a Bytes, &'a Option<Box<Row>>)>,
    ) -> Vec<(Bytes, Option<Box<Row>>)> {
        let mut taken: Vec<(Bytes, Option<Box<Row>>)> = Vec::new();
        let mut live = 0;
        let mut bytes = 0;
        for (key, row) in rows {
            if let Some((last, _)) = taken.last()
                && (bytes >= self.limit_bytes || live >= self.range.limit.unwrap_or(u32::MAX))
            {
                self.range.stop_after(last);
                self.last = Some(last.clone());
                break;
            }
            live += u32::from(row.is_some());
            let mut row = row.clone();
            if self.range.omits_values
                && let Some(row) = &mut row
            {
                row.omit_value();
            }
            bytes += weight(key, row.as_deref());
            taken.push((key.clone(), row));
        }
        taken
    }
}
