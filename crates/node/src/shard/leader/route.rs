//! Takes a command to its partition's leader, on this node or another, and waits for the outcome.
//!
//! A command that certainly did not run is sent again. An update that may have run is sent again
//! only if it has an id, as a retry. If this node was deposed while it proposed an update, it asks
//! the next leader what became of the proposal, so a change of the leader fails no request.

use core::time::Duration;

use kvorum_record::{KeyspaceId, NodeId, RowVersion, Status, StoredKey, Unapplied};
use kvorum_ring::{PartitionId, Placement};
use kvorum_vclock::Timestamp;

use super::batch::below_floor;
use super::conditions::{is_bypassed, obstacle_to_deposing};
use super::election::{
    Destination, campaign, destination, has_quorum_up, obstacle_to_leading, stop_waiting, take_back,
};
use super::journals::timed_out;
use super::probe::{PROBE_AFTER, is_suspected, probe, probe_suspects};
use super::retries::anchor;
use super::round::{JobResult, LeaderJob, Unresolved, enqueue, withdraw};
use super::{ChildResult, Env, Leader, StrongRequest};
use crate::shard::context::errors::{READ_FIRST, facts, shorten_timeout};
use crate::shard::context::{Context, NoResponse, Origin};
use crate::shard::operation::InFlight;
use crate::strong::KeyCommand;
use crate::strong::anchor::{Anchor, NO_STORAGE_ID, version_before};
use crate::strong::command::{Command, Outcome};
use crate::strong::journal::Action;
use crate::{
    Attempt, Body, ClientOperation, ClientRequest, FailureKind, Op, RequestError, Situation,
    TraceEvent,
};

/// A command is forwarded at most this often: to a replica, to a relay, and to the leader.
const MAX_HOPS: u8 = 3;
/// The interval at which a waiting command looks for a leader again, or checks that the node to
/// which it was forwarded still responds.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A command fails once all usable replicas have declined it this often.
const MAX_ROUNDS: u8 = 5;
/// Once leaders have refused this many anchors as stale, the update is sent without one. It can
/// then run, but a retry of it can only return its receipt.
const MAX_ANCHORS: u8 = 2;

#[derive(Debug)]
pub(crate) struct Route {
    op: Op,
    request: StrongRequest,
    pub(crate) is_background: bool,
    started_at: Duration,
    stage: Stage,
    /// The nodes that have declined the command in this *round*, one pass over the replicas.
    declined: Vec<NodeId>,
    /// The error with which the last of those nodes declined.
    reason: Option<RequestError>,
    rounds: u8,
    /// From this time on, the shortened timeout of the forwarded command may have passed at the
    /// node that received it.
    forward_expires_at: Duration,
    /// The reason that a replica last gave for rejecting the proposal, for the error at a timeout.
    rejection: Option<String>,
    /// Whether an earlier attempt of this operation may take effect.
    may_be_applied: bool,
    /// How many more of this node's anchors for the update may be refused as stale. Zero if the
    /// sender has chosen the anchor, or has chosen to send none: only the sender may replace it.
    anchors_left: u8,
    /// Set if this node was deposed while it proposed the update. The route then asks the next
    /// leader whether that proposal has taken effect, instead of sending the update again.
    unresolved: Option<Box<Unresolved>>,
}

#[derive(Debug)]
enum Stage {
    /// Waiting for a leader.
    Searching,
    /// Queued on this node, which leads, or being committed by it.
    Queued(StoredKey),
    Forwarded(NodeId),
    /// Sent to the shard of this node that serves another journal, because the key's range belongs
    /// to that journal. A new route there takes the command to its leader.
    Redirected,
}

impl Route {
    pub(super) fn new(request: StrongRequest, now: Duration) -> Self {
        let needs_anchor =
            matches!((request.origin, &request.command), (Origin::Client(_), Command::Update(_)))
                && request.attempt.is_some_and(|attempt| attempt.retried_after_ms.is_none());
        Self {
            op: Op::UNNAMED,
            request,
            is_background: false,
            started_at: now,
            stage: Stage::Searching,
            declined: Vec::new(),
            reason: None,
            rounds: 0,
            forward_expires_at: Duration::MAX,
            rejection: None,
            may_be_applied: false,
            anchors_left: if needs_anchor { MAX_ANCHORS } else { 0 },
            unresolved: None,
        }
    }

