//! Changed rows that the registers do not have yet, and reads through them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::format::{Change, Kind, decode, due_item};
use crate::{Corrupt, Found, Page, PageRow, Range, Row};

/// What a row costs a page or a batch besides its key and value.
const ROW_BYTES: usize = 64;
/// How far a scan looks for the deletes that it has to read past.
const MAX_SKIPPED: usize = 1024;

/// By register. `None` is a delete, or an absent row. Rows are boxed here and in a change, so
/// that a transaction which deletes a million keys takes a third of the memory.
pub(crate) type Rows = BTreeMap<Bytes, Option<Box<Row>>>;

pub(crate) fn weight(key: &[u8], row: Option<&Row>) -> usize {
    ROW_BYTES + key.len() + row.map_or(0, |row| row.value.len())
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    pub(crate) rows: Rows,

    /// The items of the expiry index that no register can have, and that so need no tombstone.
    pub(crate) unwritten: BTreeSet<Bytes>,
}

impl Table {
    pub(crate) fn apply(&mut self, Change { key, row, old_due_ms, .. }: &Change) {
        let due_ms = row.as_deref().and_then(|row| row.due_ms);
        if due_ms != *old_due_ms {
            match old_due_ms.map(|time| Kind::Due.key(&due_item(time, key))) {
                Some(item) if self.unwritten.remove(&item) => drop(self.rows.remove(&item)),
                item => self.rows.extend(item.map(|item| (item, None))),
            }
            if let Some(item) = due_ms.map(|time| Kind::Due.key(&due_item(time, key)))
                && self.rows.insert(item.clone(), Some(Box::default())).is_none()
            {
                self.unwritten.insert(item);
            }
        }
        self.rows.insert(key.clone(), row.clone());
    }
}

fn in_order<'a>(
    rows: &'a Rows,
    range: &Range,
) -> impl Iterator<Item = (&'a Bytes, &'a Option<Box<Row>>)> + use<'a> {
    let mut within = rows.range::<[u8], _>(range.bounds());
    let reverse = range.reverse;
    core::iter::from_fn(move || if reverse { within.next_back() } else { within.next() })
}

/// A scan of the registers, which does not hold up commits or flushes.
#[derive(Debug)]
pub(crate) struct Scan {
    pub(crate) range: Range,
    registers: Range,
    stored: Rows,
    resume_after: Option<Bytes>,
    /// The tables that were flushed since it began, oldest first. It may have missed their rows.
    pub(crate) evicted: Vec<Arc<Table>>,
}

impl Scan {
    pub(crate) fn new(kind: Kind, range: Range) -> Self {
        Self {
            registers: range.registers(kind),
            range,
            stored: Rows::new(),
            resume_after: None,
            evicted: Vec::new(),
        }
    }

    /// The registers to read, given the tables that hide some of them.
    pub(crate) fn registers(&self, tables: [&Table; 2]) -> Range {
        let first = tables
            .iter()
            .flat_map(|table| in_order(&table.rows, &self.registers).take(MAX_SKIPPED));
        let deletes = first.filter(|(_, row)| row.is_none());
        let limit = self.range.limit.map(|limit| limit.saturating_add(deletes.count() as u32));
        Range { limit, ..self.registers.clone() }
    }

    pub(crate) fn fill(&mut self, found: Found) -> Result<(), Corrupt> {
        self.resume_after = found.resume_after;
        insert_found(&mut self.stored, found.records).map(drop)
    }

    /// Merges the tables, oldest first, as far as the scan and a page of each reach.
    pub(crate) fn page(&self, tables: [&Table; 3], limit_bytes: usize) -> Page {
        let mut cut =
            Cut { range: self.registers.clone(), last: self.resume_after.clone(), limit_bytes };
        if let Some(last) = &cut.last {
            cut.range.stop_after(last);
        }
        let mut merged = self.stored.clone();
        for table in self.evicted.iter().map(Arc::as_ref).chain(tables) {
            merged.extend(cut.take(in_order(&table.rows, &cut.range)));
        }
        let rows = cut.take(in_order(&merged, &cut.range)).into_iter();
        let rows = rows
            .filter_map(|(key, row)| Some(PageRow { key: key.slice(1..), row: *row? }))
            .collect();
        Page { rows, resume_after: cut.last.map(|key| key.slice(1..)), ..Page::default() }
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

/// Decodes registers into rows, and returns their size.
pub(crate) fn insert_found(
    rows: &mut Rows,
    records: Vec<(Bytes, Bytes)>,
) -> Result<usize, Corrupt> {
    let mut bytes = 0;
    for (key, value) in records {
        bytes += value.len();
        rows.insert(key, Some(decode(value)?));
    }
    Ok(bytes)
}
