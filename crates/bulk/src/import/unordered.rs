//! Builds the pages of a hash, a set or a sorted set that arrives in parts. Its elements are sorted
//! first. Inserting them as they come would read and write a page for each.

use std::error::Error;
use std::io;

use kvorum_redis::paged::{self, Loader, Order, Record};
use kvorum_redis::{Entry, Kind};

use super::sorter::{Sorted, Sorter};
use crate::PageFile;

/// After about this many bytes of records, other tasks of the thread may run.
const STEP_BYTES: usize = 256 << 10;

pub(super) type BuildError = Box<dyn Error + Send + Sync>;

pub(super) struct Unordered {
    loader: Loader,
    by_name: Sorter,
}

impl Unordered {
    /// Returns `None` for a type whose elements arrive in order.
    pub(super) fn new(kind: Kind, max_element_bytes: usize) -> Option<Self> {
        Some(Self { loader: Loader::new(kind, max_element_bytes)?, by_name: Sorter::default() })
    }

    pub(super) fn kind(&self) -> Kind {
        self.loader.kind()
    }

    pub(super) fn add(&mut self, part: &[u8]) -> Result<(), BuildError> {
        for record in self.loader.records(part)? {
            self.by_name.push(record)?;
        }
        Ok(())
    }

    /// Writes the pages, and returns their root. A small collection has no pages.
    pub(super) async fn finish(self, pages: &mut PageFile) -> Result<Option<Entry>, BuildError> {
        let Self { mut loader, by_name } = self;
        let mut by_name = by_name.finish()?;
        let mut by_score = Sorter::default();
        while let Some(step) = next_step(&mut by_name, &loader)? {
            for record in step.iter().filter_map(|record| loader.score_record(record)) {
                by_score.push(record)?;
            }
            append(&mut loader, Order::ByName, step, pages).await?;
        }
        drop(by_name);
        let mut by_score = by_score.finish()?;
        while let Some(step) = next_step(&mut by_score, &loader)? {
            append(&mut loader, Order::ByScore, step, pages).await?;
        }
        let Some(entry) = loader.finish()? else { return Ok(None) };
        if pages.count() > 0 {
            return Ok(Some(entry));
        }
        Ok(Some(Entry::new(entry.kind, paged::flatten(&entry, &mut |_| None)?, None)))
    }
}

/// The next records, each key once. Returns `None` after the last.
fn next_step(sorted: &mut Sorted, loader: &Loader) -> io::Result<Option<Vec<Record>>> {
    let mut step = Vec::new();
    let mut bytes = 0;
    while bytes < STEP_BYTES
        && let Some((key, mut value)) = sorted.next()?
    {
        while let Some(later) = sorted.next_of(&key)? {
            value = loader.combine(&value, later);
        }
        bytes += key.len() + value.len();
        step.push((key, value));
    }
    Ok(if step.is_empty() { None } else { Some(step) })
}

async fn append(
    loader: &mut Loader,
    order: Order,
    step: Vec<Record>,
    pages: &mut PageFile,
) -> Result<(), BuildError> {
    let written = loader.append(order, step, &mut |number| pages.get(number).ok().flatten());
    for (number, page) in written.map_err(|_| "cannot read a temporary file")? {
        pages.put(number, &page)?;
    }
    tokio::task::yield_now().await;
    Ok(())
}
