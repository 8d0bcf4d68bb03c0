//! Which client has read which key, and whom a change concerns. It makes no request.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use kvorum_frontend::Feed;
use kvorum_journal::{Cursor, Event};
use kvorum_redis::{Error, Reason};
use kvorum_redis_leader::Database;
use kvorum_redis_leader::footprint::Footprint;
use tokio::sync::watch;

use super::listener::{Changed, Invalidation, Listener};

/// The memory of a key or a prefix besides its bytes, and that of each reader of a key.
const KEY_BYTES: usize = 256;
const READER_BYTES: usize = 32;
/// The changes that all journals together remember, for the reads that they overtake.
const RECENT_CHANGES: usize = 32 << 10;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ListenerId(u64);

pub(super) struct Table {
    pub(super) listeners: BTreeMap<ListenerId, Listener>,
    /// The databases whose changes some listeners get by prefix.
    pub(super) broadcasts: BTreeMap<Database, Broadcast>,
    journals: BTreeMap<Feed, Followed>,
    /// The registered keys by their numbers, and so the oldest first.
    order: BTreeMap<u64, (Feed, Bytes)>,
    /// The sum of the numbers of their readers.
    reader_count: usize,
    last_number: u64,
    memory: Memory,
}

/// What a node tracks, for `INFO`.
pub(crate) struct Totals {
    pub(crate) keys: usize,
    /// Each key counts once for every client that has read it.
    pub(crate) readers: usize,
    pub(crate) prefixes: usize,
}

#[derive(Default)]
pub(super) struct Broadcast {
    pub(super) listeners: BTreeSet<ListenerId>,
    /// Whether some journal has not been followed for a while.
    pub(super) has_gap: bool,
    pub(super) is_ready: watch::Sender<bool>,
}

/// A journal whose feed is being polled.
struct Followed {
    database: Database,
    /// Tells its task from that of an earlier time.
    number: u64,
    keys: HashMap<Bytes, Registration>,
    /// All changes that the feed has shown since this place.
    recent: VecDeque<Recent>,
    recent_from: Cursor,
    /// The last and first version of the writes that were broadcast before the feed has shown them.
    announced: BTreeMap<u64, u64>,
    seen_version: u64,
}

struct Recent {
    key_hash: u64,
    version: u64,
    cursor: Cursor,
}

struct Registration {
    number: u64,
    /// Sorted. Each has the journal's version at its read.
    readers: Vec<(ListenerId, u64)>,
}

struct Memory {
    key_bytes: usize,
    prefix_bytes: usize,
    limit_bytes: usize,
    /// The pool's counter, and what has been added to it.
    pool: Arc<AtomicUsize>,
    charged: usize,
}

impl Table {
    pub(super) fn new(limit_bytes: usize, pool: Arc<AtomicUsize>) -> Self {
        Self {
            listeners: BTreeMap::new(),
            broadcasts: BTreeMap::new(),
            journals: BTreeMap::new(),
            order: BTreeMap::new(),
            reader_count: 0,
            last_number: 0,
            memory: Memory { key_bytes: 0, prefix_bytes: 0, limit_bytes, pool, charged: 0 },
        }
    }

    pub(super) fn totals(&self) -> Totals {
        Totals {
            keys: self.order.len(),
            readers: self.reader_count,
            prefixes: self.listeners.values().map(|listener| listener.prefixes.len()).sum(),
        }
    }

    pub(super) fn add_listener(&mut self, listener: Listener) -> ListenerId {
        self.last_number += 1;
        self.listeners.insert(ListenerId(self.last_number), listener);
        ListenerId(self.last_number)
    }

    pub(super) fn listener(&mut self, id: ListenerId) -> &mut Listener {
        self.listeners.get_mut(&id).expect("a listener lasts as long as its handle")
    }

    /// Its registrations stay until their keys change, or make room for others.
    pub(super) fn remove_listener(&mut self, id: ListenerId) {
        self.memory.prefix_bytes -= prefix_bytes(&self.listener(id).prefixes);
        self.listeners.remove(&id);
        for broadcast in self.broadcasts.values_mut() {
            broadcast.listeners.remove(&id);
        }
        if self.listeners.is_empty() {
            for followed in self.journals.values_mut() {
                followed.keys = HashMap::new();
            }
            self.order.clear();
            self.reader_count = 0;
            self.memory.key_bytes = 0;
        }
        self.settle();
    }

