//! Anti-entropy repair: this node compares its data with other replicas and fetches missing writes.
//! Every node does this, so a write on one replica reaches all (Dynamo, section 4.7).
//!
//! | trigger | action |
//! |---|---|
//! | becomes a replica, or may have lost writes | resync from all other replicas (`streaming`) |
//! | startup, or a peer comes back | compare all shared partitions (`scheduler`) |
//! | stops being a replica | erase the partition's data (`cleanup`) |
//! | a checkpoint, or a new leader | fetch all differences from one replica (`checkpoint_pulls`) |
//! | a crash | apply the last changes to the saved trees (`replay`) |
//! | no saved trees, or its weekly turn | read a partition, and rebuild its trees (`verify`) |
//! | otherwise | compare the partitions with each peer (`refresh`) |
//!
//! A *pull* compares one partition with one peer, and fetches the differences since a cursor. Where
//! there are no cursors, a *session* does that by reading the whole partition. Repair runs one step
//! at a time, is rate-limited, and slows down under request load.

mod checkpoint_pulls;
mod cleanup;
pub(crate) mod compare;
mod cursors_load;
mod divergence;
mod exchange;
mod fetch;
mod meter;
mod pace;
mod pull;
mod refresh;
mod replay;
mod scheduler;
mod serve;
mod session;
mod source_marks;
mod streaming;
mod sweep;
mod targets;
mod verify;

use core::time::Duration;

use kvorum_cluster::RepairProgress;
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use crate::ScanPage;
use crate::message::repair::{Targets, TreeNeed};
use crate::shard::context::Context;
use crate::shard::operation::LayerEnv;
use crate::shard::store::Source;
use crate::shard::store::saved::adopt_trees;
use checkpoint_pulls::CheckpointPulls;
use cleanup::{Cleanup, Cleared};
use compare::Compared;
use cursors_load::CursorsLoad;
use fetch::Fetched;
use meter::Meter;
use pull::Reason;
use refresh::Refresh;
use scheduler::Scheduler;
use streaming::Streaming;
use verify::Verification;

pub(crate) use pace::Pace;
pub(crate) use serve::ReplicaFetch;
pub(crate) use targets::ReplicaTargets;

/// Delay before retrying a failed step.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A longer pause after another task's step counts as rate limiting of streaming.
const LONG_PAUSE: Duration = Duration::from_secs(5);

pub(crate) type Env<'a> = LayerEnv<'a, Pace>;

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
    /// The checkpoint marks of a partition's sources were taken over. Holds those whose floor of
    /// strong records is below the highest; `None` on failure.
    MarksTaken(Option<Vec<NodeId>>),
    /// Whether the sources' journals agree with this replica's, which now has their chains.
    ChainsTaken(bool),
    /// A checkpoint, or a leader that catches up, needs a pull.
    Pull(PartitionId, Source),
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
            Self::CursorsLoaded | Self::Wanted(..) | Self::Agreed(..) | Self::Pull(..) => Some(0),
        }
    }
}

/// The result of polling a task for its next step.
#[derive(Debug, PartialEq)]
enum Turn {
    /// An operation was started.
    Started,
    /// There is no work before this time.
    Wait(Duration),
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
    /// Whether the view may have partitions whose cursors are not loaded.
    needs_cursors: bool,
    /// Totals since startup.
    done: RepairProgress,
    current: Option<Step>,
    /// The task that ran the last step.
    last: Option<Task>,
    /// The last one other than a stream with windows, which has every second turn.
    last_in_turn: Option<Task>,
    owes_turn: bool,
    /// When the next step is due. `paused` is the earliest time that the rate limit allows.
    next: Duration,
    paused: Duration,
    /// The same for streaming.
    stream_paused: Duration,
    /// The request count when the last step ended. `last_served` is when it last increased.
    served: u64,
    last_served: Option<Duration>,
}

/// The step in progress.
#[derive(Clone, Copy, Debug)]
struct Step {
    since: Duration,
    of: Task,
    /// The shard's total delay of requests at the start.
    delay_before: Duration,
}

/// The tasks that share the repair schedule.
#[derive(Clone, Copy, Debug, PartialEq)]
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

impl Repair {
    /// Repair stays idle until it adopts its first view.
    pub(crate) fn new() -> Self {
        Self { next: Duration::MAX, ..Self::default() }
    }

    /// Updates all tasks for a new view. Returns whether the step in progress is now obsolete.
    pub(crate) fn adopt(&mut self, env: &mut Env<'_>) -> bool {
        adopt_trees(env.cx, env.store);
        if env.cx.uses_cursors() {
            self.needs_cursors = true;
            self.refresh.adopt(env);
            self.verification.adopt(env);
        }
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
        if env.cx.uses_cursors() {
            for partition in env.store.trees().partitions().to_vec() {
                env.store.trees_mut().want(partition, TreeNeed::Now);
                self.refresh.request(env, partition, Reason::Audit);
            }
        } else {
            self.scheduler.want_everything(env);
        }
        self.wake(env.cx);
        self.advance(env);
    }

    /// Whether this node is fetching a partition's missing records from a peer.
    pub(crate) fn is_pulling(&self, env: &Env<'_>, partition: PartitionId, node: NodeId) -> bool {
        !env.store.space().is_low() && self.refresh.is_catching_up((partition, node))
    }

    /// Schedules the next step as early as the rate limit allows.
    fn wake(&mut self, cx: &Context) {
        self.next = self.next.min(cx.now().elapsed.max(self.paused.min(self.stream_paused)));
    }

