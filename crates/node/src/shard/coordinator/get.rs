//! Coordinates a read. Queries just enough replicas (this node first, late ones last) and one
//! more whenever one fails or is slow. Merges their durable records, and only then applies expiry.
//!
//! If the local record is available immediately, requests carry its digest, so that a replica with
//! the same record need not send it. Stale replicas get read repair (`repair.rs`). A read of a
//! majority, or a `strict` one, completes that before it responds, so that no later read returns
//! older data (the write-back phase of Attiya, Bar-Noy and Dolev). If too few replicas are
//! reachable, a `sloppy` read queries fallback nodes for their hints.

mod repair;

use core::mem::take;
use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::{Consistency, StoreError};
use kvorum_quorum::{self as quorum, Level, Outcome, ReplicaSet, Requirement};
use kvorum_record::{KeyspaceId, NodeId, Pruned, Record, StoredKey, context};

use self::repair::WriteBack;
use super::fallbacks::Fallbacks;
use super::preference::{Preference, RequestedLevel};
use super::reading::{Need, Reading};
use super::{ChildResult, Coordinator, Env, reroute};
use crate::shard::context::{Context, NoResponse, Origin};
use crate::shard::operation::InFlight;
use crate::{
    Body, ClientOperation, ClientResponse, FailureKind, Op, Replicas, RequestError, RequestPhase,
    TraceEvent,
};

/// Records up to this size are transferred instead of compared by digest. In a batch, `lww`
/// records are always compared: their digests need no hash, and their values need not be loaded.
const SMALL: usize = 64;

#[derive(Debug)]
pub(crate) struct Get {
    op: Op,
    origin: Origin,
    key: StoredKey,
    reading: Reading,
    /// Quorum decisions to execute when the operation starts.
    decided: Vec<quorum::Effect>,
    newest: Option<Record>,
    /// The replicas that hold exactly `newest`; `behind` has the stale ones.
    holders: ReplicaSet,
    behind: ReplicaSet,
    /// Causal context entries pruned while merging.
    pruned: Pruned,
    own: Own,
    /// Replicas to query once it is clear whether the local record is available for a digest.
    deferred: ReplicaSet,
    fallbacks: Fallbacks,
    /// The number of fallbacks that have responded without a hint, and stand in for no replica.
    empty_fallbacks: usize,
    /// The replicas for which such a fallback stands in, and has not been counted yet.
    without_hint: ReplicaSet,
    write_back: WriteBack,
    repair: Option<Box<quorum::Repair>>,
    /// When the write-back goes to all replicas, because a stale one may be sick.
    widens_at: Option<Duration>,
    /// Whether the read is being repeated because of `Store::has_old_value`.
    is_repeated: bool,
}

/// The state of the local replica's record.
#[derive(Debug)]
enum Own {
    /// Not available, or not yet.
    Unknown,
    /// Being looked up right now.
    Reading,
    /// The local record, which is durable or about to be.
    Known(Option<Record>),
}

impl Get {
    /// # Errors
    /// The client's error, if the read can be rejected up front.
    pub(crate) fn new(
        env: &mut Env<'_>,
        origin: Origin,
        preference: Preference,
        key: StoredKey,
        (level, consistency): (Option<Level>, Option<Consistency>),
        deadline: Duration,
    ) -> Result<Self, RequestError> {
        let consistency = env.cx.consistency_of(key.keyspace(), consistency);
        let settings = env.cx.settings(key.keyspace());
        let fallbacks = preference.fallback_count(consistency);
        // A strict read needs a write quorum to hold its result, so the error must not suggest a
        // lower level.
        let (write_back, min_replicas) = match consistency {
            None => (WriteBack::Majority, Some(settings.min_read)),
            Some(Consistency::Sloppy) => (WriteBack::Background, Some(settings.min_read)),
            Some(Consistency::Strict) => {
                let write_level = RequestedLevel {
                    level: None,
                    keyspace_level: settings.write,
                    min_replicas: settings.min_write,
                };
                (WriteBack::WriteQuorum(write_level), None)
            }
        };
        let need = Need::RequestedLevel(RequestedLevel {
            level,
            keyspace_level: settings.read,
            min_replicas: settings.min_read,
        });
        let reading = Reading::new(env, preference, (need, min_replicas), fallbacks, deadline)?;
        Ok(Self::start(origin, key, reading, write_back))
    }

