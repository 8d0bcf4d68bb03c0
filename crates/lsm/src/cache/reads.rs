//! Read counters, striped across threads so that readers rarely contend for a cache line.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

const STRIPES: usize = 16;
const COUNTERS: usize = 4;

/// Counts the outcomes of table lookups.
#[derive(Default)]
pub(crate) struct Reads([Stripe; STRIPES]);

/// Aligned to two cache lines, because CPUs prefetch adjacent lines together.
#[derive(Default)]
#[repr(align(128))]
struct Stripe([AtomicU64; COUNTERS]);

/// A counter of [`Reads`].
#[derive(Clone, Copy)]
pub(crate) struct Counted(usize);

/// A snapshot of the totals in [`Reads`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReadTotals {
    /// Lookups that a filter ruled out.
    pub(crate) filtered: u64,
    /// Lookups that passed the filter, or had none, and found a version of the key.
    pub(crate) found: u64,
    /// Lookups that passed the filter but found no version. Includes keys whose versions in the
    /// table are all too new for the reader.
    pub(crate) false_positives: u64,
    /// Blocks read from disk, by lookups and scans.
    pub(crate) blocks: u64,
}

thread_local! {
    static STRIPE: Cell<usize> = const { Cell::new(usize::MAX) };
}

impl Reads {
    pub(crate) const FILTERED: Counted = Counted(0);
    pub(crate) const FOUND: Counted = Counted(1);
    pub(crate) const FALSE_POSITIVE: Counted = Counted(2);
    pub(crate) const READ: Counted = Counted(3);

    /// Counts one read.
    #[inline]
    pub(crate) fn count(&self, Counted(counter): Counted) {
        let stripe = STRIPE.get();
        let stripe = if stripe < STRIPES { stripe } else { new_stripe() };
        self.0[stripe].0[counter].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn totals(&self) -> ReadTotals {
        let sum = |Counted(counter)| {
            self.0.iter().map(|stripe| stripe.0[counter].load(Ordering::Relaxed)).sum()
        };
        ReadTotals {
            filtered: sum(Self::FILTERED),
            found: sum(Self::FOUND),
            false_positives: sum(Self::FALSE_POSITIVE),
            blocks: sum(Self::READ),
        }
    }
}

#[cold]
fn new_stripe() -> usize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    let stripe = THREADS.fetch_add(1, Ordering::Relaxed) % STRIPES;
    STRIPE.set(stripe);
    stripe
}
