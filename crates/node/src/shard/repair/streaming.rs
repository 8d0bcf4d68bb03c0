//! Streaming: this node resyncs a partition from every other replica, because it has lost data, has
//! become a replica, or remains one while another leaves. Afterwards it has every acknowledged
//! write that still exists, and the cluster records that.
//!
//! **Sources.** All replicas are sources, even recovering ones, because any of them may have the
//! only copy of a write. Streaming waits for replicas that are down. If a source loses data
//! meanwhile, the replica set gets a new version and streaming restarts, because that source may
//! already have been queried.
//!
//! **Method.** This node takes over the checkpoint marks of the complete sources. The partition's
//! Merkle trees are built, if enabled, and compared with each source's. The differences are
//! fetched, or all data if the source has no trees. A failed step resumes later from the same
//! position. After a restart, a pull resumes from its saved position, and a session starts over.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use kvorum_cluster::{PullProgress, Replica, Report};
use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::PartitionId;

use super::exchange::Exchange;
use super::meter::Meter;
use super::pull::{Reason, TakeChains};
use super::source_marks::SourceMarks;
use super::sweep::Sweep;
use super::{Env, Outcome, RETRY_DELAY, Turn};
use crate::LogSeq;
use crate::shard::context::Context;
use crate::strong::StrongMutant;

/// Polling interval while the last fetched entries become durable.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The streaming that remains to be done.
#[derive(Debug, Default)]
pub(super) struct Streaming {
    queue: VecDeque<PartitionSync>,
    /// Partitions that are synced, but that the cluster has not recorded as such yet.
    filled: Vec<Filled>,
    of: usize,
    /// Number of consecutive postponed partitions. Streaming pauses once all have been postponed.
    postponed: usize,
    reported_at: Option<Duration>,
    /// Number of synced partitions in the last report.
    reported_filled: usize,
}

/// The streaming state of one partition.
#[derive(Debug)]
struct PartitionSync {
    partition: PartitionId,
    row: RowVersion,
    /// When to ask for the chains of the sources' journals; `None` once they are taken.
    chains_at: Option<Duration>,
    /// Once the sources' checkpoint marks have been taken over: those with a lower floor.
    behind: Option<Vec<NodeId>>,
    /// The remaining sessions, one per source; `None` until the partition is first processed.
    sessions: Option<VecDeque<Exchange>>,
}

#[derive(Debug)]
struct Filled {
    partition: PartitionId,
    row: RowVersion,
    /// The WAL position that must be durable too, because the compared trees included it.
    settles_at: LogSeq,
}

impl Streaming {
    /// Updates the partitions to resync. Returns whether the step in progress is now obsolete.
    pub(super) fn adopt(&mut self, cx: &Context) -> bool {
        let pending = cx.view().layout.iter().flat_map(|layout| layout.to_fill(cx.me().node));
        let mut pending: BTreeMap<PartitionId, RowVersion> =
            pending.filter(|(partition, _)| cx.owns(*partition)).collect();
        if pending.is_empty() {
            let was_busy = !self.queue.is_empty();
            *self = Self::default();
            return was_busy;
        }
        let first = self.queue.front().map(|sync| (sync.partition, sync.row));
        self.filled.retain(|it| pending.get(&it.partition) == Some(&it.row));
        self.queue.retain(|it| pending.get(&it.partition) == Some(&it.row));
        let known = self.filled.iter().map(|it| it.partition);
        for partition in known.chain(self.queue.iter().map(|it| it.partition)) {
            pending.remove(&partition);
        }
        let sync = |(partition, row)| PartitionSync {
            partition,
            row,
            chains_at: Some(Duration::ZERO),
            behind: None,
            sessions: None,
        };
        self.queue.extend(pending.into_iter().map(sync));
        self.reported_filled = self.reported_filled.min(self.filled.len());
        self.of = self.of.max(self.queue.len() + self.filled.len());
        first.is_some() && first != self.queue.front().map(|sync| (sync.partition, sync.row))
    }

    /// When the next report is due.
    pub(super) fn next_timeout(&self) -> Option<Duration> {
        let pause =
            if self.filled.len() > self.reported_filled { POLL_INTERVAL } else { RETRY_DELAY };
        let is_idle = self.queue.is_empty() && self.filled.is_empty();
        (!is_idle).then(|| {
            self.reported_at.map_or(Duration::ZERO, |reported_at| reported_at.saturating_add(pause))
        })
    }

    /// Starts the next step.
    pub(super) fn advance(&mut self, env: &mut Env<'_>) -> Turn {
        while let Some(sync) = self.queue.pop_front() {
            if let Some(next) = self.session(env, sync) {
                return next;
            }
        }
        Turn::Wait(Duration::MAX)
    }

