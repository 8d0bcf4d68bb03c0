//! The immutable view that reads use: the current memtables and version, like RocksDB's
//! `SuperVersion`. A reader acquires it in a few nanoseconds and can hold it indefinitely. Writers
//! replace it.

use std::cell::Cell;
use std::ops::Deref;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::key::Sequence;
use crate::memtable::Memtable;
use crate::version::Version;

/// An immutable memtable that is waiting to be flushed.
#[derive(Clone)]
pub(crate) struct Sealed {
    pub(crate) memtable: Arc<Memtable>,
    /// The last sequence number in the memtable.
    pub(crate) last: Sequence,
    /// The first WAL segment that holds only newer writes.
    pub(crate) next_log: u64,
}

/// All readable data at one point in time.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) memtable: Arc<Memtable>,
    /// Immutable memtables waiting to be flushed, newest first.
    pub(crate) sealed: Arc<[Sealed]>,
    pub(crate) version: Arc<Version>,
}

/// Number of stripes. More stripes mean less contention between reader threads.
const SLOTS: usize = 8;

/// The view for a subset of the threads, with its own reference count. A count shared by all
/// threads would cost more than the rest of a read.
#[repr(align(128))]
struct Slot(Mutex<Arc<Share>>);

struct Share {
    view: Arc<View>,
}

/// Holds the current view.
pub(crate) struct Views {
    slots: [Slot; SLOTS],
    /// Serialises updates.
    next: Mutex<()>,
}

/// A view that a reader holds.
#[derive(Clone)]
pub(crate) struct Held(Arc<Share>);

impl Deref for Held {
    type Target = View;

    fn deref(&self) -> &View {
        &self.0.view
    }
}

impl Views {
    pub(crate) fn new(view: View) -> Self {
        let view = Arc::new(view);
        Self {
            slots: std::array::from_fn(|_| Slot(Mutex::new(share(&view)))),
            next: Mutex::new(()),
        }
    }

    /// Returns the current view.
    pub(crate) fn load(&self) -> Held {
        Held(lock(&self.slots[slot()].0).clone())
    }

    /// Derives a new view from the current one, and publishes it to subsequent readers.
    pub(crate) fn update(&self, next: impl FnOnce(&View) -> View) {
        let _one_at_a_time = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let view = Arc::new(next(&self.load()));
        for slot in &self.slots {
            let last = std::mem::replace(&mut *lock(&slot.0), share(&view));
            // Free the old view outside the slot lock.
            drop(last);
        }
    }
}

fn share(view: &Arc<View>) -> Arc<Share> {
    Arc::new(Share { view: view.clone() })
}

fn lock(slot: &Mutex<Arc<Share>>) -> MutexGuard<'_, Arc<Share>> {
    slot.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the current thread's slot index.
fn slot() -> usize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static SLOT: Cell<usize> = const { Cell::new(usize::MAX) };
    }
    SLOT.with(|slot| {
        if slot.get() == usize::MAX {
            slot.set(THREADS.fetch_add(1, Ordering::Relaxed) % SLOTS);
        }
        slot.get()
    })
}
