//! Reads the values in one replica's copy of a journal, without a leader and without writing. This
//! recovers data from a copy that was set aside after a rollback.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::extent::page_key;
use crate::format::{Head, Kind, decode};
use crate::journal::stray_ranges;
use crate::log::Reader;
use crate::range::successor;
use crate::scan::Scan;
use crate::table::Table;
use crate::{Config, Corrupt, Extent, Found, Page, PageRow, Range, Row};

/// Replays a journal's registers, and yields its rows in key order, including expired ones. It
/// leaves out the rows of ranges that have moved away, or whose move here had not finished.
#[derive(Debug)]
pub struct Salvage {
    config: Config,
    stage: Stage,
    position: u64,
    /// The changes of the entries that were not flushed.
    changes: Table,
    /// The ranges in which the journal stores rows, but does not own the keys.
    stray: Vec<Range>,
    /// The rows that are read, but not yielded yet.
    rows: VecDeque<PageRow>,
    /// The first key that is not read yet; `None` after the last.
    next_key: Option<Bytes>,
    /// How many pages of the first of `rows` have been yielded.
    pages: u32,
    ready: Option<Salvaged>,
}

#[derive(Debug)]
enum Stage {
    Head,
    Replay(Reader),
    /// Reading the records of moves, to learn which ranges are stray. Holds the range of records
    /// that is left to read, and those that were read.
    Records(Range, Vec<Row>),
    Rows,
}

/// The next step of a [`Salvage`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Salvaged {
    /// Read these registers as for an [`Io::Scan`](crate::Io::Scan), and call
    /// [`Salvage::complete`].
    Read(Range),
    /// Further pages of the next row. The extent has its id, and the number of pages yielded
    /// before.
    Pages(Extent, Vec<Bytes>),
    /// The next rows. Only the first can have pages, and those have all been yielded.
    Rows(Vec<PageRow>),
    /// The value of this key lacks a page, and is left out.
    Incomplete(Bytes),
}

impl Salvage {
    /// Starts on a journal that was written with these [`Config::slots`], which must not be 0.
    #[must_use]
    pub fn new(slots: u32) -> Self {
        Self {
            config: Config { slots, ..Config::default() },
            stage: Stage::Head,
            position: 0,
            changes: Table::default(),
            stray: Vec::new(),
            rows: VecDeque::new(),
            next_key: Some(Bytes::new()),
            pages: 0,
            ready: None,
        }
    }

    /// The position of the last entry that was replayed. If it stays below the copy's
    /// [progress](crate::history::Stamp::progress), entries are missing, and some rows may be
    /// stale.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The next step; `None` at the end.
    pub fn advance(&mut self) -> Option<Salvaged> {
        match &self.stage {
            Stage::Head => return Some(Salvaged::Read(Range::of_key(Kind::Head.key(&[])))),
            Stage::Replay(reader) => return Some(Salvaged::Read(reader.range(&self.config))),
            Stage::Records(rest, _) => return Some(Salvaged::Read(rest.registers(Kind::Record))),
            Stage::Rows if self.ready.is_some() => return self.ready.take(),
            Stage::Rows => {}
        }
        if let Some(range) = self.wanted() {
            return Some(Salvaged::Read(range.registers(range.kind())));
        }
        let mut rows = vec![self.rows.pop_front()?];
        self.pages = 0;
        while let Some(next) = self.rows.pop_front_if(|next| next.row.pages().is_none()) {
            rows.push(next);
        }
        Some(Salvaged::Rows(rows))
    }

    /// Takes the result of a [`Salvaged::Read`].
    ///
    /// # Errors
    /// A register cannot be decoded.
    pub fn complete(&mut self, mut found: Found) -> Result<(), Corrupt> {
        match &mut self.stage {
            Stage::Head => {
                let head: Head = decode(found.records.pop().unwrap_or_default().1)?;
                self.position = head.flushed.position;
                self.stage = Stage::Replay(Reader::new(self.position + 1, u64::MAX));
            }
            Stage::Replay(reader) => match reader.read(found, &self.config)? {
                Some(commits) => {
                    self.position = reader.next - 1;
                    for change in commits.iter().flat_map(|logged| &logged.commit.changes) {
                        if self.changes.apply_copy(change).is_err() {
                            // This splice lacks its base image. Treat the page as absent, so that
                            // its value is reported as incomplete.
                            self.changes.insert(change.key.clone(), None);
                        }
                    }
                }
                None => self.stage = Stage::Records(Range::default(), Vec::new()),
            },
            Stage::Records(rest, records) => {
                let mut scan = Scan::new(Kind::Record, rest.clone());
                scan.fill(found)?;
                let page = scan.page(&[&self.changes], self.config.entry_bytes);
                records.extend(page.rows.into_iter().map(|found| found.row));
                if let Some(last) = page.resume_after {
                    rest.start = successor(&last);
                } else {
                    self.stray = stray_ranges(core::mem::take(records))?;
                    self.stage = Stage::Rows;
                }
            }
            Stage::Rows => {
                let Some(range) = self.wanted() else { return Ok(()) };
                let mut scan = Scan::new(range.kind(), range);
                scan.fill(found)?;

                self.on_page(scan.page(&[&self.changes], self.config.entry_bytes));
            }
        }
        Ok(())
    }

    /// The rows or pages that have to be read before the next row can be yielded.
    fn wanted(&self) -> Option<Range> {
        let Some(first) = self.rows.front() else {
            return Some(Range { start: self.next_key.clone()?, ..Range::default() });
        };
        let extent = first.row.pages().filter(|extent| self.pages < extent.count)?;
        Some(Range {
            start: page_key(extent.id(), self.pages).slice(1..),
            end: Some(page_key(extent.id(), extent.count).slice(1..)),
            of_pages: true,
            ..Range::default()
        })
    }

    fn on_page(&mut self, Page { rows, resume_after, .. }: Page) {
        let Some(extent) = self.rows.front().and_then(|first| first.row.pages()) else {
            self.rows = rows.into();
            self.rows.retain(|found| !self.stray.iter().any(|range| range.contains(&found.key)));
            self.next_key = resume_after.as_deref().map(successor);
            return;
        };
        let before = Extent::new(extent.id(), self.pages);
        self.pages += rows.len() as u32;
        if rows.last().is_some_and(|last| last.key == page_key(extent.id(), self.pages - 1)[1..]) {
            let pages = rows.into_iter().map(|page| page.row.value).collect();
            self.ready = Some(Salvaged::Pages(before, pages));
        } else {
            self.pages = 0;
            self.ready = self.rows.pop_front().map(|first| Salvaged::Incomplete(first.key));
        }
    }
}
