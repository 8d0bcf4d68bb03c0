//! Forwarding: a node that is not a replica of the key forwards the request to a replica, for at
//! most one hop. If no replica is reachable and the request is not `strict`, the node coordinates
//! it itself with a sloppy quorum.

use core::time::Duration;

use kvorum_quorum::{Level, ReplicaSet};

use crate::shard::common::{Common, Coordinated, Next, NoResponse, Origin};
use crate::shard::in_flight::InFlight;
use crate::shard::trace::TraceEvent;
use crate::shard::{Preference, READ_FIRST};
use crate::{Consistency, Failure, FailureKind, Message, NodeId, Op, Operation, Request, Response};

#[derive(Debug)]
pub(in crate::shard) struct Forward {
    op: Op,
    origin: Origin,
    preference: Preference,
    request: Request,
    deadline: Duration,
    /// Positions of the replicas that may coordinate the request.
    able: ReplicaSet,
    /// Position of the replica that the request was sent to.
    asked: usize,
}

/// Shortens a timeout so that the coordinator's more detailed error reaches the client in time.
pub(in crate::shard) fn shorten_timeout(left: Duration) -> Duration {
    left - left / 16
}

impl Forward {
    pub(in crate::shard) fn new(
        origin: Origin,
        preference: Preference,
        request: Request,
        deadline: Duration,
    ) -> Self {
        let able = ReplicaSet::EMPTY;
        Self { op: Op::UNNAMED, origin, preference, request, deadline, able, asked: 0 }
    }

    /// Selects the replicas that may coordinate, excluding pending ones. In another data centre
    /// `local_quorum` would mean different replicas, so a strict request stays in this one. If this
    /// data centre has no replicas, the level becomes `quorum`.
    fn find_able(&mut self, common: &Common) {
        let is_strict = self.is_strict(common);
        let holders = (0..self.preference.len()).filter(|it| !self.preference.replica(*it).joins);
        self.able = holders.collect();
        let settings = common.settings(self.request.keyspace);
        let own = if self.request.operation.is_write() { settings.write } else { settings.read };
        let Some(level) = self.request.operation.level_mut() else { return };
        let level_now = level.or(own).unwrap_or_else(|| common.view.default_level());
        if level_now == Level::LocalQuorum {
            let is_local = |it: &usize| self.preference.is_local(*it);
            let local: ReplicaSet = self.able.iter().filter(is_local).collect();
            match local.is_empty() {
                true => *level = Some(Level::Quorum),
                false if is_strict => self.able = local,
                false => {}
            }
        }
    }

    /// Whether only replicas count towards the quorum.
    fn is_strict(&self, common: &Common) -> bool {
        let asked = match self.request.operation {
            Operation::Get { consistency, .. }
            | Operation::Put { consistency, .. }
            | Operation::Delete { consistency, .. } => consistency,
            Operation::Why { .. } | Operation::Scan(_) => Some(Consistency::Strict),
        };
        common.consistency_of(self.request.keyspace, asked) == Consistency::Strict
    }

    /// Forwards to the first eligible live replica at or after position `from`. Returns false if
    /// there is none.
    fn send(&mut self, common: &mut Common, from: usize) -> bool {
        let up = self.able.difference(self.preference.down());
        let Some(asked) = up.iter().find(|position| *position >= from) else { return false };
        self.asked = asked;
        let left = self.deadline.saturating_sub(common.now.elapsed);
        let (node, row) = self.preference.address(asked);
        let travel = common.view.round_trip(node).min(left / 2);
        let request = Request { timeout: shorten_timeout(left - travel), ..self.request.clone() };
        common.trace(Some(self.origin), TraceEvent::HandedOn, node);
        common.ask(node, row, self.deadline, Message::Forward { op: self.op, request });
        true
    }

    /// Tries the next replica. Only call this if the previous attempt certainly had no effect.
    fn send_elsewhere(&mut self, common: &mut Common, cause: &str) {
        if !self.send(common, self.asked + 1) {
            common.started_writes.undo(self.request.operation.attempt());
            let name = common.view.name_of(self.preference.replica(self.asked).id);
            let why = format!("{name}, a replica of that key, {cause}. Try again");
            self.stay(common, why);
        }
    }

