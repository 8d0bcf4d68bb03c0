//! The pulls of checkpoints and of new leaders: thorough sessions with one peer each. Replicas
//! differ briefly while writes are in flight, and a fetch reads the whole partition, so a
//! difference is rechecked first.

use core::time::Duration;
use std::collections::VecDeque;

use kvorum_ring::PartitionId;

use super::session::{Purpose, Session};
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
fn session_for(env: &Env<'_>, source: &Source, partition: PartitionId) -> Option<Session> {
    let (from, schema, purpose) = match source {
        Source::Checkpoint(pull) => (pull.from, pull.schema, Purpose::Checkpoint),
        Source::Strong(..) if !env.store.has_trees(env.cx, partition) => return None,
        Source::Strong(from, pull) => (*from, pull.schema, Purpose::Strong),
    };
    let is_ready = env.cx.view().catalog.version() >= schema;
    is_ready.then(|| Session::new(env, from, partition, purpose))
}

#[derive(Debug)]
struct Job {
    partition: PartitionId,
    pull: Source,
    /// `None` until this node has the catalog that the pull must cover.
    session: Option<Session>,
    not_before: Duration,
    rechecks: u8,
}

impl CheckpointPulls {
    pub(super) fn add(&mut self, partition: PartitionId, pull: Source) {
        let not_before = Duration::ZERO;
        self.queue.push_back(Job { partition, pull, session: None, not_before, rechecks: 0 });
    }

    /// Starts the next step.
    pub(super) fn advance(&mut self, env: &mut Env<'_>) -> Turn {
        let now = env.cx.now().elapsed;
        self.queue.retain(|job| env.store.needs_pull(job.partition, &job.pull));
        while let Some(at) = self.queue.iter().position(|job| job.not_before <= now) {
            self.queue.rotate_left(at);
            let Job { partition, pull, session, not_before, .. } = &mut self.queue[0];
            *session = session.take().or_else(|| session_for(env, pull, *partition));
            let Some(session) = session else {
                *not_before = now.saturating_add(RETRY_DELAY);
                continue;
            };
            if session.start(env) {
                return Turn::Started;
            }
            env.store.on_pulled(env.cx, *partition, pull);
            self.queue.pop_front();
        }
        Turn::Wait(self.queue.iter().map(|job| job.not_before).min().unwrap_or(Duration::MAX))
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, now: Duration, outcome: Outcome) {
        let Some(Job { session: Some(session), not_before, rechecks, .. }) = self.queue.front_mut()
        else {
            return;
        };
        match outcome {
            Outcome::Compared(Some(compared)) => {
                session.compared(compared);
                if session.can_recheck() && *rechecks < MAX_RECHECKS {
                    session.recheck();
                    *rechecks += 1;
                    *not_before = now.saturating_add(RECHECK_DELAY * u32::from(*rechecks));
                } else {
                    *rechecks = 0;
                }
            }
            Outcome::Fetched(Some(fetched)) => session.fetched(fetched),
            // Give the other tasks a turn before the retry.
            _ => *not_before = now.saturating_add(RETRY_DELAY * 5),
        }
    }
}
