//! The pulls of checkpoints and of new leaders: thorough sessions with one peer each. Replicas
//! differ briefly while writes are in flight, and a fetch may read a whole partition, so a
//! difference is rechecked first.

use core::time::Duration;
use std::collections::VecDeque;

use kvorum_ring::PartitionId;

use super::exchange::Exchange;
use super::pull::{Reason, TakeChains};
use super::{Env, Outcome, RETRY_DELAY, Turn};
use crate::shard::store::Source;

/// How often a difference is rechecked before it is fetched, and the delay before each recheck.
const MAX_RECHECKS: u8 = 3;
const RECHECK_DELAY: Duration = Duration::from_millis(100);

/// The pulls in progress. A checkpoint needs at most two for each partition and peer.
#[derive(Debug, Default)]
pub(super) struct CheckpointPulls {
    /// The first one has the step in progress.
    queue: VecDeque<Job>,
}

/// Starts the session, once this node is ready for it.
fn session_for(env: &Env<'_>, source: &Source, partition: PartitionId) -> Option<Exchange> {
    let (from, schema, reason) = match source {
        Source::Checkpoint(pull) => (pull.from, pull.schema, Reason::Checkpoint),
        Source::Strong(..) if !env.cx.uses_cursors() && !env.store.has_trees(env.cx, partition) => {
            return None;
        }
        Source::Strong(from, pull) if pull.is_for_checkpoint() => {
            (*from, pull.schema, Reason::StrongCheckpoint)
        }
        Source::Strong(from, pull) => (*from, pull.schema, Reason::CatchUp),
    };
    let is_ready = env.cx.view().catalog.version() >= schema;
    is_ready.then(|| Exchange::new(env, from, partition, reason))
}

#[derive(Debug)]
struct Job {
    partition: PartitionId,
    pull: Source,
    /// `None` until this node has the catalog that the pull must cover.
    session: Option<Exchange>,
    not_before: Duration,
    rechecks: u8,
    has_chains: bool,
}

impl CheckpointPulls {
    pub(super) fn add(&mut self, partition: PartitionId, pull: Source) {
        let not_before = Duration::ZERO;
        self.queue.push_back(Job {
            partition,
            pull,
            session: None,
            not_before,
            rechecks: 0,
            has_chains: false,
        });
    }

    /// Starts the next step.
    pub(super) fn advance(&mut self, env: &mut Env<'_>) -> Turn {
        let now = env.cx.now().elapsed;
        self.queue.retain(|job| env.store.needs_pull(job.partition, &job.pull));
        while let Some(at) = self.queue.iter().position(|job| job.not_before <= now) {
            self.queue.rotate_left(at);
            let Job { partition, pull, session, not_before, has_chains, .. } = &mut self.queue[0];
            *session = session.take().or_else(|| session_for(env, pull, *partition));
            let Some(session) = session else {
                *not_before = now.saturating_add(RETRY_DELAY);
                continue;
            };
            if let Source::Strong(from, _) = pull
                && !*has_chains
                && let Some(chains) = TakeChains::new(env.cx, *partition, vec![*from])
            {
                env.spawn(chains);
                return Turn::Started;
            }
            match session.advance(env) {
                Some(Turn::Started) => return Turn::Started,
                Some(Turn::Wait(until)) => *not_before = until,
                None => {
                    env.store.on_pulled(env.cx, *partition, pull);
                    self.queue.pop_front();
                }
            }
        }
        Turn::Wait(self.queue.iter().map(|job| job.not_before).min().unwrap_or(Duration::MAX))
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, env: &mut Env<'_>, outcome: Outcome) {
        let Some(Job { session: Some(session), not_before, rechecks, has_chains, .. }) =
            self.queue.front_mut()
        else {
            return;
        };
        let now = env.cx.now().elapsed;
        if let Outcome::ChainsTaken(are_taken) = outcome {
            *has_chains = are_taken;
            if !are_taken {
                *not_before = now.saturating_add(RETRY_DELAY * 5);
            }
            return;
        }
        if outcome.bytes().is_none() {
            // Give the other tasks a turn before the retry.
            *not_before = now.saturating_add(RETRY_DELAY * 5);
        }
        let is_compared = matches!(outcome, Outcome::Compared(Some(_)));
        session.done(env, outcome);
        if is_compared && let Exchange::Session(session) = session {
            if session.can_recheck() && *rechecks < MAX_RECHECKS {
                session.recheck();
                *rechecks += 1;
                *not_before = now.saturating_add(RECHECK_DELAY * u32::from(*rechecks));
            } else {
                *rechecks = 0;
            }
        }
    }
}
