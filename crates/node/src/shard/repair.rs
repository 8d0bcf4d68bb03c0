//! Anti-entropy repair: this node compares its data with other replicas and fetches missing writes.
//! Every node does this, so a write on one replica reaches all (Dynamo, section 4.7).
//!
//! | trigger | action |
//! |---|---|
//! | becomes a replica, or may have lost writes | resync from all other replicas (`streaming`) |
//! | startup, or a peer comes back | compare all shared partitions (`scheduler`) |
//! | stops being a replica | erase the partition's data (`cleanup`) |
//! | a checkpoint, or a new leader | fetch all differences from one replica (`checkpoint_pulls`) |
//! | otherwise | compare each partition in turn with a random replica (`scheduler`) |
//!
//! A *session* compares one partition with one peer and fetches the differences (`session`). Repair
//! runs one step at a time, is rate-limited, and slows down under request load.

mod checkpoint_pulls;
mod cleanup;
pub(crate) mod compare;
mod fetch;
mod meter;
mod scheduler;
mod serve;
mod session;
mod source_marks;
mod streaming;
mod sweep;

use core::convert::Infallible;
use core::time::Duration;

use kvorum_ring::PartitionId;

use crate::shard::context::Context;
use crate::shard::io::PAGE_BYTES;
use crate::shard::operation::{Layer, LayerEnv};
use crate::shard::store::Source;
use crate::{NodeId, RepairProgress};
use checkpoint_pulls::CheckpointPulls;
use cleanup::{Cleanup, Cleared};
use compare::Compared;
use fetch::Fetched;
use meter::Meter;
use scheduler::Scheduler;
use streaming::Streaming;

pub(crate) use serve::ReplicaFetch;

/// Delay before retrying a failed step.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A longer pause after another task's step counts as rate limiting of streaming.
const LONG_PAUSE: Duration = Duration::from_secs(5);

/// Page size under request load. A page is stored in one go, which delays requests. Full pages are
/// used again after `IDLE_AFTER` without requests.
const SMALL_PAGE_BYTES: u32 = 4 << 10;
/// Page size under request load when an explicit rate is set.
const PACED_PAGE_BYTES: u32 = 16 << 10;
const IDLE_AFTER: Duration = Duration::from_millis(200);
/// Under heavy load, the pause after a step is this multiple of the step's duration, unless the
/// step read and fetched almost nothing.
const BACKOFF_FACTOR: u32 = 2;
/// The multiple for rebalancing, which runs on several nodes concurrently and is not urgent,
/// because no replica is missing.
const REBALANCE_BACKOFF_FACTOR: u32 = 5;
const NEGLIGIBLE_BYTES: u64 = 1 << 10;

pub(crate) type Env<'a> = LayerEnv<'a, Pace>;

/// The layer of the steps of repair.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The bytes that one step fetches, unless the shard is calm enough for full pages.
    small_page: Option<u32>,
}

impl Layer for Pace {
    type Child = Infallible;
    type Event = Outcome;
}

impl Pace {
    fn page_bytes(&self) -> u32 {
        self.small_page.unwrap_or(PAGE_BYTES)
    }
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
    /// A partition may differ from a peer's: the peer has just fetched from this node, or a hint
    /// for it was dropped.
    Wanted(NodeId, PartitionId),
    /// A peer has compared a partition with this node and found it identical.
    Agreed(NodeId, PartitionId),
    /// Whether the checkpoint marks of a partition's sources were taken over.
    MarksTaken(bool),
    /// A checkpoint, or a leader that catches up, needs a pull.
    Pull(PartitionId, Source),
}

/// The result of polling a task for its next step.
#[derive(Debug, PartialEq)]
enum Turn {
    /// An operation was started.
    Started,
    /// There is no work before this time.
    Wait(Duration),
}

#[derive(Debug)]
pub(crate) struct Repair {
    streaming: Streaming,
    /// The progress of streaming.
    meter: Meter,
    cleanup: Cleanup,
    pulls: CheckpointPulls,
    scheduler: Scheduler,
    /// Totals since startup.
    done: RepairProgress,
    current: Option<Step>,
    /// The task that ran the last step.
    last: Option<Task>,
    /// When the next step is due. `paused` is the earliest time that the rate limit allows.
    next: Duration,
    paused: Duration,
    /// The request count when the last step ended. `last_served` is when it last increased.
    served: u64,
    last_served: Option<Duration>,
}

