//! Merkle trees over this node's data, for comparison with other replicas (`kvorum-merkle`). There
//! is one per keyspace and partition.
//!
//! A tree is updated on every append. Unless it was saved, the data of an earlier process
//! is scanned once, page by page, while writes continue. Until then there is no tree.
//!
//! Only the dots of a record's versions are hashed. Other differences between replicas that are in
//! sync, such as expired values that one has already removed, are ignored.

mod deferred;
mod overwrites;
mod replay;
mod saved;
mod slots;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::View;
use kvorum_merkle::{Item, KeyHash, MAX_LEVEL, Part, Secret, Tree};
use kvorum_record::{KeyspaceId, Record, StoredKey};
use kvorum_ring::PartitionId;

use crate::{LogSeq, ScanPage};
use deferred::Deferred;
use overwrites::Overwrites;
use slots::{Slot, Slots};

/// Identifies a tree.
pub(crate) type TreeName = (KeyspaceId, PartitionId);

/// Maximum keys per bucket in a newly built tree. Fewer cost memory, and more cost traffic for each
/// difference. The tree is rebuilt at sixteen times this number.
const BUCKET_KEYS: u64 = 4;
/// The level of the finest tree, which takes half a megabyte.
const FINEST: u8 = 8;

#[derive(Debug)]
pub(crate) struct Trees {
    /// `None` if trees are disabled or the cluster secret is not known yet.
    secret: Option<Secret>,
    limit_bytes: usize,
    shards: usize,
    /// Indexed by keyspace, then by the partition's index within this shard.
    slots: BTreeMap<KeyspaceId, Slots>,
    /// The tree of an empty partition.
    empty: Tree,
    /// The partitions replicated both here and on another node.
    partitions: Vec<PartitionId>,
    /// The keyspace being searched for a non-empty partition, and whether it has had an untracked
    /// write since the search started.
    searched: Option<(KeyspaceId, bool)>,
    /// Where to resume the search for unbuilt trees.
    unread_from: Option<TreeName>,
    /// Trees whose data could not be read, with the time of the next attempt.
    unreadable: BTreeMap<TreeName, Duration>,
    deferred: Deferred,
    overwrites: Overwrites,
    /// Trees that have outgrown their buckets, or contain a replaced record that could not be read.
    outdated: BTreeSet<TreeName>,
    /// Saved trees that lack the last changes before a crash. They take appends, but are not used.
    behind: BTreeSet<TreeName>,
    /// Total size of all buckets. `finest` is the highest level that keeps it within the limit.
    bytes: usize,
    finest: u8,
}

/// A tree under construction.
#[derive(Debug)]
struct Unfinished {
    tree: Tree,
    /// The tree that stays in use while verification reads its data.
    old: Option<Tree>,
    /// The last key that was read.
    after: Option<StoredKey>,
    /// Appends to keys beyond `after` that the scan may not see. An erasure has no item.
    recent: BTreeMap<StoredKey, (LogSeq, Option<Item>)>,
}

/// A key's contribution to its tree before a write.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Contribution {
    key: Option<KeyHash>,
    item: Option<Item>,
}

impl Trees {
    /// A `limit_bytes` of zero disables trees.
    pub(crate) fn new(limit_bytes: usize, shards: usize) -> Self {
        Self {
            secret: None,
            limit_bytes,
            shards,
            slots: BTreeMap::new(),
            empty: Tree::default(),
            partitions: Vec::new(),
            searched: None,
            unread_from: None,
            unreadable: BTreeMap::new(),
            deferred: Deferred::default(),
            overwrites: Overwrites::default(),
            outdated: BTreeSet::new(),
            behind: BTreeSet::new(),
            bytes: 0,
            finest: FINEST,
        }
    }

