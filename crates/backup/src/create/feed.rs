//! Follows a partition's journal during its scan, and stores the changes as a later run.
//!
//! The feed covers every instant at which the scan has read. So a key is either in the feed, or was
//! the same throughout, and the result is the partition at the feed's last position. With
//! placement `range`, the feed has all journals, and that position is a cut.

use bytes::Bytes;
use tokio::sync::watch;

use super::compaction::stacked;
use super::partition::{Context, Finished};
use super::roots::Roots;
use super::source::{Changes, Part, Row, Source};
use crate::Error;
use crate::format::index::IndexEntry;
use crate::format::manifest::{Partition, Totals};
use crate::run::merged::Merged;
use crate::run::sorter::Sorter;
use crate::run::writer::RunWriter;

/// The snapshots that a scan has seen so far.
pub(super) struct Span<P> {
    pub(super) first: P,
    pub(super) last: P,
}

/// The latest change of each row and each page.
pub(super) struct Feed {
    rows: Sorter,
    pages: Sorter,
    /// With placement `range`: the paged values among the changes.
    roots: Option<Roots>,
    highest_version: u64,
}

impl Feed {
    fn new<S>(context: &Context<'_, S>) -> Feed {
        let sorter = || Sorter::new(context.repository, context.packs.backup);
        Feed { rows: sorter(), pages: sorter(), roots: None, highest_version: 0 }
    }

    fn of_ranges<S>(context: &Context<'_, S>) -> Feed {
        Feed { roots: Some(Roots::new(context)), ..Feed::new(context) }
    }

    /// Collects changes until the scan has closed `span`, and they cover it. Unless the partition
    /// is known to be busy, the watch starts only once two snapshots differ.
    pub(super) async fn follow<S: Source>(
        context: &Context<'_, S>,
        keyspace: u32,
        partition: u32,
        mut span: watch::Receiver<Option<Span<S::Position>>>,
        is_busy: bool,
    ) -> Result<Feed, Error> {
        let mut feed = Feed::new(context);
        let mut position = loop {
            if span.changed().await.is_err() {
                return Ok(feed);
            }
            if let Some(Span { first, last }) = &*span.borrow()
                && (is_busy || !S::has_reached(first, last))
            {
                break first.clone();
            }
        };
        let mut watch = None;
        loop {
            let is_complete = async {
                while span.changed().await.is_ok() {}
                span.borrow().as_ref().is_some_and(|span| S::has_reached(&position, &span.last))
            };
            let next = context.source.changes(keyspace, partition, &position, None, &mut watch);
            let changes = tokio::select! {
                biased;
                true = is_complete => return Ok(feed),
                changes = next => changes?,
            };
            position = feed.add(changes).await?;
        }
    }

    /// Collects the changes of several journals, from before the scan up to a cut after it. Also
    /// returns the position of that cut.
    pub(super) async fn follow_to_cut<S: Source>(
        context: &Context<'_, S>,
        keyspace: u32,
        partition: u32,
        mut span: watch::Receiver<Option<Span<S::Position>>>,
        mut position: S::Position,
    ) -> Result<(Feed, S::Position), Error> {
        let source = context.source;
        let mut feed = Feed::of_ranges(context);
        let mut watch = None;
        loop {
            let scan_ended = async { while span.changed().await.is_ok() {} };
            let next = source.changes(keyspace, partition, &position, None, &mut watch);
            let changes = tokio::select! {
                biased;
                () = scan_ended => break,
                changes = next => changes?,
            };
            position = feed.add(changes).await?;
        }
        drop(watch);
        let cut = feed.add_until_cut(source, keyspace, partition, position).await?;
        Ok((feed, cut))
    }

    /// Takes a new cut, and adds the changes from `position` up to there.
    async fn add_until_cut<S: Source>(
        &mut self,
        source: &S,
        keyspace: u32,
        partition: u32,
        mut position: S::Position,
    ) -> Result<S::Position, Error> {
        // All that was read so far has committed before the cut. A change after it could be half of
        // a transaction, so the rest comes from a new watch that ends there.
        let mut watch = None;
        let cut = source.cut(keyspace).await?;
        while !S::has_reached(&position, &cut) {
            let next = source.changes(keyspace, partition, &position, Some(&cut), &mut watch);
            position = self.add(next.await?).await?;
        }
        Ok(position)
    }

    /// Returns the position after the changes.
    async fn add<P>(&mut self, changes: Changes<P>) -> Result<P, Error> {
        self.highest_version = self.highest_version.max(changes.highest_version);
        if let Some(roots) = &mut self.roots {
            for row in &changes.rows {
                roots.note(row).await?;
            }
        }
        insert(&mut self.rows, changes.rows).await?;
        insert(&mut self.pages, changes.pages).await?;
        Ok(changes.next)
    }

