//! [`Partition`]: the counters and read cursors of one (target, partition). It tracks how many
//! hints are in memory, but not which.

use core::time::Duration;

use crate::{Kind, Seq};

/// Totals over a set of hints. All arithmetic saturates, so duplicate or absurd input skews a total
/// but cannot cause a panic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    /// Number of hints.
    pub(crate) count: u64,
    /// Total size of the hints.
    pub(crate) bytes: u64,
    /// Number of counted hints.
    pub(crate) owed: u64,
    /// Number of hints in memory: read, but not yet delivered or dropped.
    pub(crate) held: u64,
    /// Number of partitions with more unread entries than `count` accounts for.
    pub(crate) uncounted: u64,
}

impl Totals {
    pub(crate) fn spare(&self) -> u64 {
        self.count.saturating_sub(self.owed)
    }

    /// Whether some of the hints are only in the store.
    pub(crate) fn unread(&self) -> bool {
        self.count > self.held || self.uncounted > 0
    }

    /// Updates the totals after one of their parts changed from `before` to `after`.
    pub(crate) fn replace(&mut self, before: Totals, after: Totals) {
        let replaced =
            |sum: u64, before: u64, after: u64| sum.saturating_sub(before).saturating_add(after);
        self.count = replaced(self.count, before.count, after.count);
        self.bytes = replaced(self.bytes, before.bytes, after.bytes);
        self.owed = replaced(self.owed, before.owed, after.owed);
        self.held = replaced(self.held, before.held, after.held);
        self.uncounted = replaced(self.uncounted, before.uncounted, after.uncounted);
    }

    /// Adds a hint that is held in memory.
    pub(crate) fn hold(&mut self, bytes: u32, kind: Kind) {
        self.add(bytes, kind);
        self.held = self.held.saturating_add(1);
    }

    fn add(&mut self, bytes: u32, kind: Kind) {
        self.count = self.count.saturating_add(1);
        self.bytes = self.bytes.saturating_add(u64::from(bytes));
        self.owed = self.owed.saturating_add(u64::from(kind == Kind::Owed));
    }
}

/// When reads first failed to find hints that are in the totals, and when to read again.
#[derive(Clone, Copy, Debug)]
struct Missing {
    since: Duration,
    again_at: Duration,
}

/// How long a hint accepted by this process may be invisible to reads before it is considered lost.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(crate) struct Partition {
    pub(crate) totals: Totals,
    /// Every entry up to here has been read for replay, and is in memory or deleted.
    pub(crate) cursor: Option<Seq>,
    /// Every best-effort entry up to here is in memory or deleted.
    pub(crate) swept: Option<Seq>,
    /// The current sweep has finished with all entries up to here.
    pub(crate) looked: Option<Seq>,
    /// Whether this process accepted one of the hints, whose entries may not be visible yet.
    taken: bool,
    missing: Option<Missing>,
}

impl Partition {
    /// Creates a partition whose only hint will be `first`. Earlier entries, which may still be
    /// visible while they are being deleted, are skipped.
    pub(crate) fn new(first: Seq) -> Self {
        let cursor = first.before();
        Self {
            totals: Totals::default(),
            cursor,
            swept: cursor,
            looked: cursor,
            taken: false,
            missing: None,
        }
    }

    pub(crate) fn take(&mut self, now: Duration, bytes: u32, kind: Kind) {
        self.totals.add(bytes, kind);
        self.taken = true;
        if let Some(missing) = &mut self.missing {
            missing.since = now;
        }
    }

    pub(crate) fn recover(&mut self, seq: Seq, bytes: u32, kind: Kind) {
        self.totals.add(bytes, kind);
        self.missing = None;
        self.cursor = self.cursor.min(seq.before());
        self.swept = self.swept.min(seq.before());
        self.looked = self.looked.min(seq.before());
    }

    pub(crate) fn grew(&mut self, before: (u32, Kind), after: (u32, Kind)) {
        let totals = &mut self.totals;
        totals.bytes =
            totals.bytes.saturating_sub(u64::from(before.0)).saturating_add(u64::from(after.0));
        if before.1 == Kind::Spare && after.1 == Kind::Owed {
            totals.owed = totals.owed.saturating_add(1).min(totals.count);
        }
    }

    /// Marks a hint as held in memory, and adds it to the totals if they did not include it.
    pub(crate) fn hold(&mut self, bytes: u32, kind: Kind) {
        if self.totals.held == self.totals.count {
            self.totals.add(bytes, kind);
        }
        self.totals.held += 1;
    }

    /// Removes a hint that was held in memory.
    pub(crate) fn gone(&mut self, bytes: u32, kind: Kind) {
        let totals = &mut self.totals;
        totals.held = totals.held.saturating_sub(1);
        totals.count = totals.count.saturating_sub(1);
        totals.bytes = totals.bytes.saturating_sub(u64::from(bytes));
        totals.owed = totals.owed.saturating_sub(u64::from(kind == Kind::Owed)).min(totals.count);
    }

    /// Handles the end of the index. Hints that are in the totals but were not found are either not
    /// visible yet, and are read again later, or do not exist. In the latter case the totals are
    /// reset to `held`, the totals of the hints in memory.
    pub(crate) fn ended(
        &mut self,
        now: Duration,
        again_after: Duration,
        held: impl FnOnce() -> Totals,
    ) {
        self.totals.uncounted = 0;
        if !self.totals.unread() {
            self.missing = None;
            return;
        }
        let since = self.missing.map_or(now, |missing| missing.since);
        if self.taken && now < since.saturating_add(VISIBILITY_TIMEOUT) {
            self.missing = Some(Missing { since, again_at: now.saturating_add(again_after) });
        } else {
            self.totals = held();
            self.missing = None;
        }
    }

    /// When to read the partition, if it has unread entries: immediately, unless the last read did
    /// not find them.
    pub(crate) fn readable_at(&self) -> Option<Duration> {
        self.totals
            .unread()
            .then(|| self.missing.map_or(Duration::ZERO, |missing| missing.again_at))
    }
}
