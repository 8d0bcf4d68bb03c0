//! Read quorum tracking, shared by gets and scans.

use core::time::Duration;

use kvorum_quorum::{self as quorum, Level, Outcome, Requirement};

use super::preference::RequestedLevel;
use super::shortage::{Standing, lower_level};
use crate::shard::{Common, Preference};
use crate::{Failure, FailureKind, NodeId, Op, Replicas, RequestPhase};

/// The replicas that must respond.
#[derive(Clone, Debug)]
pub(in crate::shard) enum Need {
    /// The client's consistency level.
    RequestedLevel(RequestedLevel),
    /// A quorum that a write has already resolved.
    Exactly(Box<Requirement>),
}

impl Need {
    pub(in crate::shard) fn of(&self, preference: &Preference) -> Result<Requirement, Failure> {
        match self {
            Self::RequestedLevel(asked) => preference.requirement(*asked),
            Self::Exactly(requirement) => Ok((**requirement).clone()),
        }
    }
}

#[derive(Debug)]
pub(in crate::shard) struct Reading {
    pub(in crate::shard) preference: Preference,
    pub(in crate::shard) tally: quorum::Read,
    pub(in crate::shard) deadline: Duration,
    need: Need,
    /// The lowest level to suggest on failure; `None` if a lower level would not help.
    min_replicas: Option<u8>,
    /// Number of usable fallbacks.
    fallbacks: usize,
    pub(in crate::shard) asked_at: Duration,
    /// The next scheduled wake-up.
    pub(in crate::shard) wake: Duration,
}

impl Reading {
    /// Starts the tally, and returns it with the first decisions to execute.
    ///
    /// # Errors
    /// The replica set is too small, or too few replicas are up.
    pub(in crate::shard) fn new(
        common: &mut Common,
        preference: Preference,
        (need, min_replicas): (Need, Option<u8>),
        fallbacks: usize,
        deadline: Duration,
    ) -> Result<(Self, Vec<quorum::Effect>), Failure> {
        let requirement = need.of(&preference)?;
        preference.enough_are_up(&requirement, fallbacks, min_replicas)?;
        let first = 0..requirement.minimum().min(preference.len());
        let others = first.filter(|position| !preference.is_me(*position));
        let mut hedge = common.peers.hedge(others.map(|position| preference.replica(position).id));
        // A distant replica is not late, or a nearby fallback would respond in its place.
        let readable = preference.all().difference(preference.unreadable());
        hedge.late += preference.round_trip(readable.iter().take(requirement.minimum()).collect());
        let config = quorum::ReadConfig {
            requirement,
            replicas: preference.all(),
            down: preference.unreadable(),
            stand_ins: fallbacks,
            deadline,
            hedge: Some(hedge),
        };
        common.peers.hedges.earn();
        let mut decisions = common.decisions();
        let asked_at = common.now.elapsed;
        let tally = quorum::Read::start(asked_at, config, &mut decisions);
        let wake = Duration::MAX;
        Ok((
            Self { preference, tally, deadline, need, min_replicas, fallbacks, asked_at, wake },
            decisions,
        ))
    }

    /// Whether the request or the keyspace insists on several copies of the data, which a fallback
    /// without a hint cannot supply.
    pub(in crate::shard) fn needs_copies(&self) -> bool {
        let Need::RequestedLevel(asked) = &self.need else { return true };
        asked.level.or(asked.keyspace_level) == Some(Level::All) || asked.min_replicas > 1
    }

    /// Whether the replica set has changed since the read started.
    pub(in crate::shard) fn is_outdated(&self, common: &Common) -> bool {
        self.preference.version() != common.view.row_version(self.preference.partition())
    }

    /// Starts the same read again under the current view.
    ///
    /// # Errors
    /// Too few replicas are up.
    pub(in crate::shard) fn again(
        &self,
        common: &mut Common,
    ) -> Result<(Self, Vec<quorum::Effect>), Failure> {
        let (mut preference, need) = (self.preference.clone(), self.need.clone());
        preference.refresh(common);
        Self::new(common, preference, (need, self.min_replicas), self.fallbacks, self.deadline)
    }

    /// Whether a request to `node` is outstanding.
    pub(in crate::shard) fn waits_for(&self, node: NodeId) -> bool {
        let waiting = self.tally.asked().intersection(self.tally.open());
        self.preference.position_of(node).is_some_and(|replica| waiting.contains(replica))
    }

    /// Counts a vote and returns the resulting decisions.
    pub(in crate::shard) fn vote(
        &mut self,
        common: &mut Common,
        vote: quorum::Input,
    ) -> Vec<quorum::Effect> {
        let mut decisions = common.decisions();
        self.tally.handle(common.now.elapsed, vote, &mut decisions);
        decisions
    }

    /// Fires the tally's timer and returns the resulting decisions.
    pub(in crate::shard) fn on_timeout(&mut self, common: &mut Common) -> Vec<quorum::Effect> {
        self.wake = Duration::MAX;
        let mut decisions = common.decisions();
        let (now, hedges) = (common.now.elapsed, &mut common.peers.hedges);
        self.tally.handle_timeout(now, hedges, &mut decisions);
        decisions
    }

    /// Schedules the operation's next wake-up.
    pub(in crate::shard) fn watch(&mut self, common: &mut Common, op: Op, next: Option<Duration>) {
        common.deadlines.watch(common.now.elapsed, next, &mut self.wake, op);
    }

    /// Records a replica's response latency, unless the request was hedged.
    pub(in crate::shard) fn time(&self, common: &mut Common, replica: usize) {
        if self.tally.open().contains(replica) && !self.tally.hedged().contains(replica) {
            let took = common.now.elapsed.saturating_sub(self.asked_at);
            common.peers.latency_of(self.preference.replica(replica).id).sample(took);
            common.phases.add(RequestPhase::PeerRead, took);
        }
    }

    /// Records a lower bound on the latency of replicas that have not responded, excluding hedged
    /// requests.
    pub(in crate::shard) fn time_unresponsive(&self, common: &mut Common) {
        let waited = common.now.elapsed.saturating_sub(self.asked_at);
        for replica in self.tally.open().difference(self.tally.hedged()).iter() {
            if !self.preference.is_me(replica) {
                common.peers.latency_of(self.preference.replica(replica).id).waited(waited);
            }
        }
    }

    /// The replica counts for the client's response.
    pub(in crate::shard) fn replicas(&self, agreed: usize) -> Replicas {
        let count = |n: usize| u8::try_from(n).unwrap_or(u8::MAX);
        let wanted = count(self.tally.requirement().minimum());
        let answered = self.tally.answered().union(self.tally.stood_in()).len().max(agreed);
        let sloppy = self.tally.is_sloppy();
        Replicas { wanted, answered: count(answered), agreed: count(agreed), sloppy }
    }

    /// The error for a read that missed its quorum.
    pub(in crate::shard) fn failure(&self, common: &mut Common, outcome: Outcome) -> Failure {
        let tally = &self.tally;
        let silent = tally.open().intersection(tally.asked());
        common.report_unresponsive(&self.preference, silent, outcome);
        let is_late = outcome == Outcome::TimedOut;
        let kind = if is_late { FailureKind::TimedOut } else { FailureKind::Rejected };
        let (need, answered) = (tally.requirement().minimum(), tally.answered());
        let standing = Standing { answered, failed: tally.failed(), silent, outcome };
        let level = lower_level(answered.len(), need, self.min_replicas);
        let account = self.preference.too_few_answered(need, standing);
        Failure::new(kind, format!("{account}. Try again{level}"))
    }
}
