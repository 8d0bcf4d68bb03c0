//! Reads the pages of a keyspace with placement `range` value by value.
//!
//! A scan of each journal's pages would miss a value that moves to a journal which was scanned
//! already. So the backup lists the roots that it meets, and asks the owner of each key for its
//! pages. A value that is renamed or adopted meanwhile can escape that, but has its root in the
//! feed. The feed's roots are therefore checked afterwards.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use futures_util::future::try_join_all;
use kvorum_client::Root;

use super::partition::Context;
use super::source::{PagedKey, Part, Row, Source, page_number};
use crate::Error;
use crate::format::index::{IndexEntry, ValueInfo};
use crate::format::manifest::Partition;
use crate::run::merged::Merged;
use crate::run::sorter::Sorter;

const CONCURRENT_VALUES: usize = 16;
const ID_BYTES: usize = size_of::<u128>();

/// Paged values in the order of their ids. An entry's key is the id and then the value's key, and
/// its value is the number of pages.
pub(super) struct Roots(Sorter);

/// Yields the pages of [`Roots`] in ascending order.
pub(super) struct PageReader {
    roots: Merged,
    /// The next values, each with its next pages.
    fetched: VecDeque<(PagedKey, Vec<Row>)>,
    last_page: Bytes,
}

impl Roots {
    pub(super) fn new<S>(context: &Context<'_, S>) -> Roots {
        Roots(Sorter::new(context.repository, context.packs.backup))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a row that was read with its value, if it has pages.
    pub(super) async fn note(&mut self, row: &Row) -> Result<(), Error> {
        let root = row.versions.first().and_then(|found| Root::parse(row.value_type, &found.value));
        match root {
            Some(Root { id, count: count @ 1.., .. }) => {
                self.insert(&PagedKey { key: row.key.clone(), id, count }).await
            }
            _ => Ok(()),
        }
    }

    /// The values of which `pages` lacks some.
    pub(super) async fn incomplete_in<S>(
        self,
        context: &Context<'_, S>,
        pages: &Partition,
    ) -> Result<Roots, Error> {
        let mut incomplete = Roots::new(context);
        if self.is_empty() {
            return Ok(incomplete);
        }
        context.packs.sync().await?;
        let mut stored = Merged::new(context.repository, &pages.runs);
        stored.advance_to_live().await?;
        let mut roots = self.0.into_merged().await?;
        let mut counted_id = None;
        // The number of that id's pages up to the first missing one.
        let mut present = 0;
        while let Some(value) = next_value(&mut roots).await? {
            if counted_id.replace(value.id) != Some(value.id) {
                present = 0;
            }
            let last = value.page_key(u32::MAX);
            while let Some(page) = stored.entry().filter(|page| page.key <= last) {
                if page.key == value.page_key(present) {
                    present += 1;
                }
                stored.advance_to_live().await?;
            }
            if present < value.count {
                incomplete.insert(&value).await?;
            }
        }
        Ok(incomplete)
    }

    pub(super) async fn into_reader(self) -> Result<PageReader, Error> {
        let roots = self.0.into_merged().await?;
        Ok(PageReader { roots, fetched: VecDeque::new(), last_page: Bytes::new() })
    }

    async fn insert(&mut self, value: &PagedKey) -> Result<(), Error> {
        let count = value.count.to_be_bytes();
        let entry = IndexEntry {
            key: [&value.id.to_be_bytes()[..], &value.key[..]].concat().into(),
            values: vec![ValueInfo { len: count.len() as u32, expires_at_ms: None }],
            ..IndexEntry::default()
        };
        self.0.insert(entry, &count).await
    }
}

impl PageReader {
    /// The next pages, possibly none; `None` after the last value.
    pub(super) async fn next<S: Source>(
        &mut self,
        source: &S,
        part: Part,
    ) -> Result<Option<Vec<Row>>, Error> {
        if self.fetched.is_empty() {
            let mut values = Vec::new();
            while values.len() < CONCURRENT_VALUES
                && let Some(value) = next_value(&mut self.roots).await?
            {
                values.push(value);
            }
            let first_pages = values.iter().map(|value| source.pages_of(part, value, 0));
            let first_pages = try_join_all(first_pages).await?;
            self.fetched.extend(values.into_iter().zip(first_pages));
        }
        let Some((value, mut pages)) = self.fetched.pop_front() else { return Ok(None) };
        let next = pages.last().map(|page| page_number(&page.key).saturating_add(1));
        if let Some(next) = next.filter(|next| *next < value.count) {
            let more = source.pages_of(part, &value, next).await?;
            self.fetched.push_front((value, more));
        }
        // A value that was renamed can be listed under both keys.
        pages.retain(|page| page.key > self.last_page);
        if let Some(page) = pages.last() {
            self.last_page = page.key.clone();
        }
        Ok(Some(pages))
    }
}

async fn next_value(roots: &mut Merged) -> Result<Option<PagedKey>, Error> {
    roots.advance().await?;
    let Some(entry) = roots.entry() else { return Ok(None) };
    let key = Bytes::copy_from_slice(&entry.key[ID_BYTES..]);
    let id = (&entry.key[..]).get_u128();
    let count = Bytes::from(roots.values().await?.concat()).get_u32();
    Ok(Some(PagedKey { key, id, count }))
}
