//! The writes that other replicas have missed. This replica remembers in which partitions a peer
//! lacks some, until that peer's cursor has passed them. It tells the peer, and the control plane.
//!
//! Nothing here is needed for safety: anti-entropy finds every difference by itself. A backlog
//! makes it hurry, and lets reads and operators know meanwhile.

use core::time::Duration;

use kvorum_cluster::SAFE_DEFAULTS_PROTOCOL;
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::Store;
use crate::shard::context::Context;

/// Unacknowledged writes belong to one streak unless they are this far apart. That is longer than
/// it takes to notice a failure.
const STREAK_GAP: Duration = Duration::from_secs(15);
/// A peer that is up has a backlog once it has missed writes without hints for this long.
const LONG_STREAK: Duration = Duration::from_secs(30);

/// The writes to one partition that one peer has missed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backlog {
    /// When the peer began to miss them, in milliseconds since the Unix epoch.
    pub(crate) since_ms: u64,
    /// A cursor at this sequence number covers them all. It is the first target that the peer has
    /// been given since the last of them.
    pub(super) covered_at: Option<u64>,
}

/// Recent writes that a peer has not acknowledged. It may only be slow, so they are no backlog yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Streak {
    first: Duration,
    last: Duration,
}

/// Notes that a peer has not acknowledged a write that this node has coordinated.
pub(crate) fn note_unacknowledged(
    store: &mut Store,
    cx: &mut Context,
    (partition, peer): (PartitionId, NodeId),
    has_hint: bool,
) {
    let now = cx.now().elapsed;
    let Some(state) = store.cursors.get_mut(partition) else { return };
    let streak = state.streaks.entry(peer).or_insert(Streak { first: now, last: now });
    if now > streak.last + STREAK_GAP {
        streak.first = now;
    }
    streak.last = now;
    if !cx.view().is_up(peer) || !has_hint && now > streak.first + LONG_STREAK {
        add(store, cx, partition, peer);
    }
}

/// Whether a peer that has just failed had begun to miss writes before that was noticed.
pub(crate) fn has_streak(
    store: &Store,
    cx: &Context,
    partition: PartitionId,
    peer: NodeId,
) -> bool {
    let streak = store.cursors.get(partition).and_then(|state| state.streaks.get(&peer));
    streak.is_some_and(|streak| cx.now().elapsed <= streak.last + STREAK_GAP)
}

/// Notes that a peer has missed writes up to now.
pub(crate) fn add(store: &mut Store, cx: &mut Context, partition: PartitionId, peer: NodeId) {
    // Only a cursor ends a backlog. A peer with another engine has none, and no peer has one for a
    // partition that has moved away from either side.
    let is_shared = cx.holds(partition) && cx.peers_in(partition).any(|other| other.id == peer);
    if !store.cursors.is_puller(peer) || !is_shared {
        return;
    }
    let Some(state) = store.cursors.get_mut(partition) else { return };
    if let Some(backlog) = state.backlogs.get_mut(&peer) {
        backlog.covered_at = None;
        return;
    }
    state.backlogs.insert(peer, Backlog { since_ms: cx.unix_ms(), covered_at: None });
    save(store, cx, partition);
}

/// Handles the cursor with which a peer asks for a target. Returns whether it has a backlog.
pub(crate) fn on_cursor(
    store: &mut Store,
    cx: &mut Context,
    (partition, peer): (PartitionId, NodeId),
    cursor: u64,
) -> bool {
    let target = store.sequence();
    let Some(state) = store.cursors.get_mut(partition) else { return false };
    let Some(backlog) = state.backlogs.get_mut(&peer) else { return false };
    if backlog.covered_at.is_none_or(|covered_at| cursor < covered_at) {
        backlog.covered_at.get_or_insert(target);
        return true;
    }
    state.backlogs.remove(&peer);
    save(store, cx, partition);
    false
}

/// Whether backlogs are stored. The last release cannot read them, and may still be started on
/// this directory until the switch.
pub(super) fn are_stored(cx: &Context) -> bool {
    cx.view().protocol() >= SAFE_DEFAULTS_PROTOCOL
}

fn save(store: &mut Store, cx: &mut Context, partition: PartitionId) {
    if are_stored(cx) {
        store.save_cursors(cx, partition);
    }
}