    /// Updates the set of keyspaces, and of partitions that this shard shares with other nodes.
    pub(crate) fn adopt(&mut self, view: &View, partitions: Vec<PartitionId>) {
        let Some(shared) = view.catalog.secret().filter(|_| self.limit_bytes > 0) else { return };
        if self.secret.is_none() {
            let mut hash = blake3::Hasher::new_derive_key("kvorum v1 trees");
            hash.update(&shared.0);
            let mut secret = [0; 16];
            hash.finalize_xof().fill(&mut secret);
            self.secret = Some(Secret::new(&secret));
        }
        let keyspaces = || view.catalog.storage_ids();
        let is_known = keyspaces().all(|id| self.slots.contains_key(&id));
        if is_known && self.slots.len() == keyspaces().count() && partitions == self.partitions {
            return;
        }
        // Changes to a partition are not tracked while it is unshared, and its data may have been
        // erased since it was scanned.
        let before: BTreeSet<PartitionId> = self.partitions.drain(..).collect();
        let after: BTreeSet<PartitionId> = partitions.iter().copied().collect();
        self.partitions = partitions;
        for partition in before.symmetric_difference(&after) {
            let index = self.index(*partition);
            self.slots.values_mut().for_each(|slots| slots.forget(index));
            self.searched = None;
        }
        self.slots.retain(|id, _| view.catalog.by_storage_id(*id).is_some());
        let is_known = |(id, partition): &TreeName| {
            view.catalog.by_storage_id(*id).is_some() && after.contains(partition)
        };
        self.outdated.retain(is_known);
        self.behind.retain(is_known);
        self.overwrites.ids_until_ms.retain(|id, _| self.slots.contains_key(id));
        self.overwrites.discard(|name| !is_known(&name));
        for id in keyspaces() {
            self.slots.entry(id).or_default();
        }
        self.unread_from = Some((KeyspaceId(0), PartitionId(0)));
        self.measure();
    }

    /// Whether trees are being maintained.
    pub(crate) fn are_kept(&self) -> bool {
        self.secret.is_some()
    }

    /// The partitions that are compared with other nodes.
    pub(crate) fn partitions(&self) -> &[PartitionId] {
        &self.partitions
    }

    fn index(&self, partition: PartitionId) -> usize {
        usize::from(partition.0) / self.shards
    }

    fn slot(&mut self, (keyspace, partition): TreeName) -> Option<&mut Slot> {
        let index = self.index(partition);
        self.slots.get_mut(&keyspace)?.get_mut(index)
    }

    /// The tree, if it is complete.
    pub(crate) fn tree(&self, (keyspace, partition): TreeName) -> Option<&Tree> {
        self.tree_in(self.slots.get(&keyspace)?, (keyspace, partition))
    }

    fn tree_in<'a>(&'a self, slots: &'a Slots, name: TreeName) -> Option<&'a Tree> {
        let index = self.index(name.1);
        match slots.get(index) {
            _ if self.behind.contains(&name) => None,
            Some(Slot::Complete(tree)) => Some(tree),
            Some(Slot::Unfinished(reading)) => reading.old.as_ref(),
            None => slots.is_empty(index).then_some(&self.empty),
        }
    }

    /// A partition's trees, by keyspace.
    pub(crate) fn of(&self, partition: PartitionId) -> impl Iterator<Item = Option<&Tree>> {
        self.slots.iter().map(move |(id, slots)| self.tree_in(slots, (*id, partition)))
    }

    /// The sum over all trees of a partition, if they are complete.
    pub(crate) fn sum(&self, partition: PartitionId) -> Option<u64> {
        self.secret.as_ref()?;
        self.of(partition).try_fold(0, |sum, tree| Some(sum ^ tree?.sum(Part::WHOLE)?))
    }

    /// The tree item for a key at the version in `record`.
    pub(crate) fn item(&self, key: &StoredKey, record: &Record) -> Option<Item> {
        let secret = self.secret.as_ref()?;
        Some(record.with_dots(|dots| secret.item(secret.key(key.as_bytes()), dots)))
    }

