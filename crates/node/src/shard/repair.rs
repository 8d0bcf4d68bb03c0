//! Anti-entropy repair: this node compares its data with other replicas and fetches missing writes.
//! Every node does this, so a write on one replica reaches all (Dynamo, section 4.7).
//!
//! | trigger | action |
//! |---|---|
//! | becomes a replica, or may have lost writes | resync from all other replicas (`streaming`) |
//! | startup, or a peer comes back | compare all shared partitions (`scheduler`) |
//! | a peer knows of missed writes | fetch them from the nearest source (`refresh/catch_up`) |
//! | stops being a replica | erase the partition's data (`cleanup`) |
//! | a checkpoint, or a new leader | fetch all differences from one replica (`checkpoint_pulls`) |
//! | a crash | apply the last changes to the saved trees (`replay`) |
//! | no saved trees, or its weekly turn | read a partition, and rebuild its trees (`verify`) |
//! | otherwise | compare the partitions with each peer (`refresh`) |
//!
//! A *pull* compares one partition with one peer, and fetches the differences since a cursor. Where
//! there are no cursors, a *session* does that by reading the whole partition. All tasks run in
//! `steps`, whose size and number the shard's scheduler of background work decides.

mod checkpoint_pulls;
mod cleanup;
pub(crate) mod compare;
mod cursors_load;
mod divergence;
mod exchange;
mod fetch;
mod meter;
mod pull;
mod refresh;
mod replay;
mod scheduler;
mod serve;
mod session;
mod source_marks;
mod steps;
mod streaming;
mod sweep;
mod targets;
mod verify;

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_background::Wait;
use kvorum_cluster::RepairProgress;
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use crate::message::repair::{Targets, TreeNeed};
use crate::shard::context::Context;
use crate::shard::operation::LayerEnv;
use crate::shard::store::Source;
use crate::shard::store::saved::adopt_trees;
use crate::{ScanPage, Work};
use checkpoint_pulls::CheckpointPulls;
use cleanup::{Cleanup, Cleared};
use compare::Compared;
use cursors_load::CursorsLoad;
use fetch::Fetched;
use meter::Meter;
use pull::Reason;
use refresh::Refresh;
use scheduler::Scheduler;
use steps::{MAX_OVERLAP, Permit, Running, Shape, Subject, Turn};
use streaming::Streaming;
use verify::Verification;

pub(crate) use serve::ReplicaFetch;
pub(crate) use steps::{Steps, abort_step};
pub(crate) use targets::ReplicaTargets;

/// Delay before retrying a failed step.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A longer pause after another task's step counts as rate limiting of streaming.
const LONG_PAUSE: Duration = Duration::from_secs(5);

pub(crate) type Env<'a> = LayerEnv<'a, Steps>;

/// What repair reacts to.
#[derive(Debug)]
pub(crate) enum Event {
    /// The step on this subject has ended.
    Done(Subject, Outcome),
    /// A partition may differ from a peer's: the peer has just fetched from this node, or a hint
    /// for it was dropped.
    Wanted(NodeId, PartitionId),
    /// A peer has compared a partition with this node and found it identical.
    Agreed(NodeId, PartitionId),
    /// A checkpoint, or a leader that catches up, needs a pull.
    Pull(PartitionId, Source),
}

/// The result of a repair step.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// A page was read to build a tree. Holds its size, or `None` on failure.
    Swept(Option<u64>),
    /// A partition was compared; `None` on failure.
    Compared(Option<Compared>),
    /// Missing entries were fetched and stored; `None` on failure.
    Fetched(Option<Fetched>),
    /// A page was erased; `None` on failure.
    Cleared(Option<Cleared>),
    /// The checkpoint marks of a partition's sources were taken over. Holds those whose floor of
    /// strong records is below the highest; `None` on failure.
    MarksTaken(Option<Vec<NodeId>>),
    /// Whether the sources' journals agree with this replica's, which now has their chains.
    ChainsTaken(bool),
    CursorsLoaded,
    /// A source has named its target; `None` on failure.
    Targets(Option<Targets>),
    /// A source may no longer have all its writes up to the target.
    TargetLost,
    /// A page was read to verify it; `None` on failure.
    Scrubbed(Option<ScanPage>),
}

