//! Retries of indeterminate writes by write id, after a response was lost, late or indeterminate.
//! The history records one operation, from the first attempt to the last response.

use core::time::Duration;

use kvorum_history::Outcome;
use kvorum_node::{Attempt, ClientOperation, ClientRequest};
use kvorum_record::ActorId;

use super::{Clients, One, Query, Waiting};
use crate::environment::Environment;
use crate::environment::event::HostIndex;
use crate::workload::attempt_of;

/// The retry state of a write.
#[derive(Clone, Copy)]
pub(super) struct RetryState {
    /// Time of the first attempt.
    since: Duration,
    /// Remaining retries.
    left: u8,
    /// The process that received the first attempt, and may have started it.
    first_asked: Option<ActorId>,
    /// Whether an earlier attempt may have taken effect, regardless of the last one's outcome.
    indeterminate: bool,
}

impl Clients {
    /// Generates the write id of a client's next write. One-shot clients use none.
    pub(super) fn attempt(&mut self, session: usize) -> Option<Attempt> {
        let has_write_id = self.retries.is_some() && !self.copies && self.sessions[session].loops;
        has_write_id.then(|| Attempt {
            id: self.names.next(),
            retried_after_ms: None,
            first_asked: None,
        })
    }

    /// If nodes issue the write ids, makes a request look as one from the HTTP API does: a retry
    /// that names the process which has issued its id.
    pub(super) fn name_issuer(&mut self, request: &mut ClientRequest, env: &Environment) {
        let Some(issues) = &mut self.issues else { return };
        let Some(Some(attempt)) = attempt_of(&mut request.operation) else { return };
        let Some(fresh) = env.issue(self.names.index(self.hosts)) else { return };
        let (issue, since) = *issues.entry(attempt.id).or_insert((fresh, env.now));
        attempt.retried_after_ms = Some((env.now - since).as_millis() as u64);
        attempt.first_asked = None;
        request.issue = Some(Box::new(issue));
    }

    /// Creates the retry state for an operation, if it can be retried.
    pub(super) fn retry_state(
        &self,
        operation: &ClientOperation,
        host: HostIndex,
        env: &Environment,
    ) -> Option<RetryState> {
        let (ClientOperation::Put { attempt: Some(_), .. }
        | ClientOperation::Put { copy: Some(_), .. }
        | ClientOperation::Delete { attempt: Some(_), .. }) = operation
        else {
            return None;
        };
        let first_asked = env.process(host);
        self.retries.map(|retries| RetryState {
            since: env.now,
            left: retries.most,
            first_asked,
            indeterminate: false,
        })
    }

    /// Retries an indeterminate write through a random node. Returns `waiting` unchanged if the
    /// write cannot be retried or has no retries left.
    pub(super) fn retry_write(
        &mut self,
        session: usize,
        waiting: Waiting,
        env: &mut Environment,
    ) -> Option<Waiting> {
        let Waiting { request, host, timeout, asked } = waiting;
        let Query::One(One {
            id,
            operation,
            retries,
            retry_state: Some(retry_state @ RetryState { since, left: 1.., .. }),
        }) = asked
        else {
            return Some(Waiting { request, host, timeout, asked });
        };
        let operation = mark_as_retry(operation, env.now - since, retry_state.first_asked);
        let retry_state =
            Some(RetryState { left: retry_state.left - 1, indeterminate: true, ..retry_state });
        let another = self.names.index(self.hosts);
        env.stats.asked_again += 1;
        self.send(
            session,
            another,
            Query::One(One { id, operation: operation.clone(), retries, retry_state }),
            operation,
            timeout,
            env,
        );
        None
    }

    /// Starts a retry storm: every client with a write in flight retries it immediately.
    pub(crate) fn start_retry_storm(&mut self, env: &mut Environment) {
        if !self.retries.is_some_and(|retries| retries.storms) {
            return;
        }
        for session in 0..self.sessions.len() {
            if let Some(waiting) = self.sessions[session].waiting.take() {
                let left = self.retry_write(session, waiting, env);
                self.sessions[session].waiting = self.sessions[session].waiting.take().or(left);
            }
        }
    }
}

impl One {
    /// The outcome across all attempts: a rejection of the last says nothing about earlier ones.
    pub(super) fn known(&self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Rejected if self.is_indeterminate() => Outcome::Indeterminate,
            outcome => outcome,
        }
    }

    /// Redirects a rejected operation to another node.
    pub(super) fn redirect(self, host: HostIndex, env: &Environment) -> Self {
        let first_asked = env.process(host);
        let retry_state = self.retry_state.map(|retry_state| {
            if retry_state.indeterminate {
                retry_state
            } else {
                RetryState { first_asked, ..retry_state }
            }
        });
        Self { retries: self.retries - 1, retry_state, ..self }
    }

    pub(super) fn is_indeterminate(&self) -> bool {
        self.retry_state.is_some_and(|retry_state| retry_state.indeterminate)
    }
}

/// Marks a request as a retry.
fn mark_as_retry(
    mut operation: ClientOperation,
    since: Duration,
    first_asked: Option<ActorId>,
) -> ClientOperation {
    if let ClientOperation::Put { attempt: Some(attempt), .. }
    | ClientOperation::Delete { attempt: Some(attempt), .. } = &mut operation
    {
        (attempt.retried_after_ms, attempt.first_asked) =
            (Some(since.as_millis() as u64), first_asked);
    }
    operation
}
