//! The pulls of checkpoints and of new leaders: thorough sessions with one peer each. Replicas
//! differ briefly while writes are in flight, and a fetch may read a whole partition, so a
//! difference is rechecked first.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use kvorum_ring::PartitionId;

use super::exchange::Exchange;
use super::pull::{Reason, TakeChains};
use super::steps::{Permit, Shape, Subject, Turn};
use super::{Env, Outcome, RETRY_DELAY};
use crate::shard::store::Source;

/// How often a difference is rechecked before it is fetched, and the delay before each recheck.
const MAX_RECHECKS: u8 = 3;
const RECHECK_DELAY: Duration = Duration::from_millis(100);

/// The pulls in progress. A checkpoint needs at most two for each partition and peer.
#[derive(Debug, Default)]
pub(super) struct CheckpointPulls {
    queue: VecDeque<Job>,
    /// The pulls that have a step in flight.
    running: BTreeMap<PartitionId, Job>,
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
    pub(super) fn advance(&mut self, env: &mut Env<'_>, permit: Permit) -> Turn {
        let now = env.cx.now().elapsed;
        self.queue.retain(|job| env.store.needs_pull(job.partition, &job.pull));
        while let Some(at) = self.next_due(env)
            && let Some(mut job) = self.queue.remove(at)
        {
            match job.advance(env, permit) {
                Some(Turn::Started) => {
                    self.running.insert(job.partition, job);
                    return Turn::Started;
                }
                Some(Turn::Wait(until)) => self.queue.push_back(Job { not_before: until, ..job }),
                None => env.store.on_pulled(env.cx, job.partition, &job.pull),
            }
        }
        let times = self.queue.iter().map(|job| job.not_before);
        Turn::Wait(times.filter(|at| *at > now).min().unwrap_or(Duration::MAX))
    }

    fn next_due(&self, env: &Env<'_>) -> Option<usize> {
        let now = env.cx.now().elapsed;
        self.queue.iter().position(|job| job.not_before <= now && env.state.is_free(job.partition))
    }

    /// Handles the result of a step. Its pull keeps its turn.
    pub(super) fn done(&mut self, env: &mut Env<'_>, partition: PartitionId, outcome: Outcome) {
        if let Some(mut job) = self.running.remove(&partition) {
            job.done(env, outcome);
            self.queue.push_front(job);
        }
    }
}

impl Job {
    /// Starts the next step; `None` once the pull is finished.
    fn advance(&mut self, env: &mut Env<'_>, permit: Permit) -> Option<Turn> {
        let Self { partition, pull, session, has_chains, .. } = self;
        *session = session.take().or_else(|| session_for(env, pull, *partition));
        let Some(session) = session else {
            return Some(Turn::Wait(env.cx.now().elapsed.saturating_add(RETRY_DELAY)));
        };
        if let Source::Strong(from, _) = pull
            && !*has_chains
            && let Some(chains) = TakeChains::new(env.cx, *partition, vec![*from])
        {
            return Some(permit.start(
                env,
                Subject::Partition(*partition),
                Shape::Messages,
                chains,
            ));
        }
        session.advance(env, permit)
    }

    fn done(&mut self, env: &mut Env<'_>, outcome: Outcome) {
        let Self { session: Some(session), not_before, rechecks, has_chains, .. } = self else {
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