    /// Captures a key's contribution to its tree before it is overwritten.
    pub(crate) fn contribution(&self, key: &StoredKey, stored: Option<&Record>) -> Contribution {
        let Some(secret) = &self.secret else { return Contribution::default() };
        let index = self.index(key.partition());
        let is_followed = |slots: &&Slots| slots.get(index).is_some() || slots.is_empty(index);
        if self.slots.get(&key.keyspace()).filter(is_followed).is_none() {
            return Contribution::default();
        }
        let hash = secret.key(key.as_bytes());
        let item = |record: &Record| record.with_dots(|dots| secret.item(hash, dots));
        Contribution { key: Some(hash), item: stored.map(item) }
    }

    /// Updates the tree for an appended record, or for an erasure if there is none.
    pub(crate) fn appended(
        &mut self,
        key: &StoredKey,
        Contribution { key: hash, item: before }: Contribution,
        record: Option<&Record>,
        seq: LogSeq,
    ) {
        let (Some(secret), Some(hash)) = (&self.secret, hash) else {
            if let Some((searched, is_written)) = &mut self.searched {
                *is_written |= *searched == key.keyspace();
            }
            return;
        };
        let item = record.map(|record| record.with_dots(|dots| secret.item(hash, dots)));
        if let Some(record) = record {
            self.overwrites.note(key, record);
        }
        self.update((key.keyspace(), key.partition()), |slot| {
            if let Some(reading) = slot.replace(key, before, item) {
                reading.recent.insert(key.detached(), (seq, item));
            }
            before.is_none() && item.is_some()
        });
    }

    /// Returns the item of a record that may be about to be backfilled.
    pub(crate) fn expect(&mut self, key: &StoredKey, record: &Record) -> Option<Item> {
        self.overwrites.note(key, record);
        self.item(key, record)
    }

    /// Adds keys that were absent, and are durable. No page of a tree is being read meanwhile.
    pub(crate) fn backfilled<'a>(
        &mut self,
        name: TreeName,
        items: impl Iterator<Item = (&'a StoredKey, Item)>,
    ) {
        let items: Vec<_> = items.collect();
        let level = level_for(items.len() as u64).min(self.finest);
        self.update(name, |slot| {
            // Otherwise it would outgrow its buckets at once, and its data would be read again.
            if let Slot::Complete(tree) = slot
                && tree.is_empty()
                && tree.sum(Part::WHOLE) == Some(0)
                && tree.level() < level
            {
                *tree = Tree::new(level);
            }
            for (key, item) in items {
                if let Some(reading) = slot.replace(key, None, Some(item)) {
                    reading.recent.remove(key);
                }
            }
            true
        });
    }

    /// Changes a tree, if it is followed. `change` returns whether it has added keys.
    fn update(&mut self, name: TreeName, change: impl FnOnce(&mut Slot) -> bool) {
        let finest = self.finest;
        let Some(slot) = self.slot(name) else { return };
        let bytes_before = slot.newest().heap_bytes();
        if !change(slot) {
            return;
        }
        let tree = slot.newest();
        let needs_buckets = is_outgrown(tree) && tree.level() < finest;
        self.bytes += tree.heap_bytes() - bytes_before;
        if needs_buckets {
            self.outdated.insert(name);
        }
        if self.bytes > self.limit_bytes {
            self.save_memory();
        }
    }

    /// The next tree to build, within the partition `of` if one is given.
    pub(crate) fn next_unread(
        &mut self,
        now: Duration,
        of: Option<PartitionId>,
    ) -> Option<TreeName> {
        while let Some(entry) = self.unreadable.first_entry().filter(|entry| *entry.get() <= now) {
            self.unread_from =
                self.unread_from.map_or(Some(*entry.key()), |from| Some(from.min(*entry.key())));
            entry.remove();
        }
        let is_unread = |slots: &Slots, name: TreeName| {
            !slots.is_known(self.index(name.1))
                && !self.is_unreadable(name)
                && !self.deferred.contains(name)
        };
        if let Some(partition) = of {
            let mut slots = self.slots.iter();
            let found = slots.find(|(id, slots)| is_unread(slots, (**id, partition)));
            return found.map(|(keyspace, _)| (*keyspace, partition));
        }
        if let Some((from, first)) = self.unread_from {
            for (keyspace, slots) in self.slots.range(from..) {
                let mut partitions = self.partitions.iter();
                let found = partitions.find(|partition| {
                    (*keyspace > from || **partition >= first)
                        && is_unread(slots, (*keyspace, **partition))
                });
                if let Some(partition) = found {
                    self.unread_from = Some((*keyspace, *partition));
                    return self.unread_from;
                }
            }
            self.unread_from = None;
        }
        self.outdated().next()
    }

