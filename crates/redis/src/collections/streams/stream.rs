//! A key's stream as commands see it. A flat one is put into trees for the time of a command.

use std::mem::take;
use std::ops::Range;

use bytes::Bytes;
use kvorum_btree::{Edit, Pages};

use super::StreamId;
use super::record::{CONSUMER, ENTRY, GROUP, OWNED, PENDING, id_key, key, size_of_names};
use super::record::{Consumer, Entry, Group, Metadata, Pending, Record};
use crate::collections::Collection;
use crate::paged::{Changes, MALFORMED, Root};
use crate::{Error, Key, Kind, Reply};

/// What a record needs besides its bytes, once it is decoded or changed.
const MEMORY_PER_RECORD: usize = 256;
const STEPS_PER_RECORD: u64 = 30;
/// How often a consumer that gets no entries is noted. Each write is replicated, and wakes readers.
const SEEN_INTERVAL_MS: u64 = 1000;

/// That of a missing key is empty.
pub(crate) struct Stream<'a> {
    pub(super) slot: Key<'a>,
    pub(super) root: Root,
    pub(super) metadata: Metadata,
    pub(super) is_changed: bool,
    /// Writes to each tree, which [`get`](Self::get) sees at once, and a [`Span`] after a flush.
    changes: [Changes; 2],
}

/// Consecutive records with the same tag, within the same names.
#[derive(Clone)]
pub(super) struct Span {
    tree: usize,
    prefix_bytes: usize,
    ranks: Range<u64>,
}

impl Span {
    pub(super) fn len(&self) -> u64 {
        self.ranks.end - self.ranks.start
    }

    pub(super) fn first(&self, count: u64) -> Self {
        Self { ranks: self.ranks.start..self.ranks.start + count.min(self.len()), ..*self }
    }

    pub(super) fn last(&self, count: u64) -> Self {
        Self { ranks: self.ranks.end - count.min(self.len())..self.ranks.end, ..*self }
    }
}

impl<'a> Stream<'a> {
    pub(crate) fn open(slot: &'a mut Key<'_>) -> Result<Self, Error> {
        let mut flat = slot.get(Kind::Stream)?;
        let mut metadata = Metadata::default();
        let root = match Root::read(slot)? {
            Some(root) => {
                flat = None;
                metadata = Metadata::decode(&[], &root.header)?;
                root
            }
            None => Root::create(slot, Kind::Stream),
        };
        let slot = slot.map(|slot| slot);
        let mut stream =
            Self { slot, root, metadata, is_changed: false, changes: Default::default() };
        if let Some(flat) = flat {
            let Ok(Collection::Stream(parts)) = Collection::decode(Kind::Stream, &flat) else {
                return Err(MALFORMED);
            };
            stream.add_parts(&parts)?;
            stream.is_changed = false;
        }
        Ok(stream)
    }

    /// Stores any changes, and passes the reply on. A stream stays flat until it needs a page.
    pub(crate) fn finish<T>(mut self, reply: T) -> Result<T, Error> {
        if !self.is_changed {
            return Ok(reply);
        }
        self.flush()?;
        if self.slot.space().count == 0 {
            let flat = self.flatten()?;
            if flat.len() <= self.slot.context().max_value_bytes {
                return self.slot.update(Kind::Stream, flat).map(|()| reply);
            }
        }
        self.root.header = self.metadata.encode().into();
        self.root.save(&mut self.slot).map(|()| reply)
    }

    pub(super) fn flush(&mut self) -> Result<(), Error> {
        for (tree, changes) in self.root.trees.iter_mut().zip(take(&mut self.changes)) {
            tree.update(&mut self.slot, &changes)?;
        }
        Ok(())
    }

    pub(super) fn exists(&self) -> bool {
        self.slot.entry().is_some()
    }

    pub(super) fn len(&self) -> u64 {
        self.root.trees[0].len()
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.slot.context().now_ms
    }

    pub(super) fn get<R: Record>(
        &mut self,
        tag: u8,
        within: &[&[u8]],
        name: &[u8],
    ) -> Result<Option<R>, Error> {
        let key = key(tag, within, name);
        let value = match self.changes[tree_of(tag)].get(&key) {
            Some(value) => value.clone(),
            None => {
                self.root.trees[tree_of(tag)].search(&mut self.slot, &key)?.value.map(Vec::from)
            }
        };
        self.slot.budget().spend(STEPS_PER_RECORD)?;
        value.map(|value| R::decode(name, &value)).transpose()
    }

