//! On the leader: commits the commands of one key. The key has one proposal in flight, and all
//! commands that queue up meanwhile share the next one.
//!
//! ```text
//! load the own record ─┬─ not caught up: prepare the key at a quorum, and load again
//!                      └─ evaluate ─┬─ nothing changed: collect votes ─ on a mismatch, write anyway
//!                                   └─ propose the new record, and wait for a quorum
//! ```

use core::time::Duration;
use std::collections::VecDeque;

use kvorum_register::{Ballot, Place, Places, Term};
use kvorum_vclock::Timestamp;

use super::acceptor::Voter;
use super::batch::{Batch, Evaluated};
use super::message::{Reply, Request, Vote};
use super::probe::PROBE_AFTER;
use super::read::counted;
use crate::shard::common::{Common, Next, NoResponse, Origin};
use crate::shard::in_flight::{ChildResult, InFlight, Pending};
use crate::shard::store::log::AfterDurable;
use crate::shard::store::overlay::Waiter;
use crate::shard::{StoreError, TraceEvent};
use crate::strong::StrongMutant;
use crate::strong::command::{Command, Outcome};
use crate::{
    Attempt, Failure, FailureKind, KeyspaceId, Message, Mode, NodeId, Op, Record, StoredKey, merge,
};

/// The maximum number of commands that share a proposal.
const MAX_BATCH: usize = 256;
/// The first interval between repeats of an unanswered request. It doubles each time.
const RESEND_AFTER: Duration = Duration::from_millis(200);

/// The commands that wait for a key's next proposal.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) round: Op,
    jobs: VecDeque<Job>,
}

#[derive(Debug)]
pub(super) struct Job {
    /// The operation that receives the [`JobResult`].
    pub(super) op: Op,
    pub(super) origin: Origin,
    pub(super) command: Command,
    pub(super) attempt: Option<Attempt>,
    pub(super) deadline: Duration,
}

#[derive(Debug)]
pub(in crate::shard) enum JobResult {
    Done(Result<Outcome, Failure>),
    /// The command had no effect, and can be routed again.
    NotRun,
    /// The same, but this node cannot run it.
    Declined(Failure),
    /// The term ended after the update was proposed.
    Unresolved(Box<Unresolved>),
    /// Not the result yet: a replica has rejected the proposal for this reason.
    Delayed(String),
}

#[derive(Debug)]
pub(in crate::shard) struct Unresolved {
    pub(super) storage_id: KeyspaceId,
    pub(super) proposal: Ballot,
    /// The outcome, if the proposal has taken effect.
    pub(super) outcome: Outcome,
}

#[derive(Debug)]
pub(in crate::shard) struct Round {
    op: Op,
    key: StoredKey,
    term: Term,
    /// The newest record of a quorum, if the key had to be prepared.
    prepared: Option<Option<Record>>,
    /// Whether the next batch is written even if it changes nothing.
    must_write: bool,
    batch: Vec<(Job, Evaluated)>,
    /// `None` while the own record is loaded.
    poll: Option<Poll>,
}

/// A request to all replicas.
#[derive(Debug)]
struct Poll {
    stage: Stage,
    agreed: Places,
    /// The replicas whose votes do not count.
    dissenting: Places,
    started_at: Duration,
    resend_after: Duration,
}

#[derive(Debug)]
enum Stage {
    /// Holds the newest record so far.
    Preparing(Option<Record>),
    Verifying(Vote),
    Accepting(Record),
}

impl Common {
    /// Queues a command on the leader, and starts a round if the key has none.
    pub(super) fn enqueue(&mut self, key: &StoredKey, term: Term, job: Job) {
        if let Some(queue) = self.queue(key) {
            return queue.jobs.push_back(job);
        }
        let state =
            self.strong.partitions.get_mut(key.partition()).expect("a leader has its marks");
        state.queues.insert(key.clone(), Queue { round: Op::UNNAMED, jobs: [job].into() });
        self.spawn(Pending::Round(Box::new(Round {
            op: Op::UNNAMED,
            key: key.clone(),
            term,
            prepared: None,
            must_write: false,
            batch: Vec::new(),
            poll: None,
        })));
    }

    /// Removes a command from its queue. Returns false if it has been evaluated already.
    pub(super) fn withdraw(&mut self, key: &StoredKey, op: Op) -> bool {
        let Some(Queue { jobs, .. }) = self.queue(key) else { return false };
        jobs.iter().position(|job| job.op == op).and_then(|at| jobs.remove(at)).is_some()
    }

    /// Whether this leader knows the versions from before the last truncation of a key's keyspace.
    /// It does once a quorum has responded to its term under the new storage id. A deposed leader
    /// does not, and its successor could still commit what it proposes.
    fn knows_old_versions(&self, key: &StoredKey) -> bool {
        let state = self.strong.partitions.get(key.partition());
        !self.view.catalog.is_from_truncation(key.keyspace())
            || state.is_some_and(|it| it.confirmed.contains(&key.keyspace()))
    }

