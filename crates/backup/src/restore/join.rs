//! Reads one slice from the backup and from the target side by side, in key order.

use std::vec;

use kvorum_client::{Bytes, Cursor, TypedRow};

use super::RestoreError;
use super::decide::Held;
use super::job::Job;
use super::slices::Slice;
use crate::{Entries, Entry, placement};

pub(super) struct Join<'a> {
    job: &'a Job,
    slice: Slice,
    sources: Vec<Source>,
    targets: Vec<Target>,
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
struct Target {
    rows: vec::IntoIter<TypedRow>,
    next_page: Option<Cursor>,
}

impl<'a> Join<'a> {
    pub(super) fn new(job: &'a Job, slice: Slice) -> Join<'a> {
        let source = |index| Source {
            entries: job.backup.entries(&job.source, placement::nth(job.source_placement, index)),
            head: None,
            is_finished: false,
        };
        let target =
            |index| Target { rows: vec::IntoIter::default(), next_page: Some(job.cursor(index)) };
        let sources = slice.sources.clone().map(source).collect();
        let targets = slice.targets.clone().map(target).collect();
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
        let held = target.and_then(|target| target.rows.next()).map(held).unwrap_or_default();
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
                        .filter(|entry| slice.contains(job.source_placement, &entry.key));
                }
                Some(entry) if entry.key[..] < *prefix => {}
                Some(_) | None => self.is_finished = true,
            }
        }
        Ok(())
    }
}

impl Target {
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
        Ok(())
    }
}
