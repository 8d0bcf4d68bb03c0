//! Reads a range of the registers through the tables that they do not have yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::format::{Kind, decode};
use crate::table::{Table, weight};
use crate::{Corrupt, Found, Page, PageRow, Portion, Range, RangeMap, Row};

/// How far a scan looks for the deletes that it has to read past.
const MAX_SKIPPED: usize = 1024;

/// A scan of the registers, which does not hold up commits or flushes.
#[derive(Debug)]
pub(crate) struct Scan {
    pub(crate) range: Range,
    registers: Range,
    stored: BTreeMap<Bytes, Option<Box<Row>>>,
    resume_after: Option<Bytes>,
    /// The part of the range that it reads, if journals share the keys.
    pub(crate) portion: Option<Portion>,
    /// The tables that were flushed since it began, oldest first. It may have missed their rows.
    pub(crate) evicted: Vec<Arc<Table>>,
}

impl Scan {
    pub(crate) fn new(kind: Kind, range: Range) -> Self {
        Self {
            registers: range.registers(kind),
            range,
            stored: BTreeMap::new(),
            resume_after: None,
            portion: None,
            evicted: Vec::new(),
        }
    }

    /// A scan of rows or pages. With a map, it reads only the first portion of the rows.
    pub(crate) fn of_request(range: Range, map: Option<&RangeMap>) -> Self {
        let Some(map) = map.filter(|_| !range.of_pages) else {
            return Self::new(range.kind(), range);
        };
        let portion = map.first_portion(&range);
        Self { range, portion: Some(portion.clone()), ..Self::new(Kind::Row, portion.range) }
    }

    /// The registers to read, given the tables that hide some of them.
    pub(crate) fn registers(&self, tables: [&Table; 2]) -> Range {
        let first =
            tables.iter().flat_map(|table| table.in_order(&self.registers).take(MAX_SKIPPED));
        let deletes = first.filter(|(_, row)| row.is_none());
        let limit = self.range.limit.map(|limit| limit.saturating_add(deletes.count() as u32));
        Range { limit, ..self.registers.clone() }
    }

    pub(crate) fn fill(&mut self, found: Found) -> Result<(), Corrupt> {
        self.resume_after = found.resume_after;
        for (register, value) in found.records {
            self.stored.insert(register, Some(decode(value)?));
        }
        Ok(())
    }

    /// Merges the tables, oldest first, as far as the scan and a page of each reach.
    pub(crate) fn page(&self, tables: &[&Table], limit_bytes: usize) -> Page {
        let mut cut =
            Cut { range: self.registers.clone(), last: self.resume_after.clone(), limit_bytes };
        if let Some(last) = &cut.last {
            cut.range.stop_after(last);
        }
        let mut merged = self.stored.clone();
        for table in self.evicted.iter().map(Arc::as_ref).chain(tables.iter().copied()) {
            merged.extend(cut.take(table.in_order(&cut.range)));
        }
        let within = merged.range::<[u8], _>(cut.range.bounds());
        let rows = cut.take(cut.range.in_direction(within)).into_iter();
        let rows = rows
            .filter_map(|(key, row)| Some(PageRow { key: key.slice(1..), row: *row? }))
            .collect();
        let boundary = || self.portion.as_ref()?.resume_after.clone();
        let resume_after = cut.last.map(|key| key.slice(1..)).or_else(boundary);
        Page { rows, resume_after, ..Page::default() }
    }
}

/// A range that shrinks to what fits in a page.
struct Cut {
    range: Range,
    last: Option<Bytes>,
    limit_bytes: usize,
}

impl Cut {
    fn take<'a>(
        &mut self,
        rows: impl Iterator<Item = (&'a Bytes, &'a Option<Box<Row>>)>,
    ) -> Vec<(Bytes, Option<Box<Row>>)> {
        let mut taken: Vec<(Bytes, _)> = Vec::new();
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
            bytes += weight(key, row.as_deref());
            taken.push((key.clone(), row.clone()));
        }
        taken
    }
}
