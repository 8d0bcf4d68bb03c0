//! On the leader: commits the commands of one key. The key has one proposal in flight, and all
//! commands that queue up meanwhile share the next one.
//!
//! ```text
//! load the own record ─┬─ not caught up: prepare the key at a quorum, and load again
//!                      └─ evaluate ─┬─ nothing changed: collect votes ─ write if they differ
//!                                   └─ propose the new record, and wait for a quorum
//! ```

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use kvorum_cluster::{Mode, StoreError, View};
use kvorum_record::{KeyspaceId, NodeId, Record, StoredKey, merge};
use kvorum_register::{Ballot, Place, Places, Term};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::batch::{Batch, Evaluated};
use super::conditions::allowance;
use super::partitions::call_register;
use super::probe::{PROBE_AFTER, probe};
use super::read::counted;
use super::{ChildResult, Env, Leader, journals, relay};
use crate::message::strong::{KeyRequest, Reply, Vote};
use crate::shard::context::{Context, NoResponse, Origin};
use crate::shard::operation::InFlight;
use crate::shard::replica::acceptor::Voter;
use crate::shard::store::log::AfterDurable;
use crate::shard::store::overlay::Waiter;
use crate::strong::StrongMutant;
use crate::strong::command::{Command, Outcome};
use crate::{Attempt, Body, FailureKind, Op, RequestError, Situation, TraceEvent};

/// The maximum number of commands that share a proposal.
const MAX_BATCH: usize = 256;
/// The first interval between repeats of an unanswered request. It doubles each time.
const RESEND_AFTER: Duration = Duration::from_millis(200);

/// The commands that wait for a key's next proposal.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) round: Op,
    jobs: VecDeque<LeaderJob>,
}

/// One attempt of a command, queued on its leader.
#[derive(Debug)]
pub(super) struct LeaderJob {
    /// The operation that receives the [`JobResult`].
    pub(super) op: Op,
    pub(super) origin: Origin,
    pub(super) command: Command,
    pub(super) attempt: Option<Attempt>,
    pub(super) deadline: Duration,
}

#[derive(Debug)]
pub(crate) enum JobResult {
    Done(Result<Outcome, RequestError>),
    /// The command had no effect, and can be routed again.
    NotRun,
    /// The command had no effect, because its key has moved to the journal of this partition.
    Moved(PartitionId),
    /// The command had no effect, and this node cannot run it. Another replica may.
    Declined(RequestError),
    /// The term ended after the update was proposed. The next leader can tell whether the proposal
    /// has taken effect.
    Unresolved(Box<Unresolved>),
    /// The term ended while a journal was committing the command. A retry finds out whether it ran.
    InDoubt,
    /// An interim report, not the result: a replica has rejected the proposal for this reason. The
    /// route quotes it if the command times out.
    Delayed(String),
}

#[derive(Debug)]
pub(crate) struct Unresolved {
    pub(super) storage_id: KeyspaceId,
    pub(super) proposal: Ballot,
    /// The outcome to return if the next leader reports that the proposal has taken effect.
    pub(super) outcome: Outcome,
}

#[derive(Debug)]
pub(crate) struct Round {
    op: Op,
    key: StoredKey,
    term: Term,
    /// The newest record that a quorum has returned, once the key has been *prepared*: read from a
    /// quorum as in phase 1 of Paxos. `Some(None)` means that no replica had a record.
    prepared: Option<Option<Record>>,
    /// Whether the next batch is written even if it changes nothing.
    must_write: bool,
    batch: Vec<(LeaderJob, Evaluated)>,
    /// The request that waits for a quorum; `None` while this replica's record is being loaded.
    poll: Option<Poll>,
}

/// A request that the leader has sent to all replicas, with the responses so far.
#[derive(Debug)]
struct Poll {
    stage: Stage,
    agreed: Places,
    /// The replicas that have voted for another record, abstained, or failed to vote.
    dissenting: Places,
    started_at: Duration,
    resend_after: Duration,
}

