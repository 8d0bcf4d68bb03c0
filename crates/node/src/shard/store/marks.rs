//! What a replica knows about each partition. Its marks are loaded before the first change to
//! any of its keys, and stored in the same log as the data, so they become durable in order.

pub(crate) mod format;

use std::collections::BTreeMap;

use kvorum_checkpoint::{self as checkpoint, Marks};
use kvorum_cluster::Mode;
use kvorum_record::{HINTS_KEYSPACE, NodeId, Record, RowVersion, StoredKey};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::index::{Garbage, Index};
use super::log::AfterDurable;
use super::registers::group;
use super::rules::Rules;
use super::write::Before;
use super::{Store, StoreEvent};
use crate::RepairMutant;
use crate::shard::context::Context;
use crate::shard::context::clock::Minted;
use format::{StoredMarks, marks_key, marks_record, parse_marks};

/// The indexes of a shard get one part in this many of the memory for Merkle trees, on top of it.
const INDEX_DIVISOR: usize = 4;
const MIN_INDEX_BYTES: usize = 2 << 10;

#[derive(Debug, Default)]
pub(crate) struct Partitions {
    /// Indexed by partition; `None` until the marks are loaded.
    states: Vec<Option<Box<State>>>,
    /// Whether marks are being loaded in the background.
    is_loading: bool,
    /// The size limit of each partition's index.
    index_bytes: usize,
    /// The indexes from a clean stop, until the marks are loaded.
    pub(super) restored: BTreeMap<PartitionId, (RowVersion, Index)>,
}

#[derive(Debug)]
pub(crate) struct State {
    pub(super) replica: checkpoint::Replica<NodeId>,
    pub(super) register: kvorum_register::Replica,
    /// The replica set version that the checkpoints in progress belong to.
    row: RowVersion,
    /// Whether this node is a complete replica.
    is_complete: bool,
    /// Whether this incomplete replica has taken its marks from the complete ones.
    is_resynced: bool,
    /// Whether the stored marks say that the partition may hold garbage; `None` without marks.
    stored_flag: Option<bool>,
    index: Index,
    /// Whether the index is incomplete because a scan is refilling it.
    is_scanning: bool,
}

impl Partitions {
    pub(crate) fn get(&self, partition: PartitionId) -> Option<&State> {
        self.states.get(usize::from(partition.0))?.as_deref()
    }

    pub(super) fn get_mut(&mut self, partition: PartitionId) -> Option<&mut State> {
        self.states.get_mut(usize::from(partition.0))?.as_deref_mut()
    }

    pub(super) fn index_to_save(&self, partition: PartitionId) -> Option<&Index> {
        let loaded = self.get(partition).map(State::index);
        let index = loaded.or_else(|| self.restored.get(&partition).map(|(_, index)| index));
        index.filter(|index| !index.is_unknown())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (PartitionId, &State)> {
        let states = (0..=u16::MAX).map(PartitionId).zip(&self.states);
        states.filter_map(|(partition, state)| Some((partition, state.as_deref()?)))
    }
}

impl State {
    pub(crate) fn checkpoint(&self) -> &checkpoint::Replica<NodeId> {
        &self.replica
    }

    pub(crate) fn index(&self) -> &Index {
        &self.index
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Whether garbage below the floor may still be stored.
    pub(crate) fn is_purging(&self) -> bool {
        let is_due =
            self.index.needed_floor_ms().is_some_and(|at| at <= self.replica.marks().floor);
        self.is_complete && (is_due || self.is_scanning)
    }

    fn may_have_garbage(&self) -> bool {
        self.is_scanning || self.index.earliest_ms().is_some()
    }
}

impl Store {
    /// Applies a new view. A replica set change ends the partition's checkpoints.
    pub(crate) fn adopt_view(&mut self, cx: &mut Context) {
        // A recovery of the cluster state could bring back their version, but not their data.
        for partition in self.cursors.adopt(cx) {
            self.save_cursors(cx, partition);
        }
        let view = cx.view();
        self.partitions.restored.retain(|partition, (row, _)| view.row_version(*partition) == *row);
        let index_bytes = cx.limits().tree_bytes / INDEX_DIVISOR / cx.held().count().max(1);
        self.partitions.index_bytes = index_bytes.max(MIN_INDEX_BYTES);
        for (partition, state) in (0..=u16::MAX).map(PartitionId).zip(&mut self.partitions.states) {
            let Some(state) = state else { continue };
            let row = view.row_version(partition);
            if core::mem::replace(&mut state.row, row) != row {
                state.replica.reset();
                state.is_resynced = false;
            }
            let is_complete = cx.is_complete(partition, cx.view().me);
            if core::mem::replace(&mut state.is_complete, is_complete) != is_complete {
                state.index = Index::unknown();
            }
            state.index.retain(|keyspace| view.catalog.by_storage_id(keyspace).is_some());
        }
    }