    /// Applies a new rate limit immediately.
    pub(crate) fn on_rate_change(&mut self, env: &mut Env<'_>) {
        self.paused = env.cx.now().elapsed;
        self.stream_paused = self.paused;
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
            // The backfill of an aborted step must not land behind a cleanup or another stream.
            let is_blocked =
                env.store.log().failure().is_some() || env.store.backfill_place().is_some();
            let is_low = env.store.space().is_low();
            let mut turns = [
                Task::Cleanup,
                Task::Checkpoints,
                Task::Scheduler,
                Task::Refresh,
                Task::Verification,
                Task::Replay,
            ];
            let last = turns.iter().position(|task| Some(*task) == self.last_in_turn && !is_low);
            turns.rotate_left(last.map_or(0, |at| at + 1));
            self.next = Duration::MAX;
            if is_blocked || is_low {
                self.next = now.saturating_add(RETRY_DELAY);
                self.scheduler.disagree();
                // A failed or nearly full store gets no savepoint.
                env.store.trees_mut().cancel_save();
                if !env.store.trees().deferred().is_empty() {
                    self.verification.adopt(env);
                }
            }
            // Streaming has priority, and the others take turns. But a tree that verification has
            // begun collects writes in memory until its next page.
            let begun = self.verification.is_reading() && self.last == Some(Task::Streaming);
            let first = [Task::Cursors].into_iter().chain(begun.then_some(Task::Verification));
            // A stream can take days, during which leaders and checkpoints need their pulls.
            let (before, after) = turns.split_at(if self.owes_turn { turns.len() } else { 0 });
            for of in first.chain([before, &[Task::Streaming], after].concat()) {
                let paused = if of == Task::Streaming { self.stream_paused } else { self.paused };
                let next = match of {
                    _ if is_blocked => break,
                    Task::Cursors => self.load_cursors(env),
                    _ if now < paused => Turn::Wait(paused),
                    // These three run even on an almost full disk, because they free space.
                    Task::Replay => replay::advance(env),
                    Task::Cleanup => self.cleanup.advance(env),
                    Task::Checkpoints => self.pulls.advance(env),
                    _ if is_low => continue,
                    Task::Streaming => self.streaming.advance(env),
                    Task::Scheduler => self.scheduler.advance(env),
                    _ if !env.cx.uses_cursors() || env.cx.view().fitness().bar.is_some() => {
                        continue;
                    }
                    Task::Refresh => self.refresh.advance(env, &mut self.scheduler),
                    Task::Verification => self.verification.advance(env, &mut self.refresh),
                };
                match next {
                    Turn::Started => {
                        let delay_before = env.cx.delays.total();
                        self.current = Some(Step { since: now, of, delay_before });
                        self.last = Some(of);
                        if of == Task::Streaming && env.cx.uses_windows() {
                            self.owes_turn = true;
                        } else if !(self.owes_turn && begun && of == Task::Verification) {
                            self.owes_turn = false;
                            self.last_in_turn = Some(of);
                        }
                        break;
                    }
                    Turn::Wait(until) => self.next = self.next.min(until),
                }
            }
        }
        self.streaming.report(env, &self.meter);
        self.scheduler.report(env, self.done, self.refresh.awaited());
        if env.cx.uses_cursors() && self.current.is_none_or(|step| step.of != Task::Cursors) {
            self.verification.report(env, &self.refresh);
        }
    }

    fn load_cursors(&mut self, env: &mut Env<'_>) -> Turn {
        if core::mem::take(&mut self.needs_cursors)
            && let Some(load) = CursorsLoad::new(env)
        {
            env.spawn(load);
            return Turn::Started;
        }
        Turn::Wait(Duration::MAX)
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
            // Verification has its own rate limit.
            _ if self.current.is_some_and(|step| step.of == Task::Verification)
                && !env.store.trees().is_urgent() =>
            {
                Some(0)
            }
            outcome => outcome.bytes(),
        };
        self.done.bytes += bytes.unwrap_or(0);
        let mut peer_delay = Duration::ZERO;
        match &outcome {
            Outcome::Compared(Some(_)) => self.done.compared += 1,
            Outcome::Targets(Some(targets)) => {
                self.done.compared += targets.partitions.len() as u64;
            }
            Outcome::Fetched(Some(fetched)) => {
                self.done.rows += fetched.rows;
                peer_delay = fetched.peer_delay;
                if self.refresh.is_verifying() {
                    self.verification.charge(env.cx, fetched.bytes);
                }
            }
            _ => {}
        }
        let pause = self.pause(env, bytes, peer_delay);
        let now = env.cx.now().elapsed;
        let is_stream = self.current.is_some_and(|step| step.of == Task::Streaming);
        // An explicit repair rate is one budget for all tasks.
        let is_shared = !env.cx.uses_windows() || env.cx.limits().repair_rate.is_some();
        if is_stream || is_shared && pause > LONG_PAUSE {
            self.meter.record(now, bytes.unwrap_or(0), pause);
        }
        if is_stream || is_shared {
            self.stream_paused = now.saturating_add(pause);
        }
        if !is_stream || is_shared {
            self.paused = self.paused.max(now.saturating_add(pause));
        }
        self.next = self.paused.min(self.stream_paused);
        match (self.current.take().map(|step| step.of), outcome) {
            (_, Outcome::Cleared(cleared)) => {
                cleared.into_iter().for_each(|cleared| self.cleanup.done(cleared));
            }
            (Some(Task::Replay), _) => {}
            (Some(Task::Streaming), outcome) => self.streaming.done(env, outcome),
            (Some(Task::Checkpoints), outcome) => self.pulls.done(env, outcome),
            (Some(Task::Refresh), outcome) => self.refresh.done(env, &mut self.scheduler, outcome),
            (Some(Task::Verification), outcome) => self.verification.done(env, outcome),
            (_, outcome) => self.scheduler.done(env.cx, outcome),
        }
        self.advance(env);
    }
}
