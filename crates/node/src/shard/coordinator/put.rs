//! Coordinates a put or delete.
//!
//! 1. Read the stored record, unless the overlay has it or its version is cached. If the read needs
//!    the disk, an `lww` write usually goes ahead (`store/trees/overwrites.rs`).
//! 2. Mint a version above it, and send the record to the local WAL and the other replicas
//!    concurrently (`spread.rs`).
//! 3. Each replica responds with its newest version once the record is durable (`votes.rs`). If one
//!    of the W responses is newer, that version may have been acknowledged before this write
//!    started. The coordinator then mints again above the newest response, at most once, and
//!    resends before it acknowledges. In a `causal` keyspace a write cannot lose: it becomes a
//!    sibling of the versions that its context does not cover.
//! 4. Respond to the client. A write that misses its quorum is *indeterminate*, because a version
//!    exists. It can only be *rejected* before that.
//! 5. Store a hint for each replica that missed the write. The operation ends once every replica
//!    has responded or has a hint. If too few replicas are reachable and the write is not `strict`,
//!    fallback nodes store the hints (a sloppy quorum; Dynamo, section 4.6).

mod attempt;
mod copy;
mod intent;
mod spread;
mod votes;

use core::time::Duration;

use kvorum_cluster::{Consistency, Mode, StoreError};
use kvorum_quorum::{self as quorum, ReplicaSet, Requirement};
use kvorum_record::{ActorId, KeyspaceId, NodeId, Record};
use kvorum_vclock::{Context as CausalContext, Dot, Timestamp};

use super::fallbacks::Fallbacks;
use super::preference::{Preference, RequestedLevel};
use super::second_copy;
use super::{ChildResult, Coordinator, Env};
use crate::shard::context::clock::Minted;
use crate::shard::context::errors::{READ_FIRST, facts};
use crate::shard::context::{Context, NoResponse, Origin};
use crate::shard::operation::InFlight;
use crate::shard::store::overlay::Waiter;
use crate::shard::store::versions::CachedVersion;
use crate::shard::store::write::Before;
use crate::{
    Attempt, Body, Cause, ClientResponse, FailureKind, Op, RequestError, RequestPhase, TraceEvent,
};
use intent::Intent;

pub(crate) use intent::{Expiry, NewValue};

/// How long to wait for unresponsive replicas before using fallbacks, if the quorum needs them.
const FALLBACK_AFTER: Duration = Duration::from_millis(250);
/// How long a completed write waits for unresponsive replicas before storing hints for them.
const SETTLE_AFTER: Duration = Duration::from_millis(500);

const DISK_TIMED_OUT: &str = "the coordinator's disk did not respond in time. Try again";

#[derive(Debug)]
pub(crate) struct Put {
    op: Op,
    /// `None` after the response has been sent.
    origin: Option<Origin>,
    preference: Preference,
    intent: Intent,
    asked: RequestedLevel,
    /// The requested level, resolved against the current replica set.
    requirement: Requirement,
    consistency: Option<Consistency>,
    deadline: Duration,
    started_at: Duration,
    /// Whether a record was sent earlier, even unsuccessfully. If so, a failure is indeterminate.
    was_sent: bool,
    /// A timestamp that the new version must exceed, in addition to the local record's.
    above: Option<Timestamp>,
    /// Whether `above` came from a quorum read.
    pre_read_done: bool,
    /// During the second attempt, the newest timestamp that the first one lost to.
    lost_to: Option<Timestamp>,
    stage: Stage,
    fallbacks: Fallbacks,
    /// The relay in each remote data centre, and the replicas that it forwards to.
    relays: Vec<(usize, ReplicaSet)>,
    /// Deadline for the relays.
    relays_until: Duration,
    /// The next scheduled wake-up.
    wake: Duration,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "every write reaches the large variant")]
enum Stage {
    /// An idempotent write is reading the newest timestamp, or the outcome of earlier attempts.
    Checking,
    /// The stored record is being read. This attempt has not minted a version yet.
    Loading,
    /// The same record is about to be sent again.
    Resending(NewVersion),
    Writing(Writing),
}