    /// Whether a partition's marks have to be loaded before its keys can change.
    pub(crate) fn needs_marks(&self, cx: &Context, partition: PartitionId) -> bool {
        self.keeps_marks(cx) && self.partitions.get(partition).is_none()
    }

    /// Whether partitions have marks: for garbage collection, or for strong keyspaces.
    pub(crate) fn keeps_marks(&self, cx: &Context) -> bool {
        cx.view().gc().is_some() || cx.view().catalog.has_strong()
    }

    /// Takes the result of loading a partition's marks, unless another load was faster.
    pub(crate) fn on_marks_loaded(
        &mut self,
        cx: &mut Context,
        partition: PartitionId,
        record: Option<&Record>,
    ) {
        if self.partitions.get(partition).is_some() {
            return;
        }
        let stored = record.and_then(parse_marks);
        let StoredMarks { marks, strong, resynced_at, .. } = stored.unwrap_or_default();
        let stored_flag = stored.map(|stored| stored.may_have_garbage);
        self.raise(cx, StoreEvent::MarksLoaded(partition));
        let mut register = kvorum_register::Replica::new(group(cx.view(), partition), strong);
        let row = cx.view().row_version(partition);
        // Without the floors, deleted values could enter a range that has been mirrored.
        let is_resynced =
            resynced_at == Some(row) && !cx.omits_repair(RepairMutant::ResumeWithoutFloor);
        if is_resynced {
            register.resync(strong, &mut Vec::new());
        }
        let is_complete = cx.is_complete(partition, cx.view().me);
        let index = match self.partitions.restored.remove(&partition) {
            Some((_, index)) if is_complete => index,
            _ if is_complete && stored_flag == Some(false) => Index::default(),
            _ => Index::unknown(),
        };
        #[cfg(feature = "mutants")]
        let register = register.mutated(cx.mutants().strong);
        let state = State {
            replica: checkpoint::Replica::new(marks),
            register,
            row,
            is_complete,
            is_resynced,
            stored_flag,
            index,
            is_scanning: false,
        };
        let at = usize::from(partition.0);
        let states = &mut self.partitions.states;
        states.resize_with(states.len().max(at + 1), || None);
        states[at] = Some(Box::new(state));
    }

    /// Loads the marks of all partitions that this shard replicates, one after the other.
    pub(crate) fn load_all_marks(&mut self, cx: &mut Context) {
        let is_missing =
            |id: &PartitionId| self.needs_marks(cx, *id) && !self.partitions.is_loading;
        let left: Vec<PartitionId> = cx.held().filter(is_missing).collect();
        if !left.is_empty() {
            self.partitions.is_loading = true;
            self.raise(cx, StoreEvent::LoadMarks(left));
        }
    }

    pub(crate) fn on_all_marks_loaded(&mut self) {
        self.partitions.is_loading = false;
    }

    /// A loaded partition's garbage index, and the limit on its size.
    pub(crate) fn index_mut(&mut self, partition: PartitionId) -> Option<(&mut Index, usize)> {
        let limit_bytes = self.partitions.index_bytes;
        Some((&mut self.partitions.get_mut(partition)?.index, limit_bytes))
    }

    pub(crate) fn set_scanning(&mut self, partition: PartitionId, is_scanning: bool) {
        if let Some(state) = self.partitions.get_mut(partition) {
            state.is_scanning = is_scanning;
        }
    }

