//! Forwarding: a node that is not a replica of the key forwards the request to a replica, for at
//! most one hop, not counting one to the issuer of its id. If no replica is reachable and the
//! request is `sloppy`, the node coordinates it itself with a sloppy quorum. A read whose response
//! is overdue goes to the next replica too.

use core::time::Duration;

use kvorum_cluster::Consistency;
use kvorum_quorum::{Level, ReplicaSet};
use kvorum_record::NodeId;

use super::preference::Preference;
use super::{Coordinated, Coordinator, CoordinatorEvent, Env, reroute};
use crate::shard::context::errors::{READ_FIRST, shorten_timeout};
use crate::shard::context::peers::Exchange;
use crate::shard::context::{Context, NoResponse, Origin};
use crate::shard::operation::InFlight;
use crate::{
    Body, ClientOperation, ClientRequest, ClientResponse, FailureKind, Op, RequestError, TraceEvent,
};

#[derive(Debug)]
pub(crate) struct Forward {
    op: Op,
    origin: Origin,
    preference: Preference,
    request: ClientRequest,
    deadline: Duration,
    /// Positions of the replicas that may coordinate the request.
    able: ReplicaSet,
    /// Position of the replica that the request was sent to last, and when.
    asked: usize,
    asked_at: Duration,
    /// When its response is overdue, until that has happened.
    patience: Option<Duration>,
    /// Whether a read then goes to the next replica even if that is late.
    insists: bool,
    /// The replicas that have not responded. Only a read has several.
    awaited: ReplicaSet,
}

impl Forward {
    pub(crate) fn new(
        origin: Origin,
        preference: Preference,
        request: ClientRequest,
        deadline: Duration,
    ) -> Self {
        Self {
            op: Op::UNNAMED,
            origin,
            preference,
            request,
            deadline,
            able: ReplicaSet::EMPTY,
            asked: 0,
            asked_at: Duration::ZERO,
            patience: None,
            insists: false,
            awaited: ReplicaSet::EMPTY,
        }
    }

    fn exchange(&self) -> Exchange {
        if self.request.operation.is_write() {
            Exchange::ForwardedWrite
        } else {
            Exchange::ForwardedRead
        }
    }

    /// Ends the wait for a node, and returns whether there was one.
    fn stop_waiting_for(&mut self, node: NodeId) -> bool {
        self.preference.position_of(node).is_some_and(|position| self.awaited.remove(position))
    }

    /// Notes an overdue response, and has a prompt replica coordinate a read as well.
    fn on_overdue(&mut self, cx: &mut Context, patience: Duration) {
        if !self.awaited.contains(self.asked) {
            return;
        }
        cx.note_wait(self.preference.replica(self.asked).id, self.asked_at, patience);
        // A write is never sent twice, because each coordinator would give it a version.
        if self.request.operation.is_write() {
            return;
        }
        let up = self.able.difference(self.preference.down());
        let mut untried = up.iter().filter(|position| *position > self.asked);
        // If the others are late too, all may be busy. They are asked only after a longer wait.
        let longest = patience.saturating_add(cx.config().hedge_after);
        let insists = core::mem::take(&mut self.insists);
        match untried.find(|it| insists || !cx.is_late(self.preference.replica(*it).id)) {
            Some(next) => drop(self.send(cx, next)),
            None if !insists => {
                self.insists = true;
                self.patience = Some(longest);
                cx.wake_at(self.asked_at.saturating_add(longest), self.op);
            }
            None => {}
        }
    }

    /// Selects the replicas that may coordinate, excluding pending ones. In another data centre
    /// `local_quorum` would mean different replicas, so only a sloppy request leaves this one. If
    /// this data centre has no replicas, the level becomes `quorum`.
    fn find_able(&mut self, cx: &Context) {
        let is_sloppy = self.is_sloppy(cx);
        let holders = (0..self.preference.len()).filter(|it| !self.preference.replica(*it).joins);
        self.able = holders.collect();
        let settings = cx.settings(self.request.keyspace);
        let own = if self.request.operation.is_write() { settings.write } else { settings.read };
        let Some(level) = self.request.operation.level_mut() else { return };
        let level_now = level.or(own).unwrap_or_else(|| cx.view().default_level());
        if level_now == Level::LocalQuorum {
            let is_local = |it: &usize| self.preference.is_local(*it);
            let local: ReplicaSet = self.able.iter().filter(is_local).collect();
            match local.is_empty() {
                true => *level = Some(Level::Quorum),
                false if !is_sloppy => self.able = local,
                false => {}
            }
        }
    }

