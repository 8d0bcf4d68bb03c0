//! Reads the paged values of a partition.
//!
//! Pages are stored by the random ids of their extents, so a look-up would download a block for
//! each value. Instead, the roots are sorted by id, and joined with the pages.

use std::collections::VecDeque;
use std::io;

use bytes::{Buf, Bytes};
use kvorum_bulk::PageFile;
use kvorum_client::Root;
use kvorum_dump::{Expiry, Record};

use super::{Backup, Entries, Entry};
use crate::Error;
use crate::format::manifest::Partition;
use crate::run::merged::Merged;
use crate::run::packs::Content;
use crate::run::sorter::Sorter;

/// In the order of their ids.
pub(crate) struct PagedValues {
    backup: Backup,
    /// Each key starts with the id.
    roots: Entries,
    pages: Merged,
    prefetch_bytes: usize,
}

pub(crate) struct PagedValue {
    pub(crate) entry: Entry,
    /// The value of `entry`: the root with its extent.
    pub(crate) stored: Bytes,
    pub(crate) pages: Pages,
}

/// The pages of one value, in order. A clone reads them again.
#[derive(Debug, Clone)]
pub(crate) struct Pages {
    pub(crate) root: Root,
    /// The size of all pages, with their keys.
    pub(crate) bytes: usize,
    /// The first pages. Small values need no reader of their own, and so no second download.
    prefetched: VecDeque<Bytes>,
    /// A reader at the first of the others, and their number.
    rest: Option<(Merged, u32)>,
}

impl Backup {
    /// The partitions of a keyspace that have paged values.
    pub(crate) fn paged_partitions(&self, name: &str) -> Vec<&Partition> {
        let keyspaces = self.manifest.keyspaces.iter().filter(|keyspace| keyspace.name == name);
        let partitions = keyspaces.flat_map(|keyspace| keyspace.partitions.values());
        partitions.filter(|partition| partition.live.roots > 0).collect()
    }

    /// The paged values whose keys are wanted.
    pub(crate) async fn paged_values(
        &self,
        partition: &Partition,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<PagedValues, Error> {
        let mut sorter = Sorter::new(&self.repository, self.info.id);
        let mut rows = Merged::new(&self.repository, &partition.runs);
        rows.advance_to_live().await?;
        while let Some(mut entry) = rows.entry().cloned() {
            if entry.type_of_values().is_root() && is_wanted(&entry.key) {
                let value = rows.values().await?.concat();
                let id = value.get(..size_of::<u128>()).ok_or_else(|| self.corrupt())?;
                entry.key = [id, &entry.key[..]].concat().into();
                sorter.insert(entry, &value).await?;
            }
            rows.advance_to_live().await?;
        }
        let mut pages = Merged::new(&self.repository, &partition.pages().runs);
        pages.advance_to_live().await?;
        Ok(PagedValues {
            backup: self.clone(),
            roots: Entries(Box::pin(sorter.into_merged()).await?),
            pages,
            prefetch_bytes: Content::Values.block_bytes(),
        })
    }

    fn corrupt(&self) -> Error {
        self.repository.corrupt(&self.info.id.manifest())
    }
}

impl PagedValues {
    /// For a caller that is not going to read the pages.
    pub(crate) fn disable_prefetch(&mut self) {
        self.prefetch_bytes = 0;
    }

    /// Checks that the backup has all pages of the value. Not cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<PagedValue>, Error> {
        let Some(mut entry) = self.roots.next().await? else { return Ok(None) };
        entry.key.advance(size_of::<u128>());
        let stored = Bytes::from(self.roots.values().await?.concat());
        let root = Root::parse(entry.value_type, &stored).ok_or_else(|| self.backup.corrupt())?;
        let id = root.page_prefix();
        while self.pages.entry().is_some_and(|page| page.key < id) {
            self.pages.advance_to_live().await?;
        }
        let mut pages = Pages { root, bytes: 0, prefetched: VecDeque::new(), rest: None };
        let missing = || Error::value(&entry.key, io::Error::other("a page is missing"));
        for number in 0..pages.root.count {
            let key = [&id[..], &number.to_be_bytes()].concat();
            let page = self.pages.entry().filter(|page| page.key == key);
            pages.bytes += page.ok_or_else(missing)?.bytes() as usize;
            if pages.bytes <= self.prefetch_bytes {
                pages.prefetched.push_back(self.pages.values().await?.concat().into());
            } else if pages.rest.is_none() {
                pages.rest = Some((self.pages.clone(), pages.root.count - number));
            }
            self.pages.advance_to_live().await?;
        }
        Ok(Some(PagedValue { entry, stored, pages }))
    }
}

impl PagedValue {
    /// The value as one record up to 1 MiB, and otherwise in parts.
    pub(crate) async fn records(
        &self,
        expiry: Expiry,
    ) -> Result<impl Iterator<Item = io::Result<Record>> + use<>, Error> {
        let failed = |error| Error::value(&self.entry.key, error);
        let mut pages = self.pages.clone();
        let mut file = PageFile::default();
        for number in 0.. {
            let Some(page) = pages.next().await? else { break };
            file.put(number, &page).map_err(failed)?;
        }
        file.into_records(self.entry.key.clone(), &self.pages.root, expiry).map_err(failed)
    }

    /// The encoding without pages; `None` if it is too large, or has flags.
    pub(crate) async fn flatten(&self, limit_bytes: usize) -> Result<Option<Bytes>, Error> {
        let first = self.records(Expiry::Unspecified).await?.next().transpose();
        let first = first.map_err(|error| Error::value(&self.entry.key, error))?;
        let value = first.and_then(|mut record| record.values.pop());
        let fitting = value.filter(|value| {
            value.part.is_none() && value.flags == 0 && value.bytes.len() <= limit_bytes
        });
        Ok(fitting.map(|value| value.bytes))
    }
}

impl Pages {
    /// Not cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if let Some(page) = self.prefetched.pop_front() {
            return Ok(Some(page));
        }
        let Some((reader, left @ 1..)) = &mut self.rest else { return Ok(None) };
        // A copy, so that it does not keep its block in memory.
        let page = reader.values().await?.concat();
        *left -= 1;
        reader.advance_to_live().await?;
        Ok(Some(page.into()))
    }
}