    /// Brings the scanned rows and pages to the feed's last position.
    pub(super) async fn apply<S>(
        self,
        context: &Context<'_, S>,
        base: &Partition,
        [rows, pages]: [Finished; 2],
    ) -> Result<[Finished; 2], Error> {
        let mut rows = add_missed(context, self.rows, base, rows).await?;
        let pages = add_missed(context, self.pages, &base.pages(), pages).await?;
        rows.highest_timestamp = rows.highest_timestamp.max(self.highest_version);
        Ok([rows, pages])
    }

    /// The same for a feed that has ended at `cut`. If a value then lacks pages, reads them, and
    /// goes on to a later cut. Only values from before the backup can, so this comes to an end.
    pub(super) async fn apply_and_complete<S: Source>(
        mut self,
        context: &Context<'_, S>,
        pages_part: Part,
        base: &Partition,
        mut parts: [Finished; 2],
        mut cut: S::Position,
    ) -> Result<[Finished; 2], Error> {
        let Part { keyspace, partition, .. } = pages_part;
        loop {
            let roots = self.roots.take().expect("a feed up to a cut lists its roots");
            parts = self.apply(context, base, parts).await?;
            let incomplete = roots.incomplete_in(context, &parts[1].partition).await?;
            if incomplete.is_empty() {
                return Ok(parts);
            }
            // The pages come first, so that the changes since the last cut replace them.
            self = Feed::of_ranges(context);
            let mut reader = incomplete.into_reader().await?;
            while let Some(pages) = reader.next(context.source, pages_part).await? {
                insert(&mut self.pages, pages).await?;
            }
            cut = self.add_until_cut(context.source, keyspace, partition, cut).await?;
        }
    }
}

async fn insert(sorter: &mut Sorter, rows: Vec<Row>) -> Result<(), Error> {
    for Row { key, value_type, mut versions } in rows {
        let entry = IndexEntry::of(key, value_type, &versions);
        // A strong key has one value.
        let value = versions.pop().map_or_default(|version| version.value);
        sorter.insert(entry, &value).await?;
    }
    Ok(())
}

/// Adds a run with the changes that the scan has missed, and corrects the scan's counts.
async fn add_missed<S>(
    context: &Context<'_, S>,
    changes: Sorter,
    base: &Partition,
    mut finished: Finished,
) -> Result<Finished, Error> {
    if changes.is_empty() {
        return Ok(finished);
    }
    let _merging = if changes.has_spilled() { Some(context.merging.lock().await) } else { None };
    let mut changes = changes.into_merged().await?;
    context.packs.sync().await?;
    let mut scanned = Lookup::new(context, &finished.partition).await?;
    let mut base = Lookup::new(context, base).await?;
    let mut writer = RunWriter::new(context.packs);
    let mut live = Totals::default();
    changes.advance().await?;
    while let Some(entry) = changes.entry().cloned() {
        let latest = (!entry.is_deletion()).then_some(entry.digest);
        let seen = scanned.digest(&entry.key).await?;
        if latest.is_some() {
            live.count(&entry);
        }
        if latest != seen {
            writer.push(&entry, &changes.values().await?).await?;
            let original = base.digest(&entry.key).await?;
            if seen != original {
                *counter(&mut finished, seen) -= 1;
            }
            if latest != original {
                *counter(&mut finished, latest) += 1;
            }
        }
        changes.advance().await?;
    }
    let Some(run) = writer.finish().await? else { return Ok(finished) };
    scanned.skip_before(None).await?;
    live.add(scanned.skipped);
    let runs = match live.keys {
        0 => Vec::new(),
        _ => stacked(context, &finished.partition, &mut None, run).await?,
    };
    Ok(Finished { partition: Partition::new(live, runs), ..finished })
}

/// Finds ascending keys in the index of a partition.
struct Lookup {
    index: Merged,
    /// The live keys that were passed without being asked for.
    skipped: Totals,
}

impl Lookup {
    async fn new<S>(context: &Context<'_, S>, partition: &Partition) -> Result<Lookup, Error> {
        let mut index = Merged::new(context.repository, &partition.runs);
        index.advance_to_live().await?;
        Ok(Lookup { index, skipped: Totals::default() })
    }

    /// `None` if the key does not exist.
    async fn digest(&mut self, key: &Bytes) -> Result<Option<u64>, Error> {
        self.skip_before(Some(key)).await?;
        let digest = self.index.entry().filter(|entry| entry.key == key).map(|entry| entry.digest);
        if digest.is_some() {
            self.index.advance_to_live().await?;
        }
        Ok(digest)
    }

    async fn skip_before(&mut self, end: Option<&Bytes>) -> Result<(), Error> {
        while let Some(entry) = self.index.entry()
            && end.is_none_or(|end| entry.key < end)
        {
            self.skipped.count(entry);
            self.index.advance_to_live().await?;
        }
        Ok(())
    }
}

/// Where a key that differs from the base is counted.
fn counter(finished: &mut Finished, digest: Option<u64>) -> &mut u64 {
    if digest.is_some() { &mut finished.changed } else { &mut finished.deleted }
}