    /// Handles the case that no replica is reachable: coordinates locally, unless the request is
    /// strict.
    fn stay(&mut self, common: &mut Common, why: String) {
        if self.is_strict(common) {
            return self.fail(common, FailureKind::Rejected, why);
        }
        // A view that is being adopted may mark further nodes as down.
        self.preference.refresh(common);
        common.then(Next::Coordinate(Box::new(Coordinated {
            origin: self.origin,
            preference: self.preference.clone(),
            request: self.request.clone(),
            deadline: self.deadline,
        })));
        common.end();
    }

    fn fail(&mut self, common: &mut Common, kind: FailureKind, why: String) {
        self.respond(common, Response::Failed(Failure::new(kind, why)));
    }

    fn respond(&mut self, common: &mut Common, response: Response) {
        common.respond(self.origin, response);
        common.end();
    }
}

impl InFlight for Forward {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        if let Origin::Peer(_) = self.origin {
            let why = format!("{} holds no replica of that key. Try again", common.my_name());
            return self.fail(common, FailureKind::Rejected, why);
        }
        self.find_able(common);
        if self.able.difference(self.preference.down()).is_empty() {
            let down = self.preference.describe_down();
            let why = match self.preference.all() == self.preference.down() {
                true => format!("no replica of that key is up: {down}. Start one"),
                false => format!(
                    "no replica of that key in this data centre is up: {down}. Start one, or use \
                     level `quorum`"
                ),
            };
            return self.stay(common, why);
        }
        let attempt = self.request.operation.attempt();
        if let Err(failure) = common.started_writes.start(attempt, common.now.elapsed) {
            return self.respond(common, Response::Failed(failure));
        }
        common.deadlines.add(common.now.elapsed, self.deadline, op);
        self.send(common, 0);
    }

    fn held_bytes(&self) -> usize {
        self.request.operation.entry_bytes()
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.preference.replica(self.asked).id == node
    }

    fn on_response(&mut self, common: &mut Common, from: NodeId, answer: Message) {
        if let Message::ForwardReply { response, .. } = answer
            && self.waits_for(from)
        {
            let kind = match &response {
                Response::Failed(failure) => Some(failure.kind),
                _ => None,
            };
            // That replica may have a bad clock or a full disk, so try the next one.
            if kind == Some(FailureKind::Rejected) && self.send(common, self.asked + 1) {
                return;
            }
            if matches!(kind, Some(FailureKind::Rejected | FailureKind::Overloaded)) {
                common.started_writes.undo(self.request.operation.attempt());
            }
            self.respond(common, response);
        }
    }

    fn on_no_response(&mut self, common: &mut Common, from: NodeId, why: NoResponse) {
        let is_write = self.request.operation.is_write();
        match why {
            _ if !self.waits_for(from) => {}
            NoResponse::Rejected(failure) => {
                let response = Response::Failed(failure);
                self.on_response(common, from, Message::ForwardReply { op: self.op, response });
            }
            NoResponse::Unsent => self.send_elsewhere(common, "could not be reached"),
            // A read can be retried elsewhere, but a write may have been applied.
            NoResponse::Lost if !is_write => self.send_elsewhere(common, "disconnected"),
            NoResponse::Lost => {
                let name = common.view.name_of(from);
                let why = format!(
                    "indeterminate: lost the connection to {name}, which coordinated the write. \
                     {READ_FIRST}"
                );
                self.fail(common, FailureKind::Indeterminate, why);
            }
        }
    }

    fn on_timeout(&mut self, common: &mut Common) {
        let (now, deadline) = (common.now.elapsed, self.deadline);
        if now < deadline {
            return common.deadlines.add(now, deadline, self.op);
        }
        let node = self.preference.replica(self.asked).id;
        common.report_failed(node);
        let name = common.view.name_of(node);
        if self.request.operation.is_write() {
            let why = format!(
                "indeterminate: {name}, which coordinates the write, did not respond in time. \
                 {READ_FIRST}"
            );
            self.fail(common, FailureKind::Indeterminate, why);
        } else {
            let why =
                format!("{name}, which coordinates the read, did not respond in time. Try again");
            self.fail(common, FailureKind::TimedOut, why);
        }
    }
}
