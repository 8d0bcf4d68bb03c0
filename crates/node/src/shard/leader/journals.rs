//! The journals that a shard leads: one for each partition of a strong keyspace with a placement.
//! `kvorum-journal` has the rules, and `docs/internals/journal.md` explains them.
//!
//! A journal is a replicated log, and a pure state machine. This module opens one for each term,
//! feeds it commands, and carries out the I/O that it asks for. The log's *entries*, the *rows*
//! (the value of each key as of the last *flush*) and the *head* (how far the rows are flushed) are
//! all stored in Paxos registers.

mod announce;
mod background;
mod cache;
mod call;
mod capacity;
mod evaluate;
mod limits;
mod link;
mod loss;
mod peer;
mod quorum;
mod timeouts;
mod upkeep;

use core::time::Duration;
use kvorum_cluster::{Mode, SAFE_DEFAULTS_PROTOCOL};
use kvorum_record::{KeyspaceId, Status, StoredKey};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use kvorum_journal::{
    Activity, Conditions, Effect, Found, Io, Journal, Mutant, Reply, Sleep, Ticket, Usage,
};
use kvorum_register::Term;
use kvorum_ring::{PartitionId, Placement};
use kvorum_vclock::Timestamp;

use super::probe::stall_after;
use super::round::{JobResult, LeaderJob};
use super::{ChildResult, Env, Leader};
use crate::shard::context::Context;
use crate::shard::context::journals::{Name, config, mutant};
use crate::shard::store::Store;
use crate::shard::store::registers::places;
use crate::strong::journal::Action;
use crate::strong::{CacheStats, JournalStats};
use crate::{FailureKind, Op, Replicas, RequestError, ShardEffect};
use announce::Announce;
use background::Steps;
use call::JournalCall;
use evaluate::Evaluator;
use limits::{account, limits, spare_bytes};
use link::Chain;
use peer::AskJournal;
use quorum::{Fastest, Quorum};

pub(crate) use loss::accept_losses;
pub(super) use timeouts::timed_out;
pub(crate) use upkeep::{adopt_view, tick};

const TICK: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Journals {
    open: BTreeMap<Name, Box<OpenJournal>>,
    /// The journals that were closed in this term because they were idle, each with the time at
    /// which it has work again.
    asleep: BTreeMap<Name, Sleep>,
    /// The journals that have new input, and need to be advanced.
    scheduled: BTreeSet<Name>,
    /// The journals whose last evaluation returned a miss, for example because it waits for a
    /// worker thread. [`resume`] advances them.
    unfinished: BTreeSet<Name>,
    /// The journals that have paused within a large commit. [`resume`] lets each do one more slice.
    yielded: Vec<(Handle, Ticket)>,
    /// Until this time, committing a slow procedure may stall the shard. Answers to probes announce
    /// that, so that the other replicas do not depose this leader.
    pub(super) busy_until: Duration,
    /// The journals with a backlog of background work, such as expired rows to delete. Only the
    /// first may work on its backlog, and each tick rotates the queue.
    sweepers: VecDeque<Name>,
    /// For each journal, the id of the last link that this process has added to its [`Chain`].
    links: BTreeMap<Name, u64>,
    incarnations: u64,
    stats: JournalStats,
    /// The hits, misses and evictions of each keyspace that has a size limit.
    activity: BTreeMap<KeyspaceId, Activity>,
    sketch_bytes: u64,
    next_tick: Option<Duration>,
    next_survey: Duration,
    /// The partition at which the last search for journals without a leader stopped, because it had
    /// found as many as it may open. The next search starts after this partition.
    surveyed: Option<PartitionId>,
}

/// A journal that this shard leads, with the shard's bookkeeping for it.
#[derive(Debug)]
struct OpenJournal {
    journal: Journal<JournalCall>,
    handle: Handle,
    /// The journal's keyspace and placement. They are kept here because, after a truncation, the
    /// catalog can no longer look them up by the old storage id.
    owner: Option<(KeyspaceId, Placement)>,
    chain: Chain,
    /// The journal's memory and disk use, as last added to the shard's total.
    usage: Usage,
    used_at: Duration,
    /// When the journal has work again, if it has been idle since the last tick.
    sleep: Option<Sleep>,
    /// Whether the journal has been advanced before. Its first read waits for this replica's log,
    /// so that it sees the writes of an earlier incarnation.
    has_started: bool,
    /// The replica counts of the last commit or confirmation, which replies report to clients.
    replicas: Replicas,
    /// The quorum that was first to confirm the term since the last tick. Further confirmations ask
    /// only these replicas at first.
    fastest: Option<Fastest>,
    spare_bytes: u64,
    steps: Steps,
}

