//! Backs up one partition: walks a scan and the base's index side by side, and writes a run with
//! the keys that are new, different or gone. No clock takes part in that decision.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use kvorum_bulk::is_transient;
use tokio::sync::watch;

use super::compaction::stacked;
use super::feed::{Feed, Span};
use super::roots::{PageReader, Roots};
use super::source::{Page, Part, Row, Source};
use super::state::State;
use crate::format::index::{IndexEntry, digest};
use crate::format::manifest::{Partition, Totals};
use crate::pace::Pacer;
use crate::run::merged::Merged;
use crate::run::packs::{Content, PackWriter};
use crate::run::writer::RunWriter;
use crate::{Error, Repository, lock};

/// What a key costs the nodes to read, beyond its bytes.
const KEY_OVERHEAD_BYTES: u64 = 64;
/// Limit on the differences that wait to be written.
const MAX_PENDING: usize = 512;
const CONCURRENT_GETS: usize = 16;
/// Above one changed key in this many, scanning with values is cheaper than getting them.
const DENSE_CHANGES: usize = 16;
/// An unfinished partition is saved after this many blocks, because it may be a whole keyspace.
const UNSAVED_BLOCKS: u64 = 64;
/// How often a partition starts again because its cursor has expired, or after a conversion.
const MAX_RESTARTS: u32 = 3;

/// What the partitions of one backup share.
pub(super) struct Context<'a, S> {
    pub(super) repository: &'a Repository,
    pub(super) source: &'a S,
    pub(super) packs: &'a PackWriter,
    pub(super) state: &'a Mutex<State>,
    pub(super) pacer: Pacer,
    /// Held while spilled changes are merged, which takes too much memory to do in parallel.
    pub(super) merging: tokio::sync::Mutex<()>,
    /// Whether many keys of the latest page had changed.
    pub(super) is_dense: AtomicBool,
    pub(super) scanned_keys: AtomicU64,
    pub(super) scanned_bytes: AtomicU64,
}

/// A partition that has been backed up.
#[derive(Debug, Default)]
pub(super) struct Finished {
    pub(super) partition: Partition,
    pub(super) changed: u64,
    pub(super) deleted: u64,
    pub(super) highest_timestamp: u64,
}

/// A difference from the base.
enum Pending {
    /// The key has no versions if it was deleted.
    Read(Row),
    /// The key has changed, but its values have not been read yet.
    Unread(Bytes),
}

struct Walk<'a, S: Source> {
    context: &'a Context<'a, S>,
    part: Part,
    base: Merged,
    /// The digest of a root covers its bytes, and no get may follow the last snapshot.
    needs_values: bool,
    pending: Vec<Pending>,
    increment: RunWriter<'a>,
    finished: Finished,
    span: &'a watch::Sender<Option<Span<S::Position>>>,
    /// With placement `range`, a walk of rows lists their roots, and one of pages reads by those.
    roots: &'a mut Option<Roots>,
    reader: Option<PageReader>,
}

/// # Errors
/// [`Error::Corrupt`] if the base cannot be read, and those of the source and the storage.
pub(super) async fn back_up<S: Source>(
    context: &Context<'_, S>,
    keyspace: u32,
    number: u32,
    base: &Partition,
) -> Result<Finished, Error> {
    let mut restarts = 0;
    loop {
        let part = Part { keyspace, partition: number, is_pages: false };
        let error = match Box::pin(attempt(context, part, base, restarts > 0)).await {
            Ok([rows, pages]) => {
                return Ok(Finished {
                    partition: rows.partition.with_pages(pages.partition),
                    ..rows
                });
            }
            Err(error) => error,
        };
        let may_succeed = match &error {
            _ if restarts == MAX_RESTARTS => false,
            Error::FellBehind { .. } => true,
            Error::Cluster { source, .. } if !is_transient(source) => {
                context.source.is_converted(keyspace).await
            }
            _ => false,
        };
        if !may_succeed {
            return Err(error);
        }
        restarts += 1;
    }
}