    /// The command to send now, and its attempt.
    fn command(&self, cx: &Context) -> (Command, Option<Attempt>) {
        if let Some(Unresolved { storage_id, proposal, .. }) = self.unresolved.as_deref() {
            return (Command::Resolve { storage_id: *storage_id, proposal: *proposal }, None);
        }
        let waited_ms = kvorum_cluster::millis(cx.now().elapsed.saturating_sub(self.started_at));
        let attempt = self.request.attempt.map(|attempt| {
            let age_ms = attempt.retried_after_ms.or(self.may_be_applied.then_some(0));
            Attempt { retried_after_ms: age_ms.map(|age| age.saturating_add(waited_ms)), ..attempt }
        });
        if let Command::Anchored(update, _) = &self.request.command
            && self.frozen_in_flight(cx).is_some()
        {
            // A conversion has frozen the journal, so the update must not run there any more. Send
            // the retry without its anchor: a journal then returns the receipt of an earlier
            // attempt if there is one, but never runs the update.
            assert!(
                attempt.is_some_and(|attempt| attempt.retried_after_ms.is_some()),
                "an update that may have run is sent as a retry"
            );
            return (Command::Update(update.clone()), attempt);
        }
        (self.request.command.clone(), attempt)
    }

    /// Checks that no conversion to another placement or pool has frozen or moved the keys since
    /// the command was admitted.
    fn check_placement(&self, cx: &Context, storage_id: KeyspaceId) -> Result<(), RequestError> {
        let StrongRequest { keyspace, partition, command, .. } = &self.request;
        let catalog = &cx.view().catalog;
        let may_write = command.update().is_some() && self.frozen_in_flight(cx).is_none();
        if may_write || matches!(command, Command::Resolve { .. }) {
            cx.admit_write(*keyspace)?;
        }
        let is_in_place = match command {
            _ if matches!(command.action(), Some(Action::Copy(_))) => {
                return cx.admit_copy(storage_id);
            }
            _ if matches!(command.action(), Some(Action::Stage(_))) => {
                cx.admit_copy(storage_id)?;
                catalog.has_journals(storage_id)
            }
            Command::Partition(_) => {
                catalog.storage_id(*keyspace) == Some(storage_id)
                    && catalog.has_journals(storage_id)
            }
            // A conversion from `single` to `range` leaves all keys in the same journal, so a
            // command that was admitted under `single` is still in the right partition.
            _ if let Placement::Range(first) = catalog.placement(*keyspace) => {
                [Placement::Range(first), Placement::Single(first)]
                    .contains(&self.request.placement)
            }
            // A node that still has a range map names the journal. After a conversion to `single`,
            // any other partition would report the keys as absent.
            _ if let Placement::Single(only) = catalog.placement(*keyspace) => {
                self.request.placement == Placement::Single(only) && *partition == only
            }
            // A conversion into a pool keeps the placement, but not the partitions.
            _ => {
                catalog.placement(*keyspace) == self.request.placement
                    && catalog.is_in_pool(*keyspace, *partition)
            }
        };
        if is_in_place && (cx.owns(*partition) || catalog.ranges(storage_id).is_some()) {
            return Ok(());
        }
        Err(RequestError::new(
            FailureKind::Rejected,
            "the keyspace was converted or truncated meanwhile. Try again",
        ))
    }

    /// Returns the error for writes to a frozen keyspace, if an attempt of this update may have
    /// reached its journal before a conversion froze the keyspace. Such an update cannot run any
    /// more, but its receipt can still show that it has run.
    fn frozen_in_flight(&self, cx: &Context) -> Option<RequestError> {
        let keyspace = self.request.keyspace;
        if !self.may_be_applied || !cx.view().catalog.has_journals(cx.storage_id(keyspace).ok()?) {
            return None;
        }
        cx.admit_write(keyspace).err()
    }

    fn is_in_doubt(&self) -> bool {
        self.may_be_applied || self.unresolved.is_some()
    }

    /// Gives a client's update its anchor. After a truncation it gets a new one, for the new
    /// storage id, unless an earlier attempt may have run.
    fn anchor(&mut self, env: &Env<'_>, key: &StoredKey) {
        if self.anchors_left > 0
            && !self.is_in_doubt()
            && self
                .request
                .command
                .anchor()
                .is_none_or(|anchor| anchor.storage_id != key.keyspace())
            && let Some(update) = self.request.command.update()
        {
            self.request.command = Command::Anchored(update.clone(), anchor(env, key));
        }
    }

