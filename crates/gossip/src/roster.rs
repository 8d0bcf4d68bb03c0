//! The member list, sorted by id, with its checksum and derived data: the live members, and the
//! members that the rings assign to this node.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::codec::Codec;
use crate::member::{Incarnation, State};
use crate::message::{Delta, Digest};
use crate::random::{hash, mix};
use crate::record::Record;

/// Maximum number of members. Further members are ignored, which bounds memory use.
pub const MAX_MEMBERS: usize = 65_536;
/// With at most this many other members per ring, a node watches all of them.
const ALL_PER_RING: usize = 2;
/// Maximum number of members that are not live to watch per ring, between this node and its live
/// predecessor.
const MAX_LOST: usize = 16;

/// This node's state for one member. It is kept small, because unlike the record it is not shared.
#[derive(Clone, Debug)]
pub(crate) struct Slot<I, A> {
    pub(crate) record: Arc<Record<I, A>>,
    pub(crate) heartbeat: u64,
    /// Hash of the id.
    hash: u64,
    /// When this node last saw the heartbeat increase, in microseconds.
    pub(crate) last_rise: u64,
    /// When the state last changed.
    pub(crate) since: u64,
    /// The heartbeat at which the member was marked down. It must exceed this by more than `SLACK`
    /// to be up again.
    pub(crate) down_at_heartbeat: u64,
    pub(crate) is_down: bool,
    pub(crate) state: State,
    /// This node's own timeout for the member has expired.
    pub(crate) stalled: bool,
}

impl<I, A> Slot<I, A> {
    /// Whether this member is excluded as a witness.
    fn is_absent(&self) -> bool {
        self.record.left || self.stalled || self.is_down
    }

    /// Whether the member is neither down nor left.
    pub(crate) fn is_counted(&self) -> bool {
        !matches!(self.state, State::Down | State::Left)
    }

    /// The member's contribution to the list checksum.
    fn term(&self) -> u64 {
        let Record { incarnation: Incarnation(incarnation), version, .. } = *self.record;
        mix(mix(self.hash ^ incarnation).wrapping_add(version))
    }
}

/// All members, including this node.
#[derive(Clone, Debug)]
pub(crate) struct Roster<I, A> {
    /// Sorted. Stored apart from the slots, so that a binary search touches only ids.
    ids: Vec<I>,
    slots: Vec<Slot<I, A>>,
    sum: u64,
    counted: u32,
    absent: usize,
    lists: Lists,
    lists_stale: bool,
    rings_stale: bool,
}

/// Roster indices, grouped by member state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lists {
    /// Up or suspect, excluding this node.
    pub(crate) live: Vec<u32>,
    /// Unreachable or down.
    pub(crate) lost: Vec<u32>,
}

