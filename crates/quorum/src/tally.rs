//! `Tally`: the response counting shared by all operations, and the only code that ends one.
//!
//! It tracks successes, failures, the deadline and the outcome. Sending requests and deciding
//! whether success is still possible are left to the operation.

use core::time::Duration;

use crate::{Effect, Input, Outcome, ReplicaSet, Requirement};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) requirement: Requirement,
    /// All replicas of the operation. The two sets below are disjoint subsets of it.
    pub(crate) replicas: ReplicaSet,
    pub(crate) answered: ReplicaSet,
    pub(crate) failed: ReplicaSet,
    pub(crate) deadline: Duration,
    pub(crate) outcome: Option<Outcome>,
}

impl Tally {
    pub(crate) fn new(
        requirement: Requirement,
        replicas: ReplicaSet,
        failed: ReplicaSet,
        deadline: Duration,
    ) -> Tally {
        let failed = failed.intersection(replicas);
        Tally {
            requirement,
            replicas,
            answered: ReplicaSet::EMPTY,
            failed,
            deadline,
            outcome: None,
        }
    }

    /// Records a replica's own result.
    pub(crate) fn note(&mut self, input: Input) {
        match input {
            Input::Answer { replica } if self.replicas.contains(replica) => {
                self.answered.insert(replica);
                self.failed.remove(replica);
            }
            Input::Error { replica } if self.unsettled().contains(replica) => {
                self.failed.insert(replica);
            }
            Input::Answer { .. }
            | Input::Error { .. }
            | Input::StoodIn { .. }
            | Input::NoStandIn { .. } => {}
        }
    }

    /// Ends the operation if the deadline has passed.
    ///
    /// Every operation calls this before it records an input, so that the outcome depends on the
    /// input's time, not on whether the caller polled its timers or its messages first.
    pub(crate) fn expire(&mut self, now: Duration, out: &mut impl Extend<Effect>) {
        if now >= self.deadline {
            self.end(Outcome::TimedOut, out);
        }
    }

    /// Sets the outcome, unless the operation has already ended.
    pub(crate) fn end(&mut self, outcome: Outcome, out: &mut impl Extend<Effect>) {
        if self.outcome.is_none() {
            self.outcome = Some(outcome);
            out.extend([Effect::Done(outcome)]);
        }
    }

    /// The replicas that have neither succeeded nor failed, whether or not they were contacted.
    pub(crate) fn unsettled(&self) -> ReplicaSet {
        self.replicas.difference(self.answered).difference(self.failed)
    }

    pub(crate) fn is_met(&self, slots: ReplicaSet) -> bool {
        self.requirement.is_met(slots)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.outcome.is_some()
    }
}