    /// Creates the pre-read of an idempotent write. `read` is the read quorum, and `hold` the
    /// write-back quorum, if any.
    ///
    /// # Errors
    /// Too few replicas are up.
    pub(crate) fn for_write(
        env: &mut Env<'_>,
        write: Op,
        preference: Preference,
        key: StoredKey,
        (read, hold): (Requirement, Option<Requirement>),
        deadline: Duration,
    ) -> Result<Self, RequestError> {
        let need = Need::Exactly(Box::new(read));
        let reading = Reading::new(env, preference, (need, None), 0, deadline)?;
        let write_back = match hold {
            Some(requirement) => WriteBack::Exactly(Box::new(requirement)),
            None => WriteBack::Background,
        };
        Ok(Self::start(Origin::Parent(write), key, reading, write_back))
    }

    fn start(
        origin: Origin,
        key: StoredKey,
        (reading, decided): (Reading, Vec<quorum::Effect>),
        write_back: WriteBack,
    ) -> Self {
        Self {
            op: Op::UNNAMED,
            origin,
            key,
            reading,
            decided,
            newest: None,
            holders: ReplicaSet::EMPTY,
            behind: ReplicaSet::EMPTY,
            pruned: Pruned::new(),
            own: Own::Unknown,
            deferred: ReplicaSet::EMPTY,
            fallbacks: Fallbacks::default(),
            empty_fallbacks: 0,
            without_hint: ReplicaSet::EMPTY,
            write_back,
            repair: None,
            widens_at: None,
            is_repeated: false,
        }
    }

    /// Discards all responses and reads `key` under the current view.
    fn start_again(&mut self, env: &mut Env<'_>, key: Result<StoredKey, RequestError>) {
        if let Origin::Parent(_) = self.origin {
            return env.cx.end(); // The write restarts with a new pre-read.
        }
        match key.and_then(|key| Ok((key, self.reading.again(env)?))) {
            Ok((key, reading)) => {
                *self = Self::start(self.origin, key, reading, self.write_back.clone());
                env.cx.restart();
            }
            Err(failure) => {
                fail(env, self.origin, failure);
                env.cx.end();
            }
        }
    }

    fn execute(&mut self, env: &mut Env<'_>, mut decisions: Vec<quorum::Effect>) {
        // Send repairs before finishing, even those that the read need not wait for.
        decisions.sort_by_key(|decision| matches!(decision, quorum::Effect::Done(_)));
        for decision in decisions.drain(..) {
            match decision {
                quorum::Effect::Send { replica } => self.send(env, replica),
                quorum::Effect::StandIn { replica } => self.ask_fallback(env, replica),
                quorum::Effect::Repair { replica } => self.send_repair(env, replica),
                quorum::Effect::Done(outcome) => self.finish(env, outcome),
                quorum::Effect::Hint { .. } => unreachable!("a read leaves no hints"),
            }
        }
        env.state.keep_decisions(decisions);
        if env.cx.continues() {
            let next = match &self.repair {
                Some(repair) => repair.next_timeout().into_iter().chain(self.widens_at).min(),
                None => self.reading.next_timeout(),
            };
            self.reading.watch(env.cx, self.op, next);
        }
    }

    fn send(&mut self, env: &mut Env<'_>, replica: usize) {
        if !self.reading.preference.is_me(replica) {
            if matches!(self.own, Own::Reading) {
                self.deferred.insert(replica);
            } else {
                self.ask(env.cx, replica);
            }
        } else if env.cx.view().is_silent(self.key.partition()) {
            self.vote(env, quorum::Input::Error { replica });
        } else {
            self.own = match env.store.overlay().newest(&self.key) {
                Some((record, _)) => Own::Known(record.cloned()),
                None => Own::Reading,
            };
            let loading = env.store.load(env.cx, self.op, self.key.clone(), self.reading.deadline);
            if let Err(error) = loading {
                self.on_loaded(env, Err(error));
            }
        }
    }