    /// Handles a first attempt that the leader has refused because of its anchor. Only the party
    /// that chose the anchor knows that no retry was sent, and so may choose another. If that was
    /// not this node, the refusal is passed back to the sender.
    fn on_stale_anchor(&mut self, cx: &mut Context, version: Timestamp) {
        let (Command::Anchored(update, anchor), 1..) = (&self.request.command, self.anchors_left)
        else {
            return self.request.finish(cx, Ok(Outcome::stale_anchor(version)));
        };
        self.anchors_left -= 1;
        self.request.command = match self.anchors_left {
            0 => Command::Update(update.clone()),
            _ => Command::Anchored(update.clone(), Anchor { version, ..*anchor }),
        };
        cx.restart();
    }

    /// Ends an update whose anchor names a storage id that a truncation has retired.
    fn on_truncated(&self, cx: &mut Context) {
        let is_retry =
            self.request.attempt.is_some_and(|attempt| attempt.retried_after_ms.is_some());
        if is_retry || self.is_in_doubt() {
            let why = "the keyspace may have been truncated since the first attempt";
            return self.give_up(cx, why);
        }
        cx.situations.insert(Situation::FirstAttemptMeetsTruncation);
        if let Origin::Client(_) = self.request.origin {
            self.request.finish(cx, Ok(Outcome::stale_anchor(version_before(cx.unix_ms()))));
        } else {
            let why = "the keyspace was truncated meanwhile. Try again";
            self.fail(cx, RequestError::new(FailureKind::Rejected, why));
        }
    }

    /// Whether the request that was sent last is safe to repeat because it changes no value: a
    /// read, or a question about an earlier proposal.
    fn is_harmless(&self) -> bool {
        self.unresolved.is_some() || self.request.command.update().is_none()
    }

    fn wake(&self, cx: &mut Context, after: Duration) {
        let now = cx.now().elapsed;
        cx.wake_at(self.request.deadline.min(now.saturating_add(after)), self.op);
    }

    /// Handles the case that no replica can take the command now. Tries all of them again after a
    /// pause, or fails if the command was forwarded here or has used up its rounds.
    fn wait_for_leader(&mut self, env: &mut Env<'_>, obstacle: Option<RequestError>) {
        env.store.load_all_marks(env.cx);
        self.reason = self.reason.take().or(obstacle);
        // Only a refusal uses up a round. Waiting for an election does not.
        if self.reason.is_some() {
            self.rounds += 1;
        }
        if self.request.hops > 0 || self.rounds >= MAX_ROUNDS {
            return self.fail_without_leader(env.cx);
        }
        self.declined.clear();
        self.wake(env.cx, POLL_INTERVAL * (1 + u32::from(self.rounds)));
    }

    /// Waits for this leader's disk to catch up, for at most half of the command's timeout, and
    /// then fails it. An update that started just before its deadline would end as indeterminate.
    fn wait_for_disk(&self, cx: &mut Context) {
        let patience = self.request.deadline.saturating_sub(self.started_at) / 2;
        if cx.now().elapsed < self.started_at + patience {
            return self.wake(cx, POLL_INTERVAL);
        }
        let why =
            format!("{}'s disk cannot keep up with writes; slow down and retry", cx.my_name());
        self.fail(cx, RequestError::new(FailureKind::Overloaded, why));
    }

    fn fail_without_leader(&mut self, cx: &mut Context) {
        let failure = self.reason.take().unwrap_or_else(|| {
            let name = cx.my_name();
            let why = format!("{name} found no leader for that key in time. Try again");
            RequestError::new(FailureKind::Rejected, why)
        });
        self.fail(cx, failure);
    }

    /// Fails with the error of the last attempt. If an earlier attempt may still take effect, the
    /// error becomes `Indeterminate`.
    fn fail(&self, cx: &mut Context, mut failure: RequestError) {
        if self.is_in_doubt() && failure.kind != FailureKind::Indeterminate {
            let why = facts(&failure.message);
            let why = format!("indeterminate: the leader changed, and then: {why}. {READ_FIRST}");
            failure = RequestError::new(FailureKind::Indeterminate, why);
        }
        self.request.finish(cx, Err(failure));
    }

