//! Streaming: this node resyncs a partition from every other replica, because it has lost data, has
//! become a replica, or remains one while another leaves. Afterwards it has every acknowledged
//! write that still exists, and the cluster records that.
//!
//! **Sources.** All replicas are sources, even recovering ones, because any of them may have the
//! only copy of a write. Streaming waits for replicas that are down. If a source loses data
//! meanwhile, the replica set gets a new version and streaming restarts, because that source may
//! already have been queried. Those in this data centre come first, so that the others send only
//! what differs. If none of them is complete, one replica goes ahead (`neighbours`).
//!
//! **Method.** This node takes over the checkpoint marks of the complete sources. The partition's
//! Merkle trees are built, if enabled, and compared with each source's. The differences are
//! fetched, or all data if the source has no trees. A failed step resumes later from the same
//! position. After a restart, a pull resumes from its saved position, and a session starts over.

mod neighbours;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use kvorum_cluster::{PullProgress, Replica, Report};
use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::PartitionId;

use super::exchange::Exchange;
use super::meter::Meter;
use super::pull::{Reason, TakeChains};
use super::source_marks::SourceMarks;
use super::steps::{MAX_OVERLAP, Permit, Shape, Subject, Turn};
use super::sweep::Sweep;
use super::{Env, Outcome, RETRY_DELAY};
use crate::LogSeq;
use crate::shard::context::Context;
use crate::strong::StrongMutant;
use neighbours::Neighbours;

/// Polling interval while the last fetched entries become durable.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The streaming that remains to be done.
#[derive(Debug, Default)]
pub(super) struct Streaming {
    queue: VecDeque<PartitionSync>,
    /// Partitions that are synced, but that the cluster has not recorded as such yet.
    filled: Vec<Filled>,
    of: usize,
    reported_at: Option<Duration>,
    /// Number of synced partitions in the last report.
    reported_filled: usize,
    neighbours: Neighbours,
}