/// Identifies one incarnation of a journal, from its opening to its closing. A journal can be
/// opened several times in a term, and I/O of an earlier incarnation must not reach a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Handle {
    name: Name,
    term: Term,
    incarnation: u64,
}

impl Handle {
    /// Whether this incarnation is still open, and this node still leads in its term.
    ///
    /// Every read and write checks this. Otherwise: a flush stalls, another leader commits a newer
    /// row, this node is elected again, and the flush writes its old row with a winning ballot.
    fn is_current(self, env: &Env<'_>) -> bool {
        env.state.journals.open.get(&self.name).is_some_and(|opened| opened.handle == self)
            && env
                .store
                .register(self.name.0)
                .is_some_and(|register| register.term() == Some(self.term))
            && env.cx.view().catalog.by_storage_id(self.name.1).is_some()
            && env.store.log().failure().is_none()
            && env.store.histories.obstacle(env.cx, self.name).is_none()
    }
}

impl Leader {
    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        self.journals.next_tick
    }

    pub(crate) fn has_scheduled(&self) -> bool {
        !self.journals.scheduled.is_empty()
    }

    /// The open journal that is importing the values of the abandoned copy `copy_id`, which a
    /// replica has set aside after a rollback.
    pub(crate) fn adopter_of(&self, copy_id: u64) -> Option<Name> {
        let mut open = self.journals.open.values();
        open.find(|opened| opened.journal.adoption() == Some(copy_id))
            .map(|opened| opened.handle.name)
    }

    pub(crate) fn cache_stats(&self) -> BTreeMap<KeyspaceId, CacheStats> {
        capacity::stats(&self.journals)
    }

    pub(crate) fn journal_stats(&self) -> JournalStats {
        let open = &self.journals.open;
        let intents = open.values().map(|opened| opened.journal.intents().count() as u64).sum();
        JournalStats { open: open.len() as u64, intents, ..self.journals.stats }
    }
}

/// Queues a command on the leader.
pub(super) fn enqueue(env: &mut Env<'_>, key: &StoredKey, term: Term, job: LeaderJob) {
    let name = (key.partition(), key.keyspace());
    let torn = link::refuse_if_torn(env, name).map(Err);
    if let Some(result) = torn.or_else(|| call::refuse_anchor(env, name, &job)) {
        return env.notify(job.op, ChildResult::Job(JobResult::Done(result)));
    }
    let now = env.cx.now().elapsed;
    let interpreter = match job.command.procedure() {
        Some(invocation) => env.cx.config().interpreter_by_id(invocation.interpreter()).cloned(),
        None => None,
    };
    let opened = open(env, name, term);
    opened.used_at = now;
    if let Some(Action::Fill(request)) = job.command.action() {
        opened.journal.set_quota(request.quota, now);
        let output = opened.journal.fill().unwrap_or_default().encode_to_vec();
        let outcome = call::Receipt::new(Status::Applied, output).into_outcome(0);
        env.notify(job.op, ChildResult::Job(JobResult::Done(Ok(outcome))));
    } else {
        call::submit(&mut opened.journal, key.key(), job, now, interpreter.as_deref());
    }
    schedule(env, name);
}

/// Advances a journal once no further input is ready, so that the inputs share an entry and a sync.
fn schedule(env: &mut Env<'_>, name: Name) {
    if let Some(opened) = env.state.journals.open.get_mut(&name) {
        opened.sleep = None;
    }
    env.state.journals.scheduled.insert(name);
    if !env.cx.config().batches {
        run_scheduled(env);
    }
}

pub(crate) fn resume(env: &mut Env<'_>) {
    for (handle, ticket) in core::mem::take(&mut env.state.journals.yielded) {
        complete(env, handle, ticket, Found::default(), None);
    }
    for name in core::mem::take(&mut env.state.journals.unfinished) {
        advance(env, name);
    }
}

