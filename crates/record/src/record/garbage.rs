//! Garbage in a record: tombstones and values with an expiry time, and when they can be purged.

use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_vclock::Dot;

use super::attempts::ATTEMPTS_KEPT_MS;
use super::cell::{EXPIRES, TOMBSTONE};
use super::{HEADER, Record, UNPURGED_RECEIPTS_MS, Version, causal};
use crate::ActorId;

impl Version {
    /// The time from which the version is garbage: the later of its timestamp and its expiry time.
    /// `None` for a value that does not expire.
    #[must_use]
    pub fn garbage_since_ms(&self) -> Option<u64> {
        let end = self.expires_at_ms.or(self.value.is_none().then_some(0))?;
        Some(end.max(self.dot.time.millis()))
    }
}

impl Record {
    /// The floor at which the first version of this record can be purged, in milliseconds since the
    /// Unix epoch. `None` if all versions are values that do not expire. Floors trail the clock by
    /// at least `grace`, so the ids of retryable writes stay for ten minutes.
    #[must_use]
    pub fn purge_time_ms(&self, grace: Duration) -> Option<u64> {
        let garbage = if self.is_causal() {
            let versions = causal::versions(self);
            let first = versions.iter().filter_map(Version::garbage_since_ms).min()?;
            let is_last = versions.iter().all(|it| it.garbage_since_ms() == Some(first));
            // The context entries go with the last version, and may be newer than it.
            if is_last { first.max(self.time().millis()) } else { first }
        } else {
            let flags = self.body()[1];
            if flags & (TOMBSTONE | EXPIRES) == 0 {
                return None;
            }
            let end = if flags & EXPIRES == 0 { 0 } else { self.u64_at(HEADER) };
            end.max(self.time().millis())
        };
        let mut grace_ms = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
        if self.is_strong() {
            grace_ms = grace_ms.min(ATTEMPTS_KEPT_MS - UNPURGED_RECEIPTS_MS);
        }
        let retries = self.retry_ids_until_ms().unwrap_or(0).saturating_sub(grace_ms);
        Some(garbage.max(retries))
    }

    /// Until when the record must remember the ids of retryable writes, if it has any.
    #[must_use]
    pub fn retry_ids_until_ms(&self) -> Option<u64> {
        let newest =
            self.attempts().next().map(|it| it.dot.time).or_else(|| self.newest_receipt())?;
        Some(newest.millis().saturating_add(ATTEMPTS_KEPT_MS))
    }

    /// Whether the record contains the tombstone of a delete, as opposed to an expired value.
    pub fn has_tombstone(&self) -> bool {
        if !self.is_causal() {
            return self.body()[1] == TOMBSTONE;
        }
        self.versions().any(|version| version.value.is_none() && version.expires_at_ms.is_none())
    }

    /// Whether the record contains this version, or one that supersedes it.
    pub fn has_seen(&self, dot: Dot<ActorId>) -> bool {
        if self.is_causal() {
            causal::siblings(self).covers(&Dot { time: dot.time, actor: dot.actor.0 })
        } else {
            self.dot() >= dot
        }
    }

    /// The record without the versions that `is_dropped` selects; `None` if no version remains.
    /// Context entries are kept.
    pub fn without(&self, is_dropped: impl Fn(&Version) -> bool) -> Option<Self> {
        let (dropped, kept): (Vec<_>, Vec<_>) = self.versions().partition(is_dropped);
        if dropped.is_empty() {
            return Some(self.clone());
        }
        if kept.is_empty() {
            return None;
        }
        let mut siblings = causal::siblings(self);
        let dropped: BTreeSet<Dot<ActorId>> = dropped.iter().map(|version| version.dot).collect();
        siblings.retain(|Dot { time, actor }, _| {
            !dropped.contains(&Dot { time, actor: ActorId(actor) })
        });
        Some(causal::encode(&siblings, self.0.len()).remembering(self.attempts()))
    }

    /// The record without its garbage up to `floor_ms`; `None` if nothing remains.
    pub fn purged(&self, floor_ms: u64, grace: Duration) -> Option<Self> {
        if self.purge_time_ms(grace).is_none_or(|at| at > floor_ms) {
            return Some(self.clone());
        }
        let is_garbage = |it: &Version| it.garbage_since_ms().is_some_and(|at| at <= floor_ms);
        match self.without(is_garbage) {
            None if self.time().millis() > floor_ms => {
                // The last versions stay until the context entries are below the floor too.
                let last = self.versions().filter_map(|it| it.garbage_since_ms()).max();
                self.without(|it| it.garbage_since_ms() < last)
            }
            remainder => remainder,
        }
    }
}