#[derive(Debug)]
enum Stage {
    /// Reading the key from a quorum. Holds the newest record among the responses so far.
    Preparing(Option<Record>),
    Verifying(Vote),
    Accepting(Record),
}

/// Queues a command on the leader, and starts a round if the key has none.
pub(super) fn enqueue(env: &mut Env<'_>, key: &StoredKey, term: Term, job: LeaderJob) {
    // In a keyspace with journals, every operation goes through the journal, even a read of one
    // key. The stored rows alone lack the unflushed commits, and may show half of a transaction.
    if env.cx.view().catalog.has_journals(key.keyspace()) {
        return journals::enqueue(env, key, term, job);
    }
    if let Some(queue) = queue_of(env, key) {
        // A key has at most one proposal in flight, so the command waits for the next. Each
        // proposal is computed from the record of the one before, and so keeps its value and
        // receipts.
        return queue.jobs.push_back(job);
    }
    let state = env.state.partitions.get_mut(key.partition()).expect("a leader has its marks");
    state.queues.insert(key.clone(), Queue { round: Op::UNNAMED, jobs: [job].into() });
    env.spawn(Round {
        op: Op::UNNAMED,
        key: key.clone(),
        term,
        prepared: None,
        must_write: false,
        batch: Vec::with_capacity(1),
        poll: None,
    });
}

/// Removes a command from its queue. Returns false if it has been evaluated already.
pub(super) fn withdraw(env: &mut Env<'_>, key: &StoredKey, op: Op) -> bool {
    let Some(Queue { jobs, .. }) = queue_of(env, key) else {
        return journals::withdraw(env, key, op);
    };
    jobs.iter().position(|job| job.op == op).and_then(|at| jobs.remove(at)).is_some()
}

/// Whether this leader knows the highest version from before the last truncation of the keyspace.
/// It does once a quorum has answered it, in its term, under the new storage id.
///
/// Without this check: a leader is deposed unawares, its successor issues higher versions, and the
/// keyspace is truncated. The old leader then proposes a lower version under the new storage id,
/// and the successor finds that proposal and commits it. The key's version would have gone back.
fn knows_old_versions(env: &Env<'_>, key: &StoredKey) -> bool {
    let state = env.state.partitions.get(key.partition());
    !env.cx.view().catalog.is_from_truncation(key.keyspace())
        || state.is_some_and(|state| state.confirmed.contains(&key.keyspace()))
}

/// The version that all new ones must exceed: the highest that the partition has had, or the
/// keyspace's version floor.
pub(super) fn highest_version(
    env: &Env<'_>,
    (storage_id, partition): (KeyspaceId, PartitionId),
) -> Timestamp {
    let floor = if env.cx.omits(StrongMutant::NoVersionFloor) {
        0
    } else {
        env.cx.view().catalog.version_floor(storage_id)
    };
    Timestamp::from_bits(
        env.store.register(partition).map_or(0, kvorum_register::Replica::version).max(floor),
    )
}

fn confirm_truncation(env: &mut Env<'_>, key: &StoredKey) {
    if !knows_old_versions(env, key)
        && let Some(state) = env.state.partitions.get_mut(key.partition())
    {
        state.confirmed.retain(|id| env.cx.view().catalog.by_storage_id(*id).is_some());
        state.confirmed.push(key.keyspace());
    }
}

fn queue_of<'a>(env: &'a mut Env<'_>, key: &StoredKey) -> Option<&'a mut Queue> {
    env.state.partitions.get_mut(key.partition())?.queues.get_mut(key)
}

fn notify_job(env: &mut Env<'_>, job: &LeaderJob, result: JobResult) {
    env.notify(job.op, ChildResult::Job(result));
}

impl Round {
    fn is_leading(&self, env: &Env<'_>) -> bool {
        let register = env.store.register(self.key.partition());
        register.is_some_and(|register| register.term() == Some(self.term))
            && env.cx.view().catalog.by_storage_id(self.key.keyspace()).is_some()
    }

