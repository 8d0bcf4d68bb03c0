//! Each partition's `kvorum_register::Replica`, connected to the view, the log, the network and
//! repair. Its marks are stored and loaded together with those of garbage collection.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_register::{Effect, Group, Marks, Message, Place, Places, Pull, Replica};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::leaders::Election;
use super::message::{Request, partition_key};
use super::round::Queue;
use crate::shard::Common;
use crate::shard::common::Next;
use crate::shard::in_flight::ChildResult;
use crate::shard::repair::{Outcome, Source};
use crate::shard::store::log::AfterDurable;
use crate::{KeyspaceId, NodeId, Op, Record, StoredKey, View};

/// The stored version ceiling is raised to this far ahead of the clock. After a restart or a move,
/// versions continue from there.
const CEILING_AHEAD_MS: u64 = 10_000;
/// The least that it is raised beyond a version that is ahead of the clock.
const CEILING_STEP_MS: u64 = 100;
/// The interval at which a leader repeats its unanswered requests for promises and checkpoints.
const RESEND_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Partitions(Vec<Option<Box<Partition>>>);

#[derive(Debug)]
pub(super) struct Partition {
    pub(super) register: Replica,
    pub(super) election: Election,
    /// On the leader: the keys with commands in progress.
    pub(super) queues: BTreeMap<StoredKey, Queue>,
    /// The storage ids from truncations that this node, as the leader, has prepared a key under.
    pub(super) confirmed: Vec<KeyspaceId>,
    /// The version of the newest evicted receipt that this node no longer has in memory.
    pub(super) forgotten_receipt: Timestamp,
    /// Whether a tombstone on some replica waits for a checkpoint.
    needs_checkpoint: bool,
    checkpoint_at: Option<Duration>,
    resent_at: Duration,
}

impl Partitions {
    pub(super) fn get(&self, partition: PartitionId) -> Option<&Partition> {
        self.0.get(usize::from(partition.0))?.as_deref()
    }

    pub(super) fn get_mut(&mut self, partition: PartitionId) -> Option<&mut Partition> {
        self.0.get_mut(usize::from(partition.0))?.as_deref_mut()
    }

    fn loaded(&self) -> Vec<PartitionId> {
        let all = (0..=u16::MAX).map(PartitionId).zip(&self.0);
        all.filter(|(_, state)| state.is_some()).map(|(partition, _)| partition).collect()
    }
}

/// The places of a partition's replicas that satisfy `test`.
pub(super) fn places(
    view: &View,
    partition: PartitionId,
    test: impl Fn(&crate::Replica) -> bool,
) -> Places {
    (0..).zip(view.replicas(partition)).filter(|(_, it)| test(it)).map(|(at, _)| at).collect()
}

pub(super) fn group(view: &View, partition: PartitionId) -> Group {
    let me = places(view, partition, |it| it.id == view.me && !it.removed).iter().next();
    let old = places(view, partition, |it| !it.joins);
    let mut group = Group::new(view.row_version(partition).0, me, old);
    group.new = places(view, partition, |it| !it.leaves);
    group.complete = places(view, partition, crate::Replica::is_complete);
    group
}

impl Common {
    /// A partition's state, once its marks are loaded.
    pub(in crate::shard) fn register(&self, partition: PartitionId) -> Option<&Replica> {
        self.strong.partitions.get(partition).map(|state| &state.register)
    }

    pub(super) fn place_of(&self, partition: PartitionId, node: NodeId) -> Option<Place> {
        (0..).zip(self.view.replicas(partition)).find(|(_, it)| it.id == node).map(|(at, _)| at)
    }

    pub(super) fn node_at(&self, partition: PartitionId, place: Place) -> Option<crate::Replica> {
        self.view.replica(partition, place.into())
    }

    pub(in crate::shard) fn open_register(&mut self, partition: PartitionId, marks: Marks) {
        let state = Partition {
            register: Replica::new(group(&self.view, partition), marks).mutated(self.strong.mutant),
            election: Election::new(self.now.elapsed),
            queues: BTreeMap::new(),
            confirmed: Vec::new(),
            forgotten_receipt: Timestamp::MIN,
            needs_checkpoint: false,
            checkpoint_at: None,
            resent_at: Duration::ZERO,
        };
        let (states, at) = (&mut self.strong.partitions.0, usize::from(partition.0));
        states.resize_with(states.len().max(at + 1), || None);
        states[at] = Some(Box::new(state));
    }

    /// Applies a new layout. A replica set change ends the partition's term.
    pub(in crate::shard) fn adopt_strong_layout(&mut self) {
        for partition in self.strong.partitions.loaded() {
            let group = group(&self.view, partition);
            self.with_register(partition, |register, out| register.set_group(group, out));
        }
    }

