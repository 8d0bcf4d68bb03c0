//! Writes that their clients may ask for more than once, by an id. Such a write is given one
//! version for good, so that it takes effect once however often it is asked for:
//!
//! - Its coordinator first reads who may know of what was acknowledged before, and mints above all
//!   that, so that it never has to mint again. (Attiya, Bar-Noy and Dolev write that way; other
//!   writes save the reading, and mint again where they lose.)
//! - A retry, which may have come to another node, reads as many replicas as meet every write that
//!   could have been acknowledged. The version that it finds is made to last. Where it finds none,
//!   nobody can tell whether one is still on its way, and the write stays indeterminate.
//! - A process that alone was ever asked for the write, and has not begun it, knows that there is
//!   none: it begins, and will not begin again when the lost request comes after all
//!   (`started_writes.rs`).

use core::time::Duration;

use kvorum_quorum::{QuorumSet, ReplicaSet, Requirement};

use super::{COVER_AFTER, Put};
use crate::shard::coordinator::get::Get;
use crate::shard::coordinator::shortage::facts;
use crate::shard::in_flight::Pending;
use crate::shard::{Common, READ_FIRST};
use crate::{Attempt, Consistency, Failure, FailureKind, Record, Replicas, Response};

/// How many replicas must be read to meet every write of that requirement: where it asks W of N,
/// N - W + 1. To meet it in one of its sets is enough; in the smallest it takes the fewest. While
/// the row changes, earlier writes may have gone by the places as they were, or by those that will
/// be, only: then each set must be met.
fn meeting(write: &Requirement, is_changing: bool) -> Requirement {
    let meets = |set: &QuorumSet| {
        let need = set.members.len() + 1 - usize::from(set.need);
        QuorumSet { members: set.members, need: u8::try_from(need).unwrap_or(u8::MAX) }
    };
    let sets = write.sets().iter().map(meets);
    let met: Vec<QuorumSet> = match is_changing {
        true => sets.collect(),
        false => sets.min_by_key(|set| set.need).into_iter().collect(),
    };
    Requirement::from_sets(&met).unwrap_or_else(|_| write.clone())
}

/// Who says what a version must stand above: as many as are to hold it, as with other writes. Where
/// some cannot tell, fewer, but as many as meet every write of that level.
fn knowing(write: &Requirement, unreadable: ReplicaSet) -> Requirement {
    let knows = |set: &QuorumSet| {
        let (of, need) = (set.members.len(), usize::from(set.need));
        let readable = set.members.difference(unreadable).len();
        // Where writes need not meet (W + W <= N) nobody knows, and W replicas say what they can.
        let need = need.min(readable).max(need.min(of + 1 - need));
        QuorumSet { members: set.members, need: u8::try_from(need).unwrap_or(u8::MAX) }
    };
    let sets: Vec<QuorumSet> = write.sets().iter().map(knows).collect();
    Requirement::from_sets(&sets).unwrap_or_else(|_| write.clone())
}

impl Put {
    /// Finds out what became of the earlier attempts.
    pub(super) fn find_earlier_attempts(&mut self, common: &mut Common) {
        let (write, deadline) = (self.requirement.clone(), self.deadline);
        let meets = meeting(&write, self.place.is_changing());
        self.read_first(common, meets, Some(write), deadline);
    }

    /// Finds out what the version must stand above.
    pub(super) fn survey(&mut self, common: &mut Common) {
        // A sloppy write promises less, and goes on without.
        let soon = common.now.elapsed.saturating_add(COVER_AFTER);
        let until = if self.is_sloppy() { self.deadline.min(soon) } else { self.deadline };
        let knows = knowing(&self.requirement, self.place.unreadable());
        self.read_first(common, knows, None, until);
    }

    fn is_sloppy(&self) -> bool {
        self.consistency == Consistency::Sloppy
    }

    /// So many replicas must answer, and so many hold what is found, if that must last.
    fn read_first(
        &mut self,
        common: &mut Common,
        read: Requirement,
        hold: Option<Requirement>,
        until: Duration,
    ) {
        let (place, key) = (self.place.clone(), self.intent.key.clone());
        match Get::for_write(common, self.op, place, key, (read, hold), until) {
            Ok(get) => common.begin(Pending::Get(Box::new(get))),
            Err(failure) => self.has_read_first(common, Err(failure)),
        }
    }

