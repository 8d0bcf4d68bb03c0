//! Anti-entropy repair: this node compares its data with other replicas and fetches missing writes.
//! Every node does this, so a write on one replica reaches all (Dynamo, section 4.7).
//!
//! | trigger | action |
//! |---|---|
//! | becomes a replica, or may have lost writes | resync from all other replicas (`streaming`) |
//! | startup, or a peer comes back | compare all shared partitions (`scheduler`) |
//! | stops being a replica | erase the partition's data (`cleanup`) |
//! | otherwise | compare each partition in turn with a random replica (`scheduler`) |
//!
//! A *session* compares one partition with one peer and fetches the differences (`session`). Repair
//! runs one step at a time, is rate-limited, and slows down under request load.

mod cleanup;
mod compare;
mod fetch;
mod meter;
mod scheduler;
mod serve;
mod session;
mod streaming;
mod sweep;
pub(super) mod trees;

use core::time::Duration;

use kvorum_ring::PartitionId;

use super::Common;
use super::coordinator::scan::PAGE_BYTES;
use crate::NodeId;

pub(super) use cleanup::Clear;
pub(super) use compare::{Compare, Compared};
pub(super) use fetch::{Fetch, Fetched};
pub use scheduler::{Agreement, RepairProgress};
pub(super) use serve::ReplicaFetch;
pub use streaming::PullProgress;
pub(super) use sweep::Sweep;

use cleanup::{Cleared, Clearing};
use meter::Meter;
use scheduler::Routine;
use streaming::Filling;

/// Delay before retrying a failed step.
const AGAIN: Duration = Duration::from_secs(1);
/// A longer pause after another task's step counts as rate limiting of streaming.
const LONG_PAUSE: Duration = Duration::from_secs(5);

/// Page size under request load. A page is stored in one go, which delays requests. Full pages are
/// used again after `CALM` without requests.
const SMALL_PAGE_BYTES: u32 = 4 << 10;
/// Page size under request load when an explicit rate is set.
const PACED_PAGE_BYTES: u32 = 16 << 10;
const CALM: Duration = Duration::from_millis(200);
/// Under heavy load, the pause after a step is this multiple of the step's duration, unless the
/// step read and fetched almost nothing.
const STAND_BACK: u32 = 2;
/// The multiple for rebalancing, which runs on several nodes concurrently and is not urgent,
/// because no replica is missing.
const STAND_FURTHER_BACK: u32 = 5;
const NEXT_TO_NOTHING: u64 = 1 << 10;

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
}

/// The result of polling a task for its next step.
#[derive(Debug, PartialEq)]
enum Turn {
    /// An operation was started.
    Begun,
    /// There is no work before this time.
    Wait(Duration),
}

#[derive(Debug)]
pub(super) struct Repair {
    filling: Filling,
    /// The progress of streaming.
    meter: Meter,
    clearing: Clearing,
    routine: Routine,
    /// Totals since startup.
    done: RepairProgress,
    begun: Option<Step>,
    /// The task that ran the last step.
    last: Option<Part>,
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
    of: Part,
}

/// The tasks that share the repair schedule.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Part {
    Filling,
    Clearing,
    Routine,
}

