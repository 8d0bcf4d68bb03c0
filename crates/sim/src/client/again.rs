//! Retries of indeterminate writes by write ID, after a response was lost, late or indeterminate.
//! The history records one operation, from the first attempt to the last response.

use core::time::Duration;

use kvorum_history::Outcome;
use kvorum_node::{ActorId, Attempt, Operation};

use super::{Clients, One, Question, Waiting};
use crate::environment::Environment;
use crate::environment::event::HostIndex;

/// The retry state of a write.
#[derive(Clone, Copy)]
pub(super) struct Named {
    /// Time of the first attempt.
    since: Duration,
    /// Remaining retries.
    left: u8,
    /// The process that received the first attempt, and may have started it.
    first_asked: Option<ActorId>,
    /// Whether an earlier attempt may have taken effect, regardless of the last one's outcome.
    in_doubt: bool,
}

impl Clients {
    /// Generates the write ID of a client's next write. One-shot clients use none.
    pub(super) fn attempt(&mut self, session: usize) -> Option<Attempt> {
        let is_named = self.retries.is_some() && !self.copies && self.sessions[session].works;
        is_named.then(|| Attempt {
            id: self.names.next(),
            retried_after_ms: None,
            first_asked: None,
        })
    }

    /// Creates the retry state for an operation, if it can be retried.
    pub(super) fn named(
        &self,
        operation: &Operation,
        host: HostIndex,
        env: &Environment,
    ) -> Option<Named> {
        let (Operation::Put { attempt: Some(_), .. }
        | Operation::Put { copy: Some(_), .. }
        | Operation::Delete { attempt: Some(_), .. }) = operation
        else {
            return None;
        };
        let first_asked = env.process(host);
        self.retries.map(|retries| Named {
            since: env.now,
            left: retries.most,
            first_asked,
            in_doubt: false,
        })
    }

    /// Retries an indeterminate write through a random node. Returns `waiting` unchanged if the
    /// write cannot be retried or has no retries left.
    pub(super) fn ask_again(
        &mut self,
        session: usize,
        waiting: Waiting,
        env: &mut Environment,
    ) -> Option<Waiting> {
        let Waiting { request, host, timeout, asked } = waiting;
        let Question::One(One {
            id,
            operation,
            retries,
            named: Some(named @ Named { since, left: 1.., .. }),
        }) = asked
        else {
            return Some(Waiting { request, host, timeout, asked });
        };
        let operation = tried_before(operation, env.now - since, named.first_asked);
        let named = Some(Named { left: named.left - 1, in_doubt: true, ..named });
        let another = self.names.index(self.hosts);
        env.stats.asked_again += 1;
        self.send(
            session,
            another,
            Question::One(One { id, operation: operation.clone(), retries, named }),
            operation,
            timeout,
            env,
        );
        None
    }

    /// Starts a retry storm: every client with a write in flight retries it immediately.
    pub(crate) fn ask_at_once(&mut self, env: &mut Environment) {
        if !self.retries.is_some_and(|retries| retries.storms) {
            return;
        }
        for session in 0..self.sessions.len() {
            if let Some(waiting) = self.sessions[session].waiting.take() {
                let left = self.ask_again(session, waiting, env);
                self.sessions[session].waiting = self.sessions[session].waiting.take().or(left);
            }
        }
    }
}

impl One {
    /// The outcome across all attempts: a rejection of the last says nothing about earlier ones.
    pub(super) fn known(&self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Rejected if self.is_in_doubt() => Outcome::Indeterminate,
            outcome => outcome,
        }
    }

    /// Redirects a rejected operation to another node.
    pub(super) fn elsewhere(self, host: HostIndex, env: &Environment) -> Self {
        let first_asked = env.process(host);
        let named = self
            .named
            .map(|named| if named.in_doubt { named } else { Named { first_asked, ..named } });
        Self { retries: self.retries - 1, named, ..self }
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.named.is_some_and(|named| named.in_doubt)
    }
}

/// Marks a request as a retry.
fn tried_before(
    mut operation: Operation,
    since: Duration,
    first_asked: Option<ActorId>,
) -> Operation {
    if let Operation::Put { attempt: Some(attempt), .. }
    | Operation::Delete { attempt: Some(attempt), .. } = &mut operation
    {
        (attempt.retried_after_ms, attempt.first_asked) =
            (Some(since.as_millis() as u64), first_asked);
    }
    operation
}