    /// Whether fallback nodes count towards the quorum.
    fn is_sloppy(&self, cx: &Context) -> bool {
        let asked = match self.request.operation {
            ClientOperation::Get { consistency, .. }
            | ClientOperation::Put { consistency, .. }
            | ClientOperation::Delete { consistency, .. } => consistency,
            _ => Some(Consistency::Strict),
        };
        cx.consistency_of(self.request.keyspace, asked) == Some(Consistency::Sloppy)
    }

    /// Forwards to the first eligible live replica at or after position `from`. Returns false if
    /// there is none.
    fn send(&mut self, cx: &mut Context, from: usize) -> bool {
        let up = self.able.difference(self.preference.down());
        let Some(asked) = up.iter().find(|position| *position >= from) else { return false };
        self.asked = asked;
        self.asked_at = cx.now().elapsed;
        self.awaited.insert(asked);
        assert!(
            self.awaited.len() == 1 || !self.request.operation.is_write(),
            "a write has one coordinator at a time"
        );
        let left = self.deadline.saturating_sub(cx.now().elapsed);
        let (node, row) = self.preference.address(asked);
        let travel = cx.view().round_trip(node).min(left / 2);
        let timeout = shorten_timeout(left - travel);
        let request = ClientRequest { timeout, issue: None, ..self.request.clone() };
        // A bulk request waits for slots there, which says nothing about that node's health.
        let patience = match self.request.is_bulk {
            true => Duration::MAX,
            false => cx.patience(self.exchange(), cx.view().round_trip(node)),
        };
        self.patience = Some(patience);
        cx.wake_at(self.deadline.min(self.asked_at.saturating_add(patience)), self.op);
        cx.trace(Some(self.origin), TraceEvent::HandedOn, node);
        cx.ask(node, row, self.deadline, Body::Forward { op: self.op, request: Box::new(request) });
        true
    }

    /// Tries the next replica. Only call this if the previous attempt certainly had no effect.
    fn send_elsewhere(&mut self, env: &mut Env<'_>, cause: &str) {
        if !self.send(env.cx, self.asked + 1) && self.awaited.is_empty() {
            env.state.started_writes.undo(self.request.operation.attempt());
            let name = env.cx.view().name_of(self.preference.replica(self.asked).id);
            let why = format!("{name}, a replica of that key, {cause}. Try again");
            self.stay(env, why);
        }
    }

    /// Handles the case that no replica is reachable: coordinates locally, if the request is
    /// sloppy.
    fn stay(&mut self, env: &mut Env<'_>, why: String) {
        if self.is_misrouted(env.cx) {
            return self.start_again(env);
        }
        // The coordinator of a sloppy write is its first fallback. So outside the keyspace's data
        // centres, the request fails instead.
        let partition = self.preference.partition();
        if !self.is_sloppy(env.cx) || !env.cx.owns(partition) || !env.cx.may_store(partition) {
            return self.fail(env.cx, FailureKind::Rejected, why);
        }
        // A view that is being adopted may mark further nodes as down.
        self.preference.refresh(env.cx);
        env.raise(CoordinatorEvent::Coordinate(Box::new(Coordinated {
            origin: self.origin,
            preference: self.preference.clone(),
            request: self.request.clone(),
            deadline: self.deadline,
        })));
        env.cx.end();
    }

    /// Whether a conversion has moved the key to another partition.
    fn is_misrouted(&self, cx: &Context) -> bool {
        self.request.partition(cx.view()) != Some(self.preference.partition())
    }

    fn start_again(&self, env: &mut Env<'_>) {
        let operation = self.request.operation.clone();
        reroute(env, self.origin, self.request.keyspace, operation, self.deadline);
    }

    fn fail(&mut self, cx: &mut Context, kind: FailureKind, why: String) {
        self.respond(cx, ClientResponse::Failed(RequestError::new(kind, why)));
    }