    /// Advances or postpones a partition. Returns `None` to move on to the next one.
    fn session(&mut self, env: &mut Env<'_>, mut sync: PartitionSync) -> Option<Turn> {
        let (partition, row) = (sync.partition, sync.row);
        let unread = env.store.trees_mut().next_unread(env.cx.now().elapsed, Some(partition));
        let resumable = env.store.cursors().resumable(partition);
        // With the tree that the first source has outgrown, any difference would be everywhere.
        let next = sync.sessions.as_ref().and_then(VecDeque::front);
        let is_between = matches!(next, Some(Exchange::Pull(pull)) if pull.awaits_target());
        let outgrown = env.store.trees().outdated().find(|name| is_between && name.1 == partition);
        if let Some(tree) = unread.or(outgrown)
            && env.store.trees().are_kept()
            && resumable.is_none()
        {
            env.spawn(Sweep::new(tree));
            self.queue.push_front(sync);
            return Some(Turn::Started);
        }
        if env.store.keeps_marks(env.cx) && sync.behind.is_none() {
            let Some(marks) = SourceMarks::new(env.cx, partition) else {
                return self.postpone(env.cx, sync);
            };
            if sync.chains_at > Some(env.cx.now().elapsed) {
                return self.postpone(env.cx, sync);
            }
            match sync.chains_at.and(TakeChains::new(env.cx, partition, marks.sources())) {
                Some(chains) => env.spawn(chains),
                None => env.spawn(marks),
            }
            self.queue.push_front(sync);
            return Some(Turn::Started);
        }
        let behind = sync.behind.as_deref().unwrap_or_default();
        let sessions = sync.sessions.get_or_insert_with(|| sessions(env, partition, behind));
        if sessions.is_empty() {
            self.postponed = 0;
            self.filled.push(Filled { partition, row, settles_at: env.store.log().appended() });
            return None;
        }
        // All sources are needed anyway, and another one would start from the first key.
        let begun = sessions
            .front()
            .filter(|first| matches!(first, Exchange::Pull(pull) if pull.is_catching_up()));
        let pinned = resumable.or(begun.map(Exchange::node));
        let is_usable = |node| env.cx.view().is_up(node) && pinned.is_none_or(|id| id == node);
        if let Some(up) = sessions.iter().position(|session| is_usable(session.node())) {
            sessions.swap(0, up);
            let turn = sessions[0].advance(env);
            if turn.is_none() {
                sessions.pop_front(); // This source has nothing more to fetch.
            }
            self.queue.push_front(sync);
            return turn;
        }
        self.postpone(env.cx, sync)
    }

    /// Moves a partition whose sources are down to the end of the queue.
    fn postpone(&mut self, cx: &Context, sync: PartitionSync) -> Option<Turn> {
        self.queue.push_back(sync);
        self.postponed += 1;
        if self.postponed < self.queue.len() {
            return None;
        }
        self.postponed = 0;
        Some(Turn::Wait(cx.now().elapsed.saturating_add(RETRY_DELAY)))
    }

    /// Whether the current partition is under-replicated until streaming finishes.
    pub(super) fn is_urgent(&self, cx: &Context) -> bool {
        self.queue.front().is_some_and(|sync| {
            let is_lost = |replica: &Replica| replica.removed || replica.silent;
            cx.view().replicas(sync.partition).any(|replica| is_lost(&replica))
        })
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, env: &mut Env<'_>, outcome: Outcome) {
        let Some(sync) = self.queue.front_mut() else { return };
        let has_failed = outcome.bytes().is_none();
        match outcome {
            Outcome::MarksTaken(behind) => sync.behind = behind,
            Outcome::ChainsTaken(true) => sync.chains_at = None,
            Outcome::ChainsTaken(false) => {
                sync.chains_at = Some(env.cx.now().elapsed + RETRY_DELAY);
            }
            Outcome::Swept(_) => {}
            outcome => {
                if !has_failed {
                    self.postponed = 0;
                }
                if let Some(session) = sync.sessions.as_mut().and_then(VecDeque::front_mut) {
                    session.done(env, outcome);
                }
            }
        }
        // Other partitions may be able to make progress.
        self.queue.rotate_left(has_failed.into());
    }

    /// Reports progress periodically, because reports may be lost.
    pub(super) fn report(&mut self, env: &mut Env<'_>, meter: &Meter) {
        let now = env.cx.now().elapsed;
        if self.next_timeout().is_none_or(|at| at > now) {
            return;
        }
        self.reported_at = Some(now);
        let durable = env.store.log().durable();
        let settled = self.filled.iter().filter(|it| it.settles_at <= durable);
        let filled: Vec<_> = settled.map(|it| (it.partition, it.row)).collect();
        self.reported_filled = filled.len();
        let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let pulled = count(self.of - self.queue.len().min(self.of));
        let progress = PullProgress { pulled, of: count(self.of), bytes: meter.bytes(now) };
        env.cx.report(Report::Pull { shard: env.cx.me().shard, progress, filled });
    }
}

/// One session over all keyspaces for each other replica of the partition.
fn sessions(env: &Env<'_>, partition: PartitionId, behind: &[NodeId]) -> VecDeque<Exchange> {
    let is_other = |replica: &Replica| replica.id != env.cx.me().node && !replica.removed;
    let others = env.cx.view().replicas(partition).filter(is_other);
    let rules = env.store.rules(env.cx, partition);
    let session = |source: Replica| {
        // A source with a lower floor may have been rolled back, and lack records below this one.
        let is_whole = source.is_complete() && !behind.contains(&source.id);
        let mirrors = rules.is_incomplete && rules.has_floor() && is_whole;
        let reason = if mirrors { Reason::Mirror } else { Reason::Stream };
        Exchange::new(env, source.id, partition, reason)
    };
    let limit = if env.cx.omits(StrongMutant::FillFromOne) { 1 } else { usize::MAX };
    others.take(limit).map(session).collect()
}