/// The step in progress.
#[derive(Clone, Copy, Debug)]
struct Step {
    since: Duration,
    of: Task,
}

/// The tasks that share the repair schedule.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Task {
    Streaming,
    Cleanup,
    Checkpoints,
    Scheduler,
}

impl Repair {
    /// Repair stays idle until it adopts its first view.
    pub(crate) fn new() -> Self {
        let (scheduler, done) = (Scheduler::default(), RepairProgress::default());
        let (next, paused) = (Duration::MAX, Duration::ZERO);
        let (served, last_served) = (0, None);
        let (streaming, cleanup) = (Streaming::default(), Cleanup::default());
        let (current, last) = (None, None);
        let meter = Meter::default();
        Self {
            streaming,
            meter,
            cleanup,
            pulls: CheckpointPulls::default(),
            scheduler,
            done,
            current,
            last,
            next,
            paused,
            served,
            last_served,
        }
    }

    /// Updates all tasks for a new view. Returns whether the step in progress is now obsolete.
    pub(crate) fn adopt(&mut self, env: &mut Env<'_>) -> bool {
        let partitions = shared_partitions(env.cx).collect();
        env.store.trees_mut().adopt(env.cx.view(), partitions);
        self.scheduler.adopt(env);
        self.cleanup.adopt(env.cx);
        let is_useless = self.streaming.adopt(env.cx);
        let should_abort =
            is_useless && self.current.is_some_and(|step| step.of == Task::Streaming);
        self.wake(env.cx);
        should_abort
    }

    /// Records that the step in progress was aborted.
    pub(crate) fn on_step_aborted(&mut self) {
        self.current = None;
    }

    /// Starts a full repair of all partitions against all their replicas.
    pub(crate) fn everything(&mut self, env: &mut Env<'_>, run: u64) {
        self.done.run = run;
        self.scheduler.want_everything(env);
        self.wake(env.cx);
        self.advance(env);
    }

    /// Schedules the next step as early as the rate limit allows.
    fn wake(&mut self, cx: &Context) {
        self.next = self.next.min(cx.now().elapsed.max(self.paused));
    }