    fn respond(&mut self, cx: &mut Context, response: ClientResponse) {
        cx.respond(self.origin, response);
        cx.end();
    }
}

impl InFlight<Coordinator> for Forward {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        // A peer has sent a request with an `Issue` here for its id, and not for its key.
        if matches!(self.origin, Origin::Peer(_)) && self.request.issue.is_none() {
            let why = format!("{} holds no replica of that key. Try again", env.cx.my_name());
            return self.fail(env.cx, FailureKind::Rejected, why);
        }
        self.find_able(env.cx);
        if self.able.difference(self.preference.down()).is_empty() {
            let down = self.preference.describe_down();
            let why = match self.preference.all() == self.preference.down() {
                true => format!("no replica of that key is up: {down}. Start one"),
                false => format!(
                    "no replica of that key in this data centre is up: {down}. Start one, or use \
                     level `quorum`"
                ),
            };
            return self.stay(env, why);
        }
        let attempt = self.request.operation.attempt();
        let now = env.cx.now().elapsed;
        if let Err(failure) = env.state.started_writes.start(attempt, now, now) {
            return self.respond(env.cx, ClientResponse::Failed(failure));
        }
        self.send(env.cx, 0);
    }

    fn held_bytes(&self) -> usize {
        self.request.operation.entry_bytes()
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.preference.position_of(node).is_some_and(|position| self.awaited.contains(position))
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, answer: Body) {
        if let Body::ForwardReply { response, .. } = answer
            && self.stop_waiting_for(from)
        {
            let kind = match &response {
                ClientResponse::Failed(failure) => Some(failure.kind),
                _ => None,
            };
            // That replica may have a bad clock or a full disk, so try the next one.
            if kind == Some(FailureKind::Rejected) && self.send(env.cx, self.asked + 1) {
                return;
            }
            if kind.is_some() && !self.awaited.is_empty() {
                return; // Another replica may still succeed with this read.
            }
            if kind.is_none() && self.awaited.is_empty() && !self.request.is_bulk {
                env.cx.sample(self.exchange(), from, self.asked_at);
            }
            if matches!(kind, Some(FailureKind::Rejected | FailureKind::Overloaded)) {
                env.state.started_writes.undo(self.request.operation.attempt());
                if self.is_misrouted(env.cx) {
                    return self.start_again(env);
                }
            }
            self.respond(env.cx, response);
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, why: NoResponse) {
        let is_write = self.request.operation.is_write();
        match why {
            NoResponse::Rejected(failure) => {
                let response = ClientResponse::Failed(failure);
                self.on_response(env, from, Body::ForwardReply { op: self.op, response });
            }
            _ if !self.stop_waiting_for(from) => {}
            NoResponse::Unsent => self.send_elsewhere(env, "could not be reached"),
            // A read can be retried elsewhere, but a write may have been applied.
            NoResponse::Lost if !is_write => self.send_elsewhere(env, "disconnected"),
            NoResponse::Lost => {
                let name = env.cx.view().name_of(from);
                let why = format!(
                    "indeterminate: lost the connection to {name}, which coordinated the write. \
                     {READ_FIRST}"
                );
                self.fail(env.cx, FailureKind::Indeterminate, why);
            }
        }
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        let now = env.cx.now().elapsed;
        let deadline = self.deadline;
        if now < deadline {
            let is_due = |patience: &mut Duration| now - self.asked_at >= *patience;
            if let Some(patience) = self.patience.take_if(is_due) {
                self.on_overdue(env.cx, patience);
            }
            return env.cx.wake_at(deadline, self.op);
        }
        for position in self.awaited.iter() {
            env.cx.report_failed(self.preference.replica(position).id);
        }
        let name = self.preference.name(self.awaited.iter().next().unwrap_or(self.asked));
        if self.request.operation.is_write() {
            let why = format!(
                "indeterminate: {name}, which coordinates the write, did not respond in time. \
                 {READ_FIRST}"
            );
            self.fail(env.cx, FailureKind::Indeterminate, why);
        } else {
            let why =
                format!("{name}, which coordinates the read, did not respond in time. Try again");
            self.fail(env.cx, FailureKind::TimedOut, why);
        }
    }
}
