//! Operations in flight, by slot and generation: a completion that arrives after its operation has
//! ended finds the slot's generation changed and is ignored.

use crate::message::batch::MAX_REQUESTS;

/// Marks the slots that name a batch and a position in it. No operation's slot is nearly as high.
const BATCHED: u32 = 1 << 30;

/// Identifies one operation of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Op {
    /// The operation's index in the slab.
    pub slot: u32,
    /// Distinguishes the operation from earlier ones in the same slot.
    pub generation: u32,
}

impl Op {
    /// A placeholder for an operation that has no id yet.
    pub(crate) const UNNAMED: Self = Self { slot: u32::MAX, generation: 0 };

    /// The id of the batch that has this key in the slab of batches.
    pub(crate) fn to_batch(self) -> Self {
        Self { slot: BATCHED | self.slot << u8::BITS, ..self }
    }

    /// The id of a request in this batch. That of the first is the batch's own.
    pub(crate) fn request_at(self, position: u8) -> Self {
        Self { slot: self.slot | u32::from(position), ..self }
    }

    /// For a request in a batch: the batch's key in its slab, and the request's position.
    pub(crate) fn in_batch(self) -> Option<(Self, u8)> {
        let key = Self { slot: (self.slot & !BATCHED) >> u8::BITS, ..self };
        (self.slot / BATCHED == 1).then_some((key, self.slot as u8 % MAX_REQUESTS))
    }

    /// Packs the slot and generation into one word for the wire.
    #[must_use]
    pub fn to_bits(self) -> u64 {
        u64::from(self.slot) << 32 | u64::from(self.generation)
    }

    /// The reverse of [`Op::to_bits`].
    #[must_use]
    pub fn from_bits(bits: u64) -> Self {
        Self { slot: (bits >> 32) as u32, generation: bits as u32 }
    }
}

/// A slab with generational keys, which distinguish the occupants of a reused slot.
#[derive(Debug)]
pub(crate) struct Slab<T> {
    slots: Vec<Slot<T>>,
    free: Vec<u32>,
}

#[derive(Debug)]
struct Slot<T> {
    generation: u32,
    content: Option<T>,
}

impl<T> Slab<T> {
    /// The I/O layer picks `first_generation` at random for each process, so that a response meant
    /// for an earlier process of this node does not match an operation of this one.
    pub(crate) fn new(first_generation: u32) -> Self {
        Self { slots: vec![Slot { generation: first_generation, content: None }], free: vec![0] }
    }

    fn first_generation(&self) -> u32 {
        self.slots[0].generation
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    pub(crate) fn insert(&mut self, content: T) -> Op {
        let slot = self.free.pop().unwrap_or_else(|| {
            let slot = u32::try_from(self.slots.len())
                .expect("admission bounds the operations far below 2^32");
            self.slots.push(Slot { generation: self.first_generation(), content: None });
            slot
        });
        let entry = &mut self.slots[slot as usize];
        assert!(entry.content.is_none(), "a free slot is empty");
        entry.content = Some(content);
        Op { slot, generation: entry.generation }
    }

    pub(crate) fn get_mut(&mut self, op: Op) -> Option<&mut T> {
        let entry = self.slots.get_mut(op.slot as usize)?;
        if entry.generation == op.generation { entry.content.as_mut() } else { None }
    }

    pub(crate) fn remove(&mut self, op: Op) -> Option<T> {
        let entry = self.slots.get_mut(op.slot as usize)?;
        if entry.generation != op.generation {
            return None;
        }
        let content = entry.content.take()?;
        entry.generation = entry.generation.wrapping_add(1);
        self.free.push(op.slot);
        Some(content)
    }

    /// Gives an operation a new id, so that late responses to the old one are ignored.
    pub(crate) fn rename(&mut self, op: Op) -> Op {
        let entry = &mut self.slots[op.slot as usize];
        assert!(
            entry.generation == op.generation && entry.content.is_some(),
            "only a live operation is renamed"
        );
        entry.generation = entry.generation.wrapping_add(1);
        Op { slot: op.slot, generation: entry.generation }
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (Op, &mut T)> {
        (0..).zip(&mut self.slots).filter_map(|(slot, entry)| {
            let op = Op { slot, generation: entry.generation };
            entry.content.as_mut().map(|content| (op, content))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_id_finds_nothing() {
        let mut slab = Slab::new(7);
        let a = slab.insert("a");
        assert_eq!(slab.remove(a), Some("a"));
        let b = slab.insert("b");
        assert_eq!(b.slot, a.slot);
        assert_eq!(slab.get_mut(a), None);
        assert_eq!(slab.remove(a), None);
        let renamed = slab.rename(b);
        assert_eq!(slab.get_mut(b), None);
        assert_eq!(slab.get_mut(renamed), Some(&mut "b"));
        assert_eq!(slab.len(), 1);
        assert_eq!(Op::from_bits(renamed.to_bits()), renamed);
    }
}
