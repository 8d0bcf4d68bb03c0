//! The garbage collection state of each partition. Its marks are loaded before the first change to
//! any of its keys, and stored in the same log as the data, so they become durable in order.

use core::time::Duration;

use kvorum_checkpoint::{self as checkpoint, Marks};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::checkpoints::Schedule;
use super::format::{StoredMarks, marks_key, marks_record, parse_marks};
use super::index::{Garbage, Index};
use super::purge::Scan;
use super::rules::Rules;
use crate::shard::common::Next;
use crate::shard::in_flight::{InFlight, Pending};
use crate::shard::store::Before;
use crate::shard::store::log::AfterDurable;
use crate::shard::{Common, Effect, StoreError};
use crate::{GcMutant, GcReport, HINTS_KEYSPACE, NodeId, Op, Record, RowVersion, StoredKey, View};

/// The indexes of a shard get one part in this many of the memory for Merkle trees, on top of it.
const INDEX_DIVISOR: usize = 4;
const MIN_INDEX_BYTES: usize = 2 << 10;

#[derive(Debug, Default)]
pub(in crate::shard) struct Partitions {
    /// Indexed by partition; `None` until the marks are loaded.
    states: Vec<Option<Box<State>>>,
    /// Whether marks are being loaded in the background.
    is_loading: bool,
    /// The size limit of each partition's index.
    pub(super) index_bytes: usize,
    /// The scan that continues in the next purge step.
    pub(super) scan: Option<Scan>,
    /// The counters since startup.
    pub(super) totals: GcReport,
    pub(super) mutant: Option<GcMutant>,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) replica: checkpoint::Replica<NodeId>,
    /// The replica set version that the checkpoints in progress belong to.
    row: RowVersion,
    /// Whether this node is a complete replica.
    pub(super) is_complete: bool,
    /// Whether this incomplete replica has taken its marks from the complete ones.
    is_resynced: bool,
    /// Whether the stored marks say that the partition may hold garbage; `None` without marks.
    stored_flag: Option<bool>,
    pub(super) index: Index,
    /// Whether the index is incomplete because a scan is refilling it.
    pub(super) is_scanning: bool,
    pub(super) schedule: Schedule,
}

impl Partitions {
    pub(super) fn get(&self, partition: PartitionId) -> Option<&State> {
        self.states.get(usize::from(partition.0))?.as_deref()
    }

    pub(super) fn get_mut(&mut self, partition: PartitionId) -> Option<&mut State> {
        self.states.get_mut(usize::from(partition.0))?.as_deref_mut()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (PartitionId, &State)> {
        let states = (0..=u16::MAX).map(PartitionId).zip(&self.states);
        states.filter_map(|(partition, state)| Some((partition, state.as_deref()?)))
    }

    /// Whether a simulation has switched off this rule.
    pub(in crate::shard) fn omits(&self, rule: GcMutant) -> bool {
        self.mutant == Some(rule)
    }

    /// Counts a purged record, or the part of one.
    pub(in crate::shard) fn count_purged(&mut self, bytes: usize) {
        self.totals.purged += 1;
        self.totals.purged_bytes += bytes as u64;
    }
}

impl State {
    fn may_have_garbage(&self) -> bool {
        self.is_scanning || self.index.earliest_ms().is_some()
    }
}

fn is_complete(view: &View, partition: PartitionId) -> bool {
    view.replicas(partition).any(|it| it.id == view.me && it.is_complete())
}

impl Common {
    /// Applies a new view. A replica set change ends the partition's checkpoints.
    pub(in crate::shard) fn adopt_gc_view(&mut self) {
        let view = &self.view;
        let partitions = view.layout.iter().flat_map(|layout| layout.partitions().iter());
        let held = partitions.filter(|it| self.owns(*it) && view.holds(*it)).count();
        let index_bytes = self.limits.tree_bytes / INDEX_DIVISOR / held.max(1);
        self.gc.index_bytes = index_bytes.max(MIN_INDEX_BYTES);
        for (partition, state) in (0..=u16::MAX).map(PartitionId).zip(&mut self.gc.states) {
            let Some(state) = state else { continue };
            let row = view.row_version(partition);
            if core::mem::replace(&mut state.row, row) != row {
                state.replica.reset();
                state.is_resynced = false;
            }
            let is_complete = is_complete(view, partition);
            if core::mem::replace(&mut state.is_complete, is_complete) != is_complete {
                state.index = Index::unknown();
            }
            state.index.retain(|keyspace| view.catalog.by_storage_id(keyspace).is_some());
        }
    }

    /// Whether a partition's marks have to be loaded before its keys can change.
    pub(in crate::shard) fn needs_marks(&self, partition: PartitionId) -> bool {
        self.keeps_marks() && self.gc.get(partition).is_none()
    }