    /// Stops waiting for the poll in progress. If that was a proposal, notes that it may be
    /// uncommitted, and returns its ballot.
    fn abandon_poll(&mut self, env: &mut Env<'_>) -> Option<Ballot> {
        let Stage::Accepting(record) = self.poll.take()?.stage else { return None };
        let proposal = record.ballot()?;
        if let Some(state) = env.state.partitions.get_mut(self.key.partition()) {
            state.abandoned = state.abandoned.max(proposal);
        }
        Some(proposal)
    }

    /// Ends the round, and returns each command to its route. With a `failure`, commands that have
    /// not run are declined with that error, so that another replica is tried.
    fn end(&mut self, env: &mut Env<'_>, failure: Option<&RequestError>) {
        let not_run = || failure.cloned().map_or(JobResult::NotRun, JobResult::Declined);
        let proposal = self.abandon_poll(env);
        for (job, Evaluated { result, is_change }) in self.batch.drain(..) {
            let result = match (proposal, result) {
                // The next leader may still commit this proposal, so running the update again could
                // apply it twice. The command's route asks that leader what became of it.
                (Some(proposal), Ok(outcome)) if is_change => {
                    let storage_id = self.key.keyspace();
                    JobResult::Unresolved(Box::new(Unresolved { storage_id, proposal, outcome }))
                }
                _ => not_run(),
            };
            notify_job(env, &job, result);
        }
        let state = env.state.partitions.get_mut(self.key.partition());
        let queue = state.and_then(|state| state.queues.remove(&self.key));
        for job in queue.into_iter().flat_map(|queue| queue.jobs) {
            notify_job(env, &job, not_run());
        }
        env.cx.end();
    }

    fn decline(&mut self, env: &mut Env<'_>, why: &str) {
        let why = format!("{}: {why}", env.cx.my_name());
        self.end(env, Some(&RequestError::new(FailureKind::Rejected, why)));
    }

    /// Evaluates the queued commands, and proposes or verifies the result.
    fn evaluate(&mut self, env: &mut Env<'_>, stored: Option<Record>) {
        assert!(self.batch.is_empty(), "a key has one batch in progress");
        let partition = self.key.partition();
        let rules = env.store.rules(env.cx, partition);
        // Ignore another replica's record at or below the floor. This replica has it too, unless
        // the key was deleted and its tombstone purged while the response was delayed.
        let is_unsettled = |record: &Record| !rules.is_settled_record(record);
        let prepared = self.prepared.clone().map(|newest| newest.filter(is_unsettled));
        let base = merge(stored.clone(), prepared.clone().flatten());
        if let Some(later) =
            base.as_ref().and_then(Record::ballot).filter(|ballot| ballot.term > self.term)
        {
            call_register(env, partition, |register, out| register.promise(later.term, out));
        }
        let Some(register) = env.store.register(partition).filter(|_| self.is_leading(env)) else {
            return self.end(env, None);
        };
        let is_up_to_date = register.is_up_to_date(stored.as_ref().and_then(Record::ballot));
        // Until this leader has caught up, its replica may lack a committed record, so it reads the
        // key from a quorum first. It also does so for the first key after a truncation, to prove
        // that it is not deposed.
        if prepared.is_none() && !(is_up_to_date && knows_old_versions(env, &self.key)) {
            if is_up_to_date {
                env.cx.situations.insert(Situation::LeaderLacksOldVersions);
            }
            let me = Places::EMPTY.with(self.term.place);
            return self.start_poll(env, Stage::Preparing(None), me);
        }
        // Clients use versions as fencing tokens, so a new one must exceed the partition's highest
        // version and the keyspace's version floor, whatever this node's clock says.
        let above = highest_version(env, (self.key.keyspace(), partition));
        let version = match env.store.mint(env.cx, partition, Timestamp::MIN, Mode::Strong) {
            Ok(minted) => minted.time.max(above.next()),
            Err(why) => return self.decline(env, &format!("cannot use its clock: {why}")),
        };
        let mut batch = Batch::new(env, &self.key, self.term, base.as_ref(), version);
        while self.batch.len() < MAX_BATCH
            && !batch.is_full()
            && let Some(job) = queue_of(env, &self.key).and_then(|queue| queue.jobs.pop_front())
        {
            env.cx.trace(Some(job.origin), TraceEvent::Read, env.cx.me().node);
            if job.deadline <= env.cx.now().elapsed {
                notify_job(env, &job, JobResult::NotRun);
                continue;
            }
            match batch.run(env, &job) {
                Evaluated { result: Err(why), .. } if why.kind == FailureKind::Rejected => {
                    notify_job(env, &job, JobResult::Declined(why));
                }
                evaluated => self.batch.push((job, evaluated)),
            }
        }
        if self.batch.is_empty() {
            return env.cx.restart();
        }
        let voter = Voter::new(env.cx, env.store, (self.key.keyspace(), partition));
        let vote = voter.vote(env.cx, env.store, base.as_ref());
        let is_verifiable = vote != Vote::Abstain && base == stored;
        // A batch that changes nothing is answered like a read: a quorum must vote for the record
        // that it has seen. If this replica cannot vote for that record itself, as for one from an
        // earlier term, the record is committed again under a new ballot.
        if is_verifiable && !batch.must_write() && !core::mem::take(&mut self.must_write) {
            self.verify(env, vote);
        } else {
            self.propose(env, batch, stored.as_ref());
        }
    }

