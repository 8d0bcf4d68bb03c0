//! Point and range reads. A lookup searches the memtables, then each level from the top, and stops
//! at the first version visible to the reader.

mod baselines;
pub(super) mod cursors;
pub(super) mod page;
pub(super) mod snapshots;
mod values;
pub(super) mod views;

use core::cell::LazyCell;
use core::fmt;
use core::ops::Deref;
use std::sync::Arc;

use self::values::ScanValues;
use self::views::View;
use super::compact::bounds;
use super::engine::Engine;
use crate::compaction::filter::CompactionFilter;
use crate::error::Result;
use crate::iter::{EdgeKind, Edges, MergeCursor, Range};
use crate::key::{Kind, Sequence};
use crate::table::{self, Lookup, Reach, Scan};
use crate::version::Stub;
use crate::version::dropped::{Dropped, covered};

/// The value of a key. It may pin the block it was read from, so drop it promptly or copy it.
#[derive(Clone)]
pub struct Value(Found);

#[derive(Clone)]
enum Found {
    Copied(Box<[u8]>),
    Block(table::Value),
}

impl Deref for Value {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            Found::Copied(bytes) => bytes,
            Found::Block(value) => value,
        }
    }
}

impl AsRef<[u8]> for Value {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl<B: AsRef<[u8]> + ?Sized> PartialEq<B> for Value {
    fn eq(&self, other: &B) -> bool {
        **self == *other.as_ref()
    }
}

impl Eq for Value {}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

impl From<Value> for Vec<u8> {
    fn from(value: Value) -> Self {
        match value.0 {
            Found::Copied(bytes) => bytes.into(),
            Found::Block(value) => value.to_vec(),
        }
    }
}

/// The result of [`Db::try_get`](crate::Db::try_get), which does not block on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TryGet {
    /// The key's value.
    Found(Value),
    /// The key does not exist.
    Absent,
    /// The lookup needs a disk read. Use [`Db::get`](crate::Db::get).
    WouldRead,
}

/// What [`Db::try_get_or`](crate::Db::try_get_or) does about a block that is not cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnMiss {
    /// Return [`TryGet::WouldRead`].
    Return,
    /// Read it from the OS page cache, if that is possible without blocking.
    Read,
    /// The same, and add it to the block cache.
    ReadAndCache,
}

impl Engine {
    /// Returns the value of a key at `snapshot`, or its latest value.
    pub(crate) fn get(&self, key: &[u8], snapshot: Option<Sequence>) -> Result<Option<Value>> {
        let view = self.views.load();
        // Load this after the view. The view holds a prefix of the write history, and the reader
        // sees the published part of it.
        let at = snapshot.unwrap_or_else(|| self.snapshots.visible());
        read(&view, key, at)
    }

    pub(crate) fn defer_get<K: AsRef<[u8]>>(
        &self,
        key: K,
    ) -> impl FnOnce() -> Result<Option<Value>> + use<K> {
        let view = self.views.load();
        let at = self.snapshots.visible();
        move || read(&view, key.as_ref(), at)
    }

    /// Returns the latest value of a key, if that is possible without blocking. With a
    /// `summarizer`, it returns the value's summary if there is one.
    pub(crate) fn try_get(
        &self,
        key: &[u8],
        summarizer: Option<&dyn CompactionFilter>,
        on_miss: impl FnOnce() -> OnMiss,
    ) -> Result<TryGet> {
        let (view, on_miss) = (self.views.load(), LazyCell::new(on_miss));
        let reach = Reach::Memory(&|| *on_miss);
        Ok(match find(&view, key, self.snapshots.visible(), reach, summarizer)? {
            Lookup::Found(value) => TryGet::Found(value),
            Lookup::Absent => TryGet::Absent,
            Lookup::OnDisk => TryGet::WouldRead,
        })
    }

    pub(crate) fn multi_get<K: AsRef<[u8]>>(
        &self,
        keys: &[K],
        snapshot: Option<Sequence>,
    ) -> Result<Vec<Option<Value>>> {
        let view = self.views.load();
        let at = snapshot.unwrap_or_else(|| self.snapshots.visible());
        keys.iter().map(|key| read(&view, key.as_ref(), at)).collect()
    }

    /// Returns the entries of a range at `snapshot`, or the latest ones.
    pub(crate) fn range(&self, edges: Edges, snapshot: Option<Sequence>) -> Range {
        let view = self.views.load();
        let at = snapshot.unwrap_or_else(|| self.snapshots.visible());
        let begins =
            |key: &[u8]| edges.lower.kind == EdgeKind::Open || key >= edges.lower.key.as_slice();
        let ends =
            |key: &[u8]| edges.upper.kind == EdgeKind::Open || key <= edges.upper.key.as_slice();
        let scan = Scan::new(bounds(&edges).1, false);
        let sources = cursors::sources(&view, &scan, |first, last| begins(last) && ends(first));
        let overlaps =
            |range: &&Dropped| ends(&range.start) && range.end.as_deref().is_none_or(begins);
        let dropped: Vec<_> = view.version.dropped.iter().filter(overlaps).cloned().collect();
        let skip = move |key: &[u8], sequence| covered(&dropped, key, sequence);
        let values = ScanValues::new(&view.version, 0, &scan);
        Range::new(Box::new(MergeCursor::new(sources)), at, edges, Box::new(skip), scan)
            .attached(Box::new(values), self.reclaimer.skips.clone())
    }
}