    /// Issues the timestamp of a new version, which is never in a closed period.
    ///
    /// # Errors
    /// The reason why no timestamp can be issued now.
    pub(crate) fn mint(
        &mut self,
        cx: &mut Context,
        partition: PartitionId,
        above: Timestamp,
        mode: Mode,
    ) -> Result<Minted, String> {
        let closed = match self.closed_ms(cx, partition) {
            0 => Timestamp::MIN,
            closed_ms => Timestamp::from_parts(closed_ms, u16::MAX),
        };
        let now = cx.now();
        let judged = cx.view().fitness().wall_at_zero_ms;
        cx.clock().mint(now, judged, (above, closed), mode)
    }

    /// The rules for changes to a key.
    pub(crate) fn rules_for(&self, cx: &Context, key: &StoredKey) -> Rules {
        match key.keyspace() {
            HINTS_KEYSPACE => Rules::default(),
            _ => self.rules(cx, key.partition()),
        }
    }

    /// The rules for changes to the keys of a partition.
    pub(crate) fn rules(&self, cx: &Context, partition: PartitionId) -> Rules {
        let Some(state) = self.partitions.get(partition) else { return Rules::default() };
        let strong_floor = state.register.floor();
        let rules = Rules { is_incomplete: !state.is_complete, strong_floor, ..Rules::default() };
        let Some(times) = cx.view().gc() else { return rules };
        // The stored floor of an incomplete replica says nothing about its data.
        let is_valid = state.is_complete || state.is_resynced;
        let marks = if is_valid { state.replica.marks() } else { Marks::default() };
        Rules { marks, grace: times.grace, ..rules }
    }

    /// Takes over the merged marks of all other complete replicas, before streaming a partition.
    pub(crate) fn take_marks(
        &mut self,
        cx: &mut Context,
        partition: PartitionId,
        sources: Option<StoredMarks>,
    ) {
        let strong = sources.unwrap_or_default().strong;
        self.with_register(cx, partition, |register, out| register.resync(strong, out));
        let sources = sources.map(|sources| sources.marks);
        // A lost replica's last writes may have timestamps up to the permitted drift.
        let now_ms = cx.unix_ms().saturating_add(kvorum_cluster::MAX_DRIFT.as_millis() as u64);
        let Some(state) = self.partitions.get_mut(partition) else { return };
        let mut effects = Vec::new();
        if state.is_complete {
            state.replica.adopt(sources.unwrap_or_default(), &mut effects);
        } else {
            state.replica.resync(sources, now_ms, &mut effects);
            state.is_resynced = true;
        }
        self.execute_checkpoint(cx, partition, effects);
    }

    /// The time up to which a partition may be closed on some replica, as far as this node knows.
    pub(crate) fn closed_ms(&self, cx: &Context, partition: PartitionId) -> u64 {
        let fence_ms = cx.view().gc().map_or(0, |times| times.fence_ms);
        self.partitions.get(partition).map_or(0, |state| state.replica.marks().closed).max(fence_ms)
    }

    /// Whether a write is too old for this node to accept as a fallback or an incomplete replica.
    /// `minted` is the time of its new version, which for an import need not be the newest.
    pub(crate) fn is_fenced(
        &self,
        cx: &Context,
        record: &Record,
        minted: Option<Timestamp>,
    ) -> bool {
        let time = minted.map_or(record.time(), |minted| minted.min(record.time()));
        cx.view().gc().is_some_and(|times| time.millis() <= times.fence_ms)
    }

    /// Whether this replica has closed a time. Until its marks are loaded, the fence stands in.
    pub(crate) fn is_closed(&self, cx: &Context, partition: PartitionId, time: Timestamp) -> bool {
        let closed_ms = self.partitions.get(partition).map(|state| state.replica.marks().closed);
        time.millis() <= closed_ms.unwrap_or_else(|| self.closed_ms(cx, partition))
    }

