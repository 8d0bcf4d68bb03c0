//! Follows the big keys of one shard, in bounded memory and without I/O.
//!
//! Of each keyspace, it keeps the largest keys, and the largest of those that were written
//! recently. So a queue that grows is followed beside any number of larger keys that rest.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use bytes::Bytes;
use foldhash::fast::RandomState;
use kvorum_cluster::{Catalog, Now};
use kvorum_journal::Row;
use kvorum_monitor::BigKey;
use kvorum_record::{KeyRange, KeyspaceId, Record, StoredKey};
use kvorum_redis::{Entry, Kind, paged};
use kvorum_redis_leader::unit::{entry_of, kind_of};

use crate::codec::opaque::decode_row;
use crate::report::VersionedKey;

/// Smaller values are not followed, so most writes cost only a comparison and a lookup.
const MIN_BYTES: usize = 1 << 10;
/// How many keys of each of the two kinds are kept: for one keyspace, and for all together.
const KEYS_PER_KEYSPACE: usize = 64;
const MAX_KEYS: usize = 1024;
/// The keys that are added before the surplus is dropped.
const MAX_ADDED: usize = 256;
/// Growth is measured over one or two such windows. A write is recent for two.
const WINDOW: Duration = Duration::from_secs(30);
/// The time that a backfill gets to store its records.
const BACKFILL_TIME: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Tracker {
    keys: HashMap<StoredKey, Tracked, RandomState>,
    /// The size that a new key must exceed, if its keyspace has enough recent ones.
    floors: BTreeMap<KeyspaceId, u64>,
    added: usize,
    /// The time of the last tick.
    now: Duration,
}

struct Tracked {
    size: Size,
    written_at: Duration,
    /// The starts of the previous window and of the current one.
    marks: [Mark; 2],
    /// Set if the store may hold another record. The key is hidden until it has been read.
    check_at: Option<Duration>,
}

#[derive(Clone, Copy, Default)]
struct Size {
    tag: u8,
    length: Option<u64>,
    bytes: u64,
    version: u64,
    expires_at_ms: Option<u64>,
}

#[derive(Clone, Copy)]
struct Mark {
    at: Duration,
    length: u64,
    bytes: u64,
}

impl Tracker {
    /// Notes the new record of a key; `None` if the key is erased.
    #[inline]
    pub(crate) fn on_write(&mut self, key: &StoredKey, record: Option<&Record>, catalog: &Catalog) {
        match record.filter(|record| may_be_big(record)).and_then(|big| Size::of(key, big, catalog))
        {
            Some(size) => self.update(key, size, None),
            None if self.keys.is_empty() => {}
            None => drop(self.keys.remove(key)),
        }
    }

    /// Notes a record from another replica, which the store leaves out if it has the key.
    pub(crate) fn on_backfill(&mut self, key: &StoredKey, record: &Record, catalog: &Catalog) {
        if may_be_big(record)
            && let Some(size) = Size::of(key, record, catalog)
        {
            self.update(key, size, Some(self.now + BACKFILL_TIME));
        }
    }

    pub(crate) fn on_deleted(&mut self, ranges: &[KeyRange]) {
        self.keys.retain(|key, _| !ranges.iter().any(|range| range.contains(key.as_bytes())));
    }

    /// Adds a key from the last run. It stays until it has been read.
    pub(super) fn restore(&mut self, key: StoredKey) {
        self.keys.insert(key, Tracked::new(Size::default(), self.now, Some(self.now)));
    }

    /// The keys that are due for [`Self::on_checked`].
    pub(super) fn unchecked(&self, limit: usize) -> Vec<StoredKey> {
        let is_due = |tracked: &Tracked| tracked.check_at.is_some_and(|at| at <= self.now);
        let due = self.keys.iter().filter(|(_, tracked)| is_due(tracked));
        due.take(limit).map(|(key, _)| key.clone()).collect()
    }

    pub(super) fn on_checked(
        &mut self,
        key: &StoredKey,
        record: Option<&Record>,
        catalog: &Catalog,
    ) {
        // A write since the read has either removed the key or given its size.
        if self.keys.get(key).is_some_and(|tracked| tracked.check_at.is_some()) {
            self.on_write(key, record, catalog);
        }
    }

    pub(super) fn tick(&mut self, now: Now, is_held: impl Fn(&StoredKey) -> bool) {
        self.now = now.elapsed;
        self.keys.retain(|key, tracked| {
            if now.elapsed >= tracked.marks[1].at + WINDOW {
                tracked.marks = [tracked.marks[1], tracked.size.mark(now.elapsed)];
            }
            is_held(key) && tracked.size.expires_at_ms.is_none_or(|at_ms| now.unix_ms < at_ms)
        });
        self.trim();
    }

    pub(super) fn names(&self) -> Vec<Bytes> {
        self.keys.keys().map(|key| key.as_bytes().clone()).collect()
    }

