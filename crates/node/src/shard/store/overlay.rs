//! The overlay holds the newest record of each key that is not yet durable in the engine, with its
//! log sequence number. It also tracks the keys whose base record is being loaded for a write.
//!
//! The log is ordered, so a durable write implies all earlier ones. Writes can therefore merge here
//! immediately, and only their responses wait.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use foldhash::fast::FixedState;
use kvorum_hints::Kind;
use kvorum_record::{ActorId, NodeId, Record, StoredKey};
use kvorum_vclock::{Dot, Timestamp};

use super::log::AfterDurable;
use super::rules::Change;
use crate::message::batch::NONE_NEWER;
use crate::shard::context::Requester;
use crate::{LogSeq, Op};

/// A waiter for a key's base record.
#[derive(Debug)]
pub(crate) enum Waiter {
    /// An operation to resume.
    Operation(Op),
    /// The same, but a bound on the base's timestamp would be enough.
    Overwrite(Op),
    /// An operation that waits for several keys, with this one's index.
    Nth(Op, usize),
    /// A change to apply to the base.
    Merge { change: Change, then: Merged },
    /// A missed write to merge into the stored hint.
    Hint(Missed),
}

/// A write that a replica missed.
#[derive(Debug)]
pub(crate) struct Missed {
    pub(crate) target: NodeId,
    pub(crate) key: StoredKey,
    pub(crate) record: Record,
    /// The timestamp of the new version, if the write is a client's.
    pub(crate) minted: Option<Timestamp>,
    pub(crate) kind: Kind,
    /// The party to notify once the hint is durable.
    pub(crate) then: Merged,
}

/// The party to notify once a merged record is durable.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Merged {
    /// An operation of this shard.
    Notify(Op),
    /// The write's coordinator, which receives the newest version.
    Reply(Requester),
    /// No notification.
    NoReply,
}

impl Merged {
    /// Whether the merge is for another node's write.
    pub(crate) fn is_for_others(&self, me: NodeId) -> bool {
        matches!(self, Self::Reply(requester) if requester.shard.node != me)
    }

    /// `newest` is the version to report, if there is one.
    pub(crate) fn when_durable(self, newest: Option<Dot<ActorId>>) -> AfterDurable {
        match self {
            Self::Notify(op) => AfterDurable::Stored(op),
            Self::Reply(requester) => {
                AfterDurable::Written { requester, newest: newest.unwrap_or(NONE_NEWER) }
            }
            Self::NoReply => AfterDurable::Nothing,
        }
    }
}

impl Waiter {
    /// The requests and the bytes that it counts as, if it is another coordinator's write.
    fn load(&self, me: NodeId) -> Option<(usize, usize)> {
        let (record, then) = match self {
            Self::Operation(_) | Self::Overwrite(_) | Self::Nth(..) => return None,
            // The proposals of a journal are one request.
            Self::Merge { change: Change::Accept(record), then: Merged::Notify(_) } => {
                return Some((0, record.as_bytes().len()));
            }
            Self::Merge { change, then } => (change.record()?, then),
            Self::Hint(missed) => (&missed.record, &missed.then),
        };
        then.is_for_others(me).then(|| (1, record.as_bytes().len()))
    }
}

#[derive(Debug)]
enum Slot {
    Loading(Vec<Waiter>),
    /// `record` is `None` if the key was erased.
    Newest {
        record: Option<Record>,
        seq: LogSeq,
    },
}

#[expect(clippy::disallowed_types, reason = "its hasher is fixed, and it is never iterated")]
type Slots = std::collections::HashMap<StoredKey, Slot, FixedState>;

#[derive(Debug)]
pub(crate) struct Overlay {
    me: NodeId,
    slots: Slots,
    /// The keys by the sequence of each append, oldest first.
    unsettled: VecDeque<(LogSeq, StoredKey)>,
    /// Number of waiting writes from other coordinators. `waiting_bytes` is the size of their
    /// records.
    waiting_writes: usize,
    waiting_bytes: usize,
}

