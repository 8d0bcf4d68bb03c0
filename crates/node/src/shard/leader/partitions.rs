//! What a leader or a candidate keeps in memory for each partition, and its checkpoints.
//!
//! A checkpoint brings all replicas in sync with the leader, and then raises the partition's
//! *floor*: the ballot up to which all records are committed on all complete replicas.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::View;
use kvorum_record::{KeyspaceId, NodeId, StoredKey};
use kvorum_register::{Ballot, Effect, Message, Replica};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::election::{Election, ask_leader_to_collect, hand_over, is_polite, yield_if_outbid};
use super::round::Queue;
use super::{ChildResult, Env, journals};
use crate::message::strong::Leadership;
use crate::shard::context::Context;
use crate::shard::store::registers::group;
use crate::{Body, Op};

/// The interval at which a leader repeats its unanswered requests for promises and checkpoints.
const RESEND_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Partitions(Vec<Option<Box<Partition>>>);

#[derive(Debug)]
pub(super) struct Partition {
    pub(super) election: Election,
    /// On the leader: the keys with commands in progress.
    pub(super) queues: BTreeMap<StoredKey, Queue>,
    /// The storage ids, each created by a truncation, under which this node as the leader has read
    /// a key from a quorum. See `knows_old_versions` in `round.rs`.
    pub(super) confirmed: Vec<KeyspaceId>,
    /// The highest version among the receipts that this node has dropped from its memory, after
    /// their records had evicted them. An update with a lower anchor may have lost its receipt.
    pub(super) forgotten_receipt: Timestamp,
    /// The highest ballot of a proposal whose quorum this node has stopped waiting for. A stored
    /// record up to this ballot may be uncommitted, so a read cannot trust it without votes.
    pub(super) abandoned: Ballot,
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

/// Creates a partition's state. Call it once the partition's promise and floor are loaded.
pub(crate) fn open_partition(env: &mut Env<'_>, partition: PartitionId) {
    let state = Partition {
        election: Election::new(env.cx.now().elapsed),
        queues: BTreeMap::new(),
        confirmed: Vec::new(),
        forgotten_receipt: Timestamp::MIN,
        abandoned: Ballot::ZERO,
        needs_checkpoint: false,
        checkpoint_at: None,
        resent_at: Duration::ZERO,
    };
    let states = &mut env.state.partitions.0;
    let at = usize::from(partition.0);
    states.resize_with(states.len().max(at + 1), || None);
    states[at] = Some(Box::new(state));
}

/// Runs `call` on the partition's Paxos state, and executes the effects. Those of elections are
/// handled here, and the store handles the others. Returns `None` if the state is not loaded yet.
pub(super) fn call_register<T>(
    env: &mut Env<'_>,
    partition: PartitionId,
    call: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
) -> Option<T> {
    let mut effects = Vec::new();
    let result =
        env.store.with_register(env.cx, partition, |register, _| call(register, &mut effects));
    for effect in effects {
        match effect {
            Effect::LeaderChanged => on_leader_changed(env, partition),
            Effect::Send { to, message: Message::Prepare(term) }
                if is_polite(env, partition) && env.store.log().failure().is_none() =>
            {
                if let Some(to) = env.cx.node_at(partition, to).filter(|replica| replica.up) {
                    tell(env.cx, to.id, partition, Leadership::Campaign(term));
                }
            }
            effect => env.store.execute_register(env.cx, partition, effect),
        }
    }
    result
}

/// Applies a new view. A replica set change ends the partition's term.
pub(crate) fn adopt_strong_view(env: &mut Env<'_>, before: &View) {
    env.state.suspects.retain_members(env.cx.view());
    let me = env.cx.me().node;
    if env.cx.view().is_stopping(me) && !before.is_stopping(me) {
        for partition in env.state.partitions.loaded() {
            hand_over(env, partition);
        }
    }
    if before.has_same_layout(env.cx.view()) {
        return;
    }
    for partition in env.state.partitions.loaded() {
        let group = group(env.cx.view(), partition);
        call_register(env, partition, |register, out| register.set_group(group, out));
    }
}

/// Sends a one-way message about a partition's leadership.
pub(super) fn tell(cx: &mut Context, to: NodeId, partition: PartitionId, request: Leadership) {
    let message = Body::Leadership { op: Op::UNNAMED, partition, request };
    cx.ask(to, cx.view().row_version(partition), Duration::MAX, message);
}

pub(super) fn on_leader_changed(env: &mut Env<'_>, partition: PartitionId) {
    for op in note_new_leader(env, partition) {
        env.notify(op, ChildResult::LeaderChanged);
    }
}

/// Notes a change of the leader, and returns the operations that depend on who leads.
pub(crate) fn note_new_leader(env: &mut Env<'_>, partition: PartitionId) -> Vec<Op> {
    journals::on_new_leader(env, partition);
    yield_if_outbid(env, partition);
    let Some(state) = env.state.partitions.get_mut(partition) else { return Vec::new() };
    let mut ops = state.election.on_change(env.cx.now().elapsed);
    ops.extend(state.queues.values().map(|queue| queue.round));
    state.checkpoint_at = None;
    ops
}

/// Asks the partition's leader for a checkpoint, at the next tick.
pub(crate) fn request_strong_checkpoint(env: &mut Env<'_>, partition: PartitionId) {
    if let Some(state) = env.state.partitions.get_mut(partition) {
        state.needs_checkpoint = true;
    }
}

/// Starts the checkpoints that are due, at most one per `interval` and partition, and repeats
/// unanswered messages. Checkpoints let reads trust records of earlier terms, and let
/// tombstones be purged.
pub(crate) fn run_strong_checkpoints(env: &mut Env<'_>, interval: Duration) {
    if !env.cx.view().catalog.has_strong() {
        return;
    }
    let now = env.cx.now().elapsed;
    let schema = env.cx.view().catalog.version();
    for partition in env.state.partitions.loaded() {
        let is_blocked =
            env.cx.view().replicas(partition).any(|replica| replica.prevents_checkpoints());
        let Some(state) = env.state.partitions.get_mut(partition) else { continue };
        let Some(register) = env.store.register(partition) else { continue };
        if register.term().is_none() {
            if core::mem::take(&mut state.needs_checkpoint) {
                ask_leader_to_collect(env, partition);
            }
            continue;
        }
        let is_due = (state.needs_checkpoint || register.is_checkpoint_due())
            && state.checkpoint_at.is_none_or(|at| now >= at.saturating_add(interval));
        let resends = now >= state.resent_at.saturating_add(RESEND_INTERVAL);
        let has_started = call_register(env, partition, |register, out| {
            let has_started = is_due && !is_blocked && register.start_checkpoint(schema, out);
            if resends && !has_started {
                register.resend(out);
            }
            has_started
        });
        let Some(state) = env.state.partitions.get_mut(partition) else { continue };
        if has_started == Some(true) {
            state.checkpoint_at = Some(now);
            state.needs_checkpoint = false;
        }
        if resends {
            state.resent_at = now;
        }
    }
}

/// Whether no proposal from before the replica set version `epoch` can still take effect in any of
/// this shard's partitions. That holds once each floor has reached that version. Requests a
/// checkpoint for each partition whose floor has not.
pub(crate) fn has_settled(env: &mut Env<'_>, epoch: u64) -> bool {
    let is_open = |id: &PartitionId| {
        env.store.register(*id).is_none_or(|register| register.floor().term.epoch < epoch)
    };
    let open: Vec<_> = env.cx.held().filter(is_open).collect();
    open.iter().for_each(|partition| request_strong_checkpoint(env, *partition));
    open.is_empty()
}
