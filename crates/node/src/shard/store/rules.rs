//! Decides what a change does to a stored record, given the marks of its partition. These rules
//! keep the complete replicas identical below the floor.

use core::time::Duration;

use kvorum_checkpoint::Marks;
use kvorum_record::{Pruned, Record, Version, merge, merge_telling, merge_two};
use kvorum_register::Ballot;
use kvorum_vclock::Timestamp;

/// A change to a key's record, by its origin.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// A client's write, a hint or a read repair.
    Write(Record),
    /// A leader's proposal for a strong key.
    Accept(Record),
    /// A record fetched from a replica that may add closed versions.
    Pull(Record),
    /// A record that anti-entropy fetched from a recovering or pending replica. That replica may
    /// run on an old data directory, so the record counts as a write, but is never rejected.
    Leftover(Record),
    /// A complete replica's record, which replaces the settled versions of an incomplete one.
    Mirror(Option<Record>),
    /// Removes the garbage below the floor.
    Purge,
    /// Removes a register of a journal's foreign copy.
    Discard,
}

/// Why a write is not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// It is closed, so it will never be accepted.
    TooOld,
    /// It includes a closed sibling that this replica has to pull first.
    MissingSibling,
}

/// The conditions under which a replica applies changes to a partition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules {
    pub(crate) marks: Marks,
    /// Whether the replica is recovering or pending. No checkpoint can finish meanwhile, so it
    /// accepts all versions above the floor.
    pub(crate) is_incomplete: bool,
    pub(crate) grace: Duration,
    /// The floor for strong records, which their ballots order.
    pub(crate) strong_floor: Ballot,
}

/// The new record, if any, and the context entries that were pruned from it.
pub(crate) type Applied = (Option<Record>, Pruned);

impl Change {
    /// The incoming record, if there is one.
    pub(crate) fn record(&self) -> Option<&Record> {
        match self {
            Self::Write(record)
            | Self::Accept(record)
            | Self::Pull(record)
            | Self::Leftover(record) => Some(record),
            Self::Mirror(record) => record.as_ref(),
            Self::Purge | Self::Discard => None,
        }
    }
}

impl Rules {
    /// # Errors
    /// The change is a write that would add a closed version.
    pub(crate) fn apply(
        &self,
        stored: Option<&Record>,
        change: Change,
    ) -> Result<Applied, Rejection> {
        if stored.or(change.record()).is_some_and(Record::is_strong) {
            return Ok((self.apply_strong(stored, change), Pruned::new()));
        }
        Ok(match change {
            Change::Write(record) => {
                self.check(stored, &record)?;
                self.merge(stored, if stored.is_some() { record } else { record.pruned() }, None)
            }
            Change::Leftover(record) if self.check(stored, &record).is_err() => {
                (stored.cloned(), Pruned::new())
            }
            Change::Accept(record) | Change::Leftover(record) => self.merge(stored, record, None),
            Change::Pull(record) => {
                self.merge(stored, record, stored.and_then(Record::pruned_up_to))
            }
            Change::Mirror(theirs) => {
                let kept =
                    stored.and_then(|stored| stored.without(|version| self.is_settled(version)));
                merge_telling(kept, theirs)
            }
            Change::Discard => (None, Pruned::new()),
            Change::Purge => (stored.and_then(|stored| self.purged(stored)), Pruned::new()),
        })
    }

    /// A record that is not strong, without its garbage below the floor.
    pub(super) fn purged(&self, record: &Record) -> Option<Record> {
        record.purged(if self.is_incomplete { 0 } else { self.marks.floor }, self.grace)
    }

    fn apply_strong(&self, stored: Option<&Record>, change: Change) -> Option<Record> {
        let unsettled =
            |record: Option<Record>| record.filter(|record| !self.is_settled_record(record));
        let stored = stored.cloned();
        match change {
            // Nothing may overtake a leader that has caught up with all complete replicas.
            Change::Write(_) => stored,
            Change::Leftover(_) if !self.is_incomplete => stored,
            Change::Pull(record) if self.awaits_purge(&record) => merge(stored, Some(record)),
            Change::Accept(record) | Change::Pull(record) | Change::Leftover(record) => {
                merge(stored, unsettled(Some(record)))
            }
            Change::Mirror(theirs) => merge(unsettled(stored), theirs),
            Change::Discard => None,
            Change::Purge => stored.filter(|record| {
                self.is_incomplete
                    || !record.has_tombstone()
                    || record.ballot() > Some(self.strong_floor)
                    || record.purge_time_ms(self.grace) > Some(self.marks.floor)
            }),
        }
    }