/// The result of looking up a write's base record.
#[derive(Debug)]
pub(crate) enum Base {
    /// The newest record, if any, and its log sequence number.
    Known(Option<Record>, LogSeq),
    /// The waiter was queued behind a load in progress.
    Waiting,
    /// The waiter was queued, and the caller must load this detached key.
    Unknown(StoredKey),
}

impl Overlay {
    /// The hash is seeded, so that clients cannot choose colliding keys.
    pub(crate) fn new(seed: u64, me: NodeId) -> Self {
        let slots = Slots::with_hasher(FixedState::with_seed(seed));
        Self { me, slots, unsettled: VecDeque::new(), waiting_writes: 0, waiting_bytes: 0 }
    }

    pub(super) fn hasher(&self) -> FixedState {
        self.slots.hasher().clone()
    }

    /// A key's newest record, if it is not yet durable in the engine.
    pub(crate) fn newest(&self, key: &StoredKey) -> Option<(Option<&Record>, LogSeq)> {
        match self.slots.get(key)? {
            Slot::Newest { record, seq } => Some((record.as_ref(), *seq)),
            Slot::Loading(_) => None,
        }
    }

    /// Whether the key has a record that is not yet durable, or is being loaded.
    pub(crate) fn contains(&self, key: &StoredKey) -> bool {
        self.slots.contains_key(key)
    }

    /// Whether the key has neither waiters nor a pending erasure.
    pub(crate) fn can_erase(&self, key: &StoredKey) -> bool {
        let slot = self.slots.get(key);
        slot.is_none_or(|slot| matches!(slot, Slot::Newest { record: Some(_), .. }))
    }

    /// Looks up a write's base record, and queues the waiter if it has to be loaded.
    pub(super) fn base_for(&mut self, key: &StoredKey, waiter: impl FnOnce() -> Waiter) -> Base {
        let found = self.slots.get_mut(key);
        if let Some(Slot::Newest { record, seq }) = found {
            return Base::Known(record.clone(), *seq);
        }
        let waiter = waiter();
        if let Some((writes, bytes)) = waiter.load(self.me) {
            self.waiting_writes += writes;
            self.waiting_bytes += bytes;
        }
        if let Some(Slot::Loading(waiters)) = found {
            waiters.push(waiter);
            Base::Waiting
        } else {
            let key = key.detached();
            self.slots.insert(key.clone(), Slot::Loading(vec![waiter]));
            Base::Unknown(key)
        }
    }

    /// Removes an operation that ended before its base record was loaded.
    pub(crate) fn forget_waiter(&mut self, key: &StoredKey, op: Op) {
        if let Some(Slot::Loading(waiters)) = self.slots.get_mut(key) {
            waiters.retain(|waiter| match waiter {
                Waiter::Operation(waiting) | Waiter::Overwrite(waiting) => *waiting != op,
                _ => true,
            });
        }
    }

    /// Those who wait for a key's base record.
    pub(crate) fn waiters(&self, key: &StoredKey) -> &[Waiter] {
        if let Some(Slot::Loading(waiters)) = self.slots.get(key) { waiters } else { &[] }
    }

    /// Completes a load and returns its waiters in order.
    pub(crate) fn loaded(&mut self, key: &StoredKey) -> Vec<Waiter> {
        let waiters = match self.slots.remove(key) {
            Some(Slot::Loading(waiters)) => waiters,
            found => panic!("only a key that is being read is loaded, not {found:?}"),
        };
        for (writes, bytes) in waiters.iter().filter_map(|waiter| waiter.load(self.me)) {
            self.waiting_writes -= writes;
            self.waiting_bytes -= bytes;
        }
        waiters
    }

    /// Records an append or an erasure.
    pub(super) fn appended(&mut self, key: StoredKey, record: Option<Record>, seq: LogSeq) {
        match self.slots.entry(key.clone()) {
            Entry::Occupied(mut slot) => {
                let Slot::Newest { record: before, .. } = slot.get() else {
                    panic!("a write appends only once the stored record is known");
                };
                assert!(record != *before, "a record is only replaced by a newer one");
                if let (Some(record), Some(before)) = (&record, before) {
                    // A causal record may have pruned old context entries.
                    debug_assert!(
                        record.is_causal() || record.covers(before),
                        "a record is only replaced by one that covers it"
                    );
                }
                slot.insert(Slot::Newest { record, seq });
            }
            Entry::Vacant(slot) => {
                slot.insert(Slot::Newest { record, seq });
            }
        }
        self.unsettled.push_back((seq, key));
    }