    /// Asks the replicas to vote for the unchanged record. The leader cannot answer alone: its
    /// record may be uncommitted, or another leader may have deposed it.
    fn verify(&mut self, env: &mut Env<'_>, vote: Vote) {
        assert!(
            self.batch.iter().all(|(_, evaluated)| !evaluated.is_change),
            "votes never acknowledge a change"
        );
        let mut agreed = Places::EMPTY;
        match env.store.overlay().newest(&self.key) {
            Some((_, seq)) => env.store.log_mut().wait(seq, AfterDurable::Stored(self.op)),
            None => agreed = agreed.with(self.term.place),
        }
        self.start_poll(env, Stage::Verifying(vote), agreed);
    }

    fn propose(&mut self, env: &mut Env<'_>, batch: Batch, stored: Option<&Record>) {
        let ballot = call_register(env, self.key.partition(), |register, _| register.propose());
        let ballot = ballot.flatten().expect("this node leads");
        assert!(ballot.term == self.term, "a batch is proposed in the term that evaluated it");
        let record = batch.into_record(env, ballot);
        let before = env.store.before(env.cx, &self.key, stored);
        env.store.append(env.cx, &self.key, before, &record, AfterDurable::Stored(self.op));
        self.prepared = None;
        self.must_write = false;
        self.start_poll(env, Stage::Accepting(record), Places::EMPTY);
    }

    fn start_poll(&mut self, env: &mut Env<'_>, stage: Stage, agreed: Places) {
        let now = env.cx.now().elapsed;
        assert!(self.poll.is_none(), "a key has one poll in flight");
        let dissenting = Places::EMPTY;
        let resend_after = RESEND_AFTER;
        self.poll = Some(Poll { stage, agreed, dissenting, started_at: now, resend_after });
        self.send(env);
        self.trace(env.cx, TraceEvent::Sent, env.cx.me().node);
        env.cx.wake_at(now.saturating_add(PROBE_AFTER), self.op);
        self.decide(env);
    }

    /// The other replicas that are up, and have not responded.
    fn awaited<'a>(&'a self, view: &'a View) -> impl Iterator<Item = (Place, NodeId)> + 'a {
        let answered = self.poll.as_ref().map(|poll| poll.agreed | poll.dissenting);
        let replicas = (0..).zip(view.replicas(self.key.partition()));
        let is_awaited =
            move |at| at != self.term.place && answered.is_some_and(|places| !places.contains(at));
        replicas
            .filter(move |(at, peer)| peer.up && is_awaited(*at))
            .map(|(at, peer)| (at, peer.id))
    }