/// Returns the rows of `part` and their pages, as they were at one instant if it has a journal.
async fn attempt<S: Source>(
    context: &Context<'_, S>,
    part: Part,
    base: &Partition,
    is_busy: bool,
) -> Result<[Finished; 2], Error> {
    let Part { keyspace, partition, .. } = part;
    let pages_part = Part { is_pages: true, ..part };
    let (sender, receiver) = watch::channel(None);
    let start = Box::pin(context.source.start_of_ranges(keyspace)).await?;
    let mut roots = start.is_some().then(|| Roots::new(context));
    let feed = async move {
        let Some(start) = start else {
            let feed = Feed::follow(context, keyspace, partition, receiver, is_busy).await?;
            return Ok((feed, None));
        };
        let (feed, cut) =
            Feed::follow_to_cut(context, keyspace, partition, receiver, start).await?;
        Ok::<_, Error>((feed, Some(cut)))
    };
    let scanned = Box::pin(async move {
        let base_pages = base.pages();
        let rows = scan(context, part, base, &base_pages, &sender, &mut roots).await?;
        // Only a journal has pages. Their scan needs no gets, so its snapshots cover all reads.
        let has_pages = sender.borrow().is_some() && !sender.is_closed();
        if !has_pages {
            return Ok([rows, Finished::default()]);
        }
        let pages =
            scan(context, pages_part, &base_pages, &rows.partition, &sender, &mut roots).await?;
        Ok::<_, Error>([rows, pages])
    });
    // A failed feed must not cancel the scan, which may be uploading a shared pack.
    let (scanned, feed) = tokio::try_join!(scanned, Box::pin(feed).map(Ok::<_, Error>))?;
    match feed? {
        (feed, None) => Box::pin(feed.apply(context, base, scanned)).await,
        (feed, Some(cut)) => {
            Box::pin(feed.apply_and_complete(context, pages_part, base, scanned, cut)).await
        }
    }
}

/// Reports its snapshots to `span`. If the receiver has failed, it gives up and returns nothing.
/// A checkpoint also gets `other`, the other part of the partition.
async fn scan<S: Source>(
    context: &Context<'_, S>,
    part: Part,
    base: &Partition,
    other: &Partition,
    span: &watch::Sender<Option<Span<S::Position>>>,
    roots: &mut Option<Roots>,
) -> Result<Finished, Error> {
    let reader = match roots.take_if(|_| part.is_pages) {
        Some(listed) => Some(listed.into_reader().await?),
        None => None,
    };
    let mut walk = Walk {
        context,
        part,
        needs_values: part.is_pages || base.live.roots > 0,
        base: Merged::new(context.repository, &base.runs),
        pending: Vec::new(),
        increment: RunWriter::new(context.packs),
        finished: Finished::default(),
        span,
        roots,
        reader,
    };
    walk.base.advance_to_live().await?;
    let mut after = None;
    let mut older = None;
    let mut saved_bytes = 0;
    loop {
        let before = walk.finished.partition.live;
        after = walk.page(after).await?;
        context.charge(part, before, walk.finished.partition.live).await;
        if walk.span.is_closed() {
            return Ok(Finished::default());
        }
        if after.is_none() {
            break;
        }
        let unsaved_bytes = walk.increment.bytes() - saved_bytes;
        if unsaved_bytes >= UNSAVED_BLOCKS * Content::Values.block_bytes() as u64 {
            saved_bytes += unsaved_bytes;
            let runs = stacked(context, base, &mut older, walk.increment.snapshot().await?).await?;
            // An estimate, which only decides when runs are merged.
            let live =
                std::cmp::max_by_key(base.live, walk.finished.partition.live, |live| live.bytes);
            let partial = Partition::new(live, runs);
            let whole = if part.is_pages {
                other.clone().with_pages(partial)
            } else {
                partial.with_pages(other.clone())
            };
            lock(context.state).offer(part.keyspace, part.partition, whole);
        }
    }
    let mut finished = walk.finished;
    let increment = walk.increment.finish().await?;
    let live_keys = finished.partition.live.keys;
    finished.partition.runs = match increment {
        None => base.runs.clone(),
        Some(_) if live_keys == 0 => Vec::new(),
        Some(increment) if live_keys == finished.changed => vec![increment],
        Some(increment) => stacked(context, base, &mut older, increment).await?,
    };
    Ok(finished)
}