/// A newly minted version.
#[derive(Clone, Debug)]
struct NewVersion {
    dot: Dot<ActorId>,
    /// The version's timestamp, if replicas should check it against their clocks.
    minted: Option<Timestamp>,
    record: Record,
    /// The local record being replaced. `None` on a resend, because the record is already stored
    /// locally and may have been replaced since.
    before: Option<Before>,
}

/// State of a version that is being replicated.
#[derive(Debug)]
struct Writing {
    tally: quorum::Write,
    version: NewVersion,
    /// When the record was sent.
    since: Duration,
    /// The highest newer timestamp reported by a replica or fallback. `ahead` has the replicas that
    /// reported one.
    newer: Option<Timestamp>,
    ahead: ReplicaSet,
}

impl Put {
    /// # Errors
    /// The client's error, if the write can be rejected up front.
    pub(crate) fn new(
        cx: &Context,
        origin: Origin,
        preference: Preference,
        wanted: NewValue,
        deadline: Duration,
    ) -> Result<Box<Self>, RequestError> {
        let consistency = cx.consistency_of(wanted.key.keyspace(), wanted.consistency);
        let asked = wanted.asked(cx);
        let requirement = second_copy::requirement(cx, &preference, asked, consistency)?;
        let fallbacks = second_copy::fallback_count(cx, &preference, &requirement, consistency);
        preference.enough_are_up(&requirement, fallbacks, Some(asked.min_replicas))?;
        let intent = Intent::new(cx, wanted)?;
        Ok(Box::new(Self {
            op: Op::UNNAMED,
            origin: Some(origin),
            preference,
            intent,
            asked,
            requirement,
            consistency,
            deadline,
            started_at: cx.now().elapsed,
            was_sent: false,
            above: None,
            pre_read_done: false,
            lost_to: None,
            stage: Stage::Checking,
            fallbacks: Fallbacks::default(),
            relays: Vec::new(),
            relays_until: Duration::MAX,
            wake: Duration::MAX,
        }))
    }

    /// Loads the stored record, and continues as soon as it is available.
    fn load(&mut self, env: &mut Env<'_>) {
        self.stage = Stage::Loading;
        if let Some(error) = env.store.log().failure() {
            let why = format!("cannot write: {error}");
            return self.reject(env.cx, why);
        }
        if let Err(failure) = self.refresh_quorum(env.cx) {
            return self.abort(env.cx, failure);
        }
        if !self.preference.contains_me() {
            // A non-replica has no record to merge into.
            return self.write_above(env, None);
        }
        // An `lww` write is minted above the stored version, so it always wins.
        if self.intent.mode == Mode::Lww
            && let Some(stored @ CachedVersion::Lww(..)) =
                env.store.cached_version(env.cx, &self.intent.key)
        {
            return self.write_above(env, Some(&stored.placeholder()));
        }
        env.cx.watch(Some(self.deadline), &mut self.wake, self.op);
        let waiter = || match self.intent.mode {
            Mode::Lww | Mode::Strong => Waiter::Overwrite(self.op),
            Mode::Causal => Waiter::Operation(self.op),
        };
        if let Some((stored, _)) = env.store.newest_or_wait(env.cx, &self.intent.key, waiter, false)
        {
            self.write_above(env, stored.as_ref());
        }
    }

