//! An arena-allocated B+ tree that orders the entries of a memtable. A thread that needs newer
//! entries inserts them, one such writer at a time, and readers are lock-free. Entries are never
//! removed or overwritten; all nodes are freed with the tree. The tree does not handle visibility.
//!
//! Cache misses dominate the cost of a search. A skip list has one per step, about 18 in total. A
//! tree of small nodes with inline key prefixes has one for the leaf and one for the entry, since
//! the upper nodes stay cached.
//!
//! # Why readers see a consistent tree
//!
//! An insertion into a node with a free slot is a single store (see [`node`](super::node)). A full
//! node is never modified: it is split into two new nodes. The right half is inserted into the
//! parent first, and then the left half replaces the old node.
//!
//! Before the first store, readers find the full node. Between the two stores, they find the keys
//! of the left half in the full node, and those of the right half in the new one. A reader that
//! chose a child by the parent's old order and then loads the new left half sees that the order has
//! changed, and retries. A reader that is already in the old node continues there, since it holds
//! every entry that existed when the reader arrived.
//!
//! Replaced nodes stay in the arena. Under a random load, there are about as many of them as live
//! nodes.

use std::alloc::Layout;
use std::sync::Mutex;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};

use super::arena::Arena;
use super::node::{Item, Node, Order, SLOTS, Target};
use super::record::{Link, Record};
use super::sorted::Sorted;

/// More levels than could fit in memory: a node takes at least 7 insertions before it splits, so
/// each level multiplies the number of entries by at least 7.
const LEVELS: usize = 16;

/// Node memory per entry under a random load, including replaced nodes.
pub(super) const BYTES_PER_ENTRY: usize = 56;

/// The position of an entry in the tree.
#[derive(Clone, Copy)]
pub(super) struct Position<'a> {
    leaf: &'a Node<'a>,
    order: Order,
    position: usize,
}

impl<'a> Position<'a> {
    /// Returns the entry at this position.
    pub(super) fn record(self) -> Record<'a> {
        match self.leaf.item(self.order, self.position) {
            Item::Record(record) => record,
            Item::Child(_) => unreachable!("a position is always in a leaf"),
        }
    }

    /// Erases the lifetime that ties the position to the tree.
    ///
    /// # Safety
    /// The tree must outlive the returned position and all references obtained through it.
    #[expect(unsafe_code, reason = "lets a cursor own both the tree and a position in it")]
    pub(super) unsafe fn detached(self) -> Position<'static> {
        // SAFETY: the types differ only in their lifetime, which the caller guarantees.
        unsafe { std::mem::transmute::<Position<'a>, Position<'static>>(self) }
    }
}

/// A B+ tree of unique internal keys, ordered by `key::compare`.
pub(super) struct Tree {
    /// `'static` stands for the lifetime of the tree's own arena: no reference is handed out for
    /// longer than the tree is borrowed.
    root: AtomicPtr<Node<'static>>,
    /// The tree contains all memtable entries inserted up to and including this one.
    complete_to: Link,
    grown: AtomicUsize,
    writer: Mutex<Writer>,
}

/// State that only the writer uses.
struct Writer {
    arena: Arena,
    last: Option<Last>,
}

/// The last insertion. The next one often goes into the same leaf.
#[derive(Clone, Copy)]
struct Last {
    record: Record<'static>,
    /// Its position, or `None` if it split a node.
    spot: Option<Spot>,
}

/// The position of an insertion, with the path to its leaf.
#[derive(Clone, Copy)]
struct Spot {
    path: Path,
    leaf: &'static Node<'static>,
    position: usize,
}

/// For each inner level, the node that was traversed and the position of the chosen child.
type Path = [Option<(&'static Node<'static>, usize)>; LEVELS];

impl Tree {
    /// Creates a tree with an expected size of `capacity` bytes.
    pub(super) fn new(capacity: usize) -> Self {
        let mut arena = Arena::new(capacity);
        let root = allocate(&mut arena, Node::new(0, &[], None, None));
        let root = AtomicPtr::new(std::ptr::from_ref(root).cast_mut());
        Self {
            root,
            complete_to: Link::default(),
            grown: AtomicUsize::new(0),
            writer: Mutex::new(Writer { arena, last: None }),
        }
    }

    /// Inserts the missing entries, up to the memtable's latest. They are sorted first, because
    /// inserting in order costs a few cache misses per leaf instead of per entry.
    pub(super) fn catch_up(&self, last: &Link) {
        if last.get() == self.complete_to.get() {
            return;
        }
        let mut writer = self.writer.lock().expect("no writer panicked while changing the tree");
        // Reload under the lock, so that `last` is not older than the entries another thread has
        // inserted meanwhile.
        let last = last.get();
        let before = writer.arena.bytes();
        for record in Sorted::between(self.complete_to.get(), last).records() {
            writer.insert(&self.root, record);
        }
        self.grown.fetch_add(writer.arena.bytes() - before, Ordering::Relaxed);
        self.complete_to.set(last);
    }