    /// The trees that should be built again.
    pub(crate) fn outdated(&self) -> impl Iterator<Item = TreeName> {
        let outdated = self.outdated.difference(&self.behind).copied();
        outdated.filter(|name| !self.deferred.contains(*name))
    }

    pub(crate) fn is_unreadable(&self, name: TreeName) -> bool {
        self.unreadable.contains_key(&name)
    }

    /// Starts a search for data in the keyspace if the tree's state is unknown, because many
    /// partitions may be empty. Earlier appends must be durable before the search runs.
    pub(crate) fn search(&mut self, name: TreeName) -> bool {
        let index = self.index(name.1);
        let is_unread = |slots: &Slots| !slots.is_known(index) && slots.get(index).is_none();
        let is_unread = self.slots.get(&name.0).is_some_and(is_unread);
        self.searched = is_unread.then_some((name.0, false));
        is_unread
    }

    /// Handles a search result: `first` is the first non-empty partition from this one on. Marks
    /// those before it as empty, and returns whether that completes this tree.
    pub(crate) fn found(&mut self, name: TreeName, first: Option<PartitionId>) -> bool {
        let Some((keyspace, false)) = self.searched.take() else { return false };
        let is_empty = |id: &PartitionId| *id >= name.1 && first.is_none_or(|first| *id < first);
        let indexes: Vec<usize> =
            self.partitions.iter().filter(|id| is_empty(id)).map(|id| self.index(*id)).collect();
        if let Some(slots) = self.slots.get_mut(&keyspace) {
            for index in indexes {
                if slots.get(index).is_none() {
                    slots.set_empty(index);
                }
            }
        }
        self.tree(name).is_some()
    }

    /// Starts or resumes building a tree. Returns true if no page has been read yet, in which case
    /// earlier appends must become durable first.
    pub(crate) fn begin(&mut self, name: TreeName) -> bool {
        self.outdated.remove(&name);
        if !self.is_reread(name) {
            self.overwrites.discard(|other| other == name);
        }
        let finest = self.finest;
        let index = self.index(name.1);
        let Some(slots) = self.slots.get_mut(&name.0) else { return false };
        if let Some(Slot::Unfinished(reading)) = slots.get(index) {
            return reading.after.is_none();
        }
        let tree = Tree::new(finest);
        let reading = Unfinished { tree, old: None, after: None, recent: BTreeMap::new() };
        slots.set(index, Slot::Unfinished(Box::new(reading)));
        // From now on, an outgrown tree is found like any other unbuilt tree.
        self.unread_from = self.unread_from.map_or(Some(name), |from| Some(from.min(name)));
        self.measure();
        true
    }

    /// Has a tree built again. One that is right stays in use until then.
    pub(crate) fn reread(&mut self, name: TreeName) {
        let old = self.tree(name).filter(|old| !old.is_empty() && !self.outdated.contains(&name));
        let Some(old) = old.cloned() else { return self.discard(name) };
        let tree = Tree::new(self.finest);
        let reading = Unfinished { tree, old: Some(old), after: None, recent: BTreeMap::new() };
        if let Some(slot) = self.slot(name) {
            *slot = Slot::Unfinished(Box::new(reading));
        }
    }

    /// Whether a tree is being built beside the one in use.
    pub(crate) fn is_reread(&self, (keyspace, partition): TreeName) -> bool {
        let slot = self.slots.get(&keyspace).and_then(|slots| slots.get(self.index(partition)));
        matches!(slot, Some(Slot::Unfinished(reading)) if reading.old.is_some())
    }