pub(crate) fn run_scheduled(env: &mut Env<'_>) {
    while let Some(name) = env.state.journals.scheduled.pop_first() {
        advance(env, name);
    }
}

/// Removes a queued command. Returns false if the journal has evaluated it already.
pub(super) fn withdraw(env: &mut Env<'_>, key: &StoredKey, op: Op) -> bool {
    let opened = env.state.journals.open.get_mut(&(key.partition(), key.keyspace()));
    opened.is_some_and(|opened| opened.journal.withdraw(|call| call.job.op == op))
}

fn open<'a>(env: &'a mut Env<'_>, name: Name, term: Term) -> &'a mut OpenJournal {
    if env.state.journals.open.get(&name).is_some_and(|opened| opened.handle.term != term) {
        close(env, name, None);
    }
    let Journals { open, incarnations, next_tick, asleep, .. } = &mut env.state.journals;
    open.entry(name).or_insert_with(|| {
        let soon = env.cx.now().elapsed + TICK;
        *next_tick = Some(next_tick.map_or(soon, |at| at.min(soon)));
        *incarnations += 1;
        let catalog = &env.cx.view().catalog;
        let keyspace = catalog.by_storage_id(name.1).map(|keyspace| keyspace.id);
        let mut journal = match asleep.remove(&name) {
            Some(sleep) => Journal::wake(config(env.cx, name), sleep),
            None => Journal::new(config(env.cx, name)),
        };
        if let Some(ranges) = catalog.ranges(name.1) {
            journal.share_keys(name.0.0.into(), Arc::clone(ranges));
        }
        Box::new(OpenJournal {
            journal,
            sleep: None,
            handle: Handle { name, term, incarnation: *incarnations },
            owner: keyspace.map(|id| (id, catalog.placement_of_storage(name.1))),
            chain: Chain::Unread,
            usage: Usage::default(),
            used_at: Duration::ZERO,
            has_started: false,
            replicas: Replicas::default(),
            fastest: None,
            spare_bytes: spare_bytes(env.cx, name.0),
            steps: Steps::default(),
        })
    })
}

fn omits(cx: &Context, rule: Mutant) -> bool {
    mutant(cx) == Some(rule)
}

/// Closes a journal, and returns each of its commands to its route. With a `failure`, commands that
/// have not run are declined with that error, so that another replica is tried.
fn close(env: &mut Env<'_>, name: Name, failure: Option<&RequestError>) {
    let Some(opened) = env.state.journals.open.remove(&name) else { return };
    account(&mut env.state.journals.stats.usage, opened.usage, Usage::default());
    env.state.journals.unfinished.remove(&name);
    loss::report(env, name);
    env.state.journals.sweepers.retain(|other| *other != name);
    assert!(
        !env.state.journals.open.is_empty() || env.state.journals.stats.usage == Usage::default(),
        "only open journals count towards the shard's usage"
    );
    let successor = successor_after_truncation(env, &opened);
    opened.steps.close(env.cx);
    for (call, reply) in opened.journal.close() {
        if let Some(successor) = successor
            && (reply == Reply::InDoubt || call.is_truncated)
        {
            // The keyspace was truncated while this write was in flight. It may run again in the
            // new journal, but only once a quorum confirms the same term there. Otherwise a later
            // leader may have committed the write and shown it before the truncation.
            call::submit_truncated(&mut open(env, successor, opened.handle.term).journal, call);
            schedule(env, successor);
            continue;
        }
        let op = call.job.op;
        let result = match (call.finish(env.cx, name.1, reply, opened.replicas), failure) {
            (JobResult::NotRun, Some(failure)) => JobResult::Declined(failure.clone()),
            (result, _) => result,
        };
        env.notify(op, ChildResult::Job(result));
    }
}

/// The journal that replaces a truncated one, if this node leads it in the same term.
fn successor_after_truncation(env: &Env<'_>, opened: &OpenJournal) -> Option<Name> {
    let (keyspace, placement) = opened.owner?;
    let Handle { name: (partition, storage_id), term, .. } = opened.handle;
    let catalog = &env.cx.view().catalog;
    let successor = catalog.storage_id(keyspace)?;
    if !catalog.is_retired(storage_id)
        || catalog.placement(keyspace) != placement
        || !catalog.uses_partition(successor, partition)
        || env.store.register(partition)?.term() != Some(term)
    {
        return None;
    }
    Some((partition, successor))
}