    /// Mints a version above the stored record and sends it to all replicas concurrently.
    fn write_above(&mut self, env: &mut Env<'_>, stored: Option<&Record>) {
        let now = env.cx.now();
        env.cx.trace(self.origin, TraceEvent::Read, env.cx.me().node);
        if now.elapsed >= self.deadline {
            return self.reject(env.cx, DISK_TIMED_OUT.to_owned());
        }
        let requirement = match self.requirement_now(env.cx) {
            Ok(requirement) => requirement,
            Err(failure) => return self.abort(env.cx, failure),
        };
        let seen =
            self.intent.context.iter().flat_map(CausalContext::iter).map(|(_, time)| time).max();
        let above = stored.map(Record::time).max(self.above).max(self.lost_to).max(seen);
        let above = above.unwrap_or(Timestamp::MIN);
        if let Some(name) = self.intent.name
            && let Err(failure) = copy::check_age(env, &self.intent.key, stored, name)
        {
            return self.abort(env.cx, failure);
        }
        let partition = self.preference.partition();
        let Minted { time, is_fresh } =
            match env.store.mint(env.cx, partition, above, self.intent.mode) {
                Ok(minted) => minted,
                Err(why) => {
                    return self.reject(env.cx, format!("cannot write: this node's clock: {why}"));
                }
            };
        let attempt = self.intent.attempt;
        if let Err(failure) = env.state.started_writes.start(attempt, self.started_at, now.elapsed)
        {
            return self.abort(env.cx, failure);
        }
        let since_left = env.state.left.get(&partition).copied();
        let actor = since_left.unwrap_or(env.cx.config().actor);
        let actor = self.preference.contains_me().then_some(actor);
        let name = self.intent.name;
        let dot = name.unwrap_or_else(|| env.cx.clock().name(time, stored, actor));
        let max_bytes = env.cx.sibling_bytes(self.intent.key.keyspace());
        let record = match self.intent.record(stored, dot, max_bytes, now.unix_ms) {
            Ok((record, pruned)) => {
                env.cx.report_pruned(&self.intent.key, pruned);
                record
            }
            Err(error) => {
                env.state.started_writes.undo(self.intent.attempt);
                let failure = RequestError::new(FailureKind::Precondition, error.to_string())
                    .with_cause(Cause::NeedsContext);
                return self.abort(env.cx, failure);
            }
        };
        let minted = match name.filter(|_| env.cx.view().gc().is_some()) {
            // Replicas need an import's own time to tell whether it is closed.
            Some(name) => Some(name.time.min(time)),
            None => is_fresh.then_some(time),
        };
        let before = Some(env.store.before(env.cx, &self.intent.key, stored));
        self.send_everywhere(env, requirement, NewVersion { dot, minted, record, before });
    }

    fn fallback_count(&self, cx: &Context) -> usize {
        second_copy::fallback_count(cx, &self.preference, &self.requirement, self.consistency)
    }

    /// Adopts the current view and recomputes the write quorum.
    ///
    /// # Errors
    /// Too few replicas are up.
    fn refresh_quorum(&mut self, cx: &Context) -> Result<(), RequestError> {
        cx.admit_write(self.intent.key.keyspace())?;
        if self.preference.refresh(cx) {
            self.requirement =
                second_copy::requirement(cx, &self.preference, self.asked, self.consistency)?;
            let fallbacks = self.fallback_count(cx);
            self.preference.enough_are_up(
                &self.requirement,
                fallbacks,
                Some(self.asked.min_replicas),
            )?;
        }
        Ok(())
    }

    /// The write quorum under the current view.
    ///
    /// # Errors
    /// Too few replicas are up, or too few are readable to determine the newest version.
    fn requirement_now(&mut self, cx: &Context) -> Result<Requirement, RequestError> {
        self.refresh_quorum(cx)?;
        match self.intent.mode {
            Mode::Lww | Mode::Strong => {
                self.preference.with_readable_quorum(&self.requirement, self.consistency)
            }
            Mode::Causal => Ok(self.requirement.clone()),
        }
    }

    /// Resends the record after a replica set change, and counts acknowledgements from scratch.
    fn resend(&mut self, env: &mut Env<'_>) {
        let Stage::Resending(version) = core::mem::replace(&mut self.stage, Stage::Loading) else {
            return;
        };
        if let Some(error) = env.store.log().failure() {
            let why = error.to_string();
            return self.reject(env.cx, why);
        }
        match self.requirement_now(env.cx) {
            Ok(requirement) => self.send_everywhere(env, requirement, version),
            Err(failure) => self.abort(env.cx, failure),
        }
    }

    fn send_everywhere(
        &mut self,
        env: &mut Env<'_>,
        requirement: Requirement,
        version: NewVersion,
    ) {
        let now = env.cx.now();
        let all = self.preference.all();
        let longest = self.preference.round_trip(all);
        let round_trip =
            |members| if members == all { longest } else { self.preference.round_trip(members) };
        let counted = requirement.sets().iter().map(|set| round_trip(set.members));
        let cover_after = FALLBACK_AFTER + counted.max().unwrap_or_default();
        let config = quorum::WriteConfig {
            requirement,
            replicas: all,
            down: self.preference.down(),
            stand_ins: self.fallback_count(env.cx),
            deadline: self.deadline,
            cover_after,
            // A relay that fails costs a second round trip.
            settle_after: SETTLE_AFTER + 2 * longest,
        };
        let mut decisions = env.state.decisions();
        let tally = quorum::Write::start(now.elapsed, config, &mut decisions);
        self.fallbacks.clear();
        self.relays.clear();
        let (since, newer, ahead) = (now.elapsed, None, ReplicaSet::EMPTY);
        env.cx.trace(self.origin, TraceEvent::Sent, env.cx.me().node);
        self.stage = Stage::Writing(Writing { tally, version, since, newer, ahead });
        self.execute(env, decisions);
    }

