//! Takes a command to its partition's leader, on this node or another, and waits for the outcome.
//!
//! A command that certainly did not run is sent again. An update that may have run is sent again
//! only if it has an id, as a retry. If this node was deposed while it proposed an update, it asks
//! the next leader what became of the proposal, so a change of the leader fails no request.

use core::time::Duration;

use kvorum_vclock::Timestamp;

use super::Call;
use super::batch::below_floor;
use super::leaders::Destination;
use super::probe::PROBE_AFTER;
use super::round::{Job, JobResult, Unresolved};
use crate::shard::common::{Common, NoResponse, Origin};
use crate::shard::coordinator::forward::shorten_timeout;
use crate::shard::in_flight::{ChildResult, InFlight};
use crate::shard::{READ_FIRST, TraceEvent};
use crate::strong::Update;
use crate::strong::anchor::{Anchor, NO_STORAGE_ID, version_before};
use crate::strong::command::{Command, Outcome};
use crate::strong::update::Status;
use crate::{Attempt, Failure, FailureKind, Message, NodeId, Op, Request, StoredKey};

/// A command is forwarded at most this often: to a replica, to a relay, and to the leader.
const MAX_HOPS: u8 = 3;
/// The interval at which a waiting command looks for a leader again, or checks on it.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A command fails once all usable replicas have declined it this often.
const MAX_ROUNDS: u8 = 5;
/// After this many stale anchors, an update goes without one. It then runs, but no retry of it can.
const MAX_ANCHORS: u8 = 2;

#[derive(Debug)]
pub(in crate::shard) struct Route {
    op: Op,
    call: Call,
    pub(in crate::shard) is_background: bool,
    started_at: Duration,
    stage: Stage,
    /// The nodes that have declined the command in this round, and the last one's reason.
    declined: Vec<NodeId>,
    reason: Option<Failure>,
    rounds: u8,
    /// Why a replica has last rejected the command's proposal.
    rejection: Option<String>,
    /// Whether an earlier attempt of this operation may take effect.
    may_be_applied: bool,
    /// How often this node may still give the update an anchor that a leader finds stale. Zero if
    /// the anchor, or the lack of one, is the sender's.
    anchors_left: u8,
    /// The proposal whose fate is being asked for, instead of running the command.
    unresolved: Option<Box<Unresolved>>,
}

#[derive(Debug)]
enum Stage {
    /// Waiting for a leader.
    Searching,
    /// In the queue of this key, or in its current round.
    Queued(StoredKey),
    Forwarded(NodeId),
}

impl Route {
    pub(super) fn new(call: Call, now: Duration) -> Self {
        let needs_anchor =
            matches!((call.origin, &call.command), (Origin::Client(_), Command::Update(_)))
                && call.attempt.is_some_and(|attempt| attempt.retried_after_ms.is_none());
        Self {
            op: Op::UNNAMED,
            call,
            is_background: false,
            started_at: now,
            stage: Stage::Searching,
            declined: Vec::new(),
            reason: None,
            rounds: 0,
            rejection: None,
            may_be_applied: false,
            anchors_left: if needs_anchor { MAX_ANCHORS } else { 0 },
            unresolved: None,
        }
    }

    /// The command to send now, and its attempt.
    fn command(&self, common: &Common) -> (Command, Option<Attempt>) {
        if let Some(Unresolved { storage_id, proposal, .. }) = self.unresolved.as_deref() {
            return (Command::Resolve { storage_id: *storage_id, proposal: *proposal }, None);
        }
        let waited_ms = crate::gc::millis(common.now.elapsed.saturating_sub(self.started_at));
        let attempt = self.call.attempt.map(|attempt| {
            let age_ms = attempt.retried_after_ms.or(self.may_be_applied.then_some(0));
            Attempt { retried_after_ms: age_ms.map(|it| it.saturating_add(waited_ms)), ..attempt }
        });
        (self.call.command.clone(), attempt)
    }

    fn is_in_doubt(&self) -> bool {
        self.may_be_applied || self.unresolved.is_some()
    }

    /// Anchors a client's update, and again after a truncation if no attempt may have run.
    fn anchor(&mut self, common: &Common, key: &StoredKey) {
        if self.anchors_left > 0
            && !self.is_in_doubt()
            && self.call.command.anchor().is_none_or(|anchor| anchor.storage_id != key.keyspace())
            && let Some(update) = self.call.command.update()
            && let Some(anchor) = common.anchor(key, update)
        {
            self.call.command = Command::Anchored(update.clone(), anchor);
        }
    }

