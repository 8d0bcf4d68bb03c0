//! Starts checkpoints for the partitions whose garbage is below the horizon but above the floor,
//! and connects `kvorum-checkpoint` to the log, the network and repair.

use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_checkpoint::{Effect, Pull, Round};
use kvorum_ring::PartitionId;

use super::format::{marks_key, message_record, parse_message};
use super::partitions::State;
use crate::shard::Common;
use crate::shard::common::Next;
use crate::shard::repair::{Outcome, Source};
use crate::shard::store::log::AfterDurable;
use crate::{GcMutant, GcTimes, Message, NodeId, Op, Record, Replica};

/// The longest interval between the checkpoints of a partition with garbage. It is half the grace
/// period if that is shorter.
const MAX_INTERVAL: Duration = Duration::from_secs(60);
const RESEND_INTERVAL: Duration = Duration::from_secs(2);
/// A checkpoint that takes longer reports the replicas that it waits for.
const SLOW_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of checkpoints that a shard coordinates at the same time, apart from slow ones.
const MAX_CONCURRENT: usize = 64;

/// The timers of one partition's checkpoints.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// Since when a checkpoint has been needed, and the floor at that time.
    needed_since: Option<(Duration, u64)>,
    started_at: Option<Duration>,
    sent_at: Duration,
}

impl State {
    fn needs_checkpoint(&self, times: GcTimes) -> bool {
        let floor = self.replica.marks().floor;
        self.is_complete
            && self
                .index
                .needed_floor_ms()
                .is_some_and(|due| floor < due && due <= times.horizon_ms)
    }

    fn is_slow(&self, now: Duration) -> bool {
        self.schedule.started_at.is_some_and(|at| now >= at.saturating_add(SLOW_AFTER))
    }
}

impl Common {
    /// Starts the checkpoints that are due, and repeats unanswered messages.
    pub(super) fn run_checkpoints(&mut self, times: GcTimes) {
        let now = self.now.elapsed;
        let interval = (times.grace / 2).min(MAX_INTERVAL);
        self.run_strong_checkpoints(interval);
        let is_running = |state: &State| state.replica.is_coordinating() && !state.is_slow(now);
        let mut running = self.gc.iter().filter(|(_, state)| is_running(state)).count();
        for partition in self.gc.iter().map(|(partition, _)| partition).collect::<Vec<_>>() {
            let replicas = self.view.replicas(partition);
            let is_blocked = replicas.clone().any(|it| it.prevents_checkpoints());
            let position = replicas.take_while(|it| it.id != self.me.node).count() as u32;
            let Some(state) = self.gc.get_mut(partition) else { continue };
            let floor = state.replica.marks().floor;
            if is_blocked {
                state.replica.reset();
            }
            if state.replica.is_coordinating() {
                self.resend_checkpoint(partition);
                continue;
            }
            if is_blocked || !state.needs_checkpoint(times) {
                state.schedule.needed_since = None;
                continue;
            }
            // The first replica normally coordinates. The others step in if the floor stands still.
            let Schedule { needed_since, started_at, .. } = &mut state.schedule;
            needed_since.take_if(|(_, then)| *then != floor);
            let (since, _) = *needed_since.get_or_insert((now, floor));
            let turn = if position == 0 { since } else { since + interval * (position + 1) };
            let is_due = now >= turn && started_at.is_none_or(|at| now >= at + interval);
            if is_due && running < MAX_CONCURRENT && self.has_trees(partition) {
                running += usize::from(self.start_checkpoint(partition, times));
            }
        }
    }

    /// Starts a checkpoint, and returns whether it is still running.
    fn start_checkpoint(&mut self, partition: PartitionId, times: GcTimes) -> bool {
        let mut round = Round::new(self.draw(), times.horizon_ms);
        round.awaits_lost_replica = self.view.layout.as_ref().is_some_and(|layout| {
            layout.exclusions().iter().any(|it| it.partitions.contains(&partition))
        });
        let peers: Vec<NodeId> = self.peers_in(partition).map(|it| it.id).collect();
        let (now, schema) = (self.now.elapsed, self.view.catalog.version());
        let Some(state) = self.gc.get_mut(partition) else { return false };
        (state.schedule.started_at, state.schedule.sent_at) = (Some(now), now);
        let mut effects = Vec::new();
        state.replica.start(round, peers, schema, &mut effects);
        let is_running = state.replica.is_coordinating();
        self.gc.totals.checkpoints += 1;
        self.execute_checkpoint(partition, effects);
        is_running
    }

