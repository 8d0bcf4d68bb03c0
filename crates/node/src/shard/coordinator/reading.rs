//! Read quorum tracking, shared by gets and scans.

mod fresh;

use core::time::Duration;

use kvorum_quorum::{self as quorum, Hedge, HedgeBudget, Level, Outcome, ReplicaSet, Requirement};
use kvorum_record::NodeId;

use super::preference::{Preference, RequestedLevel};
use super::shortage::{Standing, lower_level};
use super::{Env, report_unresponsive};
use crate::shard::context::Context;
use crate::shard::context::peers::Exchange;
use crate::{FailureKind, Op, Replicas, RequestError, RequestPhase};
use fresh::FreshReplica;

/// The replicas that must respond.
#[derive(Clone, Debug)]
pub(crate) enum Need {
    /// The client's consistency level.
    RequestedLevel(RequestedLevel),
    /// A quorum that a write has already resolved.
    Exactly(Box<Requirement>),
}

impl Need {
    pub(crate) fn of(&self, preference: &Preference) -> Result<Requirement, RequestError> {
        match self {
            Self::RequestedLevel(asked) => preference.requirement(*asked),
            Self::Exactly(requirement) => Ok((**requirement).clone()),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Reading {
    pub(crate) preference: Preference,
    pub(crate) tally: quorum::Read,
    pub(crate) deadline: Duration,
    need: Need,
    /// The lowest level to suggest on failure; `None` if a lower level would not help.
    min_replicas: Option<u8>,
    /// Number of usable fallbacks.
    fallbacks: usize,
    pub(crate) asked_at: Duration,
    /// When the first responses to a get are overdue.
    patience: Duration,
    /// A further replica to wait for, because those that would suffice are behind.
    fresh: Option<FreshReplica>,
    /// The next scheduled wake-up.
    pub(crate) wake: Duration,
}

/// Those of the replicas that are not late.
fn prompt_among(cx: &Context, preference: &Preference, replicas: ReplicaSet) -> ReplicaSet {
    replicas.iter().filter(|position| !cx.is_late(preference.replica(*position).id)).collect()
}

impl Reading {
    /// Starts the tally, and returns it with the first decisions to execute.
    ///
    /// # Errors
    /// The replica set is too small, or too few replicas are up.
    pub(crate) fn new(
        env: &mut Env<'_>,
        preference: Preference,
        (need, min_replicas): (Need, Option<u8>),
        fallbacks: usize,
        deadline: Duration,
    ) -> Result<(Self, Vec<quorum::Effect>), RequestError> {
        let requirement = need.of(&preference)?;
        preference.enough_are_up(&requirement, fallbacks, min_replicas)?;
        // A distant replica is not late, or a nearby fallback would respond in its place.
        let readable = preference.all().difference(preference.unreadable());
        let first: ReplicaSet = readable.iter().take(requirement.minimum()).collect();
        let round_trip = preference.round_trip(first);
        let late = env.cx.config().hedge_after + round_trip;
        let patience = env.cx.patience(Exchange::ReplicaRead, round_trip);
        // This node always reads its own disk. While that is late, another replica is asked at
        // once.
        let hedges_now = preference.contains_me()
            && env.cx.is_late(env.cx.me().node)
            && !prompt_among(env.cx, &preference, readable.difference(first)).is_empty();
        let early = if hedges_now { Duration::ZERO } else { patience.min(late) };
        let hedge = Hedge { early, late };
        let config = quorum::ReadConfig {
            requirement,
            replicas: preference.all(),
            down: preference.unreadable(),
            stand_ins: fallbacks,
            deadline,
            hedge: Some(hedge),
        };
        env.cx.peers_mut().hedges.earn();
        let mut decisions = env.state.decisions();
        let asked_at = env.cx.now().elapsed;
        let mut tally = quorum::Read::start(asked_at, config, &mut decisions);
        if hedges_now {
            tally.handle_timeout(asked_at, &mut HedgeBudget::default(), &mut decisions);
        }
        let mut fresh = match need {
            Need::RequestedLevel(_) => FreshReplica::choose(env, &preference, first, deadline),
            Need::Exactly(_) => None,
        };
        if let Some(fresh) = &mut fresh {
            fresh.hold(&mut decisions);
            decisions.push(quorum::Effect::Send { replica: fresh.position });
        }
        let wake = Duration::MAX;
        Ok((
            Self {
                preference,
                tally,
                deadline,
                need,
                min_replicas,
                fallbacks,
                asked_at,
                patience,
                fresh,
                wake,
            },
            decisions,
        ))
    }

    /// Whether the request or the keyspace insists on several copies of the data, which a fallback
    /// without a hint cannot supply.
    pub(crate) fn needs_copies(&self) -> bool {
        let Need::RequestedLevel(asked) = &self.need else { return true };
        asked.level.or(asked.keyspace_level) == Some(Level::All) || asked.min_replicas > 1
    }

    /// The level that the client has asked for.
    pub(crate) fn level(&self) -> Option<Level> {
        if let Need::RequestedLevel(asked) = &self.need { asked.level } else { None }
    }

    /// Whether the replica set has changed since the read started.
    pub(crate) fn is_outdated(&self, cx: &Context) -> bool {
        self.preference.version() != cx.view().row_version(self.preference.partition())
    }

    /// Starts the same read again under the current view.
    ///
    /// # Errors
    /// Too few replicas are up.
    pub(crate) fn again(
        &self,
        env: &mut Env<'_>,
    ) -> Result<(Self, Vec<quorum::Effect>), RequestError> {
        let (mut preference, need) = (self.preference.clone(), self.need.clone());
        preference.refresh(env.cx);
        Self::new(env, preference, (need, self.min_replicas), self.fallbacks, self.deadline)
    }

    /// Whether a request to `node` is outstanding.
    pub(crate) fn waits_for(&self, node: NodeId) -> bool {
        let mut waiting = self.tally.asked().intersection(self.tally.open());
        if let Some(fresh) = &self.fresh {
            waiting.insert(fresh.position);
        }
        self.preference.position_of(node).is_some_and(|replica| waiting.contains(replica))
    }

    /// Counts a vote and returns the resulting decisions.
    pub(crate) fn vote(&mut self, env: &mut Env<'_>, vote: quorum::Input) -> Vec<quorum::Effect> {
        let mut decisions = env.state.decisions();
        self.tally.handle(env.cx.now().elapsed, vote, &mut decisions);
        self.await_fresh(env.cx, Some(vote), decisions)
    }

    /// Whether the read waits for a replica that its level does not need.
    pub(crate) fn awaits_fresh(&self) -> bool {
        self.fresh.is_some()
    }

    /// Holds the tally's decisions back while that wait lasts.
    fn await_fresh(
        &mut self,
        cx: &mut Context,
        vote: Option<quorum::Input>,
        mut decisions: Vec<quorum::Effect>,
    ) -> Vec<quorum::Effect> {
        let Some(mut fresh) = self.fresh.take() else { return decisions };
        if vote.is_some_and(|vote| fresh.is_settled_by(vote)) {
            fresh.release(&mut decisions);
        } else if cx.now().elapsed >= fresh.until {
            // So that the next reads choose another one.
            let node = self.preference.replica(fresh.position).id;
            cx.note_wait(node, self.asked_at, fresh.until.saturating_sub(self.asked_at));
            fresh.release(&mut decisions);
        } else {
            fresh.hold(&mut decisions);
            self.fresh = Some(fresh);
        }
        decisions
    }

    /// When the timer is next due.
    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        let fresh = self.fresh.as_ref().map(|fresh| fresh.until);
        self.tally.next_timeout().into_iter().chain(fresh).min()
    }

    /// Fires the tally's timer and returns the resulting decisions.
    pub(crate) fn on_timeout(&mut self, env: &mut Env<'_>) -> Vec<quorum::Effect> {
        self.wake = Duration::MAX;
        let mut decisions = env.state.decisions();
        let now = env.cx.now().elapsed;
        let hedges = &mut env.cx.peers_mut().hedges;
        self.tally.handle_timeout(now, hedges, &mut decisions);
        self.await_fresh(env.cx, None, decisions)
    }

    /// Like [`Self::on_timeout`] for a get, whose work has a usual size. It notes the overdue
    /// replicas, and turns to a prompt one without drawing on the budget for hedges.
    pub(crate) fn on_timeout_of_get(&mut self, env: &mut Env<'_>) -> Vec<quorum::Effect> {
        let mut is_overdue = false;
        for replica in self.tally.open().difference(self.tally.hedged()).iter() {
            let node = self.preference.replica(replica).id;
            is_overdue |= env.cx.note_wait(node, self.asked_at, self.patience);
        }
        let readable = self.preference.all().difference(self.preference.unreadable());
        let unasked = readable.difference(self.tally.asked());
        if !is_overdue || prompt_among(env.cx, &self.preference, unasked).is_empty() {
            return self.on_timeout(env);
        }
        self.wake = Duration::MAX;
        let mut decisions = env.state.decisions();
        let mut free = HedgeBudget::default();
        self.tally.handle_timeout(env.cx.now().elapsed, &mut free, &mut decisions);
        self.await_fresh(env.cx, None, decisions)
    }

    /// Schedules the operation's next wake-up.
    pub(crate) fn watch(&mut self, cx: &mut Context, op: Op, next: Option<Duration>) {
        cx.watch(next, &mut self.wake, op);
    }

    /// Records a replica's response latency, unless the request was hedged.
    pub(crate) fn time(&self, cx: &mut Context, replica: usize) {
        if self.tally.open().contains(replica) && !self.tally.hedged().contains(replica) {
            let took = cx.now().elapsed.saturating_sub(self.asked_at);
            cx.sample(Exchange::ReplicaRead, self.preference.replica(replica).id, self.asked_at);
            cx.phases().add(RequestPhase::PeerRead, took);
        }
    }

    /// The replica counts for the client's response.
    pub(crate) fn replicas(&self, agreed: usize) -> Replicas {
        let count = |n: usize| u8::try_from(n).unwrap_or(u8::MAX);
        let wanted = count(self.tally.requirement().minimum());
        let answered = self.tally.answered().union(self.tally.stood_in()).len().max(agreed);
        let sloppy = self.tally.is_sloppy();
        Replicas { wanted, answered: count(answered), agreed: count(agreed), sloppy }
    }

    /// The error for a read that missed its quorum.
    pub(crate) fn failure(&self, cx: &mut Context, outcome: Outcome) -> RequestError {
        let tally = &self.tally;
        let silent = tally.open().intersection(tally.asked());
        report_unresponsive(cx, &self.preference, silent, outcome);
        let is_late = outcome == Outcome::TimedOut;
        let kind = if is_late { FailureKind::TimedOut } else { FailureKind::Rejected };
        let (need, answered) = (tally.requirement().minimum(), tally.answered());
        let standing = Standing { answered, failed: tally.failed(), silent, outcome };
        let level = lower_level(answered.len(), need, self.min_replicas);
        let account = self.preference.too_few_answered(need, standing);
        RequestError::new(kind, format!("{account}. Try again{level}"))
    }
}
