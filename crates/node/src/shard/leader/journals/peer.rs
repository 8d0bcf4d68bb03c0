//! Takes a journal's request to the leader of another journal of its keyspace. It is routed like a
//! client's read, so it follows a change of the leader.

use core::time::Duration;

use bytes::Bytes;
use kvorum_journal::{PeerRequest, Ticket};
use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::PartitionId;

use super::{ChildResult, Env, Handle, JobResult, Leader, schedule};
use crate::shard::context::NoResponse;
use crate::shard::context::errors::facts;
use crate::shard::leader::conditions::allowance;
use crate::shard::operation::InFlight;
use crate::strong::KeyCommand;
use crate::strong::journal::Action;
use crate::{Body, ClientOperation, ClientRequest, FailureKind, Op, RequestError};

/// How long a request may wait for the other journal's leader, and for locks there. The node's own
/// limit on timeouts applies too.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A request without a response is sent again after this time, and then at doubling intervals. A
/// message to another shard is dropped if that shard's queue is full, and waiting for the whole
/// [`TIMEOUT`] would keep the transaction's keys locked.
const REPEAT_AFTER: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct AskJournal {
    op: Op,
    handle: Handle,
    ticket: Ticket,
    partition: PartitionId,
    request: PeerRequest,
    deadline: Duration,
    repeat_after: Duration,
}

impl AskJournal {
    pub(super) fn new(
        handle: Handle,
        ticket: Ticket,
        partition: PartitionId,
        request: PeerRequest,
    ) -> Self {
        Self {
            op: Op::UNNAMED,
            handle,
            ticket,
            partition,
            request,
            deadline: Duration::MAX,
            repeat_after: REPEAT_AFTER,
        }
    }

    /// Sends the request, or its repetition while that may be on its way. The first response
    /// counts.
    fn send(&mut self, env: &mut Env<'_>) {
        let storage_id = self.handle.name.1;
        let Some(keyspace) = env.cx.view().catalog.by_storage_id(storage_id).map(|found| found.id)
        else {
            return self.fail(env, "the keyspace was dropped or truncated");
        };
        let now = env.cx.now().elapsed;
        let repetition = self.request.clone().into_repetition();
        let action = Action::Peer(core::mem::replace(&mut self.request, repetition));
        let command = KeyCommand::on_partition(storage_id, self.partition, action);
        let request =
            ClientRequest::new(keyspace, self.deadline - now, ClientOperation::Command(command));
        let message = Body::Forward { op: self.op, request: Box::new(request) };
        env.cx.ask(env.cx.me().node, RowVersion::default(), Duration::MAX, message);
        env.cx.wake_at(self.deadline.min(now + self.repeat_after), self.op);
        self.repeat_after *= 2;
    }

    fn finish(&self, env: &mut Env<'_>, result: Result<Bytes, RequestError>) {
        env.cx.end();
        let opened = env.state.journals.open.get_mut(&self.handle.name);
        let Some(opened) = opened.filter(|opened| opened.handle == self.handle) else { return };
        let failed = opened.journal.complete_send(self.ticket, result.as_ref().ok().cloned());
        if let (Some(call), Err(failure)) = (failed, result) {
            let failure = self.explain(&failure);
            env.notify(call.job.op, ChildResult::Job(JobResult::Done(Err(failure))));
        }
        schedule(env, self.handle.name);
    }

    /// The error for a command that has failed because the other journal did not grant its locks.
    /// It is not `Rejected`: another replica would then take over this journal, and fail likewise.
    fn explain(&self, failure: &RequestError) -> RequestError {
        let why = format!(
            "nothing was written, because some of the keys are in a range of partition {}, which \
             is not available: {}. Try again",
            self.partition,
            facts(&failure.message)
        );
        RequestError { cause: failure.cause, ..RequestError::new(FailureKind::Overloaded, why) }
    }

    fn fail(&self, env: &mut Env<'_>, why: &str) {
        self.finish(env, Err(RequestError::new(FailureKind::Rejected, why)));
    }
}

impl InFlight<Leader> for AskJournal {
    fn is_background(&self) -> bool {
        true
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.deadline = env.cx.now().elapsed + TIMEOUT;
        self.repeat_after += 4 * allowance(env.cx, self.partition);
        self.send(env);
    }

    fn on_response(&mut self, env: &mut Env<'_>, _: NodeId, response: Body) {
        if let Body::ForwardReply { response, .. } = response {
            self.finish(env, response.into_outcome().map(|done| done.output));
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, _: NodeId, why: NoResponse) {
        match why {
            NoResponse::Rejected(failure) => self.finish(env, Err(failure)),
            NoResponse::Unsent | NoResponse::Lost => self.fail(env, "the request was lost"),
        }
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        if env.cx.now().elapsed < self.deadline {
            return self.send(env);
        }
        self.fail(env, "its leader did not respond in time");
    }
}