    /// Handles a first attempt that has not run. Only whoever chose its anchor knows that there has
    /// been no retry, and may choose another.
    fn on_stale_anchor(&mut self, common: &mut Common, version: Timestamp) {
        let (Command::Anchored(update, anchor), 1..) = (&self.call.command, self.anchors_left)
        else {
            return self.call.finish(common, Ok(Outcome::stale_anchor(version)));
        };
        self.anchors_left -= 1;
        self.call.command = match self.anchors_left {
            0 => Command::Update(update.clone()),
            _ => Command::Anchored(update.clone(), Anchor { version, ..*anchor }),
        };
        common.restart();
    }

    /// Ends an update whose anchor has a storage id that is not in use any more.
    fn on_truncated(&self, common: &mut Common) {
        let is_retry = self.call.attempt.is_some_and(|attempt| attempt.retried_after_ms.is_some());
        if is_retry || self.is_in_doubt() {
            self.give_up(common, "the keyspace may have been truncated since the first attempt");
        } else if let Origin::Client(_) = self.call.origin {
            self.call.finish(common, Ok(Outcome::stale_anchor(version_before(common.unix_ms()))));
        } else {
            let why = "the keyspace was truncated meanwhile. Try again";
            self.fail(common, Failure::new(FailureKind::Rejected, why));
        }
    }

    /// Whether the command that was sent last changes nothing.
    fn is_harmless(&self) -> bool {
        self.unresolved.is_some() || self.call.command.update().is_none()
    }

    fn wake(&self, common: &mut Common, after: Duration) {
        let now = common.now.elapsed;
        common.deadlines.add(now, self.call.deadline.min(now.saturating_add(after)), self.op);
    }

    /// Handles the lack of a replica to turn to.
    fn wait_for_leader(&mut self, common: &mut Common, obstacle: Option<String>) {
        common.load_all_marks();
        if let Some(why) = obstacle {
            self.reason.get_or_insert(Failure::new(FailureKind::Rejected, why));
        }
        self.rounds += u8::from(self.reason.is_some());
        if self.call.hops > 0 || self.rounds >= MAX_ROUNDS {
            return self.fail_without_leader(common);
        }
        self.declined.clear();
        self.wake(common, POLL_INTERVAL * (1 + u32::from(self.rounds)));
    }

    fn fail_without_leader(&mut self, common: &mut Common) {
        let failure = self.reason.take().unwrap_or_else(|| {
            let name = common.my_name();
            let why = format!("{name} found no leader for that key in time. Try again");
            Failure::new(FailureKind::Rejected, why)
        });
        self.fail(common, failure);
    }

    /// Fails with the error of the last attempt, unless an earlier one may take effect.
    fn fail(&self, common: &mut Common, mut failure: Failure) {
        if self.is_in_doubt() && failure.kind != FailureKind::Indeterminate {
            let why = crate::shard::coordinator::shortage::facts(&failure.message);
            let why = format!("indeterminate: the leader changed, and then: {why}. {READ_FIRST}");
            failure = Failure::new(FailureKind::Indeterminate, why);
        }
        self.call.finish(common, Err(failure));
    }

    /// Fails a command that may have run, because of `cause`.
    fn give_up(&self, common: &mut Common, cause: &str) {
        let failure = match self.call.command.update() {
            Some(_) => Failure::new(
                FailureKind::Indeterminate,
                format!("indeterminate: {cause}. {READ_FIRST}"),
            ),
            None => Failure::new(FailureKind::TimedOut, format!("{cause}. Try again")),
        };
        self.call.finish(common, Err(failure));
    }

    /// Sends a command that may have run again, and returns whether that is safe.
    fn repeat(&mut self, common: &mut Common) -> bool {
        let is_safe = self.is_harmless() || self.call.attempt.is_some();
        if is_safe {
            self.may_be_applied |= !self.is_harmless();
            common.restart();
        }
        is_safe
    }

    fn decline(&mut self, common: &mut Common, node: NodeId, reason: Failure) {
        self.declined.push(node);
        self.reason = Some(reason);
        common.restart();
    }