    /// Whether this is a strong tombstone that is too young to purge. It is pulled even if it is
    /// settled, or a replica that has lost it unnoticed would be left with the deleted value.
    pub(crate) fn awaits_purge(&self, record: &Record) -> bool {
        record.is_strong()
            && record.has_tombstone()
            && record.purge_time_ms(self.grace) > Some(self.marks.floor)
    }

    /// Whether there is a floor, below which an incomplete replica mirrors the others.
    pub(crate) fn has_floor(&self) -> bool {
        self.marks.floor > 0 || self.strong_floor > Ballot::ZERO
    }

    /// Whether all versions of a record are settled.
    pub(crate) fn is_settled_record(&self, record: &Record) -> bool {
        match record.ballot() {
            Some(ballot) => {
                ballot <= self.strong_floor && record.time().millis() > self.marks.rebuilt
            }
            None => record.versions().all(|version| self.is_settled(&version)),
        }
    }

    /// Whether any version of a record is settled.
    pub(crate) fn has_settled_version(&self, record: &Record) -> bool {
        if record.is_causal() {
            record.versions().any(|version| self.is_settled(&version))
        } else {
            self.is_settled_record(record)
        }
    }

    /// Whether a version exists only if the complete replicas have it.
    fn is_settled(&self, version: &Version) -> bool {
        self.marks.is_settled(version.dot.time.millis())
    }

    /// Whether this replica has purged a version, or would do so next.
    fn is_purged(&self, version: &Version, stored: Option<&Record>) -> bool {
        // In `lww` mode, an absent record proves that the tombstone has nothing left to delete.
        stored.is_none_or(Record::is_causal)
            && version.garbage_since_ms().is_some_and(|at| at <= self.marks.floor)
    }

    /// Merges the versions that are not settled. A causal record can carry a purged sibling beside
    /// a new one. A settled sibling up to `pruned` comes back, because the source can no longer be
    /// told that it was replaced.
    fn merge(&self, stored: Option<&Record>, record: Record, pruned: Option<Timestamp>) -> Applied {
        let record = match self.marks.floor {
            0 => Some(record),
            _ if self.is_recent(&record) => Some(record),
            _ => record.without(|version| {
                let is_purged = self.is_purged(version, stored);
                if self.is_settled(version) {
                    is_purged || Some(version.dot.time) > pruned
                } else {
                    is_purged && stored.is_none()
                }
            }),
        };
        if let (Some(stored), Some(record)) = (stored, &record) {
            let (merged, pruned) = merge_two(stored, record);
            return (Some(merged), pruned);
        }
        (record.or_else(|| stored.cloned()), Pruned::new())
    }

    /// The common case, which needs no look at the versions.
    pub(super) fn is_recent(&self, record: &Record) -> bool {
        !record.is_causal() && record.time().millis() > self.marks.closed
    }

    /// Checks that a write adds no closed version.
    fn check(&self, stored: Option<&Record>, record: &Record) -> Result<(), Rejection> {
        if self.marks.closed == 0 || self.is_incomplete || self.is_recent(record) {
            return Ok(());
        }
        let is_closed = |version: &Version| version.dot.time.millis() <= self.marks.closed;
        let is_missing = |version: &Version| {
            is_closed(version)
                && !stored.is_some_and(|stored| stored.has_seen(version.dot))
                && !self.is_purged(version, stored)
        };
        let mut missing = record.versions().filter(is_missing);
        if record.versions().all(|version| is_closed(&version)) {
            missing.next().map_or(Ok(()), |_| Err(Rejection::TooOld))
        } else if missing.any(|version| !self.is_settled(&version)) {
            // Storing only the new sibling would break the prefix rule.
            Err(Rejection::MissingSibling)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests;