    /// Fails a command that may have run, because of `cause`.
    fn give_up(&self, cx: &mut Context, cause: &str) {
        let failure = match self.request.command.update() {
            Some(_) => RequestError::new(
                FailureKind::Indeterminate,
                format!("indeterminate: {cause}. {READ_FIRST}"),
            ),
            None => RequestError::new(FailureKind::TimedOut, format!("{cause}. Try again")),
        };
        self.request.finish(cx, Err(failure));
    }

    /// Sends a command again although it may have run, if that is safe. Returns whether it did.
    fn repeat(&mut self, cx: &mut Context) -> bool {
        // An update without an id is never sent twice. It leaves no receipt, so a leader could not
        // tell that it has run.
        let is_safe = self.is_harmless() || self.request.attempt.is_some();
        if is_safe {
            self.may_be_applied |= !self.is_harmless();
            cx.restart();
        }
        is_safe
    }

    fn decline(&mut self, cx: &mut Context, node: NodeId, reason: RequestError) {
        // The forwarded command has used up its time. No other node could run it before the
        // deadline, and that node's timeout error would hide the real reason.
        if self.waits_for(node) && cx.now().elapsed >= self.forward_expires_at {
            return self.fail(cx, reason);
        }
        self.declined.push(node);
        self.reason = Some(reason);
        cx.restart();
    }

    /// Sends a command that has not run here to the journal of `partition`, which owns its key. The
    /// command keeps its id and anchor, so that the new owner can tell whether it may run.
    fn redirect(&mut self, cx: &mut Context, partition: PartitionId) {
        let (mut command, attempt) = self.command(cx);
        if let Command::Partition(named) = &mut command {
            named.partition = partition.0.into();
        }
        let key = self.request.key.clone();
        let command = KeyCommand { key, command, attempt, hops: 0, journal: Some(partition) };
        let timeout = self.request.deadline.saturating_sub(cx.now().elapsed);
        let request =
            ClientRequest::new(self.request.keyspace, timeout, ClientOperation::Command(command));
        let message = Body::Forward { op: self.op, request: Box::new(request) };
        cx.ask(cx.me().node, RowVersion::default(), Duration::MAX, message);
        self.stage = Stage::Redirected;
        self.wake(cx, Duration::MAX);
    }

    fn on_redirected(&mut self, cx: &mut Context, mut result: Result<Outcome, RequestError>) {
        // Do not pass `Rejected` back to the node that forwarded the command. It would try another
        // replica of this partition, which would depose this leader and fail likewise.
        if let Err(failure) = &mut result
            && failure.kind == FailureKind::Rejected
            && self.request.hops > 0
        {
            failure.kind = FailureKind::Overloaded;
        }
        self.on_outcome(cx, result);
    }

    fn on_outcome(&mut self, cx: &mut Context, result: Result<Outcome, RequestError>) {
        match (self.unresolved.take(), result) {
            (None, Ok(Outcome { status: Status::StaleAnchor, version, .. })) => {
                self.on_stale_anchor(cx, version);
            }
            (None, Ok(mut outcome)) => {
                if self.frozen_in_flight(cx).is_some() {
                    cx.situations.insert(Situation::ReceiptInFrozenJournal);
                }
                outcome.status = self.request.command.explain(outcome.status);
                self.request.finish(cx, Ok(outcome));
            }
            (None, Err(failure)) => self.fail(cx, self.frozen_in_flight(cx).unwrap_or(failure)),
            (Some(unresolved), Ok(Outcome { status: Status::Applied, version: floor, .. }))
                if unresolved.outcome.version <= floor =>
            {
                // This node proposed the update before it heard of the version floor. The update
                // has taken effect, but its version must not become a fencing token.
                self.request.finish(cx, Err(below_floor()));
            }
            (Some(unresolved), Ok(Outcome { status: Status::Applied, replicas, .. })) => {
                self.request.finish(cx, Ok(Outcome { replicas, ..unresolved.outcome }));
            }
            (Some(_), Ok(_)) => cx.restart(),
            (Some(_), Err(_)) if self.repeat(cx) => {}
            (Some(_), Err(_)) => {
                self.give_up(cx, "the leader changed, and the next one cannot tell the outcome");
            }
        }
    }
}

impl InFlight<Leader> for Route {
    fn is_background(&self) -> bool {
        let command = &self.request.command;
        self.is_background || command.is_watch() || command.is_from_journal()
    }