    fn on_outcome(&mut self, common: &mut Common, result: Result<Outcome, Failure>) {
        match (self.unresolved.take(), result) {
            (None, Ok(Outcome { status: Status::StaleAnchor, version, .. })) => {
                self.on_stale_anchor(common, version);
            }
            (None, Ok(outcome)) => self.call.finish(common, Ok(outcome)),
            (None, Err(failure)) => self.fail(common, failure),
            (Some(unresolved), Ok(Outcome { status: Status::Applied, version: floor, .. }))
                if unresolved.outcome.version <= floor =>
            {
                self.call.finish(common, Err(below_floor()));
            }
            (Some(unresolved), Ok(Outcome { status: Status::Applied, replicas, .. })) => {
                self.call.finish(common, Ok(Outcome { replicas, ..unresolved.outcome }));
            }
            (Some(_), Ok(_)) => common.restart(),
            (Some(_), Err(_)) if self.repeat(common) => {}
            (Some(_), Err(_)) => {
                self.give_up(
                    common,
                    "the leader changed, and the next one cannot tell the outcome",
                );
            }
        }
    }
}

impl InFlight for Route {
    /// Takes the next step. Each one has its own id, so that late responses are ignored.
    fn on_start(&mut self, common: &mut Common, op: Op) {
        (self.op, self.stage) = (op, Stage::Searching);
        let Call { origin, keyspace, partition, hops, deadline, .. } = self.call;
        let storage_id = match common.storage_id(keyspace) {
            Ok(storage_id) => storage_id,
            Err(failure) => return self.fail(common, failure),
        };
        let key = StoredKey::new(storage_id, partition, &self.call.key);
        self.anchor(common, &key);
        if let Some(Anchor { storage_id: anchored, .. }) = self.call.command.anchor()
            && anchored != storage_id
        {
            if anchored == NO_STORAGE_ID || common.view.catalog.is_retired(anchored) {
                return self.on_truncated(common);
            }
            // This node has yet to learn of a truncation.
            if common.now.elapsed < deadline {
                return self.wake(common, POLL_INTERVAL);
            }
        }
        if common.now.elapsed >= deadline {
            return self.fail_without_leader(common);
        }
        if !common.has_quorum_up(partition) {
            return self.fail(common, too_few_replicas(common, &self.call));
        }
        common.probe_suspects(partition);
        let (command, attempt) = self.command(common);
        let needs_space = command.update().is_some_and(Update::needs_space);
        let obstacle = common
            .obstacle_to_leading(needs_space)
            .or_else(|| common.obstacle_to_deposing(partition))
            .filter(|_| common.holds(partition));
        let is_excluded = |node| {
            self.declined.contains(&node)
                || hops > 0 && matches!(origin, Origin::Peer(sender) if sender.shard.node == node)
                || node == common.me.node && obstacle.is_some()
        };
        match common.destination(partition, hops > 0, is_excluded) {
            Some(Destination::Here(term)) => {
                common.enqueue(&key, term, Job { op, origin, command, attempt, deadline });
                self.stage = Stage::Queued(key);
                self.wake(common, Duration::MAX);
            }
            Some(Destination::Campaign) => {
                common.campaign(partition, Some(op));
                self.wake(common, POLL_INTERVAL);
            }
            Some(Destination::Node(node)) if hops < MAX_HOPS => {
                let timeout = shorten_timeout(deadline.saturating_sub(common.now.elapsed));
                let operation = command.to_operation(self.call.key.clone(), attempt, hops + 1);
                let message =
                    Message::Forward { op, request: Request { keyspace, timeout, operation } };
                common.trace(Some(origin), TraceEvent::HandedOn, node);
                common.ask(node, common.view.row_version(partition), deadline, message);
                // The sender may have given up on that node already.
                if hops > 0 && attempt.is_some_and(|it| it.retried_after_ms.is_some()) {
                    common.probe(node, partition);
                }
                common.take_back(partition);
                self.stage = Stage::Forwarded(node);
                self.wake(common, PROBE_AFTER);
            }
            _ => self.wait_for_leader(common, obstacle),
        }
    }

    fn held_bytes(&self) -> usize {
        self.call.key.len() + self.call.command.update().map_or(0, Update::bytes)
    }

    fn waits_for(&self, node: NodeId) -> bool {
        matches!(self.stage, Stage::Forwarded(to) if to == node)
    }