    /// Writes a record, or removes it.
    pub(super) fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<(), Error> {
        self.slot.budget().spend(STEPS_PER_RECORD)?;
        self.slot.budget().reserve(key.len() + value.as_ref().map_or(0, Vec::len))?;
        self.changes[tree_of(key[0])].insert(key, value);
        self.is_changed = true;
        Ok(())
    }

    /// All records with this tag within these names.
    pub(super) fn all(&mut self, tag: u8, within: &[&[u8]]) -> Result<Span, Error> {
        let prefix = key(tag, within, &[]);
        if tag == ENTRY {
            return Ok(Span { tree: 0, prefix_bytes: prefix.len(), ranks: 0..self.len() });
        }
        self.span(prefix.len(), &prefix, prefix.clone())
    }

    /// Those with the ids from `first` to `last`.
    pub(super) fn between(
        &mut self,
        tag: u8,
        within: &[&[u8]],
        first: StreamId,
        last: StreamId,
    ) -> Result<Span, Error> {
        let start = id_key(tag, within, first);
        self.span(start.len() - size_of::<StreamId>(), &start, id_key(tag, within, last))
    }

    /// The records from `start` to the last one that has the prefix `end`.
    fn span(&mut self, prefix_bytes: usize, start: &[u8], mut end: Vec<u8>) -> Result<Span, Error> {
        while end.pop_if(|byte| *byte == u8::MAX).is_some() {}
        *end.last_mut().expect("the tag is left") += 1;
        let tree = tree_of(start[0]);
        let start = self.root.trees[tree].locate(&mut self.slot, start)?.rank;
        let end = self.root.trees[tree].locate(&mut self.slot, &end)?.rank;
        Ok(Span { tree, prefix_bytes, ranks: start..end.max(start) })
    }

    /// Reads records, if the budget has the memory for them.
    pub(super) fn list<R: Record>(&mut self, span: &Span) -> Result<Vec<R>, Error> {
        self.slot.budget().fit::<[u8; MEMORY_PER_RECORD]>(span.len() as usize)?;
        self.root.fit(&mut self.slot, span.tree, span.ranks.clone())?;
        self.select(span, u64::MAX, |_| true)
    }

    /// Reads the first `count` records that pass a test.
    pub(super) fn select<R: Record>(
        &mut self,
        span: &Span,
        count: u64,
        is_wanted: impl Fn(&R) -> bool,
    ) -> Result<Vec<R>, Error> {
        let max_bytes = self.slot.budget().memory_bytes();
        let ranks = if count == 0 { 0..0 } else { span.ranks.clone() };
        let mut records = Vec::new();
        let mut bytes = 0;
        self.root.trees[span.tree].scan(&mut self.slot, ranks, |key, value| {
            let record = R::decode(key.get(span.prefix_bytes..).unwrap_or_default(), value);
            if record.as_ref().map_or(true, &is_wanted) {
                bytes += MEMORY_PER_RECORD + key.len() + record.as_ref().map_or(0, R::memory_bytes);
                records.push(record);
            }
            bytes <= max_bytes && (records.len() as u64) < count
        })?;
        self.slot.budget().reserve(bytes)?;
        self.slot.budget().spend(records.len() as u64 * STEPS_PER_RECORD)?;
        records.into_iter().collect()
    }

    /// Removes records at once, which makes other spans invalid.
    pub(super) fn remove(&mut self, span: &Span) -> Result<(), Error> {
        let edit = (span.len() > 0).then(|| Edit::remove(span.ranks.clone()));
        self.is_changed |= edit.is_some();
        Ok(self.root.trees[span.tree].edit(&mut self.slot, edit)?)
    }

    pub(super) fn entry(&mut self, id: StreamId) -> Result<Option<Entry>, Error> {
        self.get(ENTRY, &[], &id.0.to_be_bytes())
    }