impl Outcome {
    /// The bytes that count against the rate limit; `None` if the step has failed.
    fn bytes(&self) -> Option<u64> {
        match self {
            Self::MarksTaken(behind) => behind.as_ref().map(|_| 0),
            // A dispute can last, and must not pause the repair of other partitions.
            Self::ChainsTaken(_) => Some(0),
            Self::Swept(bytes) => *bytes,
            // As for one question. Otherwise rounds alone could use up a low rate.
            Self::Targets(targets) => targets.as_ref().map(|_| 16),
            Self::Compared(compared) => compared.as_ref().map(|compared| compared.bytes),
            Self::Fetched(fetched) => fetched.as_ref().map(|fetched| fetched.bytes),
            Self::Cleared(cleared) => cleared.as_ref().map(|_| 0),
            Self::Scrubbed(page) => page.as_ref().map(|page| page.examined_bytes),
            Self::TargetLost => None,
            Self::CursorsLoaded => Some(0),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Repair {
    streaming: Streaming,
    /// The progress of streaming.
    meter: Meter,
    cleanup: Cleanup,
    pulls: CheckpointPulls,
    scheduler: Scheduler,
    refresh: Refresh,
    verification: Verification,
    /// Repair stays idle until it adopts its first view.
    has_view: bool,
    /// Whether the view may have partitions whose cursors are not loaded.
    needs_cursors: bool,
    /// Whether repair uses cursors, and has loaded those of its first view.
    has_cursors: bool,
    /// Totals since startup.
    done: RepairProgress,
    /// The task whose step has ended last. It is polled last, so that the others get their turn.
    last: Option<Task>,
    /// When each task whose step has failed may go on.
    retry_at: BTreeMap<Task, Duration>,
    /// When the tasks have to be polled, unless a step ends before.
    next: Duration,
}

/// The tasks of repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Cursors,
    Streaming,
    Cleanup,
    Checkpoints,
    Scheduler,
    Refresh,
    Verification,
    Replay,
}

impl Task {
    /// The tasks that take turns. The cursors are loaded before all of them.
    const IN_TURN: [Self; 7] = [
        Self::Streaming,
        Self::Cleanup,
        Self::Checkpoints,
        Self::Scheduler,
        Self::Refresh,
        Self::Verification,
        Self::Replay,
    ];

    fn max_steps(self) -> usize {
        match self {
            Self::Streaming | Self::Checkpoints | Self::Refresh => MAX_OVERLAP,
            _ => 1,
        }
    }
}

impl Repair {
    pub(crate) fn new() -> Self {
        Self { next: Duration::MAX, ..Self::default() }
    }

    /// Tells cleanup of a new view. It precedes [`Self::adopt`].
    pub(crate) fn note_leftovers(&mut self, cx: &Context) {
        self.cleanup.adopt(cx);
    }

    /// Updates the other tasks for a new view. Returns the partitions whose step is now obsolete.
    pub(crate) fn adopt(&mut self, env: &mut Env<'_>) -> Vec<PartitionId> {
        self.has_view = true;
        adopt_trees(env.cx, env.store);
        if env.cx.uses_cursors() {
            self.needs_cursors = true;
            self.refresh.adopt(env);
            self.verification.adopt(env);
        }
        self.scheduler.adopt(env);
        let mut obsolete = self.streaming.adopt(env.cx);
        obsolete.retain(|partition| env.state.task_of(*partition) == Some(Task::Streaming));
        obsolete
    }

    /// Starts a full repair of all partitions against all their replicas.
    pub(crate) fn everything(&mut self, env: &mut Env<'_>, run: u64) {
        self.done.run = run;
        if env.cx.uses_cursors() {
            for partition in env.store.trees().partitions().to_vec() {
                env.store.trees_mut().want(partition, TreeNeed::Now);
                self.refresh.request(env, partition, Reason::Audit);
            }
        } else {
            self.scheduler.want_everything(env);
        }
        self.advance(env);
    }

    /// Whether this node is fetching a partition's missing records from a peer.
    pub(crate) fn is_pulling(&self, env: &Env<'_>, partition: PartitionId, node: NodeId) -> bool {
        !env.store.space().is_low() && self.refresh.is_catching_up((partition, node))
    }

    /// The partitions that this shard no longer replicates, and has yet to erase; `None` while
    /// that is unknown.
    pub(crate) fn leftovers(&self) -> Option<impl Iterator<Item = PartitionId>> {
        self.cleanup.leftovers()
    }

    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        let steps = self.scheduler.next_timeout(self.next);
        let review = self.has_cursors.then(|| self.refresh.next_review());
        steps.into_iter().chain(self.streaming.next_timeout()).chain(review).min()
    }

    /// Starts the steps that are due, and reports.
    pub(crate) fn advance(&mut self, env: &mut Env<'_>) {
        if self.has_cursors {
            self.refresh.review(env, &self.scheduler);
        }
        if self.has_view {
            self.next = self.start_steps(env);
        }
        self.streaming.report(env, &self.meter);
        self.scheduler.report(env, self.done, self.refresh.awaited());
        if env.cx.uses_cursors() && env.state.count(Task::Cursors) == 0 {
            self.verification.report(env, &self.refresh);
        }
    }

    /// Returns when to poll the tasks again.
    fn start_steps(&mut self, env: &mut Env<'_>) -> Duration {
        // The backfill of an aborted step must not land behind a cleanup or another stream.
        let is_orphaned = |(_, partition)| env.state.is_free(partition);
        let is_blocked = env.store.log().failure().is_some()
            || env.store.backfill_place().is_some_and(is_orphaned);
        let mut next = Duration::MAX;
        if is_blocked || env.store.space().is_low() {
            next = env.cx.now().elapsed.saturating_add(RETRY_DELAY);
            self.scheduler.disagree();
            // A failed or nearly full store gets no savepoint.
            env.store.trees_mut().cancel_save();
            if !env.store.trees().deferred().is_empty() {
                self.verification.adopt(env);
            }
        }
        if is_blocked || env.state.is_busy(Subject::Shard) {
            return next;
        }
        if core::mem::take(&mut self.needs_cursors)
            && let Some(load) = CursorsLoad::new(env)
        {
            // Every other step needs them, so this one waits for no slots.
            let permit = Permit { task: Task::Cursors, work: Work::Repair, slots: 1 };
            permit.start(env, Subject::Shard, Shape::Messages, load);
            return next;
        }
        env.cx.set_urgent(Work::Stream, self.streaming.is_urgent(env.cx));
        env.cx.set_urgent(Work::Repair, self.refresh.is_behind());
        let mut tasks = Task::IN_TURN;
        let last = tasks.iter().position(|task| Some(*task) == self.last);
        tasks.rotate_left(last.map_or(0, |at| at + 1));
        for task in tasks {
            while env.state.count(task) < task.max_steps() && !env.state.is_busy(Subject::Shard) {
                if let Turn::Wait(until) = self.poll(env, task) {
                    next = next.min(until);
                    break;
                }
            }
        }
        next
    }

    /// Starts one step of a task, if it has one and there are slots for it.
    fn poll(&mut self, env: &mut Env<'_>, task: Task) -> Turn {
        let may_run = match task {
            Task::Cursors => false,
            // These three run even on an almost full disk, because they free space.
            Task::Replay | Task::Cleanup | Task::Checkpoints => true,
            _ if env.store.space().is_low() => false,
            Task::Streaming | Task::Scheduler => true,
            Task::Refresh | Task::Verification => {
                env.cx.uses_cursors() && env.cx.view().fitness().bar.is_none()
            }
        };
        if !may_run {
            return Turn::IDLE;
        }
        if let Some(at) = self.retry_at.get(&task).filter(|at| **at > env.cx.now().elapsed) {
            return Turn::Wait(*at);
        }
        let work = match task {
            Task::Streaming => Work::Stream,
            // An operator who waits for a partition's trees lifts the rate of verification.
            Task::Verification if !env.store.trees().is_urgent() => Work::Verification,
            _ => Work::Repair,
        };
        let permit = match env.cx.room(work) {
            Ok(slots) => Permit { task, work, slots },
            Err(Wait::Full) => return Turn::IDLE,
            Err(Wait::Until(time)) => return Turn::Wait(time),
        };
        match task {
            Task::Cursors => Turn::IDLE,
            Task::Replay => replay::advance(env, permit),
            Task::Cleanup => self.cleanup.advance(env, permit),
            Task::Checkpoints => self.pulls.advance(env, permit),
            Task::Streaming => self.streaming.advance(env, permit),
            Task::Scheduler => self.scheduler.advance(env, permit),
            Task::Refresh => self.refresh.advance(env, &mut self.scheduler, permit),
            Task::Verification => self.verification.advance(env, &mut self.refresh, permit),
        }
    }

    pub(crate) fn handle(&mut self, env: &mut Env<'_>, event: Event) {
        match event {
            Event::Done(subject, outcome) => return self.on_done(env, subject, outcome),
            Event::Agreed(node, partition) => return self.scheduler.agree(env.cx, node, partition),
            Event::Wanted(node, partition) => self.scheduler.want_first(node, partition),
            Event::Pull(partition, pull) => self.pulls.add(partition, pull),
        }
        if self.has_view {
            self.next = self.next.min(env.cx.now().elapsed);
        }
    }

    /// Handles the result of a step.
    fn on_done(&mut self, env: &mut Env<'_>, subject: Subject, outcome: Outcome) {
        let Running { task, step, .. } =
            env.state.take(subject).expect("a step is running until its outcome is handled");
        let bytes = outcome.bytes();
        if bytes.is_none() {
            self.retry_at.insert(task, env.cx.now().elapsed.saturating_add(RETRY_DELAY));
        }
        let work = step.work();
        env.cx.finish_step(step, bytes.unwrap_or(0));
        self.account(env.cx, (task, work), bytes.unwrap_or(0));
        match &outcome {
            Outcome::CursorsLoaded => {
                self.has_cursors = true;
                self.refresh.review_soon();
            }
            Outcome::Compared(Some(_)) => self.done.compared += 1,
            Outcome::Targets(Some(targets)) => {
                self.done.compared += targets.partitions.len() as u64;
            }
            Outcome::Fetched(Some(fetched)) => self.done.rows += fetched.rows,
            _ => {}
        }
        self.last = Some(task);
        match (task, subject, outcome) {
            (_, _, Outcome::Cleared(Some(cleared))) => self.cleanup.done(cleared),
            (Task::Streaming, Subject::Partition(partition), outcome) => {
                self.streaming.done(env, partition, outcome);
            }
            (Task::Checkpoints, Subject::Partition(partition), outcome) => {
                self.pulls.done(env, partition, outcome);
            }
            (Task::Refresh, _, outcome) => {
                self.refresh.done(env, &mut self.scheduler, subject, outcome);
            }
            (Task::Verification, _, outcome) => self.verification.done(env, outcome),
            (Task::Scheduler, _, outcome) => self.scheduler.done(env.cx, outcome),
            _ => {}
        }
        self.advance(env);
    }

    /// Counts the bytes of a step in the totals, and against the rates that its kind of work
    /// shares.
    fn account(&mut self, cx: &mut Context, (task, work): (Task, Work), bytes: u64) {
        if work == Work::Verification {
            return;
        }
        self.done.bytes += bytes;
        if task == Task::Verification {
            // Reads that could not wait delay the later ones.
            cx.charge(Work::Verification, bytes);
        }
        // An explicit repair rate is one budget for all tasks, unless streams have their own.
        let is_shared = cx.limits().repair_rate.is_some() && cx.limits().transfer_rate.is_none();
        let is_stream = work == Work::Stream;
        if is_shared && is_stream {
            cx.charge(Work::Repair, bytes);
        }
        let owed = if is_shared && !is_stream { bytes } else { 0 };
        let now = cx.now().elapsed;
        let pause = cx.charge(Work::Stream, owed).saturating_sub(now);
        if is_stream || is_shared && pause > LONG_PAUSE {
            self.meter.record(now, bytes, pause);
        }
    }
}
