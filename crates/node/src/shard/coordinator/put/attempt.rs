//! Idempotent writes, which carry an id so that clients can retry them. Each id gets exactly one
//! version, so the write takes effect at most once:
//!
//! - The coordinator first reads a quorum and mints above all acknowledged versions, so it never
//!   has to mint again. (This is the write protocol of Attiya, Bar-Noy and Dolev. Other writes skip
//!   the pre-read and mint again if they lose.)
//! - A retry, which may arrive at another node, reads enough replicas to intersect every write
//!   quorum. If it finds the version, it writes that back to a quorum. Otherwise the first attempt
//!   may still be in flight, and the write remains indeterminate.
//! - If all attempts went to one process, which has not started the write, no version exists. The
//!   process starts the write, and will not start it again if the lost request arrives later
//!   (`started_writes.rs`).

use core::time::Duration;

use kvorum_cluster::Consistency;
use kvorum_quorum::{QuorumSet, ReplicaSet, Requirement};
use kvorum_record::Record;

use super::{FALLBACK_AFTER, Put};
use crate::shard::context::Context;
use crate::shard::context::errors::{READ_FIRST, facts};
use crate::shard::coordinator::Env;
use crate::shard::coordinator::get::Get;
use crate::{Attempt, ClientResponse, FailureKind, Replicas, RequestError};

/// The read quorum that intersects every `write` quorum: N - W + 1 for W of N. Intersecting one of
/// its sets is enough, so the cheapest is used. While the replica set changes, an earlier write may
/// have used only the old or only the new set, so all sets must be intersected.
fn intersecting_quorum(write: &Requirement, is_changing: bool) -> Requirement {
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

/// The quorum for the pre-read: as large as the write quorum, as for other writes. It shrinks if
/// some replicas are unreadable, but always intersects every write at this level.
fn pre_read_quorum(write: &Requirement, unreadable: ReplicaSet) -> Requirement {
    let knows = |set: &QuorumSet| {
        let (of, need) = (set.members.len(), usize::from(set.need));
        let readable = set.members.difference(unreadable).len();
        // If write quorums need not intersect (W + W <= N), reading W replicas is best effort.
        let need = need.min(readable).max(need.min(of + 1 - need));
        QuorumSet { members: set.members, need: u8::try_from(need).unwrap_or(u8::MAX) }
    };
    let sets: Vec<QuorumSet> = write.sets().iter().map(knows).collect();
    Requirement::from_sets(&sets).unwrap_or_else(|_| write.clone())
}

impl Put {
    /// Reads the outcome of the earlier attempts.
    pub(super) fn find_earlier_attempts(&mut self, env: &mut Env<'_>) {
        let (write, deadline) = (self.requirement.clone(), self.deadline);
        let meets = intersecting_quorum(&write, self.preference.is_changing());
        self.pre_read(env, meets, Some(write), deadline);
    }

    /// Reads the timestamp that the new version must exceed.
    pub(super) fn pre_read_timestamp(&mut self, env: &mut Env<'_>) {
        // A sloppy write has weaker guarantees and proceeds if the pre-read is slow.
        let soon = env.cx.now().elapsed.saturating_add(FALLBACK_AFTER);
        let until = if self.is_sloppy() { self.deadline.min(soon) } else { self.deadline };
        let knows = pre_read_quorum(&self.requirement, self.preference.unreadable());
        self.pre_read(env, knows, None, until);
    }

    fn is_sloppy(&self) -> bool {
        self.consistency == Some(Consistency::Sloppy)
    }

    /// Starts a read with the quorum `read` and, if given, the write-back quorum `hold`.
    fn pre_read(
        &mut self,
        env: &mut Env<'_>,
        read: Requirement,
        hold: Option<Requirement>,
        until: Duration,
    ) {
        let (preference, key) = (self.preference.clone(), self.intent.key.clone());
        match Get::for_write(env, self.op, preference, key, (read, hold), until) {
            Ok(get) => env.spawn(get),
            Err(failure) => self.on_pre_read(env, Err(failure)),
        }
    }

    /// Handles the result of the pre-read.
    pub(super) fn on_pre_read(
        &mut self,
        env: &mut Env<'_>,
        found: Result<(Option<Record>, Replicas), RequestError>,
    ) {
        match (self.intent.attempt, found) {
            (Some(Attempt { id, retried_after_ms: Some(_), .. }), found) => {
                let response = self.outcome_of_earlier_attempts(id, found);
                self.end(env.cx, response);
            }
            (_, Ok((record, _))) => {
                (self.above, self.pre_read_done) = (record.as_ref().map(Record::time), true);
                self.load(env);
            }
            (_, Err(_)) if self.is_sloppy() => self.load(env),
            (_, Err(failure)) => {
                let why = failure.message;
                let message = format!("the pre-read of a retryable write failed: {why}");
                let failure = RequestError::new(FailureKind::Rejected, message);
                self.end(env.cx, ClientResponse::Failed(failure));
            }
        }
    }

    /// The response to a retry: success if its version was found and written back, otherwise
    /// indeterminate.
    fn outcome_of_earlier_attempts(
        &self,
        id: u64,
        found: Result<(Option<Record>, Replicas), RequestError>,
    ) -> ClientResponse {
        let unknown = |why: &str| {
            let message = format!("indeterminate: {why}. This attempt wrote nothing. {READ_FIRST}");
            ClientResponse::Failed(RequestError::new(FailureKind::Indeterminate, message))
        };
        match found {
            Ok((Some(record), replicas)) if let Some(dot) = record.attempt(id) => {
                let version = record.versions().find(|version| version.dot == dot);
                let expires_at_ms = version.and_then(|version| version.expires_at_ms);
                // A replica that agrees holds the version durably, so it counts as an
                // acknowledgement.
                let wanted = u8::try_from(self.requirement.minimum()).unwrap_or(u8::MAX);
                let replicas = Replicas { wanted, answered: replicas.agreed, ..replicas };
                ClientResponse::Written { dot, expires_at_ms, replicas }
            }
            Ok(_) => unknown("found no trace of the earlier attempts, which may still take effect"),
            Err(failure) => unknown(&format!(
                "cannot determine the outcome of the earlier attempts: {}",
                facts(&failure.message)
            )),
        }
    }

    /// Responds and ends the operation without writing.
    pub(super) fn end(&mut self, cx: &mut Context, response: ClientResponse) {
        self.respond(cx, response);
        cx.end();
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
    fn earlier_writes_are_intersected_in_one_data_centre_or_in_both_joint_sets() {
        let centres = asked(&[(&[0, 1, 2], 2), (&[3, 4, 5, 6, 7], 3)]);
        assert_eq!(intersecting_quorum(&centres, false), asked(&[(&[0, 1, 2], 2)]));
        let shrinks = asked(&[(&[0, 1, 2], 2), (&[0, 1], 2)]);
        assert_eq!(intersecting_quorum(&shrinks, true), asked(&[(&[0, 1, 2], 2), (&[0, 1], 1)]));
        // All replicas move to other nodes.
        let moves = asked(&[(&[0], 1), (&[1], 1)]);
        assert_eq!(intersecting_quorum(&moves, true), moves);
    }

    #[test]
    fn the_pre_read_quorum_shrinks_only_for_unreadable_replicas() {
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
            let knows = pre_read_quorum(&of_three(write), without(silent));
            assert_eq!(knows, of_three(known), "a write to {write} without {silent:?}");
        }
    }
}