fn fail(env: &mut Env<'_>, name: Name, why: &dyn core::fmt::Display) {
    let failure = RequestError::new(FailureKind::Rejected, format!("{}: {why}", env.cx.my_name()));
    close(env, name, Some(&failure));
}

/// Whether a quorum of the replicas that are up has room for new data.
fn has_space(cx: &Context, store: &Store, partition: PartitionId) -> bool {
    let full = &cx.view().conditions.full_disks;
    let roomy =
        || places(cx.view(), partition, |replica| replica.up && !full.contains(&replica.id));
    !store.space().is_low()
        && (full.is_empty()
            || store
                .register(partition)
                .is_some_and(|register| register.group().is_quorum(roomy())))
}

fn advance(env: &mut Env<'_>, name @ (partition, storage_id): Name) {
    let Some(&OpenJournal { handle, usage, spare_bytes, .. }) =
        env.state.journals.open.get(&name).map(Box::as_ref)
    else {
        return;
    };
    // A journal's memory is valid for one term. Another leader may have committed entries since, so
    // a later term recovers it from the registers.
    if !handle.is_current(env) {
        return close(env, name, None);
    }
    let minted = env
        .store
        .mint(env.cx, partition, Timestamp::MIN, Mode::Strong)
        .map_or(0, |dot| dot.time.to_bits());
    let mut conditions = Conditions::new(env.cx.now().elapsed, 0);
    if let Some(opened) = env.state.journals.open.get_mut(&name) {
        opened.steps.prepare(env.cx, &mut opened.journal, &mut conditions);
    }
    let evaluator = Evaluator::new(env.cx, env.store, name);
    conditions.unix_ms = evaluator.given.unix_ms;
    conditions.expired_ms = evaluator.expired_ms;
    conditions.min_version =
        minted.max(super::round::highest_version(env, (storage_id, partition)).next().to_bits());
    conditions.capacity = capacity::capacity(env.cx, storage_id);
    conditions.limits = limits(env, usage, spare_bytes, evaluator.has_space);
    let max_retained_bytes = limits::max_retained_bytes(conditions.capacity);
    conditions.limits.retained_bytes = conditions.limits.retained_bytes.min(max_retained_bytes);
    conditions.limits.sketch_bytes = limits::sketch_bytes(env, usage, conditions.capacity);
    conditions.logs_splices = true;
    conditions.flushes_lazily = true;
    conditions.peers_are_current = env.cx.view().protocol() >= SAFE_DEFAULTS_PROTOCOL;
    conditions.may_sweep_backlog = env.state.journals.sweepers.front() == Some(&name);
    conditions.announces_expiry = evaluator.input.notifications != 0;
    // A conversion reads a value's pages after its root, and a move in between would give them new
    // ids. The conversion has ended all terms, so no move holds the lock for its handover.
    let is_converting = env.cx.view().catalog.conversion_of(storage_id).is_some();
    conditions.may_move = evaluator.has_space && !is_converting;
    conditions.may_save_uses = evaluator.has_space && !is_converting;
    let Journals { open, stats, unfinished, sweepers, busy_until, activity, .. } =
        &mut env.state.journals;
    let Some(opened) = open.get_mut(&name) else { return };
    let has_caught_up =
        env.store.register(partition).is_some_and(|register| register.is_up_to_date(None));
    // Let transactions read this replica's storage engine directly only once the replica has caught
    // up. Before that, the engine may lack committed rows.
    if has_caught_up != opened.journal.cache().is_some() {
        let interpreter = env.cx.config().first_interpreter().filter(|_| has_caught_up).cloned();
        *opened.journal.cache() =
            interpreter.map(|interpreter| Box::new(cache::LocalRows { name, interpreter }) as _);
    }
    let mut effects = Vec::new();
    opened.journal.advance(
        conditions,
        |call, transaction| {
            if call.procedure.is_some() {
                let started_at = *call.started_at.get_or_insert(conditions.now);
                let stall = stall_after(conditions.now.saturating_sub(started_at));
                *busy_until = (conditions.now + stall).max(*busy_until);
            }
            let result = evaluator.run(call, transaction);
            if result.is_ok() {
                unfinished.remove(&name)
            } else {
                unfinished.insert(name)
            };
            result
        },
        &mut effects,
    );
    let recent = opened.journal.take_activity();
    if let Some((keyspace, _)) = opened.owner.filter(|_| capacity::has_limit(env.cx, storage_id)) {
        capacity::add_activity(activity.entry(keyspace).or_default(), recent);
    }
    stats.commits += opened.journal.take_commit_stats();
    if !opened.journal.has_backlog() {
        sweepers.retain(|other| *other != name);
    } else if !sweepers.contains(&name) {
        sweepers.push_back(name);
    }
    let next_sweeper =
        sweepers.front().copied().filter(|next| conditions.may_sweep_backlog && *next != name);
    opened.usage = opened.journal.usage();
    account(&mut stats.usage, usage, opened.usage);
    let is_first = !core::mem::replace(&mut opened.has_started, true);
    let replicas = opened.replicas;
    let flush_write = effects.iter().find_map(|effect| match effect {
        Effect::Io(_, Io::Write { is_entry: false, records, .. }) => Some(records.len()),
        _ => None,
    });
    match flush_write {
        Some(rows) => opened.steps.on_flush_write(env.cx, rows),
        None if opened.journal.flushing_since().is_none() => opened.steps.end_flush(env.cx),
        None => {}
    }
    for effect in effects {
        match effect {
            Effect::Io(ticket, Io::Announce { number, notices, .. }) => {
                env.spawn(Announce { handle, ticket, number, notices });
            }
            Effect::Io(ticket, Io::Send { journal, request, .. }) => {
                env.spawn(AskJournal::new(handle, ticket, PartitionId(journal as u16), request));
            }
            // Scheduling the journal again would not do: `Shard::flush` would advance it at once.
            Effect::Io(ticket, Io::Yield) => {
                env.state.journals.yielded.push((handle, ticket));
                env.cx.emit(ShardEffect::Yield);
            }
            Effect::Io(ticket, Io::ScanEntries(range)) => {
                env.spawn(Quorum::new(handle, ticket, Io::Scan(range), true));
            }
            Effect::Io(ticket, io) => {
                let stats = &mut env.state.journals.stats;
                match &io {
                    Io::Write { is_entry: true, .. } => stats.entries += 1,
                    Io::Write { records, .. } => stats.flushed_records += records.len() as u64,
                    _ => {}
                }
                env.spawn(Quorum::new(handle, ticket, io, is_first));
            }
            Effect::Reply(call, reply) => env.notify(
                call.job.op,
                ChildResult::Job(call.finish(env.cx, storage_id, reply, replicas)),
            ),
            other => unreachable!("unknown journal effect {other:?}"),
        }
    }
    loss::report(env, name);
    if let Some(next) = next_sweeper {
        schedule(env, next);
    }
}

fn complete(
    env: &mut Env<'_>,
    handle: Handle,
    ticket: Ticket,
    found: Found,
    replicas: Option<Replicas>,
) {
    let opened = env.state.journals.open.get_mut(&handle.name);
    let Some(opened) = opened.filter(|opened| opened.handle == handle) else { return };
    opened.replicas = replicas.unwrap_or(opened.replicas);
    match opened.journal.complete(ticket, found) {
        Ok(()) => schedule(env, handle.name),
        Err(corrupt) => fail(env, handle.name, &corrupt),
    }
}

/// Closes the journals of a partition whose term has ended.
pub(super) fn on_new_leader(env: &mut Env<'_>, partition: PartitionId) {
    let all = (partition, KeyspaceId(0))..=(partition, KeyspaceId(u32::MAX));
    let asleep = &mut env.state.journals.asleep;
    while let Some((&name, _)) = asleep.range(all.clone()).next() {
        asleep.remove(&name);
    }
    env.store.histories.torn.retain(|name, _| name.0 != partition);
    let ended =
        env.state.journals.open.range(all).filter(|(_, opened)| !opened.handle.is_current(env));
    for name in ended.map(|(name, _)| *name).collect::<Vec<_>>() {
        close(env, name, None);
    }
}