    /// Whether a record has a value that is old enough for its tombstone to be purged.
    ///
    /// If one replica returns such a value and another does not, a checkpoint may have come between
    /// their responses. The first then has the tombstone by now, so a second read is conclusive.
    pub(crate) fn has_old_value(&self, cx: &Context, record: &Record) -> bool {
        let Some(times) = cx.view().gc() else { return false };
        let mut values = record.versions().filter(|version| version.value.is_some());
        values.any(|version| version.dot.time.millis() <= times.fence_ms)
    }

    /// The part of a record that this replica may show to readers. A pending replica may have
    /// leftovers whose tombstones are purged, and the other replicas supply all old versions.
    pub(crate) fn readable(&self, cx: &Context, key: &StoredKey, record: Record) -> Option<Record> {
        let state = self.partitions.get(key.partition());
        let is_complete = state.map_or_else(
            || cx.view().gc().is_none() || cx.is_complete(key.partition(), cx.view().me),
            |state| state.is_complete,
        );
        if is_complete || key.keyspace() == HINTS_KEYSPACE || record.is_strong() {
            return Some(record);
        }
        let resynced = state.filter(|state| state.is_resynced);
        let old_ms = resynced.map_or_else(
            || self.closed_ms(cx, key.partition()),
            |state| state.replica.marks().floor,
        );
        record.without(|version| version.dot.time.millis() <= old_ms)
    }

    /// The garbage in a record, if garbage collection is on.
    pub(crate) fn garbage_in(&self, cx: &Context, record: Option<&Record>) -> Option<Garbage> {
        Garbage::of(record?, cx.view().gc()?.grace)
    }

    /// Updates the index for a record that is about to be appended or erased.
    pub(crate) fn track_garbage(
        &mut self,
        cx: &mut Context,
        key: &StoredKey,
        before: Option<Garbage>,
        record: Option<&Record>,
    ) {
        let after = self.garbage_in(cx, record);
        let limit_bytes = self.partitions.index_bytes;
        let state =
            self.partitions.get_mut(key.partition()).filter(|_| key.keyspace() != HINTS_KEYSPACE);
        let Some(state) = state else { return };
        if let Some(garbage) = before {
            state.index.remove(key, garbage);
        }
        if let Some(garbage) = after {
            state.index.add(key, garbage, limit_bytes);
        }
        // The flag precedes the garbage in the log. A partition without data needs no marks.
        if state.stored_flag.is_none_or(|flag| !flag && after.is_some()) {
            let may_have_garbage = state.may_have_garbage();
            self.save_marks(cx, key.partition(), may_have_garbage);
        }
    }

    /// Notes that a partition holds no garbage, if that is so, which saves a scan after a restart.
    /// No purge step may be running.
    pub(crate) fn note_if_clean(
        &mut self,
        cx: &mut Context,
        partition: PartitionId,
        has_data: bool,
    ) {
        let Some(state) = self.partitions.get_mut(partition) else { return };
        let is_clean = !state.may_have_garbage() && !self.trees.is_behind(partition);
        if is_clean {
            state.index = Index::default();
        }
        if is_clean || cx.omits_repair(RepairMutant::GarbageBoundRaised) {
            state.index.clean_up_to = self.changes.sequence();
        }
        if is_clean && state.stored_flag.unwrap_or(has_data) {
            self.save_marks(cx, partition, false);
        }
    }

    /// Stores a partition's marks after a change.
    pub(crate) fn save_changed_marks(&mut self, cx: &mut Context, partition: PartitionId) {
        let flag = self.partitions.get(partition).and_then(|state| state.stored_flag);
        self.save_marks(cx, partition, flag.unwrap_or(true));
    }

    fn save_marks(&mut self, cx: &mut Context, partition: PartitionId, may_have_garbage: bool) {
        let strong = self.register(partition).map_or_default(kvorum_register::Replica::marks);
        let Some(state) = self.partitions.get_mut(partition) else { return };
        state.stored_flag = Some(may_have_garbage);
        let resynced_at =
            (state.is_resynced && !state.is_complete && cx.uses_cursors()).then_some(state.row);
        let stored =
            StoredMarks { marks: state.replica.marks(), may_have_garbage, resynced_at, strong };
        let record = marks_record(stored, self.log.appended());
        self.append(cx, &marks_key(partition), Before::default(), &record, AfterDurable::Nothing);
    }
}