    /// Returns the memory allocated since the tree was empty, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.grown.load(Ordering::Relaxed)
    }

    pub(super) fn first(&self) -> Option<Position<'_>> {
        let leaf = self.leaf(|_, _| 0);
        let order = leaf.order();
        (order.count() > 0).then_some(Position { leaf, order, position: 0 })
    }

    pub(super) fn last(&self) -> Option<Position<'_>> {
        let leaf = self.leaf(|_, order| order.count() - 1);
        let order = leaf.order();
        Some(Position { leaf, order, position: order.count().checked_sub(1)? })
    }

    /// Returns the first entry at or after an internal key.
    pub(super) fn seek(&self, target: Target<'_>) -> Option<Position<'_>> {
        let leaf = self.leaf(|node, order| child_before(node, order, target.after()));
        let order = leaf.order();
        let position = leaf.before(order, target);
        if position < order.count() {
            return Some(Position { leaf, order, position });
        }
        self.at_high(leaf)
    }

    /// Like [`seek`](Self::seek), but returns only the entry.
    pub(super) fn find(&self, target: Target<'_>) -> Option<Record<'_>> {
        let leaf = self.leaf(|node, order| child_before(node, order, target.after()));
        let order = leaf.order();
        let position = leaf.before(order, target);
        if position < order.count() {
            return Some(Position { leaf, order, position }.record());
        }
        leaf.high()
    }

    /// Returns the last entry before an internal key.
    pub(super) fn seek_before(&self, target: Target<'_>) -> Option<Position<'_>> {
        let leaf = self.leaf(|node, order| child_before(node, order, target));
        let order = leaf.order();
        Some(Position { leaf, order, position: leaf.before(order, target).checked_sub(1)? })
    }

    /// Returns the next position.
    pub(super) fn next<'a>(&'a self, pos: Position<'a>) -> Option<Position<'a>> {
        if pos.position + 1 < pos.order.count() {
            return Some(Position { position: pos.position + 1, ..pos });
        }
        self.at_high(pos.leaf)
    }

    /// Returns the previous position.
    pub(super) fn prev<'a>(&'a self, pos: Position<'a>) -> Option<Position<'a>> {
        if pos.position > 0 {
            return Some(Position { position: pos.position - 1, ..pos });
        }
        let (key, trailer) = pos.leaf.low()?.key();
        self.seek_before(Target { key, trailer })
    }

    /// Returns the first entry after a leaf.
    fn at_high<'a>(&'a self, leaf: &Node<'a>) -> Option<Position<'a>> {
        let (key, trailer) = leaf.high()?.key();
        self.seek(Target { key, trailer })
    }

    /// Descends to a leaf, calling a closure to choose the child in each node.
    fn leaf<'a>(&'a self, position: impl Fn(&Node<'a>, Order) -> usize) -> &'a Node<'a> {
        // SAFETY: the tree is borrowed for `'a`.
        #[expect(unsafe_code, reason = "nothing found in the tree outlives this borrow of it")]
        let mut node: &'a Node<'a> = unsafe { load(&self.root) };
        while !node.is_leaf() {
            let order = node.order();
            let Item::Child(child) = node.item(order, position(node, order)) else {
                unreachable!("not a leaf")
            };
            child.touch();
            // The child may be only the left half of the node that `order` referred to. In that
            // case the order has already changed, so retry.
            if node.order() == order {
                node = child;
            }
        }
        node
    }
}

impl Writer {
    /// Inserts an entry in O(log n), or in O(1) if it closely follows the previous insertion.
    fn insert(&mut self, root: &AtomicPtr<Node<'static>>, record: Record<'static>) {
        let Self { arena, last } = self;
        let (key, trailer) = record.key();
        let target = Target { key, trailer };
        let before = last.as_ref().filter(|last| target.is_after(last.record));
        let near = before.and_then(|last| last.spot?.in_leaf(target));
        let spot = near.unwrap_or_else(|| Spot::find(root, target));
        let ascending = before.is_some_and(|last| spot.is_after(last.record));
        *last = Some(Last { record, spot: Some(spot) });
        let Spot { path, leaf, position } = spot;
        let (mut node, mut position, mut item, mut left) =
            (leaf, position, Item::Record(record), None);
        loop {
            if node.order().count() < SLOTS {
                node.insert(position, item);
                if let Some(left) = left {
                    node.replace(position - 1, left);
                }
                return;
            }
            *last = Some(Last { record, spot: None });
            let (new_left, right) = split(arena, node, left, position, item, ascending);
            let Some((parent, child)) = path[node.level() as usize + 1] else {
                let items = [Item::Child(new_left), Item::Child(right)];
                let top = allocate(arena, Node::new(node.level() + 1, &items, None, None));
                root.store(std::ptr::from_ref(top).cast_mut(), Ordering::Release);
                return;
            };
            (node, position, item, left) = (parent, child + 1, Item::Child(right), Some(new_left));
        }
    }
}

impl Spot {
    /// Finds the insertion point for a new entry.
    fn find(root: &AtomicPtr<Node<'static>>, target: Target<'_>) -> Self {
        // SAFETY: the references obtained here are only stored in the tree itself.
        #[expect(unsafe_code, reason = "the tree borrows from its own arena")]
        let mut leaf: &'static Node<'static> = unsafe { load(root) };
        let mut path = [None; LEVELS];
        while !leaf.is_leaf() {
            let order = leaf.order();
            let position = child_before(leaf, order, target.after());
            path[leaf.level() as usize] = Some((leaf, position));
            let Item::Child(child) = leaf.item(order, position) else { unreachable!("not a leaf") };
            leaf = child;
        }
        let spot = Self { path, leaf, position: leaf.before(leaf.order(), target) };
        debug_assert!(
            spot.entry().is_none_or(|next| target.is_before(next)),
            "an internal key is inserted once"
        );
        spot
    }

    /// Returns the insertion point of a later key, if it is in the same leaf.
    fn in_leaf(self, target: Target<'_>) -> Option<Self> {
        let Self { path, leaf, .. } = self;
        if leaf.high().is_some_and(|high| !target.is_before(high)) {
            return None;
        }
        Some(Self { path, leaf, position: leaf.before(leaf.order(), target) })
    }

    /// Returns whether this point immediately follows `record`.
    fn is_after(self, record: Record<'_>) -> bool {
        let before = self
            .position
            .checked_sub(1)
            .map(|before| self.leaf.item(self.leaf.order(), before).low());
        before.flatten() == Some(record)
    }

    /// Returns the entry that is currently at this point.
    fn entry(self) -> Option<Record<'static>> {
        let (order, position) = (self.leaf.order(), self.position);
        if position < order.count() {
            self.leaf.item(order, position).low()
        } else {
            self.leaf.high()
        }
    }
}

/// Returns the position of the child that holds, or would hold, the entry just before `target`.
fn child_before(node: &Node<'_>, order: Order, target: Target<'_>) -> usize {
    node.before(order, target).saturating_sub(1)
}

/// Splits a full node into two while inserting `item` at `position`. If `left` is set, it replaces
/// the preceding child.
fn split(
    arena: &mut Arena,
    full: &'static Node<'static>,
    left: Option<&'static Node<'static>>,
    position: usize,
    item: Item<'static>,
    ascending: bool,
) -> (&'static Node<'static>, &'static Node<'static>) {
    let order = full.order();
    let items: [Item<'static>; SLOTS + 1] = std::array::from_fn(|at| match left {
        _ if at == position => item,
        Some(left) if at + 1 == position => Item::Child(left),
        _ => full.item(order, at - usize::from(at > position)),
    });
    // An even split would leave every node half full under an ascending load.
    let cut = if ascending && position == SLOTS { SLOTS } else { SLOTS.div_ceil(2) };
    let middle = items[cut].low();
    let left = Node::new(full.level(), &items[..cut], full.low(), middle);
    let right = Node::new(full.level(), &items[cut..], middle, full.high());
    (allocate(arena, left), allocate(arena, right))
}

/// # Safety
/// The tree that owns `root` must outlive `'a`.
#[expect(unsafe_code, reason = "the root is loaded from an atomic pointer")]
unsafe fn load<'a>(root: &AtomicPtr<Node<'static>>) -> &'a Node<'a> {
    // SAFETY: `root` always points to a node in the tree's arena, which was fully initialised
    // before it was stored with `Release`.
    unsafe { &*root.load(Ordering::Acquire) }
}

/// Moves a node into the arena. The reference must not outlive the tree's arena.
fn allocate(arena: &mut Arena, node: Node<'static>) -> &'static Node<'static> {
    const { assert!(size_of::<Node<'_>>() == 256) };
    let piece = arena.allocate(Layout::new::<Node<'static>>()).cast::<Node<'static>>();
    // SAFETY: the allocation has the node's layout and is exclusively ours. After this write, it is
    // only accessed through shared references.
    #[expect(unsafe_code, reason = "the tree borrows from its own arena")]
    unsafe {
        piece.write(node);
        piece.as_ref()
    }
}
