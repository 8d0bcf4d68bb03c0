//! Counts a write's acknowledgements and responds to the client.

use core::time::Duration;

use kvorum_cluster::Mode;
use kvorum_quorum::{self as quorum, Outcome, ReplicaSet};
use kvorum_record::ActorId;
use kvorum_vclock::Dot;

use super::{NewVersion, Put, Stage, Writing};
use crate::shard::context::errors::READ_FIRST;
use crate::shard::coordinator::shortage::{Standing, lower_level};
use crate::shard::coordinator::{Env, report_unresponsive};
use crate::{ClientResponse, FailureKind, Replicas, RequestError};

/// Settling writes may use one part in this many of the limits on operations and bytes. Beyond
/// that, a write stores its hints immediately instead of waiting for unresponsive replicas.
const SETTLING_DIVISOR: usize = 2;

impl Put {
    /// Records the newest version reported by a replica or its fallback.
    pub(super) fn notice(&mut self, replica: usize, newest: Dot<ActorId>) {
        let Stage::Writing(Writing { version, newer, ahead, .. }) = &mut self.stage else { return };
        if newest > version.dot && self.intent.mode == Mode::Lww {
            *newer = (*newer).max(Some(newest.time));
            ahead.insert(replica);
        }
    }

    pub(super) fn vote(&mut self, env: &mut Env<'_>, vote: quorum::Input) {
        let Stage::Writing(Writing { tally, .. }) = &mut self.stage else { return };
        let mut decisions = env.state.decisions();
        tally.handle(env.cx.now().elapsed, vote, &mut decisions);
        self.execute(env, decisions);
    }

    pub(super) fn on_writing_timeout(&mut self, env: &mut Env<'_>) {
        self.on_relay_timeout(env);
        self.on_tally_timeout(env, env.cx.now().elapsed);
    }

    fn on_tally_timeout(&mut self, env: &mut Env<'_>, now: Duration) {
        let Stage::Writing(Writing { tally, .. }) = &mut self.stage else { return };
        let mut decisions = env.state.decisions();
        tally.handle_timeout(now, &mut decisions);
        self.execute(env, decisions);
    }

    pub(super) fn execute(&mut self, env: &mut Env<'_>, mut decisions: Vec<quorum::Effect>) {
        // `Done` goes last, because it may end or restart the write.
        decisions.sort_by_key(|decision| match decision {
            quorum::Effect::Send { .. } => 0,
            quorum::Effect::Hint { .. } => 1,
            quorum::Effect::StandIn { .. } | quorum::Effect::Repair { .. } => 2,
            quorum::Effect::Done(_) => 3,
        });
        let sent = decisions.iter().filter_map(|decision| match decision {
            quorum::Effect::Send { replica } => Some(*replica),
            _ => None,
        });
        let sent: ReplicaSet = sent.collect();
        if sent.len() > 1 {
            self.choose_relays(env.cx, sent);
        }
        for decision in decisions.drain(..) {
            match decision {
                quorum::Effect::Send { replica } => self.send_by_relay(env, replica),
                quorum::Effect::StandIn { replica } => self.ask_fallback(env, replica),
                quorum::Effect::Hint { replica } => self.keep_hint(env, replica),
                quorum::Effect::Done(outcome) => self.finish(env, outcome),
                quorum::Effect::Repair { .. } => unreachable!("a write does no read repair"),
            }
        }
        env.state.keep_decisions(decisions);
        self.settle(env);
    }

    fn finish(&mut self, env: &mut Env<'_>, outcome: Outcome) {
        let Stage::Writing(writing) = &self.stage else {
            unreachable!("a tally completes only once")
        };
        let Writing { tally, newer, version: NewVersion { dot, record, .. }, ahead, .. } = writing;
        // An idempotent write has done a pre-read, so any newer version is concurrent.
        let may_have_lost = self.intent.attempt.is_none() && self.lost_to.is_none();
        if outcome == Outcome::Reached && newer.is_some() && may_have_lost {
            // A newer version may have been acknowledged before this write started, so retry once
            // above the newest one. Every version acknowledged by then is on one of these replicas
            // (W + W > N), so the second attempt can only lose to a concurrent write.
            (self.lost_to, self.was_sent) = (*newer, true);
            self.stage = Stage::Loading;
            return env.cx.restart();
        }
        let wanted = tally.requirement().minimum();
        let answered = tally.answered().union(tally.stood_in());
        let (failed, silent) = (tally.failed(), tally.open());
        let standing = Standing { answered, failed, silent, outcome };
        let too_few = || self.preference.too_few_answered(wanted, standing);
        let is_unsent = tally.is_unsent() && !self.was_sent;
        let response = match outcome {
            Outcome::Reached
                if newer.is_some() && self.intent.attempt.is_some() && !self.pre_read_done =>
            {
                let message = format!(
                    "indeterminate: a newer value is stored, which may predate this write. \
                     {READ_FIRST}"
                );
                ClientResponse::Failed(RequestError::new(FailureKind::Indeterminate, message))
            }
            Outcome::Reached => {
                let count = |n: usize| u8::try_from(n).unwrap_or(u8::MAX);
                let replicas = Replicas {
                    wanted: count(wanted),
                    answered: count(answered.len()),
                    agreed: count(answered.difference(*ahead).len()),
                    sloppy: tally.is_sloppy(),
                };
                let expires_at_ms = self.intent.expires_at_ms;
                ClientResponse::Written { dot: *dot, expires_at_ms, replicas }
            }
            Outcome::Impossible | Outcome::TimedOut if is_unsent => {
                // Nothing was sent, so a retry may start the write.
                env.state.started_writes.undo(self.intent.attempt);
                let min_replicas = env.cx.settings(self.intent.key.keyspace()).min_write;
                let level = lower_level(answered.len(), wanted, Some(min_replicas));
                let message = format!("{}. Try again{level}", too_few());
                ClientResponse::Failed(RequestError::new(FailureKind::Rejected, message))
            }
            Outcome::Impossible | Outcome::TimedOut => {
                let message = format!("indeterminate: {}. {READ_FIRST}", too_few());
                ClientResponse::Failed(RequestError::new(FailureKind::Indeterminate, message))
            }
        };
        // From here on, the write only stores hints for replicas that do not respond.
        env.state.settling += 1;
        env.state.settling_bytes += record.as_bytes().len();
        report_unresponsive(env.cx, &self.preference, silent, outcome);
        self.respond(env.cx, response);
    }

    /// Keeps a completed write alive until every replica has responded or has a hint.
    fn settle(&mut self, env: &mut Env<'_>) {
        let Stage::Writing(Writing { tally, version, .. }) = &self.stage else { return };
        if !env.cx.continues() {
            return;
        }
        let now = env.cx.now().elapsed;
        let is_answered = self.origin.is_none();
        let are_many = || {
            env.state.settling > env.cx.limits().operations / SETTLING_DIVISOR
                || env.state.settling_bytes > env.cx.limits().operation_bytes / SETTLING_DIVISOR
        };
        if tally.is_settled() {
            if is_answered {
                env.state.settling -= 1;
                env.state.settling_bytes -= version.record.as_bytes().len();
            }
            env.cx.end();
        } else if is_answered && are_many() {
            // Expire the wait for unresponsive replicas early.
            let over = tally.next_timeout().unwrap_or(now);
            self.on_tally_timeout(env, over);
        } else {
            let relays = (!self.relays.is_empty()).then_some(self.relays_until);
            let next = tally.next_timeout().into_iter().chain(relays).min();
            env.cx.watch(next, &mut self.wake, self.op);
        }
    }
}