    fn send(&self, env: &mut Env<'_>) {
        let Some(poll) = &self.poll else { return };
        let request = match &poll.stage {
            Stage::Preparing(_) => KeyRequest::Prepare(self.term),
            Stage::Verifying(_) => KeyRequest::Vote,
            Stage::Accepting(record) => KeyRequest::Accept(record.clone()),
        };
        let message = Body::StrongKey { op: self.op, key: self.key.clone(), request };
        let partition = self.key.partition();
        let mut relayed = Places::EMPTY;
        if poll.resend_after == RESEND_AFTER {
            relayed = relay::send(env, partition, &message);
        }
        let view = Arc::clone(env.cx.view());
        let row = view.row_version(partition);
        for (_, node) in self.awaited(&view).filter(|(place, _)| !relayed.contains(*place)) {
            env.cx.ask_batched((node, row), partition, Duration::MAX, message.clone());
        }
    }

    fn count(&mut self, env: &mut Env<'_>, place: Place, agrees: bool) {
        let Some(poll) = &mut self.poll else { return };
        let side = if agrees { &mut poll.agreed } else { &mut poll.dissenting };
        *side = side.with(place);
        self.decide(env);
    }

    /// Finishes the poll, if its result is certain.
    fn decide(&mut self, env: &mut Env<'_>) {
        let Some(poll) = &mut self.poll else { return };
        let Some(register) = env.store.register(self.key.partition()) else { return };
        let mut group = *register.group();
        match (&poll.stage, env.cx.mutants().strong) {
            (Stage::Accepting(_), Some(StrongMutant::OldSetOnly)) => group.new = group.old,
            (Stage::Verifying(_), Some(StrongMutant::LocalNoOp)) => poll.agreed = group.all(),
            _ => {}
        }
        // During a move, a quorum is a majority of both the old and the new replica set, so that it
        // intersects the quorums from before and after the move.
        if !group.is_quorum(poll.agreed) {
            if !group.is_quorum(group.all() - poll.dissenting) {
                self.write_instead(env);
            }
            return;
        }
        if let Stage::Preparing(newest) = &mut poll.stage {
            assert!(self.batch.is_empty(), "no command runs before its key is prepared");
            self.prepared = Some(newest.take());
            confirm_truncation(env, &self.key);
        }
        let replicas = counted(&group, poll.agreed);
        self.poll = None;
        for (job, Evaluated { result, .. }) in self.batch.drain(..) {
            let result = result.map(|outcome| Outcome { replicas, ..outcome });
            notify_job(env, &job, JobResult::Done(result));
        }
        env.cx.restart();
    }

    /// Handles a batch without changes whose record a quorum has not voted for: queues its commands
    /// again, and has the next batch commit the record under a new ballot.
    fn write_instead(&mut self, env: &mut Env<'_>) {
        if let Some(queue) = queue_of(env, &self.key) {
            self.batch.drain(..).rev().for_each(|(job, _)| queue.jobs.push_front(job));
        }
        self.must_write = true;
        env.cx.restart();
    }

    fn trace(&self, cx: &mut Context, event: TraceEvent, node: NodeId) {
        for (job, _) in &self.batch {
            cx.trace(Some(job.origin), event, node);
        }
    }
}

impl InFlight<Leader> for Round {
    /// Exempt from the limit on operations: the commands that wait for this round are counted.
    fn is_background(&self) -> bool {
        true
    }