    /// Drops the records up to `durable`, which the engine now serves.
    pub(crate) fn settle(&mut self, durable: LogSeq) {
        while let Some((_, key)) = self.unsettled.pop_front_if(|(seq, _)| *seq <= durable) {
            if matches!(self.slots.get(&key), Some(Slot::Newest { seq, .. }) if *seq <= durable) {
                self.slots.remove(&key);
            }
        }
    }

    /// The number and total size of other coordinators' writes that wait for a base record.
    pub(crate) fn waiting(&self) -> (usize, usize) {
        (self.waiting_writes, self.waiting_bytes)
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_record::{ActorId, KeyspaceId, PeerShard, RowVersion, ShardIndex};
    use kvorum_ring::PartitionId;
    use kvorum_vclock::{Dot, Timestamp};

    fn key(name: &str) -> StoredKey {
        StoredKey::new(KeyspaceId(1), PartitionId(0), name.as_bytes())
    }

    fn record(time: u64) -> Record {
        Record::lww(Dot { time: Timestamp::from_bits(time), actor: ActorId(1) }, None, None)
    }

    #[test]
    fn writers_queue_behind_one_read_of_the_stored_record() {
        let mut overlay = Overlay::new(1, NodeId(1));
        let waiter = |slot| move || Waiter::Operation(Op { slot, generation: 0 });
        assert!(matches!(overlay.base_for(&key("k"), waiter(1)), Base::Unknown(_)));
        assert!(matches!(overlay.base_for(&key("k"), waiter(2)), Base::Waiting));
        assert!(overlay.newest(&key("k")).is_none());
        assert_eq!(overlay.loaded(&key("k")).len(), 2);
        assert_eq!(overlay.len(), 0);
    }

    #[test]
    fn a_key_leaves_when_its_newest_record_is_durable_and_not_before() {
        let mut overlay = Overlay::new(1, NodeId(1));
        overlay.appended(key("k"), Some(record(1)), LogSeq(1));
        overlay.appended(key("k"), Some(record(2)), LogSeq(2));
        overlay.settle(LogSeq(1));
        assert_eq!(overlay.newest(&key("k")), Some((Some(&record(2)), LogSeq(2))));
        let base = overlay.base_for(&key("k"), || unreachable!("a known base needs no waiter"));
        assert!(matches!(base, Base::Known(found, LogSeq(2)) if found == Some(record(2))));
        overlay.settle(LogSeq(2));
        assert_eq!(overlay.len(), 0);
    }

    #[test]
    fn waiters_are_counted_and_finished_operations_are_removed() {
        let mut overlay = Overlay::new(1, NodeId(1));
        let op = |slot| Op { slot, generation: 0 };
        let write = |node, slot| {
            let shard = PeerShard { node: NodeId(node), shard: ShardIndex(0) };
            let then = Merged::Reply(Requester { shard, op: op(slot), row: RowVersion(0) });
            move || Waiter::Merge { change: Change::Write(record(1)), then }
        };
        let bytes = record(1).as_bytes().len();
        overlay.base_for(&key("k"), || Waiter::Operation(op(1)));
        for (node, slot) in [(2, 2), (2, 3), (1, 4)] {
            overlay.base_for(&key("k"), write(node, slot));
        }
        assert_eq!(overlay.waiting(), (2, 2 * bytes));
        overlay.forget_waiter(&key("k"), op(2));
        overlay.forget_waiter(&key("k"), op(1));
        let waiters = overlay.loaded(&key("k"));
        assert!(waiters.iter().all(|waiter| matches!(waiter, Waiter::Merge { .. })), "{waiters:?}");
        assert_eq!(waiters.len(), 3);
        assert_eq!(overlay.waiting(), (0, 0));
    }
}