    /// Whether an entry exists. A large one is not read.
    pub(super) fn has_entry(&mut self, id: StreamId) -> Result<bool, Error> {
        let key = id_key(ENTRY, &[], id);
        self.slot.budget().spend(STEPS_PER_RECORD)?;
        Ok(match self.changes[0].get(&key) {
            Some(value) => value.is_some(),
            None => self.root.trees[0].locate(&mut self.slot, &key)?.value_bytes.is_some(),
        })
    }

    /// The reply for an entry from [`entry`](Self::entry), whose memory has not been counted.
    pub(super) fn reply(&mut self, entry: Entry) -> Result<Reply, Error> {
        self.slot.budget().reserve(entry.memory_bytes())?;
        Ok(entry.reply())
    }

    /// The id of the first entry, or `0-0`.
    pub(super) fn first_id(&mut self) -> Result<StreamId, Error> {
        self.id_at(0)
    }

    /// The id of the last entry, or `0-0`.
    pub(super) fn top_id(&mut self) -> Result<StreamId, Error> {
        self.id_at(self.len().saturating_sub(1))
    }

    fn id_at(&mut self, rank: u64) -> Result<StreamId, Error> {
        let mut id = Ok(StreamId::default());
        self.root.trees[0].scan_keys(&mut self.slot, rank..rank + 1, |key, _| {
            id = StreamId::decode(key.get(1..).unwrap_or_default(), &[]);
            false
        })?;
        id
    }

    pub(super) fn group(&mut self, name: &[u8]) -> Result<Option<Group>, Error> {
        self.get(GROUP, &[], name)
    }

    pub(super) fn set_group(&mut self, group: &Group) -> Result<(), Error> {
        self.set(key(GROUP, &[], &group.name), Some(group.encode()))
    }

    pub(super) fn consumer(
        &mut self,
        group: &[u8],
        name: &[u8],
    ) -> Result<Option<Consumer>, Error> {
        self.get(CONSUMER, &[group], name)
    }

    /// Creates a consumer, or notes that it is active if its record is at least `min_age_ms` old.
    pub(super) fn see(&mut self, group: &[u8], name: &Bytes, min_age_ms: u64) -> Result<(), Error> {
        let seen_at_ms = self.now_ms();
        match self.consumer(group, name)? {
            Some(old) if seen_at_ms.abs_diff(old.seen_at_ms) < min_age_ms => return Ok(()),
            Some(_) => {}
            None => {
                self.slot.check_element(size_of_names(group, name))?;
                self.slot.event = Some("xgroup-createconsumer");
            }
        }
        let consumer = Consumer { name: name.clone(), seen_at_ms };
        self.set(key(CONSUMER, &[group], name), Some(consumer.encode()))
    }

    /// Creates or notes a consumer that has asked for entries, even if it got none.
    pub(super) fn note_attempt(&mut self, group: &[u8], name: &Bytes) -> Result<(), Error> {
        // A name that is too long to store fails only the commands that deliver an entry.
        if self.slot.check_element(size_of_names(group, name)).is_err() {
            return Ok(());
        }
        self.see(group, name, SEEN_INTERVAL_MS)
    }

    pub(super) fn pending(&mut self, group: &[u8], id: StreamId) -> Result<Option<Pending>, Error> {
        self.get(PENDING, &[group], &id.0.to_be_bytes())
    }

    /// Writes a pending entry, and takes it from any other consumer.
    pub(super) fn assign(&mut self, group: &[u8], pending: &Pending) -> Result<(), Error> {
        self.acknowledge(group, pending.id)?;
        self.set(id_key(PENDING, &[group], pending.id), Some(pending.encode()))?;
        self.set(id_key(OWNED, &[group, &pending.consumer], pending.id), Some(pending.encode()))
    }

    /// Removes a pending entry, and returns whether it existed.
    pub(super) fn acknowledge(&mut self, group: &[u8], id: StreamId) -> Result<bool, Error> {
        let Some(old) = self.pending(group, id)? else { return Ok(false) };
        self.set(id_key(PENDING, &[group], id), None)?;
        self.set(id_key(OWNED, &[group, &old.consumer], id), None)?;
        Ok(true)
    }
}

fn tree_of(tag: u8) -> usize {
    (tag != ENTRY).into()
}