    fn resend_checkpoint(&mut self, partition: PartitionId) {
        let now = self.now.elapsed;
        let Some(state) = self.gc.get_mut(partition) else { return };
        if now >= state.schedule.sent_at.saturating_add(RESEND_INTERVAL) {
            state.schedule.sent_at = now;
            let mut effects = Vec::new();
            state.replica.resend(&mut effects);
            self.execute_checkpoint(partition, effects);
        }
    }

    /// Handles a checkpoint message that was sent under the current replica set version. The
    /// coordinator repeats a message that is ignored here.
    pub(in crate::shard) fn on_checkpoint_message(
        &mut self,
        from: NodeId,
        partition: PartitionId,
        record: &Record,
    ) {
        let is_from_complete = self.peers_in(partition).any(|it| it.id == from && it.is_complete());
        let (has_trees, schema) = (self.has_trees(partition), self.view.catalog.version());
        let state = self.gc.get_mut(partition).filter(|it| it.is_complete && is_from_complete);
        if let (Some(state), Some(message), true) = (state, parse_message(record), has_trees) {
            let mut effects = Vec::new();
            state.replica.handle(from, message, schema, &mut effects);
            self.execute_checkpoint(partition, effects);
        }
    }

    /// Whether a checkpoint still needs a pull.
    pub(in crate::shard) fn needs_pull(&self, partition: PartitionId, pull: &Pull<NodeId>) -> bool {
        self.gc.get(partition).is_some_and(|state| state.replica.needs(pull))
    }

    /// Continues a checkpoint after one of its pulls.
    pub(in crate::shard) fn on_pulled(&mut self, partition: PartitionId, pull: &Pull<NodeId>) {
        let Some(state) = self.gc.get_mut(partition) else { return };
        let mut effects = Vec::new();
        state.replica.pulled(pull, &mut effects);
        self.execute_checkpoint(partition, effects);
    }

    pub(super) fn execute_checkpoint(
        &mut self,
        partition: PartitionId,
        effects: Vec<Effect<NodeId>>,
    ) {
        if self.log.failure().is_some() {
            return;
        }
        for effect in effects {
            match effect {
                Effect::Save(_) => {
                    self.save_changed_marks(partition);
                    self.then(Next::WakeCollector);
                }
                Effect::Send { to, message } => {
                    let message = Box::new(Message::Write {
                        op: Op::UNNAMED,
                        key: marks_key(partition),
                        record: message_record(&message),
                        minted: None,
                        stand_in_for: None,
                        relay: Vec::new(),
                    });
                    let row = self.view.row_version(partition);
                    self.when_all_is_durable(AfterDurable::Send { to, row, message });
                }
                Effect::Pull(pull) if self.omits_pull(partition, &pull) => {
                    self.on_pulled(partition, &pull);
                }
                Effect::Pull(pull) => {
                    self.then(Next::Repair(Outcome::Pull(partition, Source::Checkpoint(pull))));
                }
                other => unreachable!("unknown checkpoint effect {other:?}"),
            }
        }
    }

    /// The replicas that keep garbage below the horizon from being purged.
    pub(super) fn checkpoints_wait_for(&self, times: GcTimes) -> Vec<NodeId> {
        let mut nodes = BTreeSet::new();
        for (partition, state) in self.gc.iter().filter(|(_, it)| it.needs_checkpoint(times)) {
            let blocking = self.view.replicas(partition).filter(Replica::prevents_checkpoints);
            nodes.extend(blocking.map(|it| it.id));
            nodes.extend(state.replica.waiting_for().filter(|_| state.is_slow(self.now.elapsed)));
        }
        nodes.into_iter().collect()
    }

    /// Whether a partition can be compared without sending all of its data. On a full disk trees
    /// are not built, and purging is worth that cost.
    pub(in crate::shard) fn has_trees(&self, partition: PartitionId) -> bool {
        let is_built = |keyspace| self.trees.tree((keyspace, partition)).is_some();
        !self.trees.are_kept()
            || self.disk_is_low
            || self.peers_in(partition).next().is_none()
            || self.view.catalog.storage_ids().all(is_built)
    }

    fn peers_in(&self, partition: PartitionId) -> impl Iterator<Item = Replica> + '_ {
        self.view.replicas(partition).filter(|it| it.id != self.me.node)
    }

    /// Whether a simulation skips this pull.
    fn omits_pull(&self, partition: PartitionId, pull: &Pull<NodeId>) -> bool {
        let last = || self.view.replicas(partition).last().map(|it| it.id);
        self.gc.omits(GcMutant::GatherMajority) && last() == Some(pull.from)
            || self.gc.omits(GcMutant::ConfirmMajority) && last() == Some(self.me.node)
    }
}
