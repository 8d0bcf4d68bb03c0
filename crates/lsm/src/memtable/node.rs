//! A node of the memtable's B+ tree: a few sorted slots that one writer fills while other threads
//! read. The tree structure and node splits are in [`tree`](super::tree).
//!
//! A node is 256 bytes. Two cache lines hold the search data, and the other two hold the pointers:
//!
//! ```text
//! order | common, level | 14 prefixes      14 slots | low | high
//! ```
//!
//! Slots are filled in order and never change afterwards, except that a child of an inner node may
//! be replaced by its left half. The slots are not sorted: `order` holds their count and their
//! sorted permutation, at 4 bits each. It is a single word, so one store publishes an insertion,
//! and a reader that loads it once sees a consistent node (Mao, Kohler and Morris, "Cache
//! Craftiness for Fast Multicore Key-Value Storage", 2012, section 4.6).
//!
//! All keys in a node lie between its bounds, so they share the bounds' common prefix. The node
//! skips that prefix and stores the next 8 bytes of each key as an integer. Full keys are only
//! compared when those integers are equal.

use std::cmp::Ordering::{Greater, Less};
use std::sync::atomic::{AtomicPtr, AtomicU64, Ordering};

use super::record::Record;

/// Number of slots in a node. Their indexes and their count fit in 60 bits.
pub(super) const SLOTS: usize = 14;
const COUNT_AT: u32 = 4 * SLOTS as u32;

/// A decoded internal key.
#[derive(Clone, Copy)]
pub(super) struct Target<'k> {
    pub(super) key: &'k [u8],
    pub(super) trailer: u64,
}

impl Target<'_> {
    /// Returns the position immediately after this key, so that "before" it means "at or before"
    /// this key.
    pub(super) fn after(self) -> Self {
        Self { trailer: self.trailer.saturating_sub(1), ..self }
    }

    /// Returns whether the target sorts after `record`.
    pub(super) fn is_after(self, record: Record<'_>) -> bool {
        self.compare(record) == Greater
    }

    /// Returns whether the target sorts before `record`.
    pub(super) fn is_before(self, record: Record<'_>) -> bool {
        self.compare(record) == Less
    }

    fn compare(self, record: Record<'_>) -> core::cmp::Ordering {
        let (key, trailer) = record.key();
        self.key.cmp(key).then(trailer.cmp(&self.trailer))
    }
}

/// A snapshot of the sorted permutation of a node's slots.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Order(u64);

impl Order {
    pub(super) fn count(self) -> usize {
        (self.0 >> COUNT_AT) as usize
    }

    fn slot(self, position: usize) -> usize {
        debug_assert!(position < self.count());
        (self.0 >> (4 * position)) as usize & 15
    }

    /// Returns the order with the next free slot inserted at `position`.
    fn inserted(self, position: usize) -> Self {
        let count = self.count();
        assert!(position <= count && count < SLOTS, "the node must have a free slot");
        let slots = self.0 & ((1 << COUNT_AT) - 1);
        let (before, after) =
            (slots & ((1 << (4 * position)) - 1), slots >> (4 * position) << (4 * position));
        Self(
            before | (count as u64) << (4 * position) | after << 4 | (count as u64 + 1) << COUNT_AT,
        )
    }
}

/// The contents of a slot.
#[derive(Clone, Copy)]
pub(super) enum Item<'a> {
    Record(Record<'a>),
    Child(&'a Node<'a>),
}

impl<'a> Item<'a> {
    /// Returns the item's smallest key, or `None` for a child without a lower bound.
    pub(super) fn low(self) -> Option<Record<'a>> {
        match self {
            Self::Record(record) => Some(record),
            Self::Child(node) => node.low,
        }
    }

    fn as_ptr(self) -> *mut u8 {
        match self {
            Self::Record(record) => record.as_ptr().cast(),
            Self::Child(node) => std::ptr::from_ref(node).cast_mut().cast(),
        }
    }
}

/// A node whose tree lives at least as long as `'a`.
#[repr(C, align(64))]
pub(super) struct Node<'a> {
    order: AtomicU64,
    /// Length of a prefix that all keys in the node share.
    common: u32,
    /// 0 for a leaf, whose slots hold records. The slots of an inner node hold children one level
    /// lower.
    level: u32,
    prefixes: [AtomicU64; SLOTS],
    slots: [AtomicPtr<u8>; SLOTS],
    /// The node's keys are in `low..high`, where `None` is unbounded. Entries are never removed, so
    /// both bounds are entries of the tree: `low` is the first one under this node, and `high` is
    /// the first one after it.
    low: Option<Record<'a>>,
    high: Option<Record<'a>>,
}