    /// Starts the next batch. Each start gives the round a new operation id, so that late responses
    /// to an earlier poll are ignored.
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.abandon_poll(env);
        let is_leading = self.is_leading(env);
        match queue_of(env, &self.key) {
            Some(queue) if is_leading && !queue.jobs.is_empty() => queue.round = op,
            _ => return self.end(env, None),
        }
        if let Some(error) = env.store.log().failure().cloned() {
            return self.decline(env, &error.to_string());
        }
        if let Some((stored, _)) =
            env.store.newest_or_wait(env.cx, &self.key, || Waiter::Operation(op), true)
        {
            self.evaluate(env, stored);
        }
    }

    fn on_base_record(&mut self, env: &mut Env<'_>, stored: Result<Option<Record>, StoreError>) {
        match stored {
            Ok(stored) => self.evaluate(env, stored),
            Err(error) => self.decline(env, &error.to_string()),
        }
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        match result {
            Ok(()) => {
                self.trace(env.cx, TraceEvent::Answered, env.cx.me().node);
                self.count(env, self.term.place, true);
            }
            Err(error) => self.decline(env, &error.to_string()),
        }
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, response: Body) {
        let partition = self.key.partition();
        let Some(place) = env.cx.place_of(partition, from) else { return };
        let Some(poll) = &mut self.poll else { return };
        let is_accepted = matches!(response, Body::WriteReply { .. });
        let agrees = match (response.into_strong_reply(), &mut poll.stage) {
            (Some(Reply::Refused(term)), _) => {
                call_register(env, partition, |register, out| register.promise(term, out));
                return;
            }
            (Some(Reply::Record(record)), Stage::Preparing(newest)) => {
                // Ignore the record of a replica that is still joining. It may be left over from an
                // earlier time in the replica set, and hold a value whose tombstone is purged.
                let is_complete = env.cx.node_at(partition, place).is_some_and(|peer| !peer.joins)
                    || env.cx.omits(StrongMutant::NewcomerAsBase);
                *newest = merge(newest.take(), record.filter(|_| is_complete));
                true
            }
            (Some(Reply::Vote(vote)), Stage::Verifying(own)) => vote == *own,
            (_, Stage::Accepting(_)) if is_accepted => true,
            _ => return,
        };
        self.trace(env.cx, TraceEvent::Answered, from);
        self.count(env, place, agrees);
    }

    /// A failed request for a vote counts as dissent. Any other request is repeated by the timer.
    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, why: NoResponse) {
        if let Some(Poll { stage: Stage::Verifying(_), .. }) = self.poll
            && let Some(place) = env.cx.place_of(self.key.partition(), from)
        {
            self.count(env, place, false);
        } else if let NoResponse::Rejected(failure) = why {
            for (job, _) in &self.batch {
                notify_job(env, job, JobResult::Delayed(failure.message.clone()));
            }
        }
    }

    /// A replica has a newer replica set than this node. There is nothing to do yet: the term, and
    /// with it this round, ends as soon as this node learns of that set too.
    fn on_newer_replica_set(&mut self, _: &mut Env<'_>, _: NodeId) {}

    fn on_child_result(&mut self, env: &mut Env<'_>, _: ChildResult) {
        if !self.is_leading(env) {
            self.end(env, None);
        }
    }

    fn on_layout_change(&mut self, env: &mut Env<'_>) {
        self.on_child_result(env, ChildResult::LeaderChanged);
    }

    fn storage_id(&self) -> Option<KeyspaceId> {
        Some(self.key.keyspace())
    }

    fn on_retired(&mut self, env: &mut Env<'_>, _: Result<KeyspaceId, RequestError>) {
        self.end(env, None);
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        let now = env.cx.now().elapsed;
        if !self.is_leading(env) {
            return self.end(env, None);
        }
        for (_, node) in self.awaited(env.cx.view()).collect::<Vec<_>>() {
            probe(env, node, self.key.partition());
        }
        let is_queue_empty = queue_of(env, &self.key).is_none_or(|queue| queue.jobs.is_empty());
        let is_awaited = self.batch.iter().any(|(job, _)| now < job.deadline);
        let Some(poll) = &mut self.poll else { return };
        let due = poll.started_at.saturating_add(allowance(env.cx, self.key.partition()));
        match poll.stage {
            Stage::Verifying(_) if now >= due => return self.write_instead(env),
            Stage::Preparing(_) if is_queue_empty => return self.end(env, None),
            // All commands of this proposal have timed out, so stop waiting for its quorum. The
            // leader has stored the record, and the next proposal builds on it.
            Stage::Accepting(_) if !is_awaited => {
                self.batch.clear();
                return env.cx.restart();
            }
            _ => {}
        }
        if now >= due.saturating_add(poll.resend_after) {
            poll.resend_after *= 2;
            self.send(env);
        }
        env.cx.wake_at(now.saturating_add(PROBE_AFTER), self.op);
    }
}
