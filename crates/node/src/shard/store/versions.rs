//! Remembers the versions of recently used values, so that most overwrites, digest reads and
//! votes need no stored record.
//!
//! A write needs the stored record's version, to issue a higher one and to update the Merkle tree
//! and the garbage index. It needs the value only if it loses. A replica that confirms another's
//! record needs no value either. A version takes 64 bytes, however large its value.
//!
//! Every change to the store passes through [`Store::append`] or [`Store::erase`], which keep the
//! cache current. The exceptions are range deletes, which clear it, backfills, which add only new
//! keys, and the engine's removal of expired values, whose entries are not used.

use core::fmt;
use core::hash::BuildHasher;

use bytes::Bytes;
use foldhash::fast::FixedState;
use kvorum_record::{ActorId, HINTS_KEYSPACE, History, PLAIN, Record, RowVersion, StoredKey};
use kvorum_register::{Ballot, Term};
use kvorum_vclock::{Dot, Timestamp};

use super::Store;
use super::marks::State;
use super::rules::Change;
use crate::LogSeq;
use crate::shard::context::Context;

/// A [`KeyId`] and an encoded [`CachedVersion`]: one CPU cache line.
type Entry = [u64; 8];
const EMPTY: Entry = [0; 8];
const ID_WORDS: usize = 5;

/// What is cached of a record that has a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CachedVersion {
    /// An `lww` record without attempts, and its expiry time.
    Lww(Dot<ActorId>, Option<u64>),
    /// A strong record that does not expire.
    Strong(Ballot),
}

/// The last word of an encoded version is one of these, or an expiry time.
const STRONG: u64 = 0;
const NEVER_EXPIRES: u64 = u64::MAX;

/// Identifies a key: its length and bytes, or if they do not fit, `HASHED` and its BLAKE3 hash.
type KeyId = [u64; ID_WORDS];
const HASHED: u8 = u8::MAX;

/// A hash table in which a key has two possible entries. A new key evicts the one that came first.
///
/// The table grows by linear hashing, a few pairs for each new key. Spread over all of its memory
/// at once, the first writes would stall the shard with page faults.
#[derive(Default)]
pub(crate) struct Versions {
    pairs: Vec<[Entry; 2]>,
    /// Zero if the cache is switched off.
    max_pairs: usize,
    hasher: FixedState,
}

/// With this much room, few keys are evicted before the table has its full size.
const PAIRS_PER_KEY: usize = 4;
/// More keys than a CPU can have cache misses in flight.
const PREFETCHED_KEYS: usize = 32;

impl Versions {
    pub(super) fn new(bytes: usize, hasher: FixedState) -> Self {
        let max_pairs = bytes / size_of::<[Entry; 2]>();
        Self { pairs: Vec::with_capacity(max_pairs), max_pairs, hasher }
    }

    /// Records an append, or an erasure if there is no record.
    pub(crate) fn appended(&mut self, key: &StoredKey, record: Option<&Record>) {
        if self.max_pairs == 0 || key.keyspace() == HINTS_KEYSPACE {
            return;
        }
        let version = record.and_then(CachedVersion::of).and_then(CachedVersion::encode);
        if version.is_none() && self.pairs.is_empty() {
            return;
        }
        let id = id_of(key.as_bytes());
        match (version, self.find(&id)) {
            (Some(version), own) => {
                let (pair, slot) = own.unwrap_or_else(|| self.make_room(&id));
                let entry = &mut self.pairs[pair][slot];
                entry[..ID_WORDS].copy_from_slice(&id);
                entry[ID_WORDS..].copy_from_slice(&version);
            }
            (None, Some((pair, slot))) => self.pairs[pair][slot] = EMPTY,
            (None, None) => {}
        }
    }

    pub(crate) fn clear(&mut self) {
        self.pairs.clear();
    }

    fn get(&self, key: &[u8]) -> Option<CachedVersion> {
        if self.pairs.is_empty() || key.is_empty() {
            return None;
        }
        let (pair, slot) = self.find(&id_of(key))?;
        let [.., order, author, last] = self.pairs[pair][slot];
        Some(CachedVersion::decode([order, author, last]))
    }

    /// Loads the entries of up to [`PREFETCHED_KEYS`] keys into the CPU cache. Unlike a lookup, it
    /// does not branch on what it reads, so no load waits for an earlier one.
    fn prefetch(&self, keys: &[&[u8]]) {
        let mut indexes = [usize::MAX; PREFETCHED_KEYS];
        for (index, key) in indexes.iter_mut().zip(keys) {
            *index = self.index(&id_of(key));
        }
        let pairs = indexes.iter().filter_map(|index| self.pairs.get(*index));
        core::hint::black_box(pairs.fold(0, |sum, [first, second]| sum ^ first[0] ^ second[0]));
    }