    /// Discards a tree whose data cannot be read, and retries at `again`.
    pub(crate) fn give_up(&mut self, name: TreeName, again: Duration) {
        self.discard(name);
        self.unreadable.insert(name, again);
    }

    pub(crate) fn discard(&mut self, name: TreeName) {
        self.behind.remove(&name);
        self.overwrites.discard(|other| other == name);
        let index = self.index(name.1);
        if let Some(slots) = self.slots.get_mut(&name.0) {
            slots.forget(index);
        }
    }

    /// The last key that was read for a tree.
    pub(crate) fn read_after(&mut self, name: TreeName) -> Option<StoredKey> {
        match self.slot(name) {
            Some(Slot::Unfinished(reading)) => reading.after.clone(),
            _ => None,
        }
    }

    /// Adds the next page to a tree. Appends up to `durable` were durable when it was read.
    pub(crate) fn read(&mut self, name: TreeName, page: &ScanPage, durable: LogSeq) {
        page.rows.iter().for_each(|(key, record)| self.overwrites.note(key, record));
        let rows: Vec<_> = page
            .rows
            .iter()
            .filter_map(|(key, record)| Some((key, self.item(key, record)?)))
            .collect();
        let Some(Slot::Unfinished(reading)) = self.slot(name) else { return };
        let last = page.resume_after.as_ref();
        for (key, item) in rows {
            if let Some(item) = reading.recent.remove(key).map_or(Some(item), |(_, newer)| newer) {
                reading.tree.insert(item);
            }
        }
        // Add new keys within the page's range, and keep appends that the next page may not show
        // yet.
        let is_within = |key: &StoredKey| last.is_none_or(|last| key <= last);
        for (key, (_, item)) in &reading.recent {
            if let Some(item) = item.filter(|_| is_within(key)) {
                reading.tree.insert(item);
            }
        }
        reading.recent.retain(|key, (seq, _)| !is_within(key) && *seq > durable);
        if let Some(last) = last {
            reading.after = Some(last.clone());
            return;
        }
        let mut tree = core::mem::take(&mut reading.tree);
        tree.coarsen(level_for(tree.len()));
        if reading.old.take().is_some() {
            // The new tree has never contained the records that those loads will take out.
            self.overwrites.discard(|other| other == name);
            self.measure();
        }
        let index = self.index(name.1);
        let Some(slots) = self.slots.get_mut(&name.0) else { return };
        if tree.is_empty() {
            return slots.set_empty(index);
        }
        self.bytes += tree.heap_bytes();
        slots.set(index, Slot::Complete(tree));
        if self.bytes > self.limit_bytes {
            self.save_memory();
        }
    }

    /// The number of complete trees, and their size in bytes.
    pub(crate) fn count(&self) -> (u64, u64) {
        let overhead: usize = self.slots.values().map(Slots::overhead_bytes).sum();
        (self.slots.values().map(Slots::count).sum(), (self.bytes + overhead) as u64)
    }

    fn complete(&mut self) -> impl Iterator<Item = &mut Tree> {
        self.slots.values_mut().flat_map(Slots::complete)
    }

    fn measure(&mut self) {
        self.bytes = self.complete().map(|tree| tree.heap_bytes()).sum();
    }

    /// Coarsens the finest trees until all fit in memory. Coarser trees find the same differences,
    /// with more traffic for each.
    fn save_memory(&mut self) {
        while self.bytes > self.limit_bytes && self.finest > 0 {
            self.finest -= 1;
            let finest = self.finest;
            self.complete().for_each(|tree| tree.coarsen(finest));
            self.measure();
        }
    }
}

/// The level for a tree with this many keys.
fn level_for(keys: u64) -> u8 {
    (0..MAX_LEVEL).find(|level| keys <= BUCKET_KEYS << (2 * level)).unwrap_or(MAX_LEVEL)
}

fn is_outgrown(tree: &Tree) -> bool {
    tree.len() > (16 * BUCKET_KEYS) << (2 * tree.level())
}