    fn confirm_truncation(&mut self, key: &StoredKey) {
        if !self.knows_old_versions(key)
            && let Some(state) = self.strong.partitions.get_mut(key.partition())
        {
            state.confirmed.retain(|id| self.view.catalog.by_storage_id(*id).is_some());
            state.confirmed.push(key.keyspace());
        }
    }

    fn queue(&mut self, key: &StoredKey) -> Option<&mut Queue> {
        self.strong.partitions.get_mut(key.partition())?.queues.get_mut(key)
    }

    fn notify_job(&mut self, job: &Job, result: JobResult) {
        self.then(Next::Notify(job.op, ChildResult::Job(result)));
    }
}

impl Round {
    fn is_leading(&self, common: &Common) -> bool {
        common.register(self.key.partition()).is_some_and(|it| it.term() == Some(self.term))
            && common.view.catalog.by_storage_id(self.key.keyspace()).is_some()
    }

    /// Ends the round, and hands all commands back. With a `failure`, this node cannot run them.
    fn end(&mut self, common: &mut Common, failure: Option<&Failure>) {
        let not_run = || failure.cloned().map_or(JobResult::NotRun, JobResult::Declined);
        let proposal = match self.poll.take().map(|poll| poll.stage) {
            Some(Stage::Accepting(record)) => record.ballot(),
            _ => None,
        };
        for (job, Evaluated { result, is_change }) in self.batch.drain(..) {
            let result = match (proposal, result) {
                (Some(proposal), Ok(outcome)) if is_change => {
                    let storage_id = self.key.keyspace();
                    JobResult::Unresolved(Box::new(Unresolved { storage_id, proposal, outcome }))
                }
                _ => not_run(),
            };
            common.notify_job(&job, result);
        }
        let state = common.strong.partitions.get_mut(self.key.partition());
        let queue = state.and_then(|state| state.queues.remove(&self.key));
        for job in queue.into_iter().flat_map(|queue| queue.jobs) {
            common.notify_job(&job, not_run());
        }
        common.end();
    }

    fn decline(&mut self, common: &mut Common, why: &str) {
        let why = format!("{}: {why}", common.my_name());
        self.end(common, Some(&Failure::new(FailureKind::Rejected, why)));
    }

    /// Evaluates the queued commands, and proposes or verifies the result.
    fn evaluate(&mut self, common: &mut Common, stored: Option<Record>) {
        let partition = self.key.partition();
        let rules = common.rules(partition);
        // A delayed response may hold a value whose tombstone has been purged since.
        let prepared = self.prepared.clone().map(|it| it.filter(|it| !rules.is_settled_record(it)));
        let base = merge(stored.clone(), prepared.clone().flatten());
        if let Some(later) = base.as_ref().and_then(Record::ballot).filter(|it| it.term > self.term)
        {
            common.with_register(partition, |register, out| register.promise(later.term, out));
        }
        let (true, Some(register)) = (self.is_leading(common), common.register(partition)) else {
            return self.end(common, None);
        };
        let is_up_to_date = register.is_up_to_date(stored.as_ref().and_then(Record::ballot));
        if prepared.is_none() && !(is_up_to_date && common.knows_old_versions(&self.key)) {
            let me = Places::EMPTY.with(self.term.place);
            return self.start_poll(common, Stage::Preparing(None), me);
        }
        let floor = match common.strong.omits(StrongMutant::NoVersionFloor) {
            true => 0,
            false => common.view.catalog.version_floor(self.key.keyspace()),
        };
        let above = Timestamp::from_bits(register.version().max(floor));
        let version = match common.mint(partition, Timestamp::MIN, Mode::Lww) {
            Ok(minted) => minted.time.max(above.next()),
            Err(why) => return self.decline(common, &format!("cannot use its clock: {why}")),
        };
        let mut batch = Batch::new(common, &self.key, self.term, base.as_ref(), version);
        while self.batch.len() < MAX_BATCH
            && !batch.is_full()
            && let Some(job) = common.queue(&self.key).and_then(|queue| queue.jobs.pop_front())
        {
            common.trace(Some(job.origin), TraceEvent::Read, common.me.node);
            if job.deadline <= common.now.elapsed {
                common.notify_job(&job, JobResult::NotRun);
                continue;
            }
            match batch.run(common, &job) {
                Evaluated { result: Err(why), .. } if why.kind == FailureKind::Rejected => {
                    common.notify_job(&job, JobResult::Declined(why));
                }
                evaluated => self.batch.push((job, evaluated)),
            }
        }
        if self.batch.is_empty() {
            return common.restart();
        }
        let vote = Voter::new(common, (self.key.keyspace(), partition)).vote(common, base.as_ref());
        let is_verifiable = vote != Vote::Abstain && base == stored;
        if is_verifiable && !batch.must_write() && !core::mem::take(&mut self.must_write) {
            self.verify(common, vote);
        } else {
            self.propose(common, batch, stored.as_ref());
        }
    }