    fn reject(&mut self, cx: &mut Context, why: String) {
        self.abort(cx, RequestError::new(FailureKind::Rejected, why));
    }

    /// Fails a write that is not being replicated. The outcome is indeterminate if the record was
    /// sent earlier; otherwise the write certainly had no effect.
    fn abort(&mut self, cx: &mut Context, failure: RequestError) {
        assert!(
            matches!(self.stage, Stage::Loading),
            "a write cannot be rejected while it is being replicated"
        );
        let failure = if !self.was_sent {
            failure
        } else {
            let why = facts(&failure.message);
            let message = format!(
                "indeterminate: the write had to be resent, which failed: {why}. {READ_FIRST}"
            );
            RequestError::new(FailureKind::Indeterminate, message)
        };
        self.respond(cx, ClientResponse::Failed(failure));
        cx.end();
    }

    /// Responds to the client, at most once.
    fn respond(&mut self, cx: &mut Context, response: ClientResponse) {
        if let Some(origin) = self.origin.take() {
            cx.time(RequestPhase::Write, self.started_at);
            cx.respond(origin, response);
        }
    }
}

impl InFlight<Coordinator> for Put {
    fn is_forwarded_write(&self) -> bool {
        matches!(self.origin, Some(Origin::Peer(_)))
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        (self.op, self.wake) = (op, Duration::MAX);
        match (&self.stage, self.intent.attempt) {
            (Stage::Resending(_), _) => self.resend(env),
            (Stage::Checking, Some(Attempt { retried_after_ms: Some(_), .. })) => {
                self.find_earlier_attempts(env);
            }
            (Stage::Checking, Some(_)) if self.intent.mode == Mode::Lww => {
                self.pre_read_timestamp(env);
            }
            _ => self.load(env),
        }
    }

    fn waits_for(&self, node: NodeId) -> bool {
        let Stage::Writing(Writing { tally, .. }) = &self.stage else { return false };
        self.fallbacks.is_open(node)
            || self
                .preference
                .position_of(node)
                .is_some_and(|replica| tally.open().contains(replica))
    }

    fn on_child_result(&mut self, env: &mut Env<'_>, result: ChildResult) {
        if let (ChildResult::Read(found), Stage::Checking) = (result, &self.stage) {
            self.on_pre_read(env, found);
        }
    }

    fn on_base_record(&mut self, env: &mut Env<'_>, stored: Result<Option<Record>, StoreError>) {
        match (&self.stage, stored) {
            (Stage::Loading, Ok(stored)) => self.write_above(env, stored.as_ref()),
            (Stage::Loading, Err(error)) => {
                // A corrupt record may hide an acknowledged version.
                self.reject(env.cx, format!("cannot write: {error}"));
            }
            _ => {}
        }
    }

    fn on_base_bound(&mut self, env: &mut Env<'_>, bound: Timestamp) {
        self.above = self.above.max(Some(bound));
        self.on_base_record(env, Ok(None));
    }