    fn ask(&mut self, cx: &mut Context, replica: usize) {
        let known = match &self.own {
            Own::Known(Some(record))
                if record.as_bytes().len() > SMALL || cx.is_batching() && !record.is_causal() =>
            {
                Some(record.digest())
            }
            _ => None,
        };
        let to = self.reading.preference.address(replica);
        let (op, key) = (self.op, self.key.clone());
        let message = Body::Read { op, key, known, fallback_for: None };
        cx.ask_batched(to, self.key.partition(), self.reading.deadline, message);
    }

    /// Queries the replicas whose requests were waiting for the local digest, with or without it.
    fn ask_deferred(&mut self, cx: &mut Context) {
        for replica in core::mem::replace(&mut self.deferred, ReplicaSet::EMPTY).iter() {
            self.ask(cx, replica);
        }
    }

    /// Queries the next fallback, which may be this node, for its hint for `replica`.
    fn ask_fallback(&mut self, env: &mut Env<'_>, replica: usize) {
        let preference = &self.reading.preference;
        let next = preference.fallbacks(replica).find(|node| !self.fallbacks.was_asked(*node));
        let Some(node) = next else {
            if self.empty_fallbacks == 0 || self.reading.needs_copies() {
                return self.vote(env, quorum::Input::NoStandIn { replica });
            }
            self.empty_fallbacks -= 1;
            self.without_hint.insert(replica);
            return;
        };
        let (target, row) = preference.address(replica);
        self.fallbacks.ask(node, replica);
        let op = self.op;
        let key = self.key.clone();
        let fallback_for = Some(target);
        let message = Body::Read { op, key, known: None, fallback_for };
        env.cx.ask(node, row, self.reading.deadline, message);
    }

    /// Handles a fallback's response. `None` means that it has no hint or has failed.
    fn on_fallback_response(&mut self, env: &mut Env<'_>, node: NodeId, record: Option<Record>) {
        let Some(replica) = self.fallbacks.close(node) else { return };
        if record.is_some() {
            self.merge(None, record);
            self.vote(env, quorum::Input::StoodIn { replica });
        } else {
            self.ask_fallback(env, replica);
            self.count_empty_fallback(env);
        }
    }

    /// A fallback without a hint adds nothing to the result. So it counts only beside a complete
    /// replica, and only once no other node can still respond.
    fn count_empty_fallback(&mut self, env: &mut Env<'_>) {
        let Some(replica) = self.without_hint.iter().next() else { return };
        let Reading { tally, preference, .. } = &self.reading;
        if tally.outcome().is_some() || !tally.open().is_empty() || self.fallbacks.any_is_open() {
            return;
        }
        self.without_hint.remove(replica);
        if tally.answered().iter().any(|position| preference.replica(position).is_complete()) {
            self.vote(env, quorum::Input::StoodIn { replica });
        } else {
            self.vote(env, quorum::Input::NoStandIn { replica });
        }
    }

    /// Handles a replica's response.
    fn replica_answered(&mut self, env: &mut Env<'_>, replica: usize, record: Option<Record>) {
        if !self.reading.tally.answered().contains(replica) && self.repair.is_none() {
            self.merge(Some(replica), record);
            self.vote(env, quorum::Input::Answer { replica });
        }
    }

    /// Merges a response into `newest`. `replica` is `None` for a fallback.
    fn merge(&mut self, replica: Option<usize>, record: Option<Record>) {
        let (merged, pruned) = kvorum_record::merge_telling(self.newest.clone(), record.clone());
        self.pruned.extend(pruned);
        if merged != self.newest {
            // All replicas that responded earlier are stale.
            self.behind = self.behind.union(self.holders);
            self.holders = ReplicaSet::EMPTY;
        }
        if let Some(replica) = replica {
            let side = if merged == record { &mut self.holders } else { &mut self.behind };
            side.insert(replica);
        }
        self.newest = merged;
    }

    fn vote(&mut self, env: &mut Env<'_>, vote: quorum::Input) {
        if self.repair.is_none() {
            let decisions = self.reading.vote(env, vote);
            self.execute(env, decisions);
            self.count_empty_fallback(env);
        }
    }

