//! Read repair: updates stale replicas in the background, or before the read responds.

use core::time::Duration;

use kvorum_cluster::Consistency;
use kvorum_quorum::{self as quorum, Outcome, QuorumSet, Requirement};

use super::Get;
use crate::shard::context::Context;
use crate::shard::coordinator::Env;
use crate::shard::coordinator::preference::RequestedLevel;
use crate::shard::coordinator::shortage::Standing;
use crate::shard::store::overlay::Merged;
use crate::{Body, FailureKind, RequestError};

/// The replicas that must hold a read's result before it responds.
#[derive(Clone, Debug)]
pub(super) enum WriteBack {
    /// None; stale replicas are repaired in the background.
    Background,
    /// A majority, if the read has asked one. This is the default.
    Majority,
    /// As many as a write at the keyspace's level requires, for a `strict` read.
    WriteQuorum(RequestedLevel),
    /// A quorum that a write has resolved, for its pre-read.
    Exactly(Box<Requirement>),
}

impl WriteBack {
    /// The kind of quorum with which a client's read gets this write-back.
    pub(super) fn consistency(&self) -> Option<Consistency> {
        match self {
            Self::Background => Some(Consistency::Sloppy),
            Self::Majority => None,
            Self::WriteQuorum(_) | Self::Exactly(_) => Some(Consistency::Strict),
        }
    }
}

/// The quorum that must hold the result of a strict read: a write quorum that also intersects the
/// next read at the same level. The write quorum alone might lie within one data centre.
fn write_back_quorum(write: &Requirement, read: &Requirement) -> Requirement {
    let met = |set: &QuorumSet| {
        let (of, need) = (set.members.len(), usize::from(set.need));
        let need = u8::try_from((of + 1 - need).min(need)).unwrap_or(u8::MAX);
        QuorumSet { need, ..*set }
    };
    let met = read.sets().iter().map(met).filter(|set| !write.sets().contains(set));
    let sets: Vec<QuorumSet> = write.sets().iter().copied().chain(met).collect();
    Requirement::from_sets(&sets).unwrap_or_else(|_| write.clone())
}

impl Get {
    /// The quorum that must hold the result; `None` if the read may respond now.
    pub(super) fn write_back_requirement(&self) -> Result<Option<Requirement>, RequestError> {
        let preference = &self.reading.preference;
        let read = self.reading.tally.requirement();
        match &self.write_back {
            WriteBack::Background => Ok(None),
            // All replicas that have responded hold the result durably.
            WriteBack::Majority if self.behind.is_empty() => Ok(None),
            WriteBack::Majority => {
                let majority = preference.requirement(RequestedLevel::MAJORITY)?;
                // A smaller read promises no order, and must work while a majority is down.
                if read.minimum() < majority.minimum() { Ok(None) } else { Ok(Some(majority)) }
            }
            WriteBack::WriteQuorum(level) => {
                Ok(Some(write_back_quorum(&preference.requirement(*level)?, read)))
            }
            WriteBack::Exactly(requirement) => Ok(Some((**requirement).clone())),
        }
    }

    /// Starts the write-back, which makes the result durable on `requirement` before the read
    /// responds.
    pub(super) fn start_write_back(&mut self, cx: &mut Context, requirement: Requirement) {
        let preference = &self.reading.preference;
        self.repair = Some(Box::new(quorum::Repair::start(
            cx.now().elapsed,
            requirement,
            preference.all(),
            self.holders,
            self.behind,
            preference.down(),
            self.reading.deadline,
            &mut self.decided,
        )));
        let is_late = |stale| cx.is_late(preference.replica(stale).id);
        let patience = cx.config().hedge_after + preference.round_trip(self.behind);
        let wait = if self.behind.iter().any(is_late) { Duration::ZERO } else { patience };
        self.widens_at = Some(cx.now().elapsed.saturating_add(wait));
        // Late responses to the read must not count towards the write-back.
        cx.restart();
    }

    /// Repairs stale replicas in the background, unless a write-back has covered them.
    pub(super) fn repair_behind(&self, env: &mut Env<'_>) {
        if self.repair.is_none() {
            for replica in self.behind.iter() {
                self.repair_replica(env, replica, Merged::NoReply);
            }
        }
    }

    pub(super) fn send_repair(&mut self, env: &mut Env<'_>, replica: usize) {
        if !self.repair_replica(env, replica, Merged::Notify(self.op)) {
            self.repair_voted(env, quorum::Input::Error { replica });
        }
    }

    /// Merges the result into a stale replica, and returns false if that is not possible. With
    /// background repair, the operation has ended by the time of the response, which is ignored.
    fn repair_replica(&self, env: &mut Env<'_>, replica: usize, then: Merged) -> bool {
        let Some(record) = self.newest.clone() else { return true };
        let preference = &self.reading.preference;
        if preference.is_me(replica) {
            let can_store = env.store.log().failure().is_none()
                && env.store.write_backpressure(env.cx, &record).is_none();
            if can_store {
                env.store.merge(env.cx, &self.key, record, then);
            }
            return can_store;
        }
        let to = preference.address(replica);
        let message = Body::repeated_write(self.op, self.key.clone(), record);
        env.cx.ask_batched(to, preference.partition(), Duration::MAX, message);
        true
    }

    /// Counts a replica's acknowledgement or failure towards the write-back.
    pub(super) fn repair_voted(&mut self, env: &mut Env<'_>, vote: quorum::Input) {
        let Some(repair) = &mut self.repair else { return };
        let mut decisions = env.state.decisions();
        repair.handle(env.cx.now().elapsed, vote, &mut decisions);
        self.execute(env, decisions);
    }

    /// The error of a read whose write-back failed.
    pub(super) fn repair_failure(&self, repair: &quorum::Repair, outcome: Outcome) -> RequestError {
        let is_late = outcome == Outcome::TimedOut;
        let kind = if is_late { FailureKind::TimedOut } else { FailureKind::Rejected };
        let (answered, failed, silent) = (repair.answered(), repair.failed(), repair.open());
        let preference = &self.reading.preference;
        let requirement = repair.requirement();
        let reachable = preference.all().difference(preference.down()).union(answered);
        let cause = if requirement.is_met(reachable) {
            let missing = preference.missing(Standing { answered, failed, silent, outcome });
            format!("{missing}. Try again")
        } else {
            preference.describe_outage(requirement, requirement.missing(reachable))
        };
        let message = format!(
            "the read needs its result to be durable on {} of {} replicas, but it is on {}; \
             {cause}",
            requirement.minimum(),
            preference.len(),
            answered.len(),
        );
        RequestError::new(kind, message)
    }
}