    fn find(&self, id: &KeyId) -> Option<(usize, usize)> {
        let pair = self.index(id);
        let is_own = |entry: &Entry| entry.iter().zip(id).all(|(word, wanted)| word == wanted);
        Some((pair, self.pairs.get(pair)?.iter().position(is_own)?))
    }

    /// Returns the place for a key that has no entry.
    fn make_room(&mut self, id: &KeyId) -> (usize, usize) {
        (0..PAIRS_PER_KEY.min(self.max_pairs - self.pairs.len())).for_each(|_| self.split());
        let at = self.index(id);
        let pair = &mut self.pairs[at];
        if pair[0] != EMPTY {
            pair[1] = pair[0];
        }
        (at, 0)
    }

    /// Adds a pair, which takes over half of the keys of an earlier one.
    fn split(&mut self) {
        let new = self.pairs.len();
        self.pairs.push([EMPTY; 2]);
        let old = new - self.pairs.len().next_power_of_two() / 2;
        for slot in 0..2 {
            let entry = self.pairs[old][slot];
            if entry != EMPTY && self.index(&entry[..ID_WORDS]) == new {
                self.pairs[old][slot] = EMPTY;
                self.pairs[new][slot] = entry;
            }
        }
    }

    fn index(&self, id: &[u64]) -> usize {
        let whole = self.pairs.len().next_power_of_two();
        let at = self.hasher.hash_one(id) as usize & (whole - 1);
        if at < self.pairs.len() { at } else { at - whole / 2 }
    }
}

impl CachedVersion {
    fn of(record: &Record) -> Option<Self> {
        let expires_at_ms = record.single_value_expiry()?;
        match record.ballot() {
            Some(ballot) => expires_at_ms.is_none().then_some(Self::Strong(ballot)),
            None => Some(Self::Lww(record.dot(), expires_at_ms)),
        }
    }

    /// Returns `None` for the rare version that does not fit.
    fn encode(self) -> Option<[u64; 3]> {
        let words = match self {
            Self::Lww(Dot { time, actor }, expires_at_ms) => {
                [time.to_bits(), actor.0, expires_at_ms.unwrap_or(NEVER_EXPIRES)]
            }
            Self::Strong(Ballot { term, counter, .. }) => {
                [counter, term.epoch << 36 | term.round << 8 | u64::from(term.place), STRONG]
            }
        };
        (Self::decode(words) == self).then_some(words)
    }

    fn decode([order, author, last]: [u64; 3]) -> Self {
        if last == STRONG {
            let term = Term::new(author >> 36, (author >> 8) % (1 << 28), author as u8);
            return Self::Strong(Ballot::new(term, order));
        }
        let dot = Dot { time: Timestamp::from_bits(order), actor: ActorId(author) };
        Self::Lww(dot, (last != NEVER_EXPIRES).then_some(last))
    }

    /// A record with this version and an empty value. It can replace the stored record in a
    /// vote, and as the base of a write that wins against it. It must never be stored or sent.
    pub(crate) fn placeholder(self) -> Record {
        match self {
            Self::Lww(dot, expires_at_ms) => Record::lww(dot, Some(&[]), expires_at_ms),
            Self::Strong(ballot) => {
                let entry = kvorum_record::Entry::new(Bytes::new(), PLAIN, None);
                Record::strong(ballot, &History::default(), Timestamp::MIN, Some(&entry))
            }
        }
    }
}

impl fmt::Debug for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Versions").field("pairs", &self.pairs.len()).finish_non_exhaustive()
    }
}

fn id_of(key: &[u8]) -> KeyId {
    let mut bytes = [0; size_of::<KeyId>()];
    if let Some(inline) = bytes.get_mut(1..=key.len()) {
        inline.copy_from_slice(key);
        bytes[0] = key.len() as u8;
    } else {
        bytes[1..=blake3::OUT_LEN].copy_from_slice(blake3::hash(key).as_bytes());
        bytes[0] = HASHED;
    }
    let (words, _) = bytes.as_chunks();
    core::array::from_fn(|at| u64::from_le_bytes(words[at]))
}

impl Store {
    /// Starts with an empty cache of this size.
    #[cfg(test)]
    pub(crate) fn cache_versions(&mut self, bytes: usize) {
        self.versions = Versions::new(bytes, self.overlay.hasher());
    }