    /// Whether a replica may be missing the result because it has purged a newer tombstone.
    fn may_be_purged(&self, env: &Env<'_>) -> bool {
        let is_complete = |replica| self.reading.preference.replica(replica).is_complete();
        self.behind.iter().any(is_complete)
            && !(self.is_repeated
                || self.repair.is_some()
                || matches!(self.origin, Origin::Parent(_)))
            && self.newest.as_ref().is_some_and(|record| env.store.has_old_value(env.cx, record))
    }

    /// Handles the outcome of the read quorum, or of the write-back that follows it.
    fn finish(&mut self, env: &mut Env<'_>, outcome: Outcome) {
        if outcome == Outcome::Reached && self.may_be_purged(env) {
            self.repair_behind(env);
            self.start_again(env, Ok(self.key.clone()));
            self.is_repeated = true;
            return;
        }
        if outcome == Outcome::Reached && self.repair.is_none() && self.newest.is_some() {
            match self.write_back_requirement() {
                Ok(None) => {}
                Ok(Some(requirement)) => return self.start_write_back(env.cx, requirement),
                Err(failure) => {
                    fail(env, self.origin, failure);
                    return env.cx.end();
                }
            }
        }
        env.cx.end();
        let found = match outcome {
            Outcome::Reached => Ok(self.merge_and_repair(env)),
            Outcome::Impossible | Outcome::TimedOut => Err(match &self.repair {
                Some(repair) => self.repair_failure(repair, outcome),
                None => self.reading.failure(env.cx, outcome),
            }),
        };
        match (self.origin, found) {
            (origin, Err(failure)) => fail(env, origin, failure),
            (Origin::Parent(write), found) => {
                env.notify(write, ChildResult::Read(found));
            }
            (origin, Ok((newest, replicas))) => {
                let response = self.response(env.cx, newest, replicas);
                env.cx.time(RequestPhase::Read, self.reading.asked_at);
                env.cx.respond(origin, response);
            }
        }
    }

    /// Returns the merged record and the replica counts, and starts read repair for stale replicas.
    fn merge_and_repair(&mut self, env: &mut Env<'_>) -> (Option<Record>, Replicas) {
        env.cx.report_pruned(&self.key, take(&mut self.pruned));
        self.repair_behind(env);
        let agreed = self.repair.as_ref().map_or(self.holders, |repair| repair.answered());
        (self.newest.take(), self.reading.replicas(agreed.len()))
    }

    fn response(&self, cx: &Context, newest: Option<Record>, replicas: Replicas) -> ClientResponse {
        let as_of_ms = cx.unix_ms();
        let context = self.seal_context(cx, newest.as_ref());
        let record = newest.filter(|record| record.is_live(as_of_ms));
        if record.is_none() && self.reading.tally.answered().is_empty() {
            let message = "only fallback nodes were reachable, and only a replica can confirm \
                           that a key is absent. Try again";
            return ClientResponse::Failed(RequestError::new(FailureKind::Rejected, message));
        }
        ClientResponse::Value { record, context, as_of_ms, replicas }
    }

    /// Encodes the authenticated causal context for the client. An absent key has a context too.
    /// Empty until this node knows the cluster secret.
    fn seal_context(&self, cx: &Context, record: Option<&Record>) -> Bytes {
        let Some(secret) = cx.view().catalog.secret() else { return Bytes::new() };
        let seen = record.map_or_default(Record::context);
        context::seal(secret, &cx.context_key(&self.key), &seen)
    }
}

/// Reports a failed read to its origin.
fn fail(env: &mut Env<'_>, origin: Origin, failure: RequestError) {
    match origin {
        Origin::Parent(write) => env.notify(write, ChildResult::Read(Err(failure))),
        origin => env.cx.respond(origin, ClientResponse::Failed(failure)),
    }
}