impl<S: Source> Walk<'_, S> {
    /// Compares and stores one page. Returns where the next one starts.
    async fn page(&mut self, after: Option<Bytes>) -> Result<Option<Bytes>, Error> {
        let Context { source, is_dense, .. } = self.context;
        let with_values =
            self.needs_values || self.base.entry().is_none() || is_dense.load(Relaxed);
        let page = match &mut self.reader {
            None => source.page(self.part, after, with_values).await?,
            Some(reader) => {
                let rows = Box::pin(reader.next(*source, self.part)).await?;
                // The reader knows where to go on, so any key will do.
                let next = rows.is_some().then(Bytes::new);
                Page { rows: rows.unwrap_or_default(), next, snapshot: None }
            }
        };
        let (rows, changed_before) = (page.rows.len(), self.finished.changed);
        self.extend_span(page.snapshot);
        for row in page.rows {
            self.delete_before(Some(&row.key)).await?;
            self.finished.note_versions(&row);
            if let Some(roots) = self.roots.as_mut().filter(|_| with_values) {
                roots.note(&row).await?;
            }
            let known = self.base.entry().filter(|entry| entry.key == row.key);
            let is_known = known.is_some();
            match known.filter(|entry| entry.digest == digest(row.value_type, &row.versions)) {
                Some(unchanged) => self.finished.partition.live.count(unchanged),
                None if with_values => self.add(Pending::Read(row)).await?,
                None => self.add(Pending::Unread(row.key)).await?,
            }
            if is_known {
                self.base.advance_to_live().await?;
            }
        }
        if page.next.is_none() {
            self.delete_before(None).await?;
        }
        self.write_pending().await?;
        if rows > 0 && !self.part.is_pages {
            let changed = (self.finished.changed - changed_before) as usize;
            is_dense.store(changed * DENSE_CHANGES > rows, Relaxed);
        }
        Ok(page.next)
    }

    fn extend_span(&self, snapshot: Option<S::Position>) {
        let Some(last) = snapshot else { return };
        self.span.send_modify(|span| match span {
            Some(span) => span.last = last,
            None => *span = Some(Span { first: last.clone(), last }),
        });
    }

    /// Records the base's keys before `end`, or all that remain, as deleted.
    async fn delete_before(&mut self, end: Option<&Bytes>) -> Result<(), Error> {
        while let Some(entry) = self.base.entry().filter(|it| end.is_none_or(|end| it.key < end)) {
            // A copy, so that the key does not keep its block in memory.
            let key = Bytes::copy_from_slice(&entry.key);
            self.add(Pending::Read(Row::absent(key))).await?;
            self.base.advance_to_live().await?;
        }
        Ok(())
    }

    async fn add(&mut self, pending: Pending) -> Result<(), Error> {
        self.pending.push(pending);
        if self.pending.len() >= MAX_PENDING {
            Box::pin(self.write_pending()).await?;
        }
        Ok(())
    }

    /// Reads the values that are missing, and appends the differences to the run.
    async fn write_pending(&mut self) -> Result<(), Error> {
        let source = self.context.source;
        let part = self.part;
        let unread = self.pending.iter().filter_map(|pending| match pending {
            Pending::Unread(key) => Some(key.clone()),
            Pending::Read(_) => None,
        });
        let unread: Vec<_> = unread.collect();
        // All gets finish before an upload can delay them past their timeouts. Their size is about
        // that of a page, because nodes limit a keys-only page by the values too.
        let gets = stream::iter(unread).map(|key| source.get(part, key));
        let mut read = gets.buffered(CONCURRENT_GETS).try_collect::<Vec<_>>().await?.into_iter();
        for pending in self.pending.drain(..) {
            let row = match pending {
                Pending::Read(row) => row,
                Pending::Unread(_) => {
                    let row = read.next().expect("every unread key was read");
                    if let Some(roots) = self.roots.as_mut() {
                        roots.note(&row).await?;
                    }
                    row
                }
            };
            self.finished.note_versions(&row);
            let entry = IndexEntry::of(row.key, row.value_type, &row.versions);
            if entry.is_deletion() {
                self.finished.deleted += 1;
            } else {
                self.finished.changed += 1;
                self.finished.partition.live.count(&entry);
            }
            let values: Vec<_> = row.versions.into_iter().map(|version| version.value).collect();
            self.increment.push(&entry, &values).await?;
        }
        Ok(())
    }
}

impl Finished {
    fn note_versions(&mut self, row: &Row) {
        let timestamps = row.versions.iter().map(|version| version.timestamp.0);
        self.highest_timestamp = timestamps.fold(self.highest_timestamp, u64::max);
    }
}

impl<S> Context<'_, S> {
    /// Accounts for a page, and waits as long as the rate limit requires.
    async fn charge(&self, part: Part, before: Totals, after: Totals) {
        let (keys, bytes) = (after.keys - before.keys, after.bytes - before.bytes);
        self.scanned_keys.fetch_add(if part.is_pages { 0 } else { keys }, Relaxed);
        self.scanned_bytes.fetch_add(bytes, Relaxed);
        self.pacer.charge(bytes + keys * KEY_OVERHEAD_BYTES).await;
    }
}