    /// Asks for votes. The own record may be uncommitted, or this leader deposed.
    fn verify(&mut self, common: &mut Common, vote: Vote) {
        let mut agreed = Places::EMPTY;
        match common.overlay.newest(&self.key) {
            Some((_, seq)) => common.log.wait(seq, AfterDurable::Stored(self.op)),
            None => agreed = agreed.with(self.term.place),
        }
        self.start_poll(common, Stage::Verifying(vote), agreed);
    }

    fn propose(&mut self, common: &mut Common, batch: Batch, stored: Option<&Record>) {
        let ballot = common.with_register(self.key.partition(), |register, _| register.propose());
        let record = batch.into_record(common, ballot.flatten().expect("this node leads"));
        let before = common.before(&self.key, stored);
        common.append(&self.key, before, &record, AfterDurable::Stored(self.op));
        (self.prepared, self.must_write) = (None, false);
        self.start_poll(common, Stage::Accepting(record), Places::EMPTY);
    }

    fn start_poll(&mut self, common: &mut Common, stage: Stage, agreed: Places) {
        let (now, dissenting) = (common.now.elapsed, Places::EMPTY);
        let resend_after = RESEND_AFTER;
        self.poll = Some(Poll { stage, agreed, dissenting, started_at: now, resend_after });
        self.send(common);
        self.trace(common, TraceEvent::Sent, common.me.node);
        common.deadlines.add(now, now.saturating_add(PROBE_AFTER), self.op);
        self.decide(common);
    }

    /// The other replicas that are up, and have not responded.
    fn awaited<'a>(&'a self, common: &'a Common) -> impl Iterator<Item = NodeId> + 'a {
        let answered = self.poll.as_ref().map(|poll| poll.agreed | poll.dissenting);
        let replicas = (0..).zip(common.view.replicas(self.key.partition()));
        let is_awaited =
            move |at| at != self.term.place && answered.is_some_and(|it| !it.contains(at));
        replicas.filter(move |(at, it)| it.up && is_awaited(*at)).map(|(_, it)| it.id)
    }

    fn send(&self, common: &mut Common) {
        let Some(poll) = &self.poll else { return };
        let request = match &poll.stage {
            Stage::Preparing(_) => Request::Prepare(self.term),
            Stage::Verifying(_) => Request::Vote,
            Stage::Accepting(record) => Request::Accept(record.clone()),
        };
        let message = request.into_message(self.op, self.key.clone());
        let row = common.view.row_version(self.key.partition());
        for node in self.awaited(common).collect::<Vec<_>>() {
            common.ask(node, row, Duration::MAX, message.clone());
        }
    }

    fn count(&mut self, common: &mut Common, place: Place, agrees: bool) {
        let Some(poll) = &mut self.poll else { return };
        let side = if agrees { &mut poll.agreed } else { &mut poll.dissenting };
        *side = side.with(place);
        self.decide(common);
    }

    /// Finishes the poll, if its result is certain.
    fn decide(&mut self, common: &mut Common) {
        let (Some(poll), Some(register)) = (&mut self.poll, common.register(self.key.partition()))
        else {
            return;
        };
        let mut group = *register.group();
        match (&poll.stage, common.strong.mutant) {
            (Stage::Accepting(_), Some(StrongMutant::OldSetOnly)) => group.new = group.old,
            (Stage::Verifying(_), Some(StrongMutant::LocalNoOp)) => poll.agreed = group.all(),
            _ => {}
        }
        if !group.is_quorum(poll.agreed) {
            if !group.is_quorum(group.all() - poll.dissenting) {
                self.write_instead(common);
            }
            return;
        }
        if let Stage::Preparing(newest) = &mut poll.stage {
            self.prepared = Some(newest.take());
            common.confirm_truncation(&self.key);
        }
        let replicas = counted(&group, poll.agreed);
        for (job, Evaluated { result, .. }) in self.batch.drain(..) {
            common.notify_job(&job, JobResult::Done(result.map(|it| Outcome { replicas, ..it })));
        }
        common.restart();
    }

    /// Evaluates a batch again that votes could not confirm, and writes it.
    fn write_instead(&mut self, common: &mut Common) {
        if let Some(queue) = common.queue(&self.key) {
            self.batch.drain(..).rev().for_each(|(job, _)| queue.jobs.push_front(job));
        }
        self.must_write = true;
        common.restart();
    }

    fn trace(&self, common: &mut Common, event: TraceEvent, node: NodeId) {
        for (job, _) in &self.batch {
            common.trace(Some(job.origin), event, node);
        }
    }
}