impl InFlight<Coordinator> for Get {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        (self.op, self.reading.wake) = (op, Duration::MAX);
        if self.reading.awaits_fresh() {
            env.cx.stop_timing(self.origin);
        }
        let decided = core::mem::take(&mut self.decided);
        self.execute(env, decided);
    }

    fn waits_for(&self, node: NodeId) -> bool {
        match &self.repair {
            Some(repair) => {
                let replica = self.reading.preference.position_of(node);
                replica.is_some_and(|replica| repair.open().contains(replica))
            }
            None => self.fallbacks.is_open(node) || self.reading.waits_for(node),
        }
    }

    /// Keeps waiting until this node learns of the new replica set too.
    fn on_newer_replica_set(&mut self, _: &mut Env<'_>, _: NodeId) {}

    fn on_layout_change(&mut self, env: &mut Env<'_>) {
        if self.reading.is_outdated(env.cx) {
            self.start_again(env, Ok(self.key.clone()));
        }
    }

    fn storage_id(&self) -> Option<KeyspaceId> {
        Some(self.key.keyspace())
    }

    fn on_retired(&mut self, env: &mut Env<'_>, successor: Result<KeyspaceId, RequestError>) {
        self.start_again(env, successor.map(|id| self.key.under(id)));
    }

    fn on_converted(&mut self, env: &mut Env<'_>, keyspace: KeyspaceId) {
        let consistency = self.write_back.consistency();
        let get =
            ClientOperation::Get { key: self.key.key(), level: self.reading.level(), consistency };
        reroute(env, self.origin, keyspace, get, self.reading.deadline);
    }

    fn held_bytes(&self) -> usize {
        let own = if let Own::Known(own) = &self.own { own.as_ref() } else { None };
        let size = |record: Option<&Record>| record.map_or(0, |record| record.as_bytes().len());
        // The two are usually the same record, and share their memory.
        self.key.as_bytes().len() + size(own).max(size(self.newest.as_ref()))
    }

    fn on_over_budget(&mut self, env: &mut Env<'_>, failure: RequestError) {
        fail(env, self.origin, failure);
        env.cx.end();
    }

    /// The local read is slow, so query the other replicas without a digest.
    fn on_slow_read(&mut self, env: &mut Env<'_>) {
        if matches!(self.own, Own::Reading) {
            self.own = Own::Unknown;
        }
        self.ask_deferred(env.cx);
    }

    /// Handles the result of the local read.
    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        env.cx.trace(Some(self.origin), TraceEvent::Read, env.cx.me().node);
        env.cx.note_answer(env.cx.me().node);
        if matches!(self.own, Own::Reading) {
            self.own = found.as_ref().map_or(Own::Unknown, |record| Own::Known(record.clone()));
        }
        self.ask_deferred(env.cx);
        match found {
            Ok(record) => self.replica_answered(env, 0, record),
            Err(_) => self.vote(env, quorum::Input::Error { replica: 0 }),
        }
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, answer: Body) {
        let replica = self.reading.preference.position_of(from);
        let record = match (answer, &self.own) {
            (Body::ReadReply { record, .. }, _) => record,
            (Body::ReadSame { .. }, Own::Known(record)) => record.clone(),
            (Body::WriteReply { .. }, _) => {
                if let Some(replica) = replica {
                    self.repair_voted(env, quorum::Input::Answer { replica });
                }
                return;
            }
            _ => return,
        };
        match replica {
            Some(replica) => {
                self.reading.time(env.cx, replica);
                env.cx.trace(Some(self.origin), TraceEvent::Answered, from);
                self.replica_answered(env, replica, record);
            }
            None => {
                self.empty_fallbacks +=
                    usize::from(record.is_none() && self.fallbacks.is_open(from));
                self.on_fallback_response(env, from, record);
            }
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, _: NoResponse) {
        match self.reading.preference.position_of(from) {
            Some(replica) if self.repair.is_some() => {
                self.repair_voted(env, quorum::Input::Error { replica });
            }
            Some(replica) => self.vote(env, quorum::Input::Error { replica }),
            None => self.on_fallback_response(env, from, None),
        }
    }

    /// Handles the result of repairing the local replica.
    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        self.repair_voted(
            env,
            match result {
                Ok(()) => quorum::Input::Answer { replica: 0 },
                Err(_) => quorum::Input::Error { replica: 0 },
            },
        );
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        self.on_slow_read(env);
        let decisions = match &mut self.repair {
            Some(repair) => {
                self.reading.wake = Duration::MAX;
                let mut decisions = env.state.decisions();
                let now = env.cx.now().elapsed;
                repair.handle_timeout(now, &mut decisions);
                if self.widens_at.take_if(|at| *at <= now).is_some() {
                    repair.hedge(&mut decisions);
                }
                decisions
            }
            None => self.reading.on_timeout_of_get(env),
        };
        self.execute(env, decisions);
    }
}