    /// Whether partitions have marks: for garbage collection, or for strong keyspaces.
    pub(in crate::shard) fn keeps_marks(&self) -> bool {
        self.view.gc().is_some() || self.view.catalog.has_strong()
    }

    /// Takes the result of loading a partition's marks, unless another load was faster.
    pub(in crate::shard) fn on_marks_loaded(
        &mut self,
        partition: PartitionId,
        record: Option<&Record>,
    ) {
        if self.gc.get(partition).is_some() {
            return;
        }
        let stored = record.and_then(parse_marks);
        let StoredMarks { marks, strong, .. } = stored.unwrap_or_default();
        let stored_flag = stored.map(|stored| stored.may_have_garbage);
        self.open_register(partition, strong);
        let is_complete = is_complete(&self.view, partition);
        let is_clean = is_complete && stored_flag == Some(false);
        let state = State {
            replica: checkpoint::Replica::new(marks),
            row: self.view.row_version(partition),
            is_complete,
            is_resynced: false,
            stored_flag,
            index: if is_clean { Index::default() } else { Index::unknown() },
            is_scanning: false,
            schedule: Schedule::default(),
        };
        let at = usize::from(partition.0);
        let states = &mut self.gc.states;
        states.resize_with(states.len().max(at + 1), || None);
        states[at] = Some(Box::new(state));
    }

    /// Loads the marks of all partitions that this shard replicates, one after the other.
    pub(in crate::shard) fn load_all_marks(&mut self) {
        let partitions = self.view.layout.iter().flat_map(|layout| layout.partitions().iter());
        let is_missing = |it: &PartitionId| {
            self.owns(*it) && self.needs_marks(*it) && self.holds(*it) && !self.gc.is_loading
        };
        let left: Vec<PartitionId> = partitions.filter(is_missing).collect();
        if !left.is_empty() {
            self.gc.is_loading = true;
            self.spawn(Pending::MarksLoad(MarksLoad { op: Op::UNNAMED, left }));
        }
    }

    /// The rules for changes to a key.
    pub(in crate::shard) fn rules_for(&self, key: &StoredKey) -> Rules {
        match key.keyspace() {
            HINTS_KEYSPACE => Rules::default(),
            _ => self.rules(key.partition()),
        }
    }

    /// The rules for changes to the keys of a partition.
    pub(in crate::shard) fn rules(&self, partition: PartitionId) -> Rules {
        let Some(state) = self.gc.get(partition) else { return Rules::default() };
        let strong_floor =
            self.register(partition).map(kvorum_register::Replica::floor).unwrap_or_default();
        let rules = Rules { is_incomplete: !state.is_complete, strong_floor, ..Rules::default() };
        let Some(times) = self.view.gc() else { return rules };
        // The stored floor of an incomplete replica says nothing about its data.
        let is_valid = state.is_complete || state.is_resynced;
        let marks = if is_valid { state.replica.marks() } else { Marks::default() };
        Rules { marks, grace: times.grace, ..rules }
    }

    /// Takes over the merged marks of all other complete replicas, before streaming a partition.
    pub(in crate::shard) fn take_marks(
        &mut self,
        partition: PartitionId,
        sources: Option<StoredMarks>,
    ) {
        let strong = sources.unwrap_or_default().strong;
        self.with_register(partition, |register, out| register.resync(strong, out));
        let sources = sources.map(|it| it.marks);
        // A lost replica's last writes may have timestamps up to the permitted drift.
        let now_ms = self.unix_ms().saturating_add(crate::MAX_DRIFT.as_millis() as u64);
        let Some(state) = self.gc.get_mut(partition) else { return };
        let mut effects = Vec::new();
        if state.is_complete {
            state.replica.adopt(sources.unwrap_or_default(), &mut effects);
        } else {
            state.replica.resync(sources, now_ms, &mut effects);
            state.is_resynced = true;
        }
        self.execute_checkpoint(partition, effects);
    }

    /// The time up to which a partition may be closed on some replica, as far as this node knows.
    pub(in crate::shard) fn closed_ms(&self, partition: PartitionId) -> u64 {
        let fence_ms = self.view.gc().map_or(0, |times| times.fence_ms);
        self.gc.get(partition).map_or(0, |state| state.replica.marks().closed).max(fence_ms)
    }

    /// Whether a write is too old for this node to accept as a fallback or an incomplete replica.
    /// `minted` is the time of its new version, which for an import need not be the newest.
    pub(in crate::shard) fn is_fenced(&self, record: &Record, minted: Option<Timestamp>) -> bool {
        let time = minted.map_or(record.time(), |minted| minted.min(record.time()));
        self.view.gc().is_some_and(|times| time.millis() <= times.fence_ms)
    }