    fn on_child_result(&mut self, common: &mut Common, result: ChildResult) {
        if let ChildResult::Job(JobResult::NotRun | JobResult::Unresolved(_)) = result {
            // This node is deposed. The next leader may be any other, even the sender.
            self.call.hops = 0;
        }
        match result {
            ChildResult::LeaderChanged if matches!(self.stage, Stage::Searching) => {
                common.restart();
            }
            ChildResult::Job(JobResult::Done(result)) => self.on_outcome(common, result),
            ChildResult::Job(JobResult::NotRun) => common.restart(),
            ChildResult::Job(JobResult::Declined(why)) => self.decline(common, common.me.node, why),
            ChildResult::Job(JobResult::Delayed(why)) => self.rejection = Some(why),
            ChildResult::Job(JobResult::Unresolved(unresolved)) => {
                self.unresolved = Some(unresolved);
                common.restart();
            }
            _ => {}
        }
    }

    fn on_response(&mut self, common: &mut Common, from: NodeId, response: Message) {
        let (Message::ForwardReply { response, .. }, true) = (response, self.waits_for(from))
        else {
            return;
        };
        match Outcome::from_response(response) {
            Err(failure) if failure.kind == FailureKind::Rejected => {
                self.decline(common, from, failure);
            }
            result => {
                if let (Ok(outcome), Some(anchor)) = (&result, self.call.command.anchor())
                    && outcome.status == Status::Applied
                    && self.unresolved.is_none()
                {
                    let key =
                        StoredKey::new(anchor.storage_id, self.call.partition, &self.call.key);
                    common.strong.retries.remember_version(key, outcome.version);
                }
                self.on_outcome(common, result);
            }
        }
    }

    fn on_no_response(&mut self, common: &mut Common, from: NodeId, why: NoResponse) {
        match why {
            _ if !self.waits_for(from) => {}
            NoResponse::Rejected(failure) if failure.kind == FailureKind::Rejected => {
                self.decline(common, from, failure);
            }
            NoResponse::Rejected(failure) => self.on_outcome(common, Err(failure)),
            NoResponse::Unsent => common.restart(),
            NoResponse::Lost if self.repeat(common) => {}
            NoResponse::Lost => {
                let name = common.view.name_of(from);
                self.give_up(common, &format!("lost the connection to {name}, the key's leader"));
            }
        }
    }

    fn on_timeout(&mut self, common: &mut Common) {
        let is_late = common.now.elapsed >= self.call.deadline;
        match &self.stage {
            Stage::Searching => {
                common.stop_waiting(self.call.partition, self.op);
                common.restart();
            }
            Stage::Queued(key) if !is_late => {
                if common.is_bypassed(self.call.partition, common.me.node)
                    && common.withdraw(key, self.op)
                {
                    return common.restart();
                }
                self.wake(common, Duration::MAX);
            }
            Stage::Queued(key) if common.withdraw(key, self.op) => {
                let why =
                    "timed out behind earlier operations on that key, which wait for a quorum";
                self.fail(common, Failure::new(FailureKind::Rejected, format!("{why}. Try again")));
            }
            Stage::Queued(_) => match &self.rejection {
                Some(why) => self.give_up(common, &format!("too few replicas accepted ({why})")),
                None => self.give_up(common, "too few replicas responded in time"),
            },
            &Stage::Forwarded(node) if is_late => {
                common.report_failed(node);
                let name = common.view.name_of(node);
                self.give_up(common, &format!("{name}, the key's leader, did not respond in time"));
            }
            &Stage::Forwarded(node) => {
                common.probe(node, self.call.partition);
                let is_given_up =
                    common.is_suspected(node) || common.is_bypassed(self.call.partition, node);
                if !(is_given_up && self.repeat(common)) {
                    self.wake(common, POLL_INTERVAL);
                }
            }
        }
    }
}

fn too_few_replicas(common: &Common, call: &Call) -> Failure {
    let replicas = common.view.replicas(call.partition);
    let down: Vec<_> = replicas.clone().filter(|it| !it.up).map(|it| it.id).collect();
    let names: Vec<_> = down.iter().map(|id| common.view.name_of(*id)).collect();
    let why = format!(
        "a strong keyspace needs a majority of the key's {} replicas, but these are down: {}. \
         Start them, or use another node if this one is cut off",
        replicas.count(),
        names.join(", ")
    );
    Failure::new(FailureKind::Rejected, why)
}
