//! Takes a write with an issued id to the process that has issued it, which alone may start it.
//! Behind a load balancer, the two requests of a client rarely reach the same node.

use core::time::Duration;

use kvorum_cluster::{SAFE_DEFAULTS_PROTOCOL, View};
use kvorum_record::{ActorId, NodeId, RowVersion};

use super::{Coordinator, Env, reroute};
use crate::shard::context::errors::shorten_timeout;
use crate::shard::context::{NoResponse, Origin};
use crate::shard::operation::InFlight;
use crate::{Body, ClientRequest, ClientResponse, FailureKind, Op, RequestError};

/// The other member that runs as `process`, if it is up and would understand the request.
pub(super) fn find(view: &View, process: ActorId) -> Option<NodeId> {
    if view.protocol() < SAFE_DEFAULTS_PROTOCOL {
        return None;
    }
    let (node, _) = view.members.iter().find(|(_, member)| member.actor == process)?;
    (*node != view.me && view.is_up(*node)).then_some(*node)
}

#[derive(Debug)]
pub(super) struct AskIssuer {
    op: Op,
    origin: Origin,
    issuer: NodeId,
    row: RowVersion,
    request: ClientRequest,
    deadline: Duration,
}

impl AskIssuer {
    pub(super) fn new(
        origin: Origin,
        (issuer, row): (NodeId, RowVersion),
        request: ClientRequest,
        deadline: Duration,
    ) -> Self {
        Self { op: Op::UNNAMED, origin, issuer, row, request, deadline }
    }

    /// Routes a request that has not left again, without its [`Issue`](crate::Issue). An earlier
    /// copy may have reached the issuer. That is safe, because a retry only looks for its version.
    fn confirm(&self, env: &mut Env<'_>) {
        let operation = self.request.operation.clone();
        assert!(
            operation.attempt().is_some_and(|attempt| attempt.retried_after_ms.is_some()),
            "only its issuer turns a write into a first attempt"
        );
        reroute(env, self.origin, self.request.keyspace, operation, self.deadline);
    }

    /// The issuer may have started the write for this very request, or may still do so. A search
    /// for its version could be rejected, which would tell the client that it was not applied.
    fn fail_as_indeterminate(&self, env: &mut Env<'_>) {
        let why = format!(
            "{}, which has issued the write's id, has not responded, and may have applied the \
             write. Send it again with the same id",
            env.cx.view().name_of(self.issuer)
        );
        let failure = RequestError::new(FailureKind::Indeterminate, why);
        self.respond(env, ClientResponse::Failed(failure));
    }

    fn respond(&self, env: &mut Env<'_>, response: ClientResponse) {
        env.cx.respond(self.origin, response);
        env.cx.end();
    }
}

impl InFlight<Coordinator> for AskIssuer {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        env.cx.wake_at(self.deadline, op);
        let left = self.deadline.saturating_sub(env.cx.now().elapsed);
        let travel = env.cx.view().round_trip(self.issuer).min(left / 2);
        let timeout = shorten_timeout(left - travel);
        let request = ClientRequest { timeout, ..self.request.clone() };
        let forward = Body::Forward { op, request: Box::new(request) };
        env.cx.ask(self.issuer, self.row, self.deadline, forward);
    }

    fn held_bytes(&self) -> usize {
        self.request.operation.entry_bytes()
    }

    fn waits_for(&self, node: NodeId) -> bool {
        node == self.issuer
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, answer: Body) {
        if let Body::ForwardReply { response, .. } = answer
            && from == self.issuer
        {
            self.respond(env, response);
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, why: NoResponse) {
        match why {
            _ if from != self.issuer => {}
            NoResponse::Rejected(failure) => self.respond(env, ClientResponse::Failed(failure)),
            NoResponse::Unsent => self.confirm(env),
            NoResponse::Lost => self.fail_as_indeterminate(env),
        }
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        if env.cx.now().elapsed < self.deadline {
            env.cx.wake_at(self.deadline, self.op);
        } else {
            self.fail_as_indeterminate(env);
        }
    }
}
