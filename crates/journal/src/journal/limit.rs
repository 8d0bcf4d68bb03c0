//! Decides how much a journal has to evict, and whether a transaction may increase its size.

use core::time::Duration;

use super::Journal;
use crate::capacity::Ledger;
use crate::writes::{Changeset, Growth};
use crate::{Activity, Fill, Quota};

/// A quota lapses after this time, so that a journal does not go on refusing writes when the sender
/// of quotas has failed.
const QUOTA_LIFETIME: Duration = Duration::from_secs(5);
/// A journal above its limit evicts a little more than the excess, so that not every write causes
/// an eviction: the limit divided by [`SLACK_DIVISOR`], but at most this.
const MAX_SLACK_BYTES: u64 = 128 << 10;
const SLACK_DIVISOR: u64 = 256;
/// A quota that spares only keys younger than this shows that all journals find their keys in use.
const ALL_IN_USE_MS: u64 = 250;

#[derive(Debug, Default)]
pub(super) struct Limit {
    quota: Option<Quota>,
    quota_until: Duration,
    /// While eviction is behind, the bytes that transactions may still add before they have to
    /// wait.
    credit_bytes: i64,
}

pub(super) enum Admission {
    Run,
    /// Eviction has to catch up first.
    Wait,
    Refuse,
}

/// The bytes that a journal has to evict, and whether eviction is so far behind that writers are
/// throttled.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Debt {
    pub(super) bytes: u64,
    pub(super) is_urgent: bool,
    /// The keys that were used within this time stay.
    pub(super) min_age_ms: u64,
    /// Whether other journals have older keys, so that this one need never evict keys in use.
    pub(super) may_fall_short: bool,
}

impl<C> Journal<C> {
    /// The journal's size, including uncommitted changes. `None` without a size limit, and during
    /// recovery.
    #[must_use]
    pub fn fill(&self) -> Option<Fill> {
        let ages = self.state.ledger.as_ref()?.known_ages();
        let reported_ms = self.conditions.unix_ms;
        let oldest_age_ms = ages.map(|ages| ages.span_ms(reported_ms));
        Some(Fill { oldest_age_ms, reported_ms, ..self.state.fill()? })
    }

    /// Returns the counts since the last call.
    pub fn take_activity(&mut self) -> Activity {
        core::mem::take(&mut self.activity)
    }

    /// Sets this journal's share of a limit that several journals have together. It applies for the
    /// next few seconds.
    pub fn set_quota(&mut self, quota: Option<Quota>, now: Duration) {
        self.limit.quota = quota;
        self.limit.quota_until = now + QUOTA_LIFETIME;
    }

    /// The ledger and the size limit, if the limit is enforced now. It is not while this leader's
    /// settings are outdated, the rows are still being counted, or a copy is being imported.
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
        // Report no debt if nothing can be evicted, or writers would wait for eviction forever.
        if fill.evictable_keys == 0 || ledger.start == ledger.end && self.batch.queued.is_empty() {
            return Debt::default();
        }
        let mut quota = self.quota(max_bytes);
        if ledger.known_ages().is_none() {
            // The few keys that have an age could otherwise keep all others from being evicted.
            quota.min_age_ms = 0;
        }
        let unix_ms = self.conditions.unix_ms;
        let min_age_ms = quota.min_age_at(unix_ms);
        let ages = ledger.ages.unwrap_or_default();
        let mut owed = quota.evicted_bytes.saturating_sub(fill.evicted_bytes);
        if !ages.reach(min_age_ms, unix_ms) {
            owed = 0;
        }
        let mut excess = fill.bytes.saturating_sub(max_bytes);
        if excess > 0 {
            excess += (max_bytes / SLACK_DIVISOR).min(MAX_SLACK_BYTES);
        }
        Debt {
            bytes: owed.max(excess),
            is_urgent: Quota::is_urgent(fill.bytes, max_bytes) || quota.is_urgent && owed > 0,
            // A census queues the keys in key order. With the mean age, the older half goes first.
            min_age_ms: if excess > 0 { ages.mean_ms(unix_ms) } else { min_age_ms },
            may_fall_short: excess == 0 && quota.min_age_ms >= ALL_IN_USE_MS,
        }
    }

    /// Decides whether a transaction's changes fit within the size limit. A transaction that
    /// neither increases the journal's size nor stages pages always runs.
    pub(super) fn admit_growth(&mut self, changeset: &Changeset) -> Admission {
        let Some((before, max_bytes)) = self.enforced() else { return Admission::Run };
        if max_bytes == u64::MAX {
            return Admission::Run;
        }
        let Growth { added, removed, largest_evictable, staged_bytes } =
            changeset.growth.unwrap_or_else(|| changeset.weigh(before, self.scale()));
        let bytes = (before.fill.bytes + added.bytes).saturating_sub(removed.bytes);
        let evictable_bytes = (before.fill.evictable_bytes + added.evictable_bytes)
            .saturating_sub(removed.evictable_bytes);
        let growth = bytes.saturating_sub(before.fill.bytes);
        if growth + staged_bytes == 0 {
            return Admission::Run;
        }
        // Refuse a row that would not fit even if all other evictable rows were gone. Accepting it
        // would evict all of those, and then the row itself.
        let kept_bytes = bytes.saturating_sub(evictable_bytes);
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

    /// Whether the journal would refuse any transaction that increases its size.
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

    /// Lets throttled writers add half of what eviction has freed, so the journal shrinks under any
    /// load.
    pub(super) fn credit_writers(&mut self, freed_bytes: u64) {
        self.limit.credit_bytes = self.limit.credit_bytes.min(0) + (freed_bytes / 2).cast_signed();
    }

    /// Moves the transactions that wait for eviction back into the queue, once they may run.
    pub(super) fn release_throttled(&mut self) {
        let is_urgent = self.debt().is_urgent;
        if !is_urgent {
            self.limit.credit_bytes = 0;
        }
        if !self.throttled.is_empty() && (!is_urgent || self.limit.credit_bytes > 0) {
            // They go to the front, or newer writes would use up all the credit. That overtakes the
            // first job, whose earlier reads then become invalid.
            self.invalidate_reads();
            self.throttled.append(&mut self.queue);
            core::mem::swap(&mut self.queue, &mut self.throttled);
        }
    }
}