impl Repair {
    /// Repair stays idle until it adopts its first view.
    pub(super) fn new() -> Self {
        let (routine, done) = (Routine::default(), RepairProgress::default());
        let (next, paused) = (Duration::MAX, Duration::ZERO);
        let (served, last_served) = (0, None);
        let (filling, clearing) = (Filling::default(), Clearing::default());
        let (begun, last) = (None, None);
        let meter = Meter::default();
        Self {
            filling,
            meter,
            clearing,
            routine,
            done,
            begun,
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
        self.routine.adopt(common);
        self.clearing.adopt(common);
        let is_useless = self.filling.adopt(common);
        let is_over = is_useless && self.begun.is_some_and(|step| step.of == Part::Filling);
        self.wake(common);
        is_over
    }

    /// Records that the step in progress was aborted.
    pub(super) fn step_is_ended(&mut self) {
        self.begun = None;
    }

    /// Starts a full repair of all partitions against all their replicas.
    pub(super) fn everything(&mut self, common: &mut Common, run: u64) {
        self.done.run = run;
        self.routine.want_everything(common);
        self.wake(common);
        self.go_on(common);
    }

    /// Schedules the next step as early as the rate limit allows.
    fn wake(&mut self, common: &Common) {
        self.next = self.next.min(common.now.elapsed.max(self.paused));
    }

    /// Applies a new rate limit immediately.
    pub(super) fn rate_has_changed(&mut self, common: &mut Common) {
        self.paused = common.now.elapsed;
        self.wake(common);
        self.go_on(common);
    }

    pub(super) fn next_timeout(&self) -> Option<Duration> {
        let step = self.begun.is_none().then_some(self.next);
        self.routine.next_timeout(step).into_iter().chain(self.filling.next_timeout()).min()
    }

    /// Starts the next step if it is due.
    pub(super) fn go_on(&mut self, common: &mut Common) {
        let now = common.now.elapsed;
        if self.begun.is_none() && self.next <= now {
            let has_failed = common.log.failure().is_some();
            // Streaming has priority, and the other two alternate. Cleanup runs even on an almost
            // full disk, because it frees space.
            let parts: &[Part] = match self.last {
                _ if has_failed => &[],
                _ if common.disk_is_low => &[Part::Clearing],
                Some(Part::Clearing) => &[Part::Filling, Part::Routine, Part::Clearing],
                _ => &[Part::Filling, Part::Clearing, Part::Routine],
            };
            self.next = Duration::MAX;
            if has_failed || common.disk_is_low {
                self.next = now.saturating_add(AGAIN);
                self.routine.disagree();
            }
            for of in parts.iter().copied() {
                let next = match of {
                    Part::Filling => self.filling.go_on(common),
                    Part::Clearing => self.clearing.go_on(common),
                    Part::Routine => self.routine.go_on(common),
                };
                match next {
                    Turn::Begun => {
                        (self.begun, self.last) = (Some(Step { since: now, of }), Some(of));
                        break;
                    }
                    Turn::Wait(until) => self.next = self.next.min(until),
                }
            }
        }
        self.filling.report(common, &self.meter);
        self.routine.report(common, self.done);
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, common: &mut Common, outcome: Outcome) {
        let bytes = match &outcome {
            Outcome::Wanted(node, partition) => {
                self.routine.want_first(*node, *partition);
                return self.wake(common);
            }
            Outcome::Agreed(node, partition) => {
                return self.routine.agree(common, *node, *partition);
            }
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
        if pause > LONG_PAUSE || self.begun.is_some_and(|step| step.of == Part::Filling) {
            self.meter.record(common.now.elapsed, bytes.unwrap_or(0), pause);
        }
        self.paused = common.now.elapsed.saturating_add(pause);
        self.next = self.paused;
        match (self.begun.take().map(|step| step.of), outcome) {
            (_, Outcome::Cleared(cleared)) => {
                cleared.into_iter().for_each(|cleared| self.clearing.done(cleared));
            }
            (Some(Part::Filling), outcome) => self.filling.done(outcome),
            (_, outcome) => self.routine.done(common, outcome),
        }
        self.go_on(common);
    }

    /// The pause after a step. An explicit rate is followed exactly. Otherwise, request load makes
    /// pauses longer and steps smaller.
    fn pause(&mut self, common: &mut Common, bytes: Option<u64>) -> Duration {
        let (now, requests) = (common.now.elapsed, common.served - self.served);
        self.served = common.served;
        if requests > 0 {
            self.last_served = Some(now);
        }
        let is_calm = self.last_served.is_none_or(|at| now >= at.saturating_add(CALM));
        let Some(bytes) = bytes else { return AGAIN };
        let limits = common.limits;
        let fills = self.begun.is_some_and(|step| step.of == Part::Filling);
        let asked = limits.transfer_rate.filter(|_| fills).or(limits.repair_rate);
        let rate = asked.unwrap_or(limits.pull_bytes_per_second).max(1);
        let pause = Duration::from_micros(bytes.saturating_mul(1_000_000) / rate);
        common.repair_page = match asked {
            _ if is_calm => PAGE_BYTES,
            Some(_) => PACED_PAGE_BYTES,
            None => SMALL_PAGE_BYTES,
        };
        if asked.is_some() || bytes < NEXT_TO_NOTHING {
            return pause;
        }
        let took = self.begun.map_or(Duration::ZERO, |step| now.saturating_sub(step.since));
        // Back off less at under one request per millisecond.
        let requests = u32::try_from(requests).unwrap_or(u32::MAX);
        let most = Duration::from_millis(1).saturating_mul(requests);
        let moves = match self.begun.map(|step| step.of) {
            Some(Part::Filling) => !self.filling.is_urgent(common),
            // Cleanup is urgent on a node that rejects writes for lack of space.
            Some(Part::Clearing) => !common.disk_is_low,
            Some(Part::Routine) | None => false,
        };
        pause.max(took.min(most) * if moves { STAND_FURTHER_BACK } else { STAND_BACK })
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