/// The streaming state of one partition.
#[derive(Debug)]
struct PartitionSync {
    partition: PartitionId,
    row: RowVersion,
    /// When to look at the sources again, after they could not be used.
    postponed_until: Duration,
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
    /// Updates the partitions to resync. Returns those whose streaming so far is obsolete.
    pub(super) fn adopt(&mut self, cx: &Context) -> Vec<PartitionId> {
        let pending = cx.view().layout.iter().flat_map(|layout| layout.to_fill(cx.me().node));
        let mut pending: BTreeMap<PartitionId, RowVersion> =
            pending.filter(|(partition, _)| cx.owns(*partition)).collect();
        let is_current = |sync: &PartitionSync| pending.get(&sync.partition) == Some(&sync.row);
        let obsolete = self.queue.iter().filter(|sync| !is_current(sync));
        let obsolete = obsolete.map(|sync| sync.partition).collect();
        if pending.is_empty() {
            *self = Self::default();
            return obsolete;
        }
        self.neighbours.observe(cx);
        self.filled.retain(|it| pending.get(&it.partition) == Some(&it.row));
        self.queue.retain(is_current);
        self.queue.iter_mut().for_each(|sync| sync.postponed_until = Duration::ZERO);
        let known = self.filled.iter().map(|it| it.partition);
        for partition in known.chain(self.queue.iter().map(|it| it.partition)) {
            pending.remove(&partition);
        }
        let sync = |(partition, row)| PartitionSync {
            partition,
            row,
            postponed_until: Duration::ZERO,
            chains_at: Some(Duration::ZERO),
            behind: None,
            sessions: None,
        };
        self.queue.extend(pending.into_iter().map(sync));
        self.reported_filled = self.reported_filled.min(self.filled.len());
        self.of = self.of.max(self.queue.len() + self.filled.len());
        obsolete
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

    /// Starts the next step. The first partitions in the queue are streamed side by side.
    pub(super) fn advance(&mut self, env: &mut Env<'_>, permit: Permit) -> Turn {
        let now = env.cx.now().elapsed;
        let mut next = Duration::MAX;
        let (mut index, mut begun) = (0, 0);
        while begun < MAX_OVERLAP
            && let Some(sync) = self.queue.get_mut(index)
        {
            let progress = if sync.postponed_until > now {
                Progress::Postponed
            } else if !sync.has_begun(env) && self.neighbours.go_first(env.cx, sync.partition) {
                sync.postpone(env.cx)
            } else if env.state.is_free(sync.partition) {
                sync.advance(env, permit)
            } else {
                Progress::Turn(Turn::IDLE)
            };
            match progress {
                Progress::Turn(Turn::Started) => return Turn::Started,
                Progress::Turn(Turn::Wait(until)) => {
                    next = next.min(until);
                    begun += 1;
                    index += 1;
                }
                Progress::Postponed => {
                    next = next.min(sync.postponed_until);
                    index += 1;
                }
                Progress::Filled => {
                    let PartitionSync { partition, row, .. } = *sync;
                    let settles_at = env.store.log().appended();
                    self.filled.push(Filled { partition, row, settles_at });
                    self.queue.remove(index);
                }
            }
        }
        Turn::Wait(next)
    }

    /// Whether the first partition is under-replicated until streaming finishes.
    pub(super) fn is_urgent(&self, cx: &Context) -> bool {
        self.queue.front().is_some_and(|sync| {
            let is_lost = |replica: &Replica| replica.removed || replica.silent;
            cx.view().replicas(sync.partition).any(|replica| is_lost(&replica))
        })
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, env: &mut Env<'_>, partition: PartitionId, outcome: Outcome) {
        let Some(index) = self.queue.iter().position(|sync| sync.partition == partition) else {
            return;
        };
        let sync = &mut self.queue[index];
        let has_failed = outcome.bytes().is_none();
        match outcome {
            Outcome::MarksTaken(behind) => sync.behind = behind,
            Outcome::ChainsTaken(true) => sync.chains_at = None,
            Outcome::ChainsTaken(false) => {
                sync.chains_at = Some(env.cx.now().elapsed + RETRY_DELAY);
            }
            Outcome::Swept(_) => {}
            outcome => {
                if let Some(session) = sync.sessions.as_mut().and_then(VecDeque::front_mut) {
                    session.done(env, outcome);
                }
            }
        }
        // Other partitions may be able to make progress.
        if has_failed && let Some(sync) = self.queue.remove(index) {
            self.queue.push_back(sync);
        }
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

/// The result of polling one partition.
enum Progress {
    Turn(Turn),
    /// Its sources cannot be used now.
    Postponed,
    Filled,
}

impl PartitionSync {
    /// Whether this process or an earlier one has chosen the sources.
    fn has_begun(&self, env: &Env<'_>) -> bool {
        self.behind.is_some()
            || self.sessions.is_some()
            || env.store.cursors().resumable(self.partition).is_some()
    }

    /// Starts the partition's next step.
    fn advance(&mut self, env: &mut Env<'_>, permit: Permit) -> Progress {
        let partition = self.partition;
        let unread = env.store.trees_mut().next_unread(env.cx.now().elapsed, Some(partition));
        let resumable = env.store.cursors().resumable(partition);
        // With the tree that the first source has outgrown, any difference would be everywhere.
        let next = self.sessions.as_ref().and_then(VecDeque::front);
        let is_between = matches!(next, Some(Exchange::Pull(pull)) if pull.awaits_target());
        let outgrown = env.store.trees().outdated().find(|name| is_between && name.1 == partition);
        if let Some(tree) = unread.or(outgrown)
            && env.store.trees().are_kept()
            && resumable.is_none()
        {
            return Progress::Turn(Sweep::new(tree).start(env, permit));
        }
        if env.store.keeps_marks(env.cx) && self.behind.is_none() {
            return self.take_marks(env, permit);
        }
        let behind = self.behind.as_deref().unwrap_or_default();
        let sessions = self.sessions.get_or_insert_with(|| sessions(env, partition, behind));
        if sessions.is_empty() {
            return Progress::Filled;
        }
        // All sources are needed anyway, and another one would start from the first key.
        let begun = sessions
            .front()
            .filter(|first| matches!(first, Exchange::Pull(pull) if pull.is_catching_up()));
        let pinned = resumable.or(begun.map(Exchange::node));
        let is_usable = |node| env.cx.view().is_up(node) && pinned.is_none_or(|id| id == node);
        let Some(up) = sessions.iter().position(|session| is_usable(session.node())) else {
            return self.postpone(env.cx);
        };
        sessions.swap(0, up);
        if let Some(turn) = sessions[0].advance(env, permit) {
            return Progress::Turn(turn);
        }
        sessions.pop_front(); // This source has nothing more to fetch.
        self.advance(env, permit)
    }

    /// Takes over the chains of the sources' journals, and then their checkpoint marks.
    fn take_marks(&mut self, env: &mut Env<'_>, permit: Permit) -> Progress {
        let marks = SourceMarks::new(env.cx, self.partition);
        let Some(marks) = marks.filter(|_| self.chains_at <= Some(env.cx.now().elapsed)) else {
            return self.postpone(env.cx);
        };
        let subject = Subject::Partition(self.partition);
        let chains = self.chains_at.and(TakeChains::new(env.cx, self.partition, marks.sources()));
        Progress::Turn(match chains {
            Some(chains) => permit.start(env, subject, Shape::Messages, chains),
            None => permit.start(env, subject, Shape::Messages, marks),
        })
    }

    fn postpone(&mut self, cx: &Context) -> Progress {
        self.postponed_until = cx.now().elapsed.saturating_add(RETRY_DELAY);
        Progress::Postponed
    }
}

/// One session over all keyspaces for each other replica of the partition. Those in this data
/// centre come first.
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
    let mut sources: Vec<Replica> = others.take(limit).collect();
    sources.sort_by_key(|source| source.centre != env.cx.view().local_centre());
    sources.into_iter().map(session).collect()
}