    /// Takes the next step towards the leader. Each step has a new operation id, so that late
    /// responses to an earlier one are ignored.
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        assert!(
            !self.may_be_applied || self.request.attempt.is_some(),
            "only an update with an id is repeated"
        );
        self.op = op;
        self.stage = Stage::Searching;
        let StrongRequest { origin, keyspace, partition, hops, deadline, .. } = self.request;
        let storage_id = match env.cx.storage_id(keyspace) {
            Ok(current) => match &self.request.command {
                Command::Partition(command) => KeyspaceId(command.storage_id),
                _ => current,
            },
            Err(failure) => return self.fail(env.cx, failure),
        };
        if self.request.command.is_watch()
            && !env.cx.view().catalog.may_follow(keyspace, storage_id)
        {
            return self.request.finish(
                env.cx,
                Ok(Outcome::unchanged(Status::Unapplied(Unapplied::CursorExpired), None)),
            );
        }
        if let Err(failure) = self.check_placement(env.cx, storage_id) {
            return self.fail(env.cx, failure);
        }
        let key = StoredKey::new(storage_id, partition, &self.request.key);
        self.anchor(env, &key);
        // An attempt runs only under the storage id in its anchor. Otherwise: the first attempt
        // runs, a truncation removes its receipt, and a retry runs again under the new storage id.
        if let Some(Anchor { storage_id: anchored, .. }) = self.request.command.anchor()
            && anchored != storage_id
        {
            if anchored == NO_STORAGE_ID || env.cx.view().catalog.is_retired(anchored) {
                return self.on_truncated(env.cx);
            }
            // The anchor names a storage id that this node does not know yet, so the sender has
            // heard of a truncation first. Wait for the new catalog.
            if env.cx.now().elapsed < deadline {
                return self.wake(env.cx, POLL_INTERVAL);
            }
        }
        // After the truncation of a keyspace with ranges, writes wait until its version floor is
        // above all old versions. A key may now be in another journal, which does not know the
        // key's last version, and could issue that version again.
        if self.request.command.update().is_some()
            && env.cx.view().catalog.pending_truncation(storage_id).is_some()
        {
            if env.cx.now().elapsed < deadline {
                return self.wake(env.cx, POLL_INTERVAL);
            }
            let why = "the keyspace was truncated, and takes writes once a majority of the voters \
                       and of its partitions' replicas has confirmed that. Try again, and start \
                       the nodes that `kvctl status` shows as down, or let them recover";
            return self.fail(env.cx, RequestError::new(FailureKind::Rejected, why));
        }
        // A truncation asks only the claimed partitions for their versions, so no range may move
        // to another. The claim precedes the request, but may not have reached this node. Nor may a
        // range return to the shared pool, whose replicas are in other data centres.
        if self.request.command.starts_move()
            && !(env.cx.view().catalog.may_have_used(storage_id, partition)
                && env.cx.view().catalog.is_in_pool(storage_id, partition))
        {
            if env.cx.now().elapsed < deadline {
                return self.wake(env.cx, POLL_INTERVAL);
            }
            let why = "the catalog does not name this partition as a target of moves. Try again";
            return self.fail(env.cx, RequestError::new(FailureKind::Rejected, why));
        }
        if env.cx.now().elapsed >= deadline {
            return self.fail_without_leader(env.cx);
        }
        // Another shard serves this partition. The thread that sent the command here had a
        // different range map.
        if !env.cx.owns(partition) {
            return self.redirect(env.cx, partition);
        }
        if !has_quorum_up(env, partition) {
            return self.fail(env.cx, too_few_replicas(env.cx, &self.request));
        }
        probe_suspects(env, partition);
        let (command, attempt) = self.command(env.cx);
        let needs_space = command.needs_space();
        // Only its leader can serve the reads of a journal, so a full disk is no obstacle to those.
        let has_journal = env.cx.view().catalog.has_journals(storage_id);
        let reads_journal = has_journal && !needs_space && command.update().is_none();
        let of_history =
            env.store.histories.obstacle(env.cx, (partition, storage_id)).filter(|_| has_journal);
        let obstacle = obstacle_to_leading(env, needs_space)
            .filter(|obstacle| !reads_journal || obstacle.cause != Some(crate::Cause::DiskFull))
            .or_else(|| obstacle_to_deposing(env, partition))
            .or(of_history)
            .filter(|_| env.cx.holds(partition));
        let is_excluded = |node| {
            self.declined.contains(&node)
                || hops > 0 && matches!(origin, Origin::Peer(sender) if sender.shard.node == node)
                || node == env.cx.me().node && obstacle.is_some()
        };
        // A request from another journal never waits for the disk, because that journal may hold
        // locks until the request has run here.
        let adds_appends =
            (command.update().is_some() || needs_space) && !command.is_from_journal();
        match destination(env, partition, hops > 0, is_excluded) {
            // Followers reject proposals while their disks lag, but a leader never rejects its own.
            // So new writes wait here, which bounds the leader's bytes that are not yet durable.
            Some(Destination::Here(_)) if adds_appends && env.store.is_full(env.cx) => {
                self.wait_for_disk(env.cx);
            }
            Some(Destination::Here(term)) => {
                enqueue(env, &key, term, LeaderJob { op, origin, command, attempt, deadline });
                self.stage = Stage::Queued(key);
                self.wake(env.cx, Duration::MAX);
            }
            Some(Destination::Campaign) => {
                campaign(env, partition, Some(op));
                self.wake(env.cx, POLL_INTERVAL);
            }
            // Do not forward a retry into a frozen keyspace. The other node would reject it, or has
            // already switched to the new placement, which lacks the receipt.
            Some(Destination::Node(_)) if let Some(frozen) = self.frozen_in_flight(env.cx) => {
                self.fail(env.cx, frozen);
            }
            Some(Destination::Node(node)) if hops < MAX_HOPS => {
                let timeout = shorten_timeout(deadline.saturating_sub(env.cx.now().elapsed));
                // The receiver shortens the timeout again, and so may a relay. Allow an eighth for
                // that.
                self.forward_expires_at = env.cx.now().elapsed + (timeout - timeout / 8);
                let journal = env.cx.view().catalog.ranges(storage_id).map(|_| partition);
                let key = self.request.key.clone();
                let command = KeyCommand { key, command, attempt, hops: hops + 1, journal };
                let mut request =
                    ClientRequest::new(keyspace, timeout, ClientOperation::Command(command));
                request.is_bulk = env.cx.forwards_as_bulk(self.request.origin);
                let message = Body::Forward { op, request: Box::new(request) };
                env.cx.trace(Some(origin), TraceEvent::HandedOn, node);
                let row = env.cx.view().row_version(partition);
                env.cx.ask_batched((node, row), partition, deadline, message);
                // This is another node's retry, perhaps because that node found the leader
                // unresponsive. Probe the leader now, instead of after the usual wait.
                if hops > 0 && attempt.is_some_and(|attempt| attempt.retried_after_ms.is_some()) {
                    probe(env, node, partition);
                }
                take_back(env, partition);
                self.stage = Stage::Forwarded(node);
                self.wake(env.cx, PROBE_AFTER);
            }
            _ => self.wait_for_leader(env, obstacle),
        }
    }

    fn is_forwarded_write(&self) -> bool {
        matches!(self.request.origin, Origin::Peer(_)) && self.request.command.update().is_some()
    }

    fn held_bytes(&self) -> usize {
        self.request.key.len() + self.request.command.bytes()
    }

    fn waits_for(&self, node: NodeId) -> bool {
        matches!(self.stage, Stage::Forwarded(to) if to == node)
    }

    fn on_child_result(&mut self, env: &mut Env<'_>, result: ChildResult) {
        if let (ChildResult::Job(JobResult::NotRun), Stage::Queued(key)) = (&result, &self.stage)
            && env.cx.now().elapsed >= self.request.deadline
        {
            return self.fail(env.cx, timed_out(env, key));
        }
        if let ChildResult::Job(JobResult::NotRun | JobResult::Unresolved(_) | JobResult::InDoubt) =
            result
        {
            // This node may be deposed. Any other replica may lead next, even the one that
            // forwarded the command here, so the command may be forwarded afresh.
            self.request.hops = 0;
        }
        match result {
            ChildResult::LeaderChanged if matches!(self.stage, Stage::Searching) => {
                env.cx.restart();
            }
            ChildResult::Job(JobResult::Done(result)) => self.on_outcome(env.cx, result),
            ChildResult::Job(JobResult::NotRun) => env.cx.restart(),
            ChildResult::Job(JobResult::Moved(partition)) => self.redirect(env.cx, partition),
            ChildResult::Job(JobResult::Declined(why)) => {
                self.decline(env.cx, env.cx.me().node, why);
            }
            ChildResult::Job(JobResult::InDoubt) if !self.repeat(env.cx) => {
                self.give_up(env.cx, "the leader has changed");
            }
            ChildResult::Job(JobResult::Delayed(why)) => self.rejection = Some(why),
            ChildResult::Job(JobResult::Unresolved(unresolved)) => {
                self.unresolved = Some(unresolved);
                env.cx.restart();
            }
            _ => {}
        }
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, response: Body) {
        let Body::ForwardReply { response, .. } = response else { return };
        if matches!(self.stage, Stage::Redirected) {
            return self.on_redirected(env.cx, response.into_outcome());
        }
        if !self.waits_for(from) {
            return;
        }
        match response.into_outcome() {
            Err(failure) if failure.kind == FailureKind::Rejected => {
                self.decline(env.cx, from, failure);
            }
            result => {
                if let (Ok(outcome), Some(anchor)) = (&result, self.request.command.anchor())
                    && outcome.status == Status::Applied
                    && self.unresolved.is_none()
                {
                    let key = StoredKey::new(
                        anchor.storage_id,
                        self.request.partition,
                        &self.request.key,
                    );
                    env.state.retries.remember_version(key, outcome.version);
                }
                self.on_outcome(env.cx, result);
            }
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, why: NoResponse) {
        match why {
            NoResponse::Rejected(failure) if matches!(self.stage, Stage::Redirected) => {
                self.on_redirected(env.cx, Err(failure));
            }
            _ if !self.waits_for(from) => {}
            NoResponse::Rejected(failure) if failure.kind == FailureKind::Rejected => {
                self.decline(env.cx, from, failure);
            }
            NoResponse::Rejected(failure) => self.on_outcome(env.cx, Err(failure)),
            NoResponse::Unsent => env.cx.restart(),
            NoResponse::Lost if self.repeat(env.cx) => {}
            NoResponse::Lost => {
                let name = env.cx.view().name_of(from);
                self.give_up(env.cx, &format!("lost the connection to {name}, the key's leader"));
            }
        }
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        let is_late = env.cx.now().elapsed >= self.request.deadline;
        match &self.stage {
            Stage::Searching => {
                stop_waiting(env, self.request.partition, self.op);
                env.cx.restart();
            }
            Stage::Queued(key) if !is_late => {
                if is_bypassed(env, self.request.partition, env.cx.me().node)
                    && withdraw(env, key, self.op)
                {
                    return env.cx.restart();
                }
                self.wake(env.cx, Duration::MAX);
            }
            Stage::Queued(key) => {
                let failure = timed_out(env, key);
                if withdraw(env, key, self.op) {
                    self.fail(env.cx, failure);
                } else if let Some(why) = &self.rejection {
                    self.give_up(env.cx, &format!("too few replicas accepted ({why})"));
                } else {
                    self.give_up(env.cx, "too few replicas responded in time");
                }
            }
            Stage::Redirected if is_late => {
                self.give_up(
                    env.cx,
                    "the key has moved, and its new leader did not respond in time",
                );
            }
            Stage::Redirected => self.wake(env.cx, Duration::MAX),
            &Stage::Forwarded(node) if is_late => {
                env.cx.report_failed(node);
                let name = env.cx.view().name_of(node);
                self.give_up(env.cx, &format!("{name}, the key's leader, did not respond in time"));
            }
            &Stage::Forwarded(node) => {
                probe(env, node, self.request.partition);
                let is_given_up =
                    is_suspected(env, node) || is_bypassed(env, self.request.partition, node);
                if !(is_given_up && self.repeat(env.cx)) {
                    self.wake(
                        env.cx,
                        if self.request.command.is_watch() { PROBE_AFTER } else { POLL_INTERVAL },
                    );
                }
            }
        }
    }
}

fn too_few_replicas(cx: &Context, request: &StrongRequest) -> RequestError {
    let replicas = cx.view().replicas(request.partition);
    let down: Vec<_> =
        replicas.clone().filter(|replica| !replica.up).map(|replica| replica.id).collect();
    let names: Vec<_> = down.iter().map(|id| cx.view().name_of(*id)).collect();
    let centre = match cx.view().missing_centre(request.partition) {
        Some(centre) => format!(". To survive the loss of data centre {centre}, add a third one"),
        None => String::new(),
    };
    let why = format!(
        "a strong keyspace needs a majority of the key's {} replicas, but these are down: \
         {}{centre}. Start them, or use another node if this one is cut off",
        replicas.count(),
        names.join(", ")
    );
    RequestError::new(FailureKind::Rejected, why)
}
