//! Decides how much a journal has to evict, and whether a transaction may make it grow.

use core::time::Duration;

use super::Journal;
use crate::capacity::Ledger;
use crate::format::{Change, Kind};
use crate::writes::Impact;
use crate::{Activity, Fill, Quota};

/// A quota lapses after this time, so that a journal does not stay full when its sender is gone.
const QUOTA_LIFETIME: Duration = Duration::from_secs(5);
/// A journal evicts this much more than it must, so that not every write needs a step.
const MAX_SLACK_BYTES: u64 = 128 << 10;
const SLACK_DIVISOR: u64 = 256;

#[derive(Debug, Default)]
pub(super) struct Limit {
    quota: Option<Quota>,
    quota_until: Duration,
    /// While eviction is behind: by how much transactions may still grow the journal.
    credit_bytes: i64,
}

pub(super) enum Admission {
    Run,
    /// Eviction has to catch up first.
    Wait,
    Refuse,
}

/// What a journal has to evict.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Debt {
    pub(super) bytes: u64,
    pub(super) is_urgent: bool,
}

impl<C> Journal<C> {
    /// How much it holds, including what is not committed yet. `None` without a limit, and during
    /// its recovery.
    #[must_use]
    pub fn fill(&self) -> Option<Fill> {
        self.state.fill()
    }

    /// Returns the counts since the last call.
    pub fn take_activity(&mut self) -> Activity {
        core::mem::take(&mut self.activity)
    }

    /// Replaces its part in a shared limit, for the next few seconds.
    pub fn set_quota(&mut self, quota: Option<Quota>, now: Duration) {
        self.limit.quota = quota;
        self.limit.quota_until = now + QUOTA_LIFETIME;
    }

    /// The ledger and the limit, if that applies.
    fn enforced(&self) -> Option<(&Ledger, u64)> {
        let capacity = self.conditions.capacity;
        let ledger = self.state.ledger.as_ref()?;
        let is_current = ledger.policy.is_some() && capacity.version >= ledger.settings_version;
        if !is_current || !ledger.fill.is_complete || self.state.adoption.is_some() {
            return None;
        }
        Some((ledger, capacity.max_bytes?))
    }

    fn quota(&self, max_bytes: u64) -> Quota {
        let is_valid = |quota: &Quota| {
            quota.max_bytes == max_bytes && self.conditions.now < self.limit.quota_until
        };
        self.limit.quota.filter(is_valid).unwrap_or_default()
    }

    pub(super) fn debt(&self) -> Debt {
        let Some((ledger, max_bytes)) = self.enforced() else { return Debt::default() };
        let fill = &ledger.fill;
        // Writers must not wait for an eviction that cannot happen.
        if fill.evictable_keys == 0 || ledger.start == ledger.end && self.batch.queued.is_empty() {
            return Debt::default();
        }
        let quota = self.quota(max_bytes);
        let owed = quota.evicted_bytes.saturating_sub(fill.evicted_bytes);
        let mut excess = fill.bytes.saturating_sub(max_bytes);
        if excess > 0 {
            excess += (max_bytes / SLACK_DIVISOR).min(MAX_SLACK_BYTES);
        }
        Debt {
            bytes: owed.max(excess),
            is_urgent: Quota::is_urgent(fill.bytes, max_bytes) || quota.is_urgent && owed > 0,
        }
    }

    /// Judges the changes of a transaction. One that does not grow the journal always runs.
    pub(super) fn admit_growth(&mut self, changes: &[(Impact, Change)]) -> Admission {
        let Some((before, max_bytes)) = self.enforced() else { return Admission::Run };
        if max_bytes == u64::MAX {
            return Admission::Run;
        }
        let mut after = *before;
        let mut largest_evictable = 0;
        let mut staged_bytes = 0;
        for (impact, change) in changes {
            let Impact::Final { old } = *impact else { continue };
            if Kind::Row.holds(&change.key) {
                if let Some(old) = old {
                    after.remove(old);
                }
                if let Some(row) = &change.row {
                    let new = self.weigh(&change.key, row);
                    after.add(new);
                    if after.is_evictable(new) {
                        largest_evictable = largest_evictable.max(new.bytes);
                    }
                }
            } else if Kind::Page.holds(&change.key) {
                staged_bytes += change.row.as_ref().map_or(0, |page| page.value.len() as u64);
            }
        }
        // Pages count with their root. Without one they are staged, which would fill the disk of a
        // journal that has no room for the value.
        if changes.iter().any(|(_, change)| Kind::Row.holds(&change.key)) {
            staged_bytes = 0;
        }
        let growth = after.fill.bytes.saturating_sub(before.fill.bytes);
        if growth + staged_bytes == 0 {
            return Admission::Run;
        }
        // A row that cannot stay must not push all others out first.
        let kept_bytes = after.fill.bytes.saturating_sub(after.fill.evictable_bytes);
        if kept_bytes + largest_evictable + staged_bytes > max_bytes
            || self.quota(max_bytes).is_exhausted
        {
            return Admission::Refuse;
        }
        if self.debt().is_urgent {
            if self.limit.credit_bytes <= 0 {
                return Admission::Wait;
            }
            self.limit.credit_bytes -= growth.cast_signed();
        }
        Admission::Run
    }

    /// Whether it would refuse any transaction that makes it grow.
    pub(super) fn is_full(&self) -> bool {
        self.enforced().is_some_and(|(ledger, max_bytes)| {
            let kept_bytes = ledger.fill.bytes.saturating_sub(ledger.fill.evictable_bytes);
            kept_bytes >= max_bytes || self.quota(max_bytes).is_exhausted
        })
    }

    /// Whether new data has to wait for eviction.
    pub(super) fn is_throttling(&self) -> bool {
        self.debt().is_urgent && self.limit.credit_bytes <= 0
    }

    /// Writers get half of what eviction frees, so the journal shrinks under any load.
    pub(super) fn credit_writers(&mut self, freed_bytes: u64) {
        self.limit.credit_bytes = self.limit.credit_bytes.min(0) + (freed_bytes / 2).cast_signed();
    }

    /// Queues the transactions that have waited for eviction, once the first of them can run.
    pub(super) fn release_throttled(&mut self) {
        let is_urgent = self.debt().is_urgent;
        if !is_urgent {
            self.limit.credit_bytes = 0;
        }
        if !self.throttled.is_empty() && (!is_urgent || self.limit.credit_bytes > 0) {
            // They go before newer writes, which would otherwise take all the credit. The first of
            // those may have read something already.
            self.next_turn();
            self.throttled.append(&mut self.queue);
            core::mem::swap(&mut self.queue, &mut self.throttled);
        }
    }
}