    pub(super) fn report(&self, catalog: &Catalog) -> Vec<VersionedKey> {
        let describe = |(key, tracked): (&StoredKey, &Tracked)| {
            let Tracked { size, marks: [start, _], check_at: None, .. } = *tracked else {
                return None;
            };
            let keyspace = catalog.by_storage_id(key.keyspace())?;
            let mut name = key.key();
            if catalog.has_journals(key.keyspace()) {
                name = name.slice_ref(Row::key_of_register(&name)?);
            }
            let seconds = (self.now - start.at).as_secs_f64().max(1.0);
            let rate = |from: u64, to: u64| (to as f64 - from as f64) / seconds;
            let mut big = BigKey::default();
            big.keyspace = keyspace.name.to_string();
            big.key = Some(name);
            big.value_type = Kind::from_tag(size.tag)?.name().to_owned();
            big.length = size.length;
            big.bytes = size.bytes;
            big.elements_per_second = rate(start.length, size.length.unwrap_or(0));
            big.bytes_per_second = rate(start.bytes, size.bytes);
            Some(VersionedKey { big, version: size.version })
        };
        self.keys.iter().filter_map(describe).collect()
    }

    fn update(&mut self, key: &StoredKey, size: Size, check_at: Option<Duration>) {
        let new = Tracked::new(size, self.now, check_at);
        match self.keys.get_mut(key) {
            Some(old) if old.check_at.is_some() => *old = new,
            Some(old) => *old = Tracked { marks: old.marks, ..new },
            None if self.floors.get(&key.keyspace()).is_some_and(|floor| size.bytes <= *floor) => {}
            None => {
                self.keys.insert(key.detached(), new);
                self.added += 1;
                if self.added >= MAX_ADDED {
                    self.trim();
                }
            }
        }
    }

    fn trim(&mut self) {
        let mut all: Vec<_> = self.keys.drain().collect();
        // Among keys of one size, the choice must not change at each tick.
        all.sort_unstable_by(|a, b| rank(a).cmp(&rank(b)));
        let keyspaces = all.chunk_by(|a, b| a.0.keyspace() == b.0.keyspace()).count();
        let capacity = (MAX_KEYS / keyspaces.max(1)).clamp(1, KEYS_PER_KEYSPACE);

        self.floors.clear();
        self.added = 0;
        let mut counts: BTreeMap<KeyspaceId, Counts> = BTreeMap::new();
        for (key, tracked) in all {
            let is_restored = tracked.size.bytes == 0;
            if is_restored {
                self.keys.insert(key, tracked);
                continue;
            }
            let counts = counts.entry(key.keyspace()).or_default();
            let is_recent = self.now < tracked.written_at + 2 * WINDOW;
            counts.all += 1;
            counts.recent += usize::from(is_recent);
            if is_recent && counts.recent == capacity {
                self.floors.insert(key.keyspace(), tracked.size.bytes);
            }
            if counts.all <= capacity || is_recent && counts.recent <= capacity {
                self.keys.insert(key, tracked);
            }
        }
    }
}

/// The keys of one keyspace that are at least as large as the current one.
#[derive(Default)]
struct Counts {
    all: usize,
    recent: usize,
}

fn rank((key, tracked): &(StoredKey, Tracked)) -> impl Ord {
    (key.keyspace(), Reverse(tracked.size.bytes), key)
}

#[inline]
fn may_be_big(record: &Record) -> bool {
    record.as_bytes().len() >= MIN_BYTES || record.may_be_root()
}

impl Tracked {
    fn new(size: Size, now: Duration, check_at: Option<Duration>) -> Self {
        Self { size, written_at: now, marks: [size.mark(now); 2], check_at }
    }
}

impl Size {
    /// `None` unless the record holds a client's value that is big enough.
    fn of(key: &StoredKey, record: &Record, catalog: &Catalog) -> Option<Self> {
        let size = if catalog.has_journals(key.keyspace()) {
            Row::key_of_register(&key.key())?;
            let row = decode_row(record.entry()?.value)?;
            Self::of_entry(row.version, &entry_of(kind_of(&row)?, row))
        } else if catalog.by_storage_id(key.keyspace()).is_none() {
            return None;
        } else if let Some(entry) = record.entry() {
            let entry = Entry::new(Kind::from_tag(entry.tag)?, entry.value, entry.expires_at_ms);
            Self::of_entry(record.version(), &entry)
        } else {
            let mut size = Self { version: record.version(), ..Self::default() };
            for sibling in record.versions() {
                let Some(value) = sibling.value else { continue };
                size.bytes += value.len() as u64;
                size.expires_at_ms =
                    size.expires_at_ms.max(sibling.expires_at_ms.or(Some(u64::MAX)));
            }
            size
        };
        if size.bytes >= MIN_BYTES as u64 { Some(size) } else { None }
    }

    fn of_entry(version: u64, entry: &Entry) -> Self {
        Self {
            tag: entry.kind.tag(),
            length: paged::length(entry),
            bytes: paged::flat_bytes(entry),
            version,
            expires_at_ms: entry.expires_at_ms,
        }
    }

    fn mark(self, at: Duration) -> Mark {
        Mark { at, length: self.length.unwrap_or(0), bytes: self.bytes }
    }
}

#[cfg(test)]
mod tests;