    /// What the replicas hold is known, or cannot be.
    pub(super) fn has_read_first(
        &mut self,
        common: &mut Common,
        found: Result<(Option<Record>, Replicas), Failure>,
    ) {
        match (self.intent.attempt, found) {
            (Some(Attempt { id, retried_after_ms: Some(_), .. }), found) => {
                let response = self.outcome_of_earlier_attempts(id, found);
                self.end(common, response);
            }
            (_, Ok((record, _))) => {
                (self.above, self.has_surveyed) = (record.as_ref().map(Record::time), true);
                self.load(common);
            }
            (_, Err(_)) if self.is_sloppy() => self.load(common),
            (_, Err(failure)) => {
                let why = failure.message;
                let message = format!("a write that may be asked for again reads first: {why}");
                let failure = Failure::new(FailureKind::Rejected, message);
                self.end(common, Response::Failed(failure));
            }
        }
    }

    /// The version that was found lasts; or none was found.
    fn outcome_of_earlier_attempts(
        &self,
        id: u64,
        found: Result<(Option<Record>, Replicas), Failure>,
    ) -> Response {
        let unknown = |why: &str| {
            let message = format!("indeterminate: {why}. This attempt wrote nothing. {READ_FIRST}");
            Response::Failed(Failure::new(FailureKind::Indeterminate, message))
        };
        match found {
            Ok((Some(record), replicas)) if let Some(dot) = record.attempt(id) => {
                let version = record.versions().find(|version| version.dot == dot);
                let expires_at_ms = version.and_then(|version| version.expires_at_ms);
                // Who agrees holds it durably, as one who answers a write.
                let wanted = u8::try_from(self.requirement.minimum()).unwrap_or(u8::MAX);
                let replicas = Replicas { wanted, answered: replicas.agreed, ..replicas };
                Response::Written { dot, expires_at_ms, replicas }
            }
            Ok(_) => unknown("nothing is found of the earlier attempts, which may yet take effect"),
            Err(failure) => unknown(&format!(
                "what became of the earlier attempts cannot be found out: {}",
                facts(&failure.message)
            )),
        }
    }

    /// Ends a write that need not, or must not, be carried out.
    pub(super) fn end(&mut self, common: &mut Common, response: Response) {
        self.answer(common, response);
        common.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(sets: &[(&[usize], u8)]) -> Requirement {
        let set = |(members, need): &(&[usize], u8)| QuorumSet {
            members: members.iter().copied().collect(),
            need: *need,
        };
        Requirement::from_sets(&sets.iter().map(set).collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn earlier_writes_are_met_in_one_data_centre_and_in_a_row_that_changes_by_both_sets() {
        let centres = asked(&[(&[0, 1, 2], 2), (&[3, 4, 5, 6, 7], 3)]);
        assert_eq!(meeting(&centres, false), asked(&[(&[0, 1, 2], 2)]));
        let shrinks = asked(&[(&[0, 1, 2], 2), (&[0, 1], 2)]);
        assert_eq!(meeting(&shrinks, true), asked(&[(&[0, 1, 2], 2), (&[0, 1], 1)]));
        // All places go to other nodes.
        let moves = asked(&[(&[0], 1), (&[1], 1)]);
        assert_eq!(meeting(&moves, true), moves);
    }

    #[test]
    fn as_many_say_what_is_newest_as_are_to_hold_the_write_unless_some_cannot_tell() {
        let of_three = |need| asked(&[(&[0, 1, 2], need)]);
        let without = |silent: &[usize]| silent.iter().copied().collect::<ReplicaSet>();
        for (write, silent, known) in [
            (3, &[][..], 3),
            (3, &[2], 2),
            (3, &[1, 2], 1),
            (2, &[2], 2),
            (2, &[1, 2], 2),
            (1, &[], 1),
        ] {
            let knows = knowing(&of_three(write), without(silent));
            assert_eq!(knows, of_three(known), "a write to {write} without {silent:?}");
        }
    }
}