    /// Calls a partition's register, if it is loaded, and executes the effects.
    pub(in crate::shard) fn with_register<T>(
        &mut self,
        partition: PartitionId,
        call: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> Option<T> {
        let mut effects = Vec::new();
        let result = call(&mut self.strong.partitions.get_mut(partition)?.register, &mut effects);
        for effect in effects {
            self.execute_register(partition, effect);
        }
        Some(result)
    }

    fn execute_register(&mut self, partition: PartitionId, effect: Effect) {
        match effect {
            Effect::LeaderChanged => self.on_leader_changed(partition),
            _ if self.log.failure().is_some() => {}
            Effect::Save(_) => self.save_changed_marks(partition),
            Effect::Send { to, message } => {
                let Some(to) = self.node_at(partition, to).filter(|it| it.up) else { return };
                match message {
                    Message::Prepare(term) if self.is_polite(partition) => {
                        self.notify(to.id, partition, Request::Campaign(term));
                    }
                    message => {
                        let key = partition_key(partition);
                        let message = Request::Register(message).into_message(Op::UNNAMED, key);
                        let (row, message) = (self.view.row_version(partition), Box::new(message));
                        self.when_all_is_durable(AfterDurable::Send { to: to.id, row, message });
                    }
                }
            }
            Effect::Pull(pull) => {
                let Some(from) = self.node_at(partition, pull.from) else { return };
                self.then(Next::Repair(Outcome::Pull(partition, Source::Strong(from.id, pull))));
            }
            other => unreachable!("unknown register effect {other:?}"),
        }
    }

    /// Sends a request about a partition that has no response.
    pub(super) fn notify(&mut self, to: NodeId, partition: PartitionId, request: Request) {
        let message = request.into_message(Op::UNNAMED, partition_key(partition));
        self.ask(to, self.view.row_version(partition), Duration::MAX, message);
    }

    /// Wakes the operations that depend on who leads.
    pub(super) fn on_leader_changed(&mut self, partition: PartitionId) {
        let now = self.now.elapsed;
        let Some(state) = self.strong.partitions.get_mut(partition) else { return };
        let mut ops = state.election.on_change(now);
        ops.extend(state.queues.values().map(|queue| queue.round));
        state.checkpoint_at = None;
        for op in ops {
            self.then(Next::Notify(op, ChildResult::LeaderChanged));
        }
    }

    /// Keeps the version ceiling above a strong record that is about to be appended.
    pub(in crate::shard) fn cover_version(&mut self, partition: PartitionId, record: &Record) {
        let (version, unix_ms) = (record.time(), self.unix_ms());
        let reserve = || {
            let step = version.millis().saturating_add(CEILING_STEP_MS);
            Timestamp::from_parts(step.max(unix_ms.saturating_add(CEILING_AHEAD_MS)), 0).to_bits()
        };
        self.with_register(partition, |it, out| {
            it.observe_version(version.to_bits(), reserve, out);
        });
    }

    /// Whether a pull for a catch-up or a checkpoint is still needed.
    pub(in crate::shard) fn needs_strong_pull(&self, partition: PartitionId, pull: &Pull) -> bool {
        self.register(partition).is_some_and(|register| register.needs(pull))
    }

    /// Asks the partition's leader for a checkpoint, at the next tick.
    pub(in crate::shard) fn request_strong_checkpoint(&mut self, partition: PartitionId) {
        if let Some(state) = self.strong.partitions.get_mut(partition) {
            state.needs_checkpoint = true;
        }
    }

    /// Starts the checkpoints that are due, at most one per `interval` and partition, and repeats
    /// unanswered messages. Checkpoints let reads trust records of earlier terms, and let
    /// tombstones be purged.
    pub(in crate::shard) fn run_strong_checkpoints(&mut self, interval: Duration) {
        if !self.view.catalog.has_strong() {
            return;
        }
        let (now, schema) = (self.now.elapsed, self.view.catalog.version());
        for partition in self.strong.partitions.loaded() {
            let is_blocked = self.view.replicas(partition).any(|it| it.prevents_checkpoints());
            let Some(state) = self.strong.partitions.get_mut(partition) else { continue };
            if state.register.term().is_none() {
                if core::mem::take(&mut state.needs_checkpoint) {
                    self.ask_leader_to_collect(partition);
                }
                continue;
            }
            let is_due = (state.needs_checkpoint || state.register.is_checkpoint_due())
                && state.checkpoint_at.is_none_or(|at| now >= at.saturating_add(interval));
            let resends = now >= state.resent_at.saturating_add(RESEND_INTERVAL);
            let has_started = self.with_register(partition, |register, out| {
                let has_started = is_due && !is_blocked && register.start_checkpoint(schema, out);
                if resends && !has_started {
                    register.resend(out);
                }
                has_started
            });
            let Some(state) = self.strong.partitions.get_mut(partition) else { continue };
            if has_started == Some(true) {
                (state.checkpoint_at, state.needs_checkpoint) = (Some(now), false);
            }
            if resends {
                state.resent_at = now;
            }
        }
    }
}