impl InFlight for Round {
    /// Starts the next batch. Each poll has its own id, so that late responses are ignored.
    fn on_start(&mut self, common: &mut Common, op: Op) {
        (self.op, self.poll) = (op, None);
        let is_leading = self.is_leading(common);
        match common.queue(&self.key) {
            Some(queue) if is_leading && !queue.jobs.is_empty() => queue.round = op,
            _ => return self.end(common, None),
        }
        if let Some(error) = common.log.failure().cloned() {
            return self.decline(common, &error.to_string());
        }
        if let Some((stored, _)) = common.newest_or_wait(&self.key, || Waiter::Operation(op), true)
        {
            self.evaluate(common, stored);
        }
    }

    fn on_base_record(&mut self, common: &mut Common, stored: Result<Option<Record>, StoreError>) {
        match stored {
            Ok(stored) => self.evaluate(common, stored),
            Err(error) => self.decline(common, &error.to_string()),
        }
    }

    fn on_stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        match result {
            Ok(()) => {
                self.trace(common, TraceEvent::Answered, common.me.node);
                self.count(common, self.term.place, true);
            }
            Err(error) => self.decline(common, &error.to_string()),
        }
    }

    fn on_response(&mut self, common: &mut Common, from: NodeId, response: Message) {
        let partition = self.key.partition();
        let (Some(place), Some(poll)) = (common.place_of(partition, from), &mut self.poll) else {
            return;
        };
        let agrees = match (Reply::from_message(response), &mut poll.stage) {
            (Some(Reply::Refused(term)), _) => {
                common.with_register(partition, |it, out| it.promise(term, out));
                return;
            }
            (Some(Reply::Record(record)), Stage::Preparing(newest)) => {
                // A pending replica's record may be a leftover.
                let is_complete = common.node_at(partition, place).is_some_and(|it| !it.joins)
                    || common.strong.omits(StrongMutant::NewcomerAsBase);
                *newest = merge(newest.take(), record.filter(|_| is_complete));
                true
            }
            (Some(Reply::Vote(vote)), Stage::Verifying(own)) => vote == *own,
            (Some(Reply::Accepted), Stage::Accepting(_)) => true,
            _ => return,
        };
        self.trace(common, TraceEvent::Answered, from);
        self.count(common, place, agrees);
    }

    /// A request that has failed is repeated, unless it only asked for a vote.
    fn on_no_response(&mut self, common: &mut Common, from: NodeId, why: NoResponse) {
        if let Some(Poll { stage: Stage::Verifying(_), .. }) = self.poll
            && let Some(place) = common.place_of(self.key.partition(), from)
        {
            self.count(common, place, false);
        } else if let NoResponse::Rejected(failure) = why {
            for (job, _) in &self.batch {
                common.notify_job(job, JobResult::Delayed(failure.message.clone()));
            }
        }
    }

    /// The term ends as soon as this node learns of the new replica set too.
    fn on_newer_replica_set(&mut self, _: &mut Common, _: NodeId) {}

    fn on_child_result(&mut self, common: &mut Common, _: ChildResult) {
        if !self.is_leading(common) {
            self.end(common, None);
        }
    }

    fn on_layout_change(&mut self, common: &mut Common) {
        self.on_child_result(common, ChildResult::LeaderChanged);
    }

    fn storage_id(&self) -> Option<KeyspaceId> {
        Some(self.key.keyspace())
    }

    fn on_retired(&mut self, common: &mut Common, _: Result<KeyspaceId, Failure>) {
        self.end(common, None);
    }

    fn on_timeout(&mut self, common: &mut Common) {
        let now = common.now.elapsed;
        if !self.is_leading(common) {
            return self.end(common, None);
        }
        for node in self.awaited(common).collect::<Vec<_>>() {
            common.probe(node, self.key.partition());
        }
        let is_queue_empty = common.queue(&self.key).is_none_or(|queue| queue.jobs.is_empty());
        let is_awaited = self.batch.iter().any(|(job, _)| now < job.deadline);
        let Some(poll) = &mut self.poll else { return };
        let due = poll.started_at.saturating_add(common.allowance(self.key.partition()));
        match poll.stage {
            Stage::Verifying(_) if now >= due => return self.write_instead(common),
            Stage::Preparing(_) if is_queue_empty => return self.end(common, None),
            // The commands have timed out. The next proposal is based on this one.
            Stage::Accepting(_) if !is_awaited => {
                self.batch.clear();
                return common.restart();
            }
            _ => {}
        }
        if now >= due.saturating_add(poll.resend_after) {
            poll.resend_after *= 2;
            self.send(common);
        }
        common.deadlines.add(now, now.saturating_add(PROBE_AFTER), self.op);
    }
}