impl<'a> Node<'a> {
    /// Creates a node from sorted items.
    pub(super) fn new(
        level: u32,
        items: &[Item<'a>],
        low: Option<Record<'a>>,
        high: Option<Record<'a>>,
    ) -> Self {
        let common = low.zip(high).map_or(0, |(low, high)| common_len(low.key().0, high.key().0));
        let mut order = Order(0);
        let mut node = Self {
            order: AtomicU64::new(0),
            common: u32::try_from(common).expect("a key is at most 64 KiB long"),
            level,
            prefixes: [const { AtomicU64::new(0) }; SLOTS],
            slots: [const { AtomicPtr::new(std::ptr::null_mut()) }; SLOTS],
            low,
            high,
        };
        for (position, item) in items.iter().enumerate() {
            node.prefixes[position] = AtomicU64::new(node.prefix_of(*item));
            node.slots[position] = AtomicPtr::new(item.as_ptr());
            order = order.inserted(position);
        }
        node.order = AtomicU64::new(order.0);
        node
    }

    pub(super) fn order(&self) -> Order {
        Order(self.order.load(Ordering::Acquire))
    }

    /// Prefetches the cache lines that a search in this node needs last, so that all its lines load
    /// in parallel. This makes reads of a large tree 8% faster.
    pub(super) fn touch(&self) {
        for slot in [0, SLOTS - 1] {
            std::hint::black_box(self.slots[slot].load(Ordering::Relaxed));
        }
    }

    pub(super) fn level(&self) -> u32 {
        self.level
    }

    pub(super) fn is_leaf(&self) -> bool {
        self.level == 0
    }

    pub(super) fn low(&self) -> Option<Record<'a>> {
        self.low
    }

    pub(super) fn high(&self) -> Option<Record<'a>> {
        self.high
    }

    /// Returns the number of items that start before `target`, which must be within the node's
    /// bounds.
    pub(super) fn before(&self, order: Order, target: Target<'_>) -> usize {
        let prefix = prefix(&target.key[self.common as usize..]);
        let count = order.count();
        // Compare all slots in physical order: this is branch-free, and the loads are independent.
        let (mut less, mut equal) = (0, 0);
        for (slot, its) in self.prefixes.iter().enumerate() {
            let its = its.load(Ordering::Relaxed);
            less += usize::from((its < prefix) & (slot < count));
            equal += usize::from((its == prefix) & (slot < count));
        }
        while equal > 0 {
            let middle = less + equal / 2;
            if self.item(order, middle).low().is_none_or(|low| target.is_after(low)) {
                equal -= middle + 1 - less;
                less = middle + 1;
            } else {
                equal = middle - less;
            }
        }
        less
    }

    /// Returns the item at `position` in `order`, which must come from this node.
    pub(super) fn item(&self, order: Order, position: usize) -> Item<'a> {
        let slot = self.slots[order.slot(position)].load(Ordering::Acquire);
        // SAFETY: `new` and `insert` fill slots with pointers from `Item::as_ptr`: records in a
        // leaf, and nodes of the level below in an inner node, all of which live for `'a`. Every
        // slot below the order's count is filled. The pointee was fully initialised before it was
        // published, because the order that includes the slot, or the replacement child, was stored
        // with `Release`.
        #[expect(unsafe_code, reason = "dereferences a slot of a shared node")]
        unsafe {
            match self.level {
                0 => Item::Record(Record::from_ptr(slot.cast()).expect("a slot in use is filled")),
                _ => {
                    Item::Child(slot.cast::<Node<'a>>().as_ref().expect("a slot in use is filled"))
                }
            }
        }
    }

    fn prefix_of(&self, item: Item<'a>) -> u64 {
        assert!(
            matches!(item, Item::Record(_)) == self.is_leaf(),
            "leaves hold records, and inner nodes hold children"
        );
        item.low().map_or(0, |low| prefix(&low.key().0[self.common as usize..]))
    }
}

/// Only the writer modifies nodes. Here `'static` stands for the lifetime of their arena.
impl Node<'static> {
    /// Inserts an item into the next free slot and publishes it. Only the writer may call this, and
    /// the node must not be full.
    pub(super) fn insert(&self, position: usize, item: Item<'static>) {
        let order = self.order();
        let inserted = order.inserted(position);
        self.prefixes[order.count()].store(self.prefix_of(item), Ordering::Relaxed);
        self.slots[order.count()].store(item.as_ptr(), Ordering::Relaxed);
        self.order.store(inserted.0, Ordering::Release);
    }

    /// Replaces a child with its left half, after the right half has been inserted.
    pub(super) fn replace(&self, position: usize, child: &'static Node<'static>) {
        assert!(self.level == child.level + 1, "children are one level below");
        let slot = &self.slots[self.order().slot(position)];
        slot.store(Item::Child(child).as_ptr(), Ordering::Release);
    }
}

/// Returns the first 8 bytes as a zero-padded big-endian integer. If two prefixes differ, they
/// compare like their keys.
pub(super) fn prefix(rest: &[u8]) -> u64 {
    match rest.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => {
            let mut first = [0; 8];
            first[..rest.len()].copy_from_slice(rest);
            u64::from_be_bytes(first)
        }
    }
}

fn common_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}
