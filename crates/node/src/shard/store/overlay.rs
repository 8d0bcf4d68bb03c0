//! The overlay: the newest record of every key that the engine does not durably hold yet, with the
//! log sequence that will make it so, and the keys whose stored record is being read before a write
//! can merge into it.
//!
//! The log is ordered, so a later durable write of a key implies the earlier ones: writes merge
//! here at once, and only answers wait.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use foldhash::fast::FixedState;

use super::log::AfterDurable;
use crate::shard::common::Asker;
use crate::shard::hints::Missed;
use crate::{LogSeq, NodeId, Op, Record, StoredKey};

/// What waits for a key's stored record.
#[derive(Debug)]
pub(in crate::shard) enum Waiter {
    /// An operation that goes on from there.
    Operation(Op),
    /// A record that merges into it.
    Merge { record: Record, then: Merged },
    /// A write that merges into the hint that is kept there.
    Hint(Missed),
}

/// Who wants to know that a record was merged into what is stored, and is durable.
#[derive(Clone, Copy, Debug)]
pub(in crate::shard) enum Merged {
    /// An operation of this shard.
    Tell(Op),
    /// Who coordinates the write: it is told the newest version.
    Answer(Asker),
    /// No answer is owed.
    Quietly,
}

impl Merged {
    /// Whether another node's write waits for it.
    pub(in crate::shard) fn is_for_others(&self, me: NodeId) -> bool {
        matches!(self, Self::Answer(asker) if asker.shard.node != me)
    }

    pub(in crate::shard) fn when_durable(self, merged: &Record) -> AfterDurable {
        match self {
            Self::Tell(op) => AfterDurable::Stored(op),
            Self::Answer(asker) => AfterDurable::Written { asker, newest: merged.dot() },
            Self::Quietly => AfterDurable::Nothing,
        }
    }
}

impl Waiter {
    /// What another coordinator's write holds on to while it waits.
    fn record_bytes(&self, me: NodeId) -> Option<usize> {
        let (record, then) = match self {
            Self::Operation(_) => return None,
            Self::Merge { record, then } => (record, then),
            Self::Hint(missed) => (&missed.record, &missed.then),
        };
        then.is_for_others(me).then(|| record.as_bytes().len())
    }
}

#[derive(Debug)]
enum Slot {
    Loading(Vec<Waiter>),
    /// None when the record was erased.
    Newest {
        record: Option<Record>,
        seq: LogSeq,
    },
}

#[expect(clippy::disallowed_types, reason = "its hasher is fixed, and nothing iterates it")]
type Slots = std::collections::HashMap<StoredKey, Slot, FixedState>;

#[derive(Debug)]
pub(in crate::shard) struct Overlay {
    me: NodeId,
    slots: Slots,
    /// The keys by the sequence of each append, oldest first.
    unsettled: VecDeque<(LogSeq, StoredKey)>,
    /// The other coordinators' writes among the waiters, and the bytes of their records.
    waiting_writes: usize,
    waiting_bytes: usize,
}

/// What a write finds.
#[derive(Debug)]
pub(in crate::shard) enum Base {
    /// The newest record, if there is any, and when that is durable.
    Known(Option<Record>, LogSeq),
    /// The waiter was queued behind a read that is under way.
    Waiting,
    /// The waiter was queued, and the caller must have the record of this detached key read.
    Unknown(StoredKey),
}

impl Overlay {
    /// The hash is seeded, so that nobody outside can choose keys that collide.
    pub(in crate::shard) fn new(seed: u64, me: NodeId) -> Self {
        let slots = Slots::with_hasher(FixedState::with_seed(seed));
        Self { me, slots, unsettled: VecDeque::new(), waiting_writes: 0, waiting_bytes: 0 }
    }

    /// The newest record of a key if the engine does not durably hold it yet.
    pub(in crate::shard) fn newest(&self, key: &StoredKey) -> Option<(Option<&Record>, LogSeq)> {
        match self.slots.get(key)? {
            Slot::Newest { record, seq } => Some((record.as_ref(), *seq)),
            Slot::Loading(_) => None,
        }
    }