    /// Handles the result of the local write.
    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        if let Stage::Writing(Writing { since, .. }) = &self.stage {
            env.cx.time(RequestPhase::OwnWrite, *since);
            env.cx.trace(self.origin, TraceEvent::Answered, env.cx.me().node);
        }
        self.vote(
            env,
            match result {
                Ok(()) => quorum::Input::Answer { replica: 0 },
                Err(_) => quorum::Input::Error { replica: 0 },
            },
        );
    }

    /// Handles an acknowledgement: a replica or fallback durably holds the record or a newer one.
    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, answer: Body) {
        let Body::WriteReply { newest, .. } = answer else { return };
        if let Some(replica) = self.preference.position_of(from) {
            if let Stage::Writing(Writing { since, .. }) = &self.stage {
                env.cx.time(RequestPhase::PeerWrite, *since);
                env.cx.trace(self.origin, TraceEvent::Answered, from);
            }
            self.notice(replica, newest);
            self.vote(env, quorum::Input::Answer { replica });
        } else if let Some(replica) = self.fallbacks.close(from) {
            self.notice(replica, newest);
            self.vote(env, quorum::Input::StoodIn { replica });
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, _: NoResponse) {
        if let Some(replica) = self.preference.position_of(from) {
            self.relay_failed(env, replica);
            self.vote(env, quorum::Input::Error { replica });
        } else if let Some(replica) = self.fallbacks.close(from) {
            self.ask_fallback(env, replica);
        }
    }

    /// Keeps waiting until this node learns of the new replica set too. A write that has already
    /// responded stores a hint instead.
    fn on_newer_replica_set(&mut self, _: &mut Env<'_>, _: NodeId) {}

    fn on_layout_change(&mut self, env: &mut Env<'_>) {
        let row = env.cx.view().row_version(self.preference.partition());
        if self.origin.is_none() || self.preference.version() == row {
            return;
        }
        match &self.stage {
            Stage::Writing(Writing { version, .. }) => {
                let version = NewVersion { before: None, ..version.clone() };
                (self.stage, self.was_sent) = (Stage::Resending(version), true);
                env.cx.restart();
            }
            // The pre-read must be repeated on the new replica set.
            Stage::Checking => match self.refresh_quorum(env.cx) {
                Ok(()) => env.cx.restart(),
                Err(failure) => self.end(env.cx, ClientResponse::Failed(failure)),
            },
            Stage::Loading | Stage::Resending(_) => {}
        }
    }

    fn storage_id(&self) -> Option<KeyspaceId> {
        Some(self.intent.key.keyspace())
    }

    /// Starts from scratch, because a record that was already built may contain old siblings.
    fn on_retired(&mut self, env: &mut Env<'_>, successor: Result<KeyspaceId, RequestError>) {
        let stage = core::mem::replace(&mut self.stage, Stage::Checking);
        if let (None, Stage::Writing(Writing { version, .. })) = (self.origin, &stage) {
            // The write has responded, and no replica needs a hint for it any more.
            env.state.settling -= 1;
            env.state.settling_bytes -= version.record.as_bytes().len();
            return env.cx.end();
        }
        if self.was_sent || matches!(stage, Stage::Writing(_)) {
            env.state.started_writes.undo(self.intent.attempt);
        }
        (self.above, self.lost_to, self.pre_read_done, self.was_sent) = (None, None, false, false);
        let moved = successor.map(|id| self.intent.move_to(id));
        match moved.and_then(|()| self.refresh_quorum(env.cx)) {
            Ok(()) => env.cx.restart(),
            Err(failure) => self.end(env.cx, ClientResponse::Failed(failure)),
        }
    }

    /// This node has not seen the freeze, and the write may be among the copies.
    fn on_converted(&mut self, env: &mut Env<'_>, _: KeyspaceId) {
        let message = format!("indeterminate: the keyspace was converted meanwhile. {READ_FIRST}");
        let failure = RequestError::new(FailureKind::Indeterminate, message);
        if self.origin.is_none() {
            return self.on_retired(env, Err(failure));
        }
        self.end(env.cx, ClientResponse::Failed(failure));
    }

    /// A write that has responded counts towards `settling_bytes` instead.
    fn held_bytes(&self) -> usize {
        match &self.stage {
            _ if self.origin.is_none() => 0,
            Stage::Writing(Writing { version, .. }) | Stage::Resending(version) => {
                self.intent.key.as_bytes().len() + version.record.as_bytes().len()
            }
            Stage::Checking | Stage::Loading => self.intent.entry_bytes(),
        }
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        self.wake = Duration::MAX;
        let now = env.cx.now().elapsed;
        match &self.stage {
            // The pre-read has the same deadline.
            Stage::Checking | Stage::Resending(_) => {}
            Stage::Loading if now < self.deadline => {
                env.cx.watch(Some(self.deadline), &mut self.wake, self.op);
            }
            Stage::Loading => {
                env.store.overlay_mut().forget_waiter(&self.intent.key, self.op);
                self.reject(env.cx, DISK_TIMED_OUT.to_owned());
            }
            Stage::Writing(_) => self.on_writing_timeout(env),
        }
    }
}
