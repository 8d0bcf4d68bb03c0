//! Repair: this node compares what it holds with other replicas, and fetches what it lacks. Every
//! node does, so whatever one of them holds comes to all (Dynamo, section 4.7).
//!
//! | when | what |
//! |---|---|
//! | it gets a place, or may lack acknowledged writes | all of it, from all others (`filling`) |
//! | after a start, or when a node is back | all that it shares with the others |
//! | it has no place in a partition any more | what it holds there is erased (`clearing`) |
//! | otherwise | one partition after another, each with a random replica (`routine`) |
//!
//! A partition is *visited*: compared with that of one other node, and what differs is fetched
//! (`visit`). One thing is done at a time, at a bounded pace, and slower while there are requests.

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

/// When that is tried again which could not be done.
const AGAIN: Duration = Duration::from_secs(1);
/// A pause after another part's step that is longer than this counts as rate limiting of filling.
const LONG_PAUSE: Duration = Duration::from_secs(5);

/// What is fetched at once while there are requests: the rows of a page are stored in one go, and
/// requests wait for that. Large pages are fetched when there was no request for so long.
const SMALL_PAGE_BYTES: u32 = 4 << 10;
/// The same where a pace was asked for.
const PACED_PAGE_BYTES: u32 = 16 << 10;
const CALM: Duration = Duration::from_millis(200);
/// While there are many requests, a pause is so many times as long as the step before, unless that
/// has read and fetched next to nothing.
const STAND_BACK: u32 = 2;
/// The same where partitions move. Several nodes do that at a time, and no replica is missing.
const STAND_FURTHER_BACK: u32 = 5;
const NEXT_TO_NOTHING: u64 = 1 << 10;

/// What a step of repair has come to.
#[derive(Debug)]
pub(super) enum Outcome {
    /// A page of a tree was read: so many bytes, if it could be.
    Swept(Option<u64>),
    /// A partition was compared, if it could be.
    Compared(Option<Compared>),
    /// What was lacking is stored, or cannot be had.
    Fetched(Option<Fetched>),
    /// A page was erased, if it could be.
    Cleared(Option<Cleared>),
    /// A partition may differ from that of a node: that one has just fetched what it lacked, or a
    /// write was not kept for it.
    Wanted(NodeId, PartitionId),
    /// A node has compared a partition with this one, and both hold the same.
    Agreed(NodeId, PartitionId),
}

/// What is next.
#[derive(Debug, PartialEq)]
enum Turn {
    /// An operation was begun.
    Begun,
    /// Nothing before that moment.
    Wait(Duration),
}

#[derive(Debug)]
pub(super) struct Repair {
    filling: Filling,
    /// The progress of filling.
    meter: Meter,
    clearing: Clearing,
    routine: Routine,
    /// What was done since the start.
    done: RepairProgress,
    begun: Option<Step>,
    /// Whose step was the last.
    last: Option<Part>,
    /// When the next step is to begin, and when it may at the earliest.
    next: Duration,
    paused: Duration,
    /// How many requests had come when the last step ended, and when some last had.
    served: u64,
    last_served: Option<Duration>,
}

/// What is under way.
#[derive(Clone, Copy, Debug)]
struct Step {
    since: Duration,
    of: Part,
}

/// Whose step it is.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Part {
    Filling,
    Clearing,
    Routine,
}

impl Repair {
    /// It begins with the first view that it is told of.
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

    /// Takes note of a new view: what there is to compare, with whom, and what this node may lack.
    /// Gives whether a step that is under way is of no use any more.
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

    /// The step that was under way is ended.
    pub(super) fn step_is_ended(&mut self) {
        self.begun = None;
    }

    /// Everything is compared with everybody now.
    pub(super) fn everything(&mut self, common: &mut Common, run: u64) {
        self.done.run = run;
        self.routine.want_everything(common);
        self.wake(common);
        self.go_on(common);
    }

    /// There may be more to do than there was, or another pace holds.
    fn wake(&mut self, common: &Common) {
        self.next = self.next.min(common.now.elapsed.max(self.paused));
    }

    /// From now on it goes faster, or slower.
    pub(super) fn rate_has_changed(&mut self, common: &mut Common) {
        self.paused = common.now.elapsed;
        self.wake(common);
        self.go_on(common);
    }

    pub(super) fn next_timeout(&self) -> Option<Duration> {
        let step = self.begun.is_none().then_some(self.next);
        self.routine.next_timeout(step).into_iter().chain(self.filling.next_timeout()).min()
    }

    /// Begins the next step when it is time.
    pub(super) fn go_on(&mut self, common: &mut Common) {
        let now = common.now.elapsed;
        if self.begun.is_none() && self.next <= now {
            let has_failed = common.log.failure().is_some();
            // The two others take turns. To clear makes room where the disk is almost full.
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

    /// A step is done.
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

    /// How long to wait after a step. A rate that was asked for is kept to. Otherwise pauses are
    /// longer while there are requests, and steps smaller.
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
        // With less than a request in a millisecond, less.
        let requests = u32::try_from(requests).unwrap_or(u32::MAX);
        let most = Duration::from_millis(1).saturating_mul(requests);
        let moves = match self.begun.map(|step| step.of) {
            Some(Part::Filling) => !self.filling.is_urgent(common),
            // A node that is short of room takes no writes until it has some.
            Some(Part::Clearing) => !common.disk_is_low,
            Some(Part::Routine) | None => false,
        };
        pause.max(took.min(most) * if moves { STAND_FURTHER_BACK } else { STAND_BACK })
    }
}

/// The partitions of this shard of which this node holds a replica, and not the only one.
fn shared_partitions(common: &Common) -> impl Iterator<Item = PartitionId> + '_ {
    let layout = common.view.layout.iter();
    let partitions = layout.flat_map(|layout| layout.partitions().iter());
    partitions.filter(|partition| {
        common.owns(*partition)
            && common.holds(*partition)
            && common.view.replicas(*partition).count() > 1
    })
}
