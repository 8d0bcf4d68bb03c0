//! Reads one slice from the backup and from the target side by side, in key order.

use std::vec;

use futures_util::future::try_join_all;
use kvorum_client::{Bytes, Cursor, TypedRow};

use super::RestoreError;
use super::decide::Held;
use super::job::Job;
use super::slices::Slice;
use crate::{Entries, Entry, placement};

/// The number of listed keys that are read from a partition of the target at a time.
const CONCURRENT_READS: usize = 16;

pub(super) struct Join<'a> {
    job: &'a Job,
    slice: Slice,
    sources: Vec<Source>,
    targets: Vec<Target<'a>>,
    /// The source of the entry that was returned last.
    current: usize,
}

/// A key that at least one side has.
pub(super) struct Pair {
    pub(super) key: Bytes,
    pub(super) entry: Option<Entry>,
    pub(super) held: Held,
}

/// One partition of the backup.
struct Source {
    entries: Entries,
    head: Option<Entry>,
    is_finished: bool,
}

/// One partition of the target.
struct Target<'a> {
    rows: vec::IntoIter<TypedRow>,
    next_page: Option<Cursor>,
    /// The listed keys that are still to be read. They take the place of a scan.
    unread: &'a [Bytes],
}

impl<'a> Join<'a> {
    pub(super) fn new(job: &'a Job, slice: Slice) -> Join<'a> {
        let source = |index| Source {
            entries: job.backup.entries(&job.source, placement::nth(job.source_placement, index)),
            head: None,
            is_finished: false,
        };
        let target = |index| Target {
            rows: vec::IntoIter::default(),
            next_page: job.listed.is_none().then(|| job.cursor(index)),
            unread: job.listed.as_ref().map_or(&[], |listed| listed.in_partition(index)),
        };
        let targets: Vec<_> = slice.targets.clone().map(target).collect();
        let lacks_listed_keys = job.listed.is_some()
            && !targets.is_empty()
            && targets.iter().all(|target| target.unread.is_empty());
        let sources = if lacks_listed_keys { 0..0 } else { slice.sources.clone() };
        let sources = sources.map(source).collect();
        Join { job, slice, sources, targets, current: 0 }
    }

    /// The target's scan is past the key by then, so it never sees a write that this causes.
    pub(super) async fn next(&mut self) -> Result<Option<Pair>, RestoreError> {
        for source in &mut self.sources {
            source.fill(self.job, &self.slice).await?;
        }
        for target in &mut self.targets {
            target.fill(self.job, &self.slice).await?;
        }
        let heads = self.sources.iter().filter_map(Source::key);
        let heads = heads.chain(self.targets.iter().filter_map(Target::key));
        let Some(key) = heads.min().cloned() else { return Ok(None) };
        let source = self.sources.iter().position(|source| source.key() == Some(&key));
        self.current = source.unwrap_or(self.current);
        let entry = source.and_then(|at| self.sources[at].head.take());
        let target = self.targets.iter_mut().find(|target| target.key() == Some(&key));
        let held = |it: TypedRow| Held { value_type: it.value_type, versions: it.row.versions };
        let held = target.and_then(|target| target.rows.next()).map_or_default(held);
        Ok(Some(Pair { key, entry, held }))
    }

    /// Loads the values of the last pair's entry.
    pub(super) async fn values(&mut self) -> Result<Vec<Bytes>, RestoreError> {
        Ok(self.sources[self.current].entries.values().await?)
    }
}

impl Source {
    fn key(&self) -> Option<&Bytes> {
        self.head.as_ref().map(|entry| &entry.key)
    }

    async fn fill(&mut self, job: &Job, slice: &Slice) -> Result<(), RestoreError> {
        let prefix = &job.prefix[..];
        while self.head.is_none() && !self.is_finished {
            match self.entries.next().await? {
                Some(entry) if entry.key.starts_with(prefix) => {
                    self.head = Some(entry)
                        .filter(|entry| job.selects(&entry.key))
                        .filter(|entry| slice.contains(job.source_placement, &entry.key));
                }
                Some(entry) if entry.key[..] < *prefix => {}
                Some(_) | None => self.is_finished = true,
            }
        }
        Ok(())
    }
}

impl Target<'_> {
    fn key(&self) -> Option<&Bytes> {
        self.rows.as_slice().first().map(|it| &it.row.key)
    }

    async fn fill(&mut self, job: &Job, slice: &Slice) -> Result<(), RestoreError> {
        while self.key().is_none()
            && let Some(cursor) = self.next_page.take()
        {
            let (mut rows, next_page) = job.page(cursor, job.scan()).await?;
            rows.retain(|typed| slice.contains(job.target_placement, &typed.row.key));
            self.rows = rows.into_iter();
            self.next_page = next_page;
        }
        while self.key().is_none() && !self.unread.is_empty() {
            let (keys, rest) = self.unread.split_at(self.unread.len().min(CONCURRENT_READS));
            self.unread = rest;
            let mut reads = Vec::new();
            for key in keys.iter().filter(|key| slice.contains(job.target_placement, key)) {
                reads.push(job.row(key));
            }
            let rows = try_join_all(reads).await?;
            self.rows = Vec::from_iter(rows.into_iter().flatten()).into_iter();
        }
        Ok(())
    }
}
