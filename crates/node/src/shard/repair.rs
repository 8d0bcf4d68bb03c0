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
mod compare;
mod fetch;
mod meter;
mod range_delete;
mod scheduler;
mod serve;
mod session;
mod source_marks;
mod streaming;
mod sweep;
pub(super) mod trees;

use core::time::Duration;

use kvorum_ring::PartitionId;

use super::Common;
use super::coordinator::scan::PAGE_BYTES;
use crate::NodeId;

pub(super) use checkpoint_pulls::Source;
pub(super) use cleanup::Clear;
pub(super) use compare::{Compare, Compared};
pub(super) use fetch::{Fetch, Fetched};
pub use range_delete::RangeDelete;
pub(super) use range_delete::RangeDeletes;
pub use scheduler::{Agreement, RepairProgress};
pub(super) use serve::ReplicaFetch;
pub(super) use source_marks::SourceMarks;
pub use streaming::PullProgress;
pub(super) use sweep::Sweep;

use checkpoint_pulls::CheckpointPulls;
use cleanup::{Cleanup, Cleared};
use meter::Meter;
use scheduler::Scheduler;
use streaming::Streaming;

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

/// The result of a repair step.
#[derive(Debug)]
pub(super) enum Outcome {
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
pub(super) struct Repair {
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
    pub(super) fn new() -> Self {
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
    pub(super) fn adopt(&mut self, common: &mut Common) -> bool {
        let partitions = shared_partitions(common).collect();
        let view = std::sync::Arc::clone(&common.view);
        common.trees.adopt(&view, partitions);
        self.scheduler.adopt(common);
        self.cleanup.adopt(common);
        let is_useless = self.streaming.adopt(common);
        let should_abort =
            is_useless && self.current.is_some_and(|step| step.of == Task::Streaming);
        self.wake(common);
        should_abort
    }

    /// Records that the step in progress was aborted.
    pub(super) fn on_step_aborted(&mut self) {
        self.current = None;
    }

    /// Starts a full repair of all partitions against all their replicas.
    pub(super) fn everything(&mut self, common: &mut Common, run: u64) {
        self.done.run = run;
        self.scheduler.want_everything(common);
        self.wake(common);
        self.advance(common);
    }

    /// Schedules the next step as early as the rate limit allows.
    fn wake(&mut self, common: &Common) {
        self.next = self.next.min(common.now.elapsed.max(self.paused));
    }

    /// Applies a new rate limit immediately.
    pub(super) fn on_rate_change(&mut self, common: &mut Common) {
        self.paused = common.now.elapsed;
        self.wake(common);
        self.advance(common);
    }

    pub(super) fn next_timeout(&self) -> Option<Duration> {
        let step = self.current.is_none().then_some(self.next);
        self.scheduler.next_timeout(step).into_iter().chain(self.streaming.next_timeout()).min()
    }

    /// Starts the next step if it is due.
    pub(super) fn advance(&mut self, common: &mut Common) {
        let now = common.now.elapsed;
        if self.current.is_none() && self.next <= now {
            let has_failed = common.log.failure().is_some();
            // Streaming has priority, and the others take turns. Cleanup and checkpoints run even
            // on an almost full disk, because they free space.
            let (streaming, cleanup) = (Task::Streaming, Task::Cleanup);
            let (checkpoints, scheduler) = (Task::Checkpoints, Task::Scheduler);
            let tasks: &[Task] = match self.last {
                _ if has_failed => &[],
                _ if common.disk_is_low => &[cleanup, checkpoints],
                Some(Task::Cleanup) => &[streaming, checkpoints, scheduler, cleanup],
                Some(Task::Checkpoints) => &[streaming, scheduler, cleanup, checkpoints],
                _ => &[streaming, cleanup, checkpoints, scheduler],
            };
            self.next = Duration::MAX;
            if has_failed || common.disk_is_low {
                self.next = now.saturating_add(RETRY_DELAY);
                self.scheduler.disagree();
            }
            for of in tasks.iter().copied() {
                let next = match of {
                    Task::Streaming => self.streaming.advance(common),
                    Task::Cleanup => self.cleanup.advance(common),
                    Task::Checkpoints => self.pulls.advance(common),
                    Task::Scheduler => self.scheduler.advance(common),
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
        self.streaming.report(common, &self.meter);
        self.scheduler.report(common, self.done);
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, common: &mut Common, outcome: Outcome) {
        let bytes = match &outcome {
            Outcome::Wanted(node, partition) => {
                self.scheduler.want_first(*node, *partition);
                return self.wake(common);
            }
            Outcome::Agreed(node, partition) => {
                return self.scheduler.agree(common, *node, *partition);
            }
            Outcome::Pull(partition, pull) => {
                self.pulls.add(*partition, pull.clone());
                return self.wake(common);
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
        let pause = self.pause(common, bytes);
        if pause > LONG_PAUSE || self.current.is_some_and(|step| step.of == Task::Streaming) {
            self.meter.record(common.now.elapsed, bytes.unwrap_or(0), pause);
        }
        self.paused = common.now.elapsed.saturating_add(pause);
        self.next = self.paused;
        match (self.current.take().map(|step| step.of), outcome) {
            (_, Outcome::Cleared(cleared)) => {
                cleared.into_iter().for_each(|cleared| self.cleanup.done(cleared));
            }
            (Some(Task::Streaming), outcome) => self.streaming.done(outcome),
            (Some(Task::Checkpoints), outcome) => self.pulls.done(common.now.elapsed, outcome),
            (_, outcome) => self.scheduler.done(common, outcome),
        }
        self.advance(common);
    }

    /// The pause after a step. An explicit rate is followed exactly. Otherwise, request load makes
    /// pauses longer and steps smaller.
    fn pause(&mut self, common: &mut Common, bytes: Option<u64>) -> Duration {
        let (now, requests) = (common.now.elapsed, common.served - self.served);
        self.served = common.served;
        if requests > 0 {
            self.last_served = Some(now);
        }
        let is_calm = self.last_served.is_none_or(|at| now >= at.saturating_add(IDLE_AFTER));
        let Some(bytes) = bytes else { return RETRY_DELAY };
        let limits = common.limits;
        let fills = self.current.is_some_and(|step| step.of == Task::Streaming);
        let asked = limits.transfer_rate.filter(|_| fills).or(limits.repair_rate);
        let rate = asked.unwrap_or(limits.pull_bytes_per_second).max(1);
        let pause = Duration::from_micros(bytes.saturating_mul(1_000_000) / rate);
        common.repair_page = match asked {
            _ if is_calm => PAGE_BYTES,
            Some(_) => PACED_PAGE_BYTES,
            None => SMALL_PAGE_BYTES,
        };
        if asked.is_some() || bytes < NEGLIGIBLE_BYTES {
            return pause;
        }
        let took = self.current.map_or(Duration::ZERO, |step| now.saturating_sub(step.since));
        // Back off less at under one request per millisecond.
        let requests = u32::try_from(requests).unwrap_or(u32::MAX);
        let cap = Duration::from_millis(1).saturating_mul(requests);
        let moves = match self.current.map(|step| step.of) {
            Some(Task::Streaming) => !self.streaming.is_urgent(common),
            // Cleanup is urgent on a node that rejects writes for lack of space.
            Some(Task::Cleanup) => !common.disk_is_low,
            Some(Task::Checkpoints | Task::Scheduler) | None => false,
        };
        pause.max(took.min(cap) * if moves { REBALANCE_BACKOFF_FACTOR } else { BACKOFF_FACTOR })
    }
}

/// This shard's partitions that are replicated both here and on another node.
fn shared_partitions(common: &Common) -> impl Iterator<Item = PartitionId> + '_ {
    let layout = common.view.layout.iter();
    let partitions = layout.flat_map(|layout| layout.partitions().iter());
    partitions.filter(|partition| {
        common.owns(*partition)
            && common.holds(*partition)
            && common.view.replicas(*partition).count() > 1
    })
}