    /// Adds all prefixes or none.
    pub(super) fn add_prefixes(&mut self, id: ListenerId, added: &[Bytes]) -> Result<(), Error> {
        let mut all = self.listener(id).prefixes.clone();
        let others_bytes = self.memory.prefix_bytes - prefix_bytes(&all);
        all.extend(added.iter().map(|prefix| Bytes::copy_from_slice(prefix)));
        if others_bytes + prefix_bytes(&all) > self.memory.limit_bytes / 2 {
            let error =
                "ERR this node has no memory for more prefixes; use fewer, or raise --memory";
            return Err(Error::fixed(error).with_reason(Reason::Memory));
        }
        for (shorter, longer) in all.iter().zip(all.iter().skip(1)) {
            if longer.starts_with(shorter) {
                return Err(Error::new(format!(
                    "ERR Prefix '{}' overlaps with '{}'; a client's prefixes must not overlap",
                    longer.escape_ascii(),
                    shorter.escape_ascii()
                )));
            }
        }
        self.memory.prefix_bytes = others_bytes + prefix_bytes(&all);
        self.listener(id).prefixes = all;
        self.settle();
        Ok(())
    }

    /// Returns the number for the task that has to poll the feed, unless there is one already.
    pub(super) fn follow(&mut self, database: Database, feed: Feed, from: Cursor) -> Option<u64> {
        if self.is_followed(feed) {
            return None;
        }
        self.last_number += 1;
        let followed = Followed {
            database,
            number: self.last_number,
            keys: HashMap::new(),
            recent: VecDeque::new(),
            recent_from: from,
            announced: BTreeMap::new(),
            seen_version: 0,
        };
        self.journals.insert(feed, followed);
        Some(self.last_number)
    }

    pub(super) fn is_followed(&self, feed: Feed) -> bool {
        self.journals.contains_key(&feed)
    }

    pub(super) fn is_followed_by(&self, feed: Feed, number: u64) -> bool {
        self.journals.get(&feed).is_some_and(|followed| followed.number == number)
    }

    /// Stops following a journal that concerns no one.
    pub(super) fn release_if_unused(&mut self, feed: Feed) {
        if let Some(followed) = self.journals.get(&feed)
            && followed.keys.is_empty()
            && !self.broadcasts.contains_key(&followed.database)
        {
            self.journals.remove(&feed);
        }
    }

    pub(super) fn register(&mut self, id: ListenerId, feed: Feed, read: &Footprint) {
        let followed = self.journals.get_mut(&feed).expect("the caller follows the journal");
        let listener = self.listeners.get_mut(&id).expect("a listener registers its own reads");
        let later = followed.recent.iter().rev().take_while(|change| change.cursor > read.cursor);
        let changed: BTreeSet<_> = later
            .filter(|change| change.version > read.version_after)
            .map(|change| change.key_hash)
            .collect();
        for key in &read.reads {
            // The feed may have passed a change between the read and now. It shows none twice.
            if read.cursor < followed.recent_from
                || changed.contains(&followed.keys.hasher().hash_one(key))
            {
                listener.send_key(key);
                continue;
            }
            // A slice would keep the replies that have arrived with it.
            let key = Bytes::copy_from_slice(key);
            let registration = followed.keys.entry(key).or_insert_with_key(|key| {
                self.last_number += 1;
                self.order.insert(self.last_number, (feed, key.clone()));
                self.memory.key_bytes += KEY_BYTES + key.len();
                Registration { number: self.last_number, readers: Vec::new() }
            });
            // After a second read, the client may still hold the reply to the first.
            if let Err(index) = registration.readers.binary_search_by_key(&id, |(id, _)| *id) {
                registration.readers.insert(index, (id, read.version_after));
                self.reader_count += 1;
                self.memory.key_bytes += READER_BYTES;
            }
        }
        self.settle();
    }

    /// Takes the next changes of a feed.
    pub(super) fn on_events(&mut self, feed: Feed, events: Vec<Event>) {
        let max_recent = RECENT_CHANGES / self.journals.len().max(1);
        let mut unannounced = Vec::new();
        for Event { key, version, cursor, .. } in events {
            let Some(followed) = self.journals.get_mut(&feed) else { return };
            let key_hash = followed.keys.hasher().hash_one(&key);
            followed.recent.push_back(Recent { key_hash, version, cursor });
            let excess = followed.recent.len().saturating_sub(max_recent);
            if let Some(dropped) = followed.recent.drain(..excess).next_back() {
                followed.recent_from = dropped.cursor;
            }
            followed.seen_version = version;
            while followed.announced.first_key_value().is_some_and(|(last, _)| *last < version) {
                followed.announced.pop_first();
            }
            let is_new = followed.announced.values().next().is_none_or(|first| *first > version);
            let change = Changed { feed, key, version };
            self.invalidate(&change);
            if is_new {
                unannounced.push(change);
            }
        }
        self.broadcast(feed, &unannounced);
        self.settle();
    }