    /// Whether this replica has closed a time. Until its marks are loaded, the fence stands in.
    pub(in crate::shard) fn is_closed(&self, partition: PartitionId, time: Timestamp) -> bool {
        let closed_ms = self.gc.get(partition).map(|state| state.replica.marks().closed);
        time.millis() <= closed_ms.unwrap_or_else(|| self.closed_ms(partition))
    }

    /// Whether a record has a value that is old enough for its tombstone to be purged.
    ///
    /// If one replica returns such a value and another does not, a checkpoint may have come between
    /// their responses. The first then has the tombstone by now, so a second read is conclusive.
    pub(in crate::shard) fn has_old_value(&self, record: &Record) -> bool {
        let Some(times) = self.view.gc() else { return false };
        record.versions().any(|it| it.value.is_some() && it.dot.time.millis() <= times.fence_ms)
    }

    /// The part of a record that this replica may show to readers. A pending replica may have
    /// leftovers whose tombstones are purged, and the other replicas supply all old versions.
    pub(in crate::shard) fn readable(&self, key: &StoredKey, record: Record) -> Option<Record> {
        let state = self.gc.get(key.partition());
        let is_complete = state.map_or_else(
            || self.view.gc().is_none() || is_complete(&self.view, key.partition()),
            |state| state.is_complete,
        );
        if is_complete || key.keyspace() == HINTS_KEYSPACE || record.is_strong() {
            return Some(record);
        }
        let resynced = state.filter(|state| state.is_resynced);
        let old_ms = resynced
            .map_or_else(|| self.closed_ms(key.partition()), |state| state.replica.marks().floor);
        record.without(|version| version.dot.time.millis() <= old_ms)
    }

    /// The garbage in a record, if garbage collection is on.
    pub(in crate::shard) fn garbage_in(&self, record: Option<&Record>) -> Option<Garbage> {
        Garbage::of(record?, self.view.gc()?.grace)
    }

    /// Updates the index for a record that is about to be appended or erased.
    pub(in crate::shard) fn track_garbage(
        &mut self,
        key: &StoredKey,
        before: Option<Garbage>,
        record: Option<&Record>,
    ) {
        let (after, limit_bytes) = (self.garbage_in(record), self.gc.index_bytes);
        let state = self.gc.get_mut(key.partition()).filter(|_| key.keyspace() != HINTS_KEYSPACE);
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
            self.save_marks(key.partition(), may_have_garbage);
        }
    }

    /// Notes that a partition holds no garbage, if that is so, which saves a scan after a restart.
    /// No purge step may be running.
    pub(super) fn note_if_clean(&mut self, partition: PartitionId, has_data: bool) {
        let Some(state) = self.gc.get_mut(partition) else { return };
        if !state.may_have_garbage() && state.stored_flag.unwrap_or(has_data) {
            state.index = Index::default();
            self.save_marks(partition, false);
        }
    }

    /// Stores a partition's marks after a change.
    pub(in crate::shard) fn save_changed_marks(&mut self, partition: PartitionId) {
        let flag = self.gc.get(partition).and_then(|state| state.stored_flag);
        self.save_marks(partition, flag.unwrap_or(true));
    }

    fn save_marks(&mut self, partition: PartitionId, may_have_garbage: bool) {
        let strong =
            self.register(partition).map(kvorum_register::Replica::marks).unwrap_or_default();
        let Some(state) = self.gc.get_mut(partition) else { return };
        state.stored_flag = Some(may_have_garbage);
        let stored = StoredMarks { marks: state.replica.marks(), may_have_garbage, strong };
        let record = marks_record(stored, self.log.appended());
        self.append(&marks_key(partition), Before::default(), &record, AfterDurable::Nothing);
    }
}

/// Loads the marks of several partitions.
#[derive(Debug)]
pub(in crate::shard) struct MarksLoad {
    op: Op,
    left: Vec<PartitionId>,
}

impl InFlight for MarksLoad {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        match self.left.last() {
            Some(partition) => {
                common.emit(Effect::Load { op, key: marks_key(*partition), until: Duration::MAX });
            }
            None => {
                common.gc.is_loading = false;
                common.end();
            }
        }
    }

    /// A partition whose marks cannot be read is tried again at the next tick.
    fn on_loaded(&mut self, common: &mut Common, found: Result<Option<Record>, StoreError>) {
        if let (Some(partition), Ok(record)) = (self.left.pop(), found) {
            common.on_marks_loaded(partition, record.as_ref());
            common.then(Next::WakeCollector);
        }
        self.on_start(common, self.op);
    }
}