fn read(view: &View, key: &[u8], at: Sequence) -> Result<Option<Value>> {
    match find(view, key, at, Reach::Disk, None)? {
        Lookup::Found(value) => Ok(Some(value)),
        Lookup::Absent => Ok(None),
        Lookup::OnDisk => unreachable!("disk reads are allowed"),
    }
}

/// Searches from the newest source to the oldest, and returns the first version found.
fn find(
    view: &View,
    key: &[u8],
    at: Sequence,
    reach: Reach<'_>,
    summarizer: Option<&dyn CompactionFilter>,
) -> Result<Lookup<Value>> {
    let copy = |bytes: &[u8]| Lookup::Found(Value(Found::Copied(bytes.into())));
    let summary_of = |value: &[u8]| summarizer?.summary(key, value);
    let memtables =
        std::iter::once(&view.memtable).chain(view.sealed.iter().map(|sealed| &sealed.memtable));
    for memtable in memtables {
        let found = match reach {
            Reach::Disk => memtable.get(key, at),
            Reach::Memory(_) => memtable.get_recent(key, at),
        };
        if let Some((_, kind, value)) = found {
            return Ok(match kind {
                Kind::Put => copy(summary_of(value).as_deref().unwrap_or(value)),
                Kind::Delete => Lookup::Absent,
                Kind::Stub => unreachable!("only a flush creates stubs"),
            });
        }
    }
    let entry = match view.version.find(key, at, reach)? {
        Lookup::Found(entry) => entry,
        Lookup::Absent => return Ok(Lookup::Absent),
        Lookup::OnDisk => return Ok(Lookup::OnDisk),
    };
    if summarizer.is_some()
        && entry.kind == Kind::Stub
        && let Some(summary) = Stub::decode(&entry.value).summary
    {
        return Ok(copy(summary));
    }
    let value = match entry.kind {
        Kind::Delete => return Ok(Lookup::Absent),
        Kind::Put => entry.value,
        Kind::Stub => match view.version.find_value(key, entry.sequence, reach)? {
            Lookup::Found(value) => value,
            // The key exists, so "absent" would be a wrong result.
            Lookup::Absent if reach.may_block() => {
                return Err(view.version.missing_value(key, entry.sequence));
            }
            Lookup::Absent | Lookup::OnDisk => return Ok(Lookup::OnDisk),
        },
    };
    Ok(match summary_of(&value) {
        Some(summary) => copy(&summary),
        None => Lookup::Found(Value(Found::Block(value))),
    })
}

/// A point-in-time view of the database.
///
/// Snapshots are cheap to create. Compaction keeps every version that a snapshot can see, so a
/// long-lived one costs disk space. [`Db::drop_range`](crate::Db::drop_range) also removes keys
/// from existing snapshots.
pub struct Snapshot {
    engine: Arc<Engine>,
    sequence: Sequence,
}

impl Snapshot {
    pub(crate) fn new(engine: &Arc<Engine>) -> Self {
        Self { engine: engine.clone(), sequence: engine.snapshots.hold() }
    }

    /// Returns the sequence number of the last write that the snapshot sees.
    #[must_use]
    pub fn sequence(&self) -> Sequence {
        self.sequence
    }

    /// Returns the value of a key in the snapshot.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Value>> {
        self.engine.get(key.as_ref(), Some(self.sequence))
    }

    /// Returns the values of several keys in the snapshot.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn multi_get<K: AsRef<[u8]>>(&self, keys: &[K]) -> Result<Vec<Option<Value>>> {
        self.engine.multi_get(keys, Some(self.sequence))
    }

    /// Returns whether a key exists in the snapshot. It costs as much as [`get`](Self::get).
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        Ok(self.get(key)?.is_some())
    }

    /// Returns the smallest key in the snapshot and its value, or `None` if there are no keys.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn first(&self) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
        self.range::<[u8]>(..).next().transpose()
    }

    /// Returns the largest key in the snapshot and its value, or `None` if there are no keys.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn last(&self) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
        self.range::<[u8]>(..).next_back().transpose()
    }

    /// Iterates over all entries in the snapshot, in key order.
    pub fn iter(&self) -> Range {
        self.range::<[u8]>(..)
    }

    /// Iterates over a key range in the snapshot.
    pub fn range<K: AsRef<[u8]> + ?Sized>(&self, range: impl core::ops::RangeBounds<K>) -> Range {
        self.engine.range(Edges::new(&range), Some(self.sequence))
    }

    /// Iterates over all keys with this prefix in the snapshot.
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Range {
        self.engine.range(Edges::prefix(prefix.as_ref()), Some(self.sequence))
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.engine.snapshots.release(self.sequence);
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshot").field("sequence", &self.sequence).finish_non_exhaustive()
    }
}