    /// Takes a write whose changes the feed may or may not have shown. `writer` hears of none.
    pub(super) fn on_write(&mut self, feed: Feed, write: &Footprint, writer: Option<ListenerId>) {
        let versions = write.version_before + 1..=write.version_after;
        // A second invalidation is harmless, but that of another's write must not be dropped.
        let owns_versions = !write.shares_versions;
        if let Some(followed) = self.journals.get_mut(&feed)
            && !write.writes.is_empty()
            && followed.seen_version <= write.version_before
            && followed.announced.len() < RECENT_CHANGES
        {
            if owns_versions {
                followed.announced.insert(*versions.end(), *versions.start());
            }
            let change = |key: &Bytes| Changed { feed, key: key.clone(), version: *versions.end() };
            let changes: Vec<_> = write.writes.iter().map(change).collect();
            for change in &changes {
                self.invalidate(change);
            }
            self.broadcast(feed, &changes);
            self.settle();
        }
        if let Some(writer) = writer.filter(|_| owns_versions) {
            self.listener(writer).skip(feed, &versions);
        }
    }

    /// Gives up the journals of a database, after changes may have been missed.
    pub(super) fn on_loss(&mut self, database: Database) {
        let mut concerned = BTreeSet::new();
        let lost = self.journals.extract_if(.., |_, followed| followed.database == database);
        for (key, Registration { number, readers }) in lost.flat_map(|(_, followed)| followed.keys)
        {
            self.order.remove(&number);
            self.reader_count -= readers.len();
            self.memory.key_bytes -= KEY_BYTES + key.len() + READER_BYTES * readers.len();
            concerned.extend(readers.into_iter().map(|(id, _)| id));
        }
        if let Some(broadcast) = self.broadcasts.get_mut(&database) {
            broadcast.has_gap = true;
        }
        concerned.extend(self.readers_by_prefix(database));
        self.invalidate_all(&concerned);
        self.settle();
    }

    /// The listeners of a database's broadcast that may read it, and so may have cached its keys.
    pub(super) fn readers_by_prefix(&mut self, database: Database) -> BTreeSet<ListenerId> {
        let broadcast = self.broadcasts.get(&database);
        let mut readers = broadcast.map_or_default(|broadcast| broadcast.listeners.clone());
        readers.retain(|id| self.listener(*id).recipient.may_read(database));
        readers
    }

    pub(super) fn invalidate_all(&mut self, ids: &BTreeSet<ListenerId>) {
        for id in ids {
            if let Some(listener) = self.listeners.get_mut(id) {
                listener.recipient.send(Invalidation::All);
            }
        }
    }

    /// Tells those who have read the key before the change, and forgets their reads.
    fn invalidate(&mut self, change: &Changed) {
        let Some(followed) = self.journals.get_mut(&change.feed) else { return };
        let Some(Registration { number, readers }) = followed.keys.get_mut(&change.key) else {
            return;
        };
        for (id, _) in readers.extract_if(.., |(_, version)| *version < change.version) {
            self.reader_count -= 1;
            self.memory.key_bytes -= READER_BYTES;
            if let Some(listener) = self.listeners.get_mut(&id) {
                listener.notify([change]);
            }
        }
        if readers.is_empty() {
            self.order.remove(number);
            self.memory.key_bytes -= KEY_BYTES + change.key.len();
            followed.keys.remove(&change.key);
        }
    }

    fn broadcast(&mut self, feed: Feed, changes: &[Changed]) {
        let Some(&Followed { database, .. }) = self.journals.get(&feed) else { return };
        let Some(broadcast) = self.broadcasts.get(&database) else { return };
        for id in &broadcast.listeners {
            let listener = self.listeners.get_mut(id).expect("a removed listener has no broadcast");
            let matching: Vec<_> =
                changes.iter().filter(|change| listener.prefix_of(&change.key).is_some()).collect();
            // The names of keys are data, and the client may have lost its right meanwhile.
            if !matching.is_empty() && listener.recipient.may_read(database) {
                listener.notify(matching);
            }
        }
    }

    /// Invalidates the oldest keys while memory is short, and charges the pool for the others.
    fn settle(&mut self) {
        while self.memory.key_bytes + self.memory.prefix_bytes > self.memory.limit_bytes
            && let Some((_, (feed, key))) = self.order.pop_first()
        {
            self.invalidate(&Changed { feed, key, version: u64::MAX });
        }
        let Memory { key_bytes, prefix_bytes, pool, charged, .. } = &mut self.memory;
        let bytes = *key_bytes + *prefix_bytes;
        pool.fetch_add(bytes.wrapping_sub(*charged), Ordering::Relaxed);
        *charged = bytes;
    }
}

fn prefix_bytes(prefixes: &BTreeSet<Bytes>) -> usize {
    prefixes.iter().map(|prefix| KEY_BYTES + prefix.len()).sum()
}
