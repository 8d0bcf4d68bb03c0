//! The steps of repair that are in flight, and which of them may overlap.
//!
//! Steps overlap so that a long round trip does not limit repair. Two rules keep them apart:
//!
//! - No two steps have the same [`Subject`]. So the steps of one partition run in order, and none
//!   stores a record between the listing and the merges of another.
//! - At most one step is *exclusive*. Those steps read or write the store beside the log, and
//!   share state that belongs to no single partition: the reading of trees, and the backfill.

use core::convert::Infallible;
use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_background::SLOT_BYTES;
use kvorum_record::{NodeId, StoredKey};
use kvorum_ring::PartitionId;

use super::{Env, Event, Outcome, Task};
use crate::Work;
use crate::shard::context::background::{PAGE_SLOTS, Step};
use crate::shard::operation::{InFlight, Layer};

/// The most steps that one task has in flight.
pub(super) const MAX_OVERLAP: usize = 16;

/// The layer of the steps of repair.
#[derive(Debug, Default)]
pub(crate) struct Steps {
    running: BTreeMap<Subject, Running>,
    /// The last key whose changes were replayed.
    pub(super) replayed: Option<StoredKey>,
}

impl Layer for Steps {
    type Child = Infallible;
    type Event = Event;
}

/// What a step works on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    /// Any number of partitions. No step starts while such a one runs.
    Shard,
    Partition(PartitionId),
    /// The sums of the partitions that are shared with this peer.
    Round(NodeId),
}

#[derive(Debug)]
pub(super) struct Running {
    pub(super) task: Task,
    pub(super) step: Step,
    is_exclusive: bool,
}

/// A task's permission to start one step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Permit {
    pub(super) task: Task,
    pub(super) work: Work,
    /// The most slots that the step may take.
    pub(super) slots: u32,
}

/// The load that a step causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// Small messages to peers.
    Messages,
    /// A page from a peer, which goes through the log.
    Fetch,
    /// Several pages from a peer, which may become a backfill. It is exclusive.
    Window,
    /// A page of this node's store. It is exclusive.
    Local,
}

/// The result of polling a task for its next step.
#[derive(Debug, PartialEq)]
pub(super) enum Turn {
    /// A step was started.
    Started,
    /// There is no work before this time, unless a step ends.
    Wait(Duration),
}

impl Turn {
    /// There is no work until a step ends or the view changes.
    pub(super) const IDLE: Self = Self::Wait(Duration::MAX);
}

impl Steps {
    pub(super) fn is_busy(&self, subject: Subject) -> bool {
        self.running.contains_key(&subject)
    }

    /// Whether a step on this partition may start, as far as that depends on the partition.
    pub(super) fn is_free(&self, partition: PartitionId) -> bool {
        !self.is_busy(Subject::Partition(partition))
    }

    pub(super) fn has_exclusive(&self) -> bool {
        self.running.values().any(|running| running.is_exclusive)
    }

    /// Whether an exclusive step on this partition may start.
    pub(super) fn allows_exclusive(&self, partition: PartitionId) -> bool {
        self.is_free(partition) && !self.has_exclusive()
    }

    pub(super) fn count(&self, task: Task) -> usize {
        self.running.values().filter(|running| running.task == task).count()
    }

    pub(super) fn task_of(&self, partition: PartitionId) -> Option<Task> {
        self.running.get(&Subject::Partition(partition)).map(|running| running.task)
    }

    /// The bytes that the step on this partition may read or fetch at once.
    pub(super) fn bytes(&self, partition: PartitionId) -> u32 {
        let running = self.running.get(&Subject::Partition(partition));
        running.expect("only a running step asks for its size").step.slots() * SLOT_BYTES
    }

    pub(super) fn take(&mut self, subject: Subject) -> Option<Running> {
        self.running.remove(&subject)
    }
}

impl Permit {
    /// Starts a step. The caller must have checked that it may overlap with the others.
    pub(super) fn start(
        self,
        env: &mut Env<'_>,
        subject: Subject,
        shape: Shape,
        operation: impl InFlight<Steps> + 'static,
    ) -> Turn {
        let is_exclusive = matches!(shape, Shape::Window | Shape::Local);
        assert!(!is_exclusive || !env.state.has_exclusive(), "exclusive steps never overlap");
        let slots = match shape {
            Shape::Messages => 1,
            // The pages in flight must leave nearly all of the log's queue to requests.
            Shape::Fetch => {
                let bytes = env.cx.limits().undurable_bytes / (16 * MAX_OVERLAP);
                u32::try_from(bytes).map_or(PAGE_SLOTS, |bytes| PAGE_SLOTS.min(bytes / SLOT_BYTES))
            }
            // It leaves slots for the messages that prepare the next partitions.
            Shape::Window => (env.cx.config().window_bytes / SLOT_BYTES).min(self.slots * 3 / 4),
            Shape::Local => PAGE_SLOTS,
        };
        let step = env.cx.start_step(self.work, slots.clamp(1, self.slots));
        let running = Running { task: self.task, step, is_exclusive };
        let other = env.state.running.insert(subject, running);
        assert!(other.is_none(), "two steps never work on the same subject");
        env.spawn(operation);
        Turn::Started
    }
}

/// Ends the current operation, which is the step on `subject`.
pub(super) fn finish(env: &mut Env<'_>, subject: Subject, outcome: Outcome) {
    env.raise(Event::Done(subject, outcome));
    env.cx.end();
}

/// Frees the slots of a step whose operation has been removed.
pub(crate) fn abort_step(env: &mut Env<'_>, partition: PartitionId) {
    if let Some(running) = env.state.take(Subject::Partition(partition)) {
        env.cx.finish_step(running.step, 0);
    }
}