    /// Applies a new rate limit immediately.
    pub(crate) fn on_rate_change(&mut self, env: &mut Env<'_>) {
        self.paused = env.cx.now().elapsed;
        self.wake(env.cx);
        self.advance(env);
    }

    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        let step = self.current.is_none().then_some(self.next);
        self.scheduler.next_timeout(step).into_iter().chain(self.streaming.next_timeout()).min()
    }

    /// Starts the next step if it is due.
    pub(crate) fn advance(&mut self, env: &mut Env<'_>) {
        let now = env.cx.now().elapsed;
        if self.current.is_none() && self.next <= now {
            let has_failed = env.store.log().failure().is_some();
            // Streaming has priority, and the others take turns. Cleanup and checkpoints run even
            // on an almost full disk, because they free space.
            let (streaming, cleanup) = (Task::Streaming, Task::Cleanup);
            let (checkpoints, scheduler) = (Task::Checkpoints, Task::Scheduler);
            let tasks: &[Task] = match self.last {
                _ if has_failed => &[],
                _ if env.store.space().is_low() => &[cleanup, checkpoints],
                Some(Task::Cleanup) => &[streaming, checkpoints, scheduler, cleanup],
                Some(Task::Checkpoints) => &[streaming, scheduler, cleanup, checkpoints],
                _ => &[streaming, cleanup, checkpoints, scheduler],
            };
            self.next = Duration::MAX;
            if has_failed || env.store.space().is_low() {
                self.next = now.saturating_add(RETRY_DELAY);
                self.scheduler.disagree();
            }
            for of in tasks.iter().copied() {
                let next = match of {
                    Task::Streaming => self.streaming.advance(env),
                    Task::Cleanup => self.cleanup.advance(env),
                    Task::Checkpoints => self.pulls.advance(env),
                    Task::Scheduler => self.scheduler.advance(env),
                };
                match next {
                    Turn::Started => {
                        (self.current, self.last) = (Some(Step { since: now, of }), Some(of));
                        break;
                    }
                    Turn::Wait(until) => self.next = self.next.min(until),
                }
            }
        }
        self.streaming.report(env, &self.meter);
        self.scheduler.report(env, self.done);
    }

    /// Handles the result of a step.
    pub(crate) fn done(&mut self, env: &mut Env<'_>, outcome: Outcome) {
        let bytes = match &outcome {
            Outcome::Wanted(node, partition) => {
                self.scheduler.want_first(*node, *partition);
                return self.wake(env.cx);
            }
            Outcome::Agreed(node, partition) => {
                return self.scheduler.agree(env.cx, *node, *partition);
            }
            Outcome::Pull(partition, pull) => {
                self.pulls.add(*partition, pull.clone());
                return self.wake(env.cx);
            }
            Outcome::MarksTaken(is_taken) => is_taken.then_some(0),
            Outcome::Swept(bytes) => *bytes,
            Outcome::Compared(compared) => compared.as_ref().map(|compared| compared.bytes),
            Outcome::Fetched(fetched) => fetched.as_ref().map(|fetched| fetched.bytes),
            Outcome::Cleared(cleared) => cleared.as_ref().map(|cleared| cleared.bytes),
        };
        self.done.bytes += bytes.unwrap_or(0);
        match &outcome {
            Outcome::Compared(Some(_)) => self.done.compared += 1,
            Outcome::Fetched(Some(fetched)) => self.done.rows += fetched.rows,
            _ => {}
        }
        let pause = self.pause(env, bytes);
        if pause > LONG_PAUSE || self.current.is_some_and(|step| step.of == Task::Streaming) {
            self.meter.record(env.cx.now().elapsed, bytes.unwrap_or(0), pause);
        }
        self.paused = env.cx.now().elapsed.saturating_add(pause);
        self.next = self.paused;
        match (self.current.take().map(|step| step.of), outcome) {
            (_, Outcome::Cleared(cleared)) => {
                cleared.into_iter().for_each(|cleared| self.cleanup.done(cleared));
            }
            (Some(Task::Streaming), outcome) => self.streaming.done(outcome),
            (Some(Task::Checkpoints), outcome) => self.pulls.done(env.cx.now().elapsed, outcome),
            (_, outcome) => self.scheduler.done(env.cx, outcome),
        }
        self.advance(env);
    }

    /// The pause after a step. An explicit rate is followed exactly. Otherwise, request load makes
    /// pauses longer and steps smaller.
    fn pause(&mut self, env: &mut Env<'_>, bytes: Option<u64>) -> Duration {
        let now = env.cx.now().elapsed;
        let requests = env.cx.served() - self.served;
        self.served = env.cx.served();
        if requests > 0 {
            self.last_served = Some(now);
        }
        let is_calm = self.last_served.is_none_or(|at| now >= at.saturating_add(IDLE_AFTER));
        let Some(bytes) = bytes else { return RETRY_DELAY };
        let limits = env.cx.limits();
        let fills = self.current.is_some_and(|step| step.of == Task::Streaming);
        let asked = limits.transfer_rate.filter(|_| fills).or(limits.repair_rate);
        let rate = asked.unwrap_or(limits.pull_bytes_per_second).max(1);
        let pause = Duration::from_micros(bytes.saturating_mul(1_000_000) / rate);
        let small_page = if asked.is_some() { PACED_PAGE_BYTES } else { SMALL_PAGE_BYTES };
        env.state.small_page = (!is_calm).then_some(small_page);
        if asked.is_some() || bytes < NEGLIGIBLE_BYTES {
            return pause;
        }
        let took = self.current.map_or(Duration::ZERO, |step| now.saturating_sub(step.since));
        // Back off less at under one request per millisecond.
        let requests = u32::try_from(requests).unwrap_or(u32::MAX);
        let cap = Duration::from_millis(1).saturating_mul(requests);
        let moves = match self.current.map(|step| step.of) {
            Some(Task::Streaming) => !self.streaming.is_urgent(env.cx),
            // Cleanup is urgent on a node that rejects writes for lack of space.
            Some(Task::Cleanup) => !env.store.space().is_low(),
            Some(Task::Checkpoints | Task::Scheduler) | None => false,
        };
        pause.max(took.min(cap) * if moves { REBALANCE_BACKOFF_FACTOR } else { BACKOFF_FACTOR })
    }
}

/// This shard's partitions that are replicated both here and on another node.
fn shared_partitions(cx: &Context) -> impl Iterator<Item = PartitionId> + '_ {
    let layout = cx.view().layout.iter();
    let partitions = layout.flat_map(|layout| layout.partitions().iter());
    partitions.filter(|partition| {
        cx.owns(*partition) && cx.holds(*partition) && cx.view().replicas(*partition).count() > 1
    })
}