impl<I: Ord + Clone + Codec, A> Roster<I, A> {
    pub(crate) fn new() -> Self {
        let (ids, slots, lists) = (Vec::new(), Vec::new(), Lists::default());
        Self {
            ids,
            slots,
            sum: 0,
            counted: 0,
            absent: 0,
            lists,
            lists_stale: true,
            rings_stale: true,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn sum(&self) -> u64 {
        self.sum
    }

    /// Number of members that are neither down nor left.
    pub(crate) fn counted(&self) -> u32 {
        self.counted
    }

    /// Number of members that have not left, are not down, and are not suspected by this node.
    pub(crate) fn present(&self) -> usize {
        self.len() - self.absent
    }

    pub(crate) fn index_of(&self, id: &I) -> Option<usize> {
        self.ids.binary_search(id).ok()
    }

    /// Returns the index of the first id greater than `id`.
    pub(crate) fn index_after(&self, id: &I) -> usize {
        self.ids.partition_point(|it| it <= id)
    }

    pub(crate) fn id(&self, index: usize) -> &I {
        &self.ids[index]
    }

    pub(crate) fn slot(&self, index: usize) -> &Slot<I, A> {
        &self.slots[index]
    }

    pub(crate) fn get(&self, id: &I) -> Option<&Slot<I, A>> {
        self.index_of(id).map(|index| &self.slots[index])
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&I, &Slot<I, A>)> {
        self.ids.iter().zip(&self.slots)
    }

    /// Updates a member's slot, and maintains the checksum and the counts.
    pub(crate) fn change<R>(
        &mut self,
        index: usize,
        change: impl FnOnce(&mut Slot<I, A>) -> R,
    ) -> R {
        self.count(index, false);
        let slot = &mut self.slots[index];
        let before = (slot.state, slot.stalled);
        let result = change(slot);
        if before != (slot.state, slot.stalled) {
            (self.lists_stale, self.rings_stale) = (true, true);
        }
        self.count(index, true);
        result
    }

    /// Records a heartbeat, which affects neither the checksum nor the counts.
    pub(crate) fn beat(&mut self, index: usize, heartbeat: u64, now: u64) {
        let slot = &mut self.slots[index];
        (slot.heartbeat, slot.last_rise) = (heartbeat, now);
    }

    fn count(&mut self, index: usize, add: bool) {
        let slot = &self.slots[index];
        let (counted, absent, term) = (slot.is_counted(), slot.is_absent(), slot.term());
        if add {
            self.sum = self.sum.wrapping_add(if counted { term } else { 0 });
            self.counted += u32::from(counted);
            self.absent += usize::from(absent);
        } else {
            self.sum = self.sum.wrapping_sub(if counted { term } else { 0 });
            self.counted -= u32::from(counted);
            self.absent -= usize::from(absent);
        }
    }

    /// Inserts an unknown member. Takes O(members), because later members are shifted.
    pub(crate) fn insert(&mut self, id: I, record: Arc<Record<I, A>>, heartbeat: u64, now: u64) {
        let Err(index) = self.ids.binary_search(&id) else {
            unreachable!("only unknown members are inserted");
        };
        let mut bytes = Vec::with_capacity(id.encoded_len());
        id.encode(&mut bytes);
        let (hash, state) = (hash(&bytes), State::Up);
        let slot = Slot {
            record,
            heartbeat,
            hash,
            last_rise: now,
            since: now,
            down_at_heartbeat: 0,
            is_down: false,
            state,
            stalled: false,
        };
        if self.ids.len() == self.ids.capacity() {
            // Grow by an eighth instead of doubling, since members are rarely added.
            let additional = self.ids.len() / 8 + 8;
            self.ids.reserve_exact(additional);
            self.slots.reserve_exact(additional);
        }
        self.ids.insert(index, id);
        self.slots.insert(index, slot);
        self.count(index, true);
        (self.lists_stale, self.rings_stale) = (true, true);
    }

    pub(crate) fn remove(&mut self, index: usize) -> (I, Slot<I, A>) {
        self.count(index, false);
        (self.lists_stale, self.rings_stale) = (true, true);
        (self.ids.remove(index), self.slots.remove(index))
    }

    pub(crate) fn digest(&self, index: usize) -> Digest<I> {
        let (id, slot) = (&self.ids[index], &self.slots[index]);
        let Record { incarnation, version, .. } = *slot.record;
        Digest { id: id.clone(), incarnation, heartbeat: slot.heartbeat, version }
    }

    /// Returns the changes to a member's record since version `after`.
    pub(crate) fn delta(&self, index: usize, after: u64) -> Delta<I, A> {
        let (id, slot) = (&self.ids[index], &self.slots[index]);
        let (id, heartbeat, record) = (id.clone(), slot.heartbeat, Arc::clone(&slot.record));
        let upto = record.version;
        Delta { id, heartbeat, after: after.min(upto), upto, record, whole: true }
    }

    /// Returns the candidates for peer selection.
    pub(crate) fn lists(&self) -> &Lists {
        assert!(!self.lists_stale, "the lists are rebuilt before use");
        &self.lists
    }

    /// Rebuilds the lists if they are stale, in O(members).
    pub(crate) fn renew_lists(&mut self, me: &I) {
        if !core::mem::take(&mut self.lists_stale) {
            return;
        }
        let Lists { mut live, mut lost } = core::mem::take(&mut self.lists);
        live.clear();
        lost.clear();
        for (index, (_, slot)) in self.iter().enumerate().filter(|(_, (id, _))| *id != me) {
            match slot.state {
                State::Up | State::Suspect => live.push(index as u32),
                State::Unreachable | State::Down => lost.push(index as u32),
                State::Left => {}
            }
        }
        self.lists = Lists { live, lost };
    }

    /// Returns the members that the rings assign to this node, or `None` if the assignment cannot
    /// have changed since the last call. Takes O(members * rings).
    pub(crate) fn renew_rings(&mut self, me: &I, rings: usize) -> Option<Vec<u32>> {
        self.renew_lists(me);
        core::mem::take(&mut self.rings_stale).then(|| self.ring(me, rings))
    }

    /// Returns this node's predecessor in each ring. If a predecessor is not live or is suspected
    /// by this node, the members before it are included as well, up to the first healthy one.
    fn ring(&self, me: &I, rings: usize) -> Vec<u32> {
        let Lists { live, lost } = &self.lists;
        let mut watched = Vec::new();
        let all = rings * ALL_PER_RING;
        if live.len() <= all {
            watched.extend(live);
        }
        if live.len() + lost.len() <= all {
            watched.extend(lost);
            return watched;
        }
        let own = self.index_of(me).map_or(0, |index| self.slots[index].hash);
        let is_stalled = |index: &&u32| self.slots[**index as usize].stalled;
        for number in 0..rings as u64 {
            let key = |hash: u64| mix(hash ^ mix(number + 1));
            let before = |index: &u32| key(own).wrapping_sub(key(self.slots[*index as usize].hash));
            let nearest = live
                .iter()
                .filter(|index| !is_stalled(index))
                .map(|index| (before(index), *index))
                .min();
            watched.extend(nearest.map(|(_, index)| index));
            let border = nearest.map_or(u64::MAX, |(distance, _)| distance);
            let mut between: BTreeMap<u64, u32> = BTreeMap::new();
            for index in lost.iter().chain(live.iter().filter(is_stalled)) {
                let distance = before(index);
                if distance < border {
                    between.insert(distance, *index);
                    if between.len() > MAX_LOST {
                        between.pop_last();
                    }
                }
            }
            watched.extend(between.into_values());
        }
        watched
    }
}

#[cfg(test)]
mod tests;