    pub(crate) fn without_cached_version<'a>(
        &self,
        mut stored_keys: Vec<&'a [u8]>,
    ) -> Vec<&'a [u8]> {
        let versions = &self.versions;
        if stored_keys.len() > 1 {
            stored_keys.chunks(PREFETCHED_KEYS).for_each(|keys| versions.prefetch(keys));
        }
        stored_keys.retain(|key| versions.get(key).is_none());
        stored_keys
    }

    /// The last append, unless a load of `key` that starts now could miss a change.
    pub(crate) fn settled_at(&self, key: &StoredKey) -> Option<LogSeq> {
        (!self.overlay.contains(key)).then(|| self.log.appended())
    }

    /// Caches the version of a loaded record, unless it may have changed. `row` and
    /// [`settled_at`](Self::settled_at) are from before the load.
    pub(crate) fn cache_loaded(
        &mut self,
        cx: &Context,
        (row, settled_at): (RowVersion, Option<LogSeq>),
        key: &StoredKey,
        record: Option<&Record>,
    ) {
        if settled_at == Some(self.log.appended())
            && cx.view().row_version(key.partition()) == row
            && self.partitions.get(key.partition()).is_some_and(State::is_complete)
            && !self.range_deletes.covers(key)
        {
            self.versions.appended(key, record);
        }
    }

    /// The version of a key's value, if it is cached and durable.
    pub(crate) fn cached_version(&self, cx: &Context, key: &StoredKey) -> Option<CachedVersion> {
        let version = self.versions.get(key.as_bytes())?;
        let is_expired =
            matches!(version, CachedVersion::Lww(_, Some(at)) if at <= cx.now().unix_ms);
        let is_usable =
            !(is_expired || self.overlay.contains(key) || self.needs_marks(cx, key.partition()));
        is_usable.then_some(version)
    }

    /// A placeholder for the stored record, if its version is cached and `change` wins against it.
    pub(super) fn replaced_by(
        &self,
        cx: &Context,
        key: &StoredKey,
        change: &Change,
    ) -> Option<Record> {
        let version = self.cached_version(cx, key)?;
        let wins = match (change, version) {
            (Change::Write(record), CachedVersion::Lww(dot, _)) => {
                !(record.is_causal() || record.is_strong()) && record.dot() > dot
            }
            // A full disk accepts only proposals that keep the stored value.
            (Change::Accept(record), CachedVersion::Strong(ballot)) => {
                record.ballot() > Some(ballot) && !self.space.is_low()
            }
            _ => false,
        };
        (wins && cx.holds(key.partition())).then(|| version.placeholder())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use kvorum_ring::PartitionId;
    use proptest::prelude::*;

    use super::*;
    use kvorum_record::KeyspaceId;

    #[test]
    fn a_version_is_cached_exactly_or_not_at_all() {
        let dot = Dot { time: Timestamp::from_bits(u64::MAX), actor: ActorId(u64::MAX) };
        let strong =
            |epoch, round| CachedVersion::Strong(Ballot::new(Term::new(epoch, round, 255), 7));
        let largest = (1 << 28) - 1;
        for fits in [
            CachedVersion::Lww(dot, None),
            CachedVersion::Lww(dot, Some(1)),
            strong(largest, largest),
        ] {
            assert_eq!(fits.encode().map(CachedVersion::decode), Some(fits));
            assert_eq!(CachedVersion::of(&fits.placeholder()), Some(fits));
        }
        let odd_expiry = [0, u64::MAX].map(|at| CachedVersion::Lww(dot, Some(at)));
        for other in odd_expiry.into_iter().chain([strong(1 << 28, 0), strong(0, 1 << 28)]) {
            assert_eq!(other.encode(), None, "{other:?}");
        }
    }

    #[test]
    fn the_table_grows_with_its_keys_and_keeps_most_of_them() {
        let mut versions = Versions::new(64 << 20, FixedState::default());
        let key =
            |number: u32| StoredKey::new(KeyspaceId(1), PartitionId(0), &number.to_be_bytes());
        let record = Record::lww(Dot { time: Timestamp::MIN, actor: ActorId(1) }, Some(b"v"), None);
        (0..1000).for_each(|number| versions.appended(&key(number), Some(&record)));
        assert_eq!(versions.pairs.len(), 1000 * PAIRS_PER_KEY);
        let kept = (0..1000).filter(|n| versions.get(key(*n).as_bytes()).is_some()).count();
        assert!(kept > 900, "{kept}");
    }

    proptest! {
        /// The keys differ only in length, on both sides of the limit for inline ids.
        #[test]
        fn an_entry_is_never_stale_and_the_latest_value_has_one(
            changes in prop::collection::vec((28..40_usize, 0..5_u8), 1..200),
            pairs in 1..40_usize,
        ) {
            let mut versions = Versions::new(pairs * 128, FixedState::default());
            let mut stored = BTreeMap::new();
            for (time, (length, kind)) in (1..).zip(changes) {
                let key = StoredKey::new(KeyspaceId(1), PartitionId(0), &vec![0; length]);
                let dot = Dot { time: Timestamp::from_bits(time), actor: ActorId(1) };
                let value = (kind > 1).then_some(&b"v"[..]);
                let record = (kind > 0).then(|| Record::lww(dot, value, None));
                versions.appended(&key, record.as_ref());
                prop_assert_eq!(versions.get(key.as_bytes()).is_some(), value.is_some());
                stored.insert(key, value.map(|_| CachedVersion::Lww(dot, None)));
                for (key, version) in &stored {
                    let cached = versions.get(key.as_bytes());
                    prop_assert!(cached.is_none() || cached == *version);
                }
            }
        }
    }
}