    /// Whether nobody waits for what is stored of a key, and it was not erased a moment ago.
    pub(in crate::shard) fn can_erase(&self, key: &StoredKey) -> bool {
        let slot = self.slots.get(key);
        slot.is_none_or(|slot| matches!(slot, Slot::Newest { record: Some(_), .. }))
    }

    /// Asks for the record that a write merges into.
    pub(in crate::shard) fn base_for(
        &mut self,
        key: &StoredKey,
        waiter: impl FnOnce() -> Waiter,
    ) -> Base {
        let found = self.slots.get_mut(key);
        if let Some(Slot::Newest { record, seq }) = found {
            return Base::Known(record.clone(), *seq);
        }
        let waiter = waiter();
        if let Some(bytes) = waiter.record_bytes(self.me) {
            self.waiting_writes += 1;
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

    /// An operation has ended before the stored record was known.
    pub(in crate::shard) fn forget_waiter(&mut self, key: &StoredKey, op: Op) {
        if let Some(Slot::Loading(waiters)) = self.slots.get_mut(key) {
            waiters
                .retain(|waiter| !matches!(waiter, Waiter::Operation(waiting) if *waiting == op));
        }
    }

    /// Ends the reading of a key's stored record: who waited for it, in order.
    pub(in crate::shard) fn loaded(&mut self, key: &StoredKey) -> Vec<Waiter> {
        let waiters = match self.slots.remove(key) {
            Some(Slot::Loading(waiters)) => waiters,
            found => panic!("only a key that is being read is loaded, not {found:?}"),
        };
        for bytes in waiters.iter().filter_map(|waiter| waiter.record_bytes(self.me)) {
            self.waiting_writes -= 1;
            self.waiting_bytes -= bytes;
        }
        waiters
    }

    /// A record was appended to the log, or its removal.
    pub(in crate::shard) fn appended(
        &mut self,
        key: StoredKey,
        record: Option<Record>,
        seq: LogSeq,
    ) {
        match self.slots.entry(key.clone()) {
            Entry::Occupied(mut slot) => {
                let Slot::Newest { record: before, .. } = slot.get() else {
                    panic!("a write appends only once the stored record is known");
                };
                assert!(record != *before, "a record is replaced by newer ones only");
                if let (Some(record), Some(before)) = (&record, before) {
                    // One that keeps siblings may have forgotten what was replaced long ago.
                    debug_assert!(
                        record.is_causal() || record.covers(before),
                        "a record is replaced by what has absorbed it"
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

    /// Everything up to this sequence is durable and visible in the engine.
    pub(in crate::shard) fn settle(&mut self, durable: LogSeq) {
        while let Some((_, key)) = self.unsettled.pop_front_if(|(seq, _)| *seq <= durable) {
            if matches!(self.slots.get(&key), Some(Slot::Newest { seq, .. }) if *seq <= durable) {
                self.slots.remove(&key);
            }
        }
    }

    /// The other coordinators' writes that wait for a stored record, and the bytes of their
    /// records.
    pub(in crate::shard) fn waiting(&self) -> (usize, usize) {
        (self.waiting_writes, self.waiting_bytes)
    }

    pub(in crate::shard) fn len(&self) -> usize {
        self.slots.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ActorId, KeyspaceId, PeerShard, RowVersion, ShardIndex};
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
        let base = overlay.base_for(&key("k"), || unreachable!("nobody waits for what is known"));
        assert!(matches!(base, Base::Known(found, LogSeq(2)) if found == Some(record(2))));
        overlay.settle(LogSeq(2));
        assert_eq!(overlay.len(), 0);
    }

    #[test]
    fn what_waits_for_a_load_is_counted_and_who_has_ended_waits_no_more() {
        let mut overlay = Overlay::new(1, NodeId(1));
        let op = |slot| Op { slot, generation: 0 };
        let write = |node, slot| {
            let shard = PeerShard { node: NodeId(node), shard: ShardIndex(0) };
            let then = Merged::Answer(Asker { shard, op: op(slot), row: RowVersion(0) });
            move || Waiter::Merge { record: record(1), then }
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
