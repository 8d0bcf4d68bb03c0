//! Streaming: this node resyncs a partition from every other replica, because it has lost data, has
//! become a replica, or remains one while another leaves. Afterwards it has every acknowledged
//! write that still exists, and the cluster records that.
//!
//! **Sources.** All replicas are sources, even recovering ones, because any of them may have the
//! only copy of a write. Streaming waits for replicas that are down. If a source loses data
//! meanwhile, the replica set gets a new version and streaming restarts, because that source may
//! already have been queried.
//!
//! **Method.** The partition's Merkle trees are built, if enabled, and compared with each source's.
//! The differences are fetched, or all data if the source has no trees. A failed step resumes later
//! from the same position. After a restart, the unfinished partitions start over.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use kvorum_ring::PartitionId;

use super::meter::Meter;
use super::session::Visit;
use super::{AGAIN, Outcome, Sweep, Turn};
use crate::shard::in_flight::Pending;
use crate::shard::{Common, LogSeq, Report};
use crate::{KeyspaceId, Replica, RowVersion};

/// Polling interval while the last fetched entries become durable.
const SOON: Duration = Duration::from_millis(20);

/// The resync progress of a node or one of its shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PullProgress {
    /// Number of partitions finished.
    pub pulled: u32,
    /// Total number of partitions to resync.
    pub of: u32,
    /// The bytes read and fetched so far. It keeps rising while a rate limit delays the next step.
    pub bytes: u64,
}

/// The streaming that remains to be done.
#[derive(Debug, Default)]
pub(super) struct Filling {
    queue: VecDeque<Share>,
    /// Partitions that are synced, but that the cluster has not recorded as such yet.
    filled: Vec<Filled>,
    of: usize,
    /// Number of consecutive postponed partitions. Streaming pauses once all have been postponed.
    put_off: usize,
    told: Option<Duration>,
    /// Number of synced partitions in the last report.
    told_filled: usize,
}

/// The streaming state of one partition.
#[derive(Debug)]
struct Share {
    partition: PartitionId,
    row: RowVersion,
    /// The remaining sessions, one per source; `None` until the partition is first processed.
    visits: Option<VecDeque<Visit>>,
}

#[derive(Debug)]
struct Filled {
    partition: PartitionId,
    row: RowVersion,
    /// The WAL position that must be durable too, because the compared trees included it.
    settles_at: LogSeq,
}

impl Filling {
    /// Updates the partitions to resync. Returns whether the step in progress is now obsolete.
    pub(super) fn adopt(&mut self, common: &Common) -> bool {
        let silent = common.view.layout.iter().flat_map(|layout| layout.to_fill(common.me.node));
        let mut silent: BTreeMap<PartitionId, RowVersion> =
            silent.filter(|(partition, _)| common.owns(*partition)).collect();
        if silent.is_empty() {
            let was_busy = !self.queue.is_empty();
            *self = Self::default();
            return was_busy;
        }
        let first = self.queue.front().map(|share| (share.partition, share.row));
        self.filled.retain(|it| silent.get(&it.partition) == Some(&it.row));
        self.queue.retain(|it| silent.get(&it.partition) == Some(&it.row));
        let known = self.filled.iter().map(|it| it.partition);
        for partition in known.chain(self.queue.iter().map(|it| it.partition)) {
            silent.remove(&partition);
        }
        let share = |(partition, row)| Share { partition, row, visits: None };
        self.queue.extend(silent.into_iter().map(share));
        self.told_filled = self.told_filled.min(self.filled.len());
        self.of = self.of.max(self.queue.len() + self.filled.len());
        first.is_some() && first != self.queue.front().map(|share| (share.partition, share.row))
    }

    /// When the next report is due.
    pub(super) fn next_timeout(&self) -> Option<Duration> {
        let pause = if self.filled.len() > self.told_filled { SOON } else { AGAIN };
        let is_idle = self.queue.is_empty() && self.filled.is_empty();
        (!is_idle).then(|| self.told.map_or(Duration::ZERO, |told| told.saturating_add(pause)))
    }

    /// Starts the next step.
    pub(super) fn go_on(&mut self, common: &mut Common) -> Turn {
        while let Some(share) = self.queue.pop_front() {
            if let Some(next) = self.visit(common, share) {
                return next;
            }
        }
        Turn::Wait(Duration::MAX)
    }

    /// Advances or postpones a partition. Returns `None` to move on to the next one.
    fn visit(&mut self, common: &mut Common, mut share: Share) -> Option<Turn> {
        let (partition, row) = (share.partition, share.row);
        let unread = common.trees.next_unread(common.now.elapsed, Some(partition));
        if let Some(tree) = unread.filter(|_| common.trees.are_kept()) {
            common.begin(Pending::Sweep(Sweep::new(tree)));
            self.queue.push_front(share);
            return Some(Turn::Begun);
        }
        let visits = share.visits.get_or_insert_with(|| visits(common, partition));
        if visits.is_empty() {
            self.put_off = 0;
            self.filled.push(Filled { partition, row, settles_at: common.log.appended() });
            return None;
        }
        if let Some(up) = visits.iter().position(|visit| common.view.is_up(visit.node)) {
            visits.swap(0, up);
            let has_begun = visits[0].begin(common);
            if !has_begun {
                visits.pop_front(); // This source has nothing more to fetch.
            }
            self.queue.push_front(share);
            return has_begun.then_some(Turn::Begun);
        }
        self.queue.push_back(share);
        self.put_off += 1;
        if self.put_off < self.queue.len() {
            return None;
        }
        self.put_off = 0;
        Some(Turn::Wait(common.now.elapsed.saturating_add(AGAIN)))
    }

    /// Whether the current partition is under-replicated until streaming finishes.
    pub(super) fn is_urgent(&self, common: &Common) -> bool {
        self.queue.front().is_some_and(|share| {
            let is_lost = |replica: &Replica| replica.removed || replica.silent;
            common.view.replicas(share.partition).any(|replica| is_lost(&replica))
        })
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, outcome: Outcome) {
        let visits = self.queue.front_mut().and_then(|share| share.visits.as_mut());
        let visit = visits.and_then(VecDeque::front_mut);
        match outcome {
            Outcome::Compared(Some(compared)) => {
                self.put_off = 0;
                if let Some(visit) = visit {
                    visit.compared(compared);
                }
            }
            Outcome::Fetched(Some(fetched)) => {
                self.put_off = 0;
                if let Some(visit) = visit {
                    visit.fetched(fetched);
                }
            }
            Outcome::Swept(Some(_))
            | Outcome::Cleared(_)
            | Outcome::Wanted(..)
            | Outcome::Agreed(..) => {}
            // Other partitions may be able to make progress.
            Outcome::Compared(None) | Outcome::Fetched(None) | Outcome::Swept(None) => {
                self.queue.rotate_left(usize::from(!self.queue.is_empty()));
            }
        }
    }

    /// Reports progress periodically, because reports may be lost.
    pub(super) fn report(&mut self, common: &mut Common, meter: &Meter) {
        let now = common.now.elapsed;
        if self.next_timeout().is_none_or(|at| at > now) {
            return;
        }
        self.told = Some(now);
        let durable = common.log.durable();
        let settled = self.filled.iter().filter(|it| it.settles_at <= durable);
        let filled: Vec<_> = settled.map(|it| (it.partition, it.row)).collect();
        self.told_filled = filled.len();
        let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let pulled = count(self.of - self.queue.len().min(self.of));
        let progress = PullProgress { pulled, of: count(self.of), bytes: meter.bytes(now) };
        common.report(Report::Pull { shard: common.me.shard, progress, filled });
    }
}

/// One session over all keyspaces for each other replica of the partition.
fn visits(common: &Common, partition: PartitionId) -> VecDeque<Visit> {
    let keyspaces = common.view.catalog.keyspaces().iter();
    let keyspaces: Vec<KeyspaceId> = keyspaces.map(|keyspace| keyspace.id).collect();
    let is_other = |it: &Replica| it.id != common.me.node && !it.removed;
    let others = common.view.replicas(partition).filter(is_other);
    let visit = |node| {
        let visit = Visit::new(node, partition, keyspaces.clone(), true);
        if common.trees.are_kept() { visit } else { visit.everything() }
    };
    others.map(|replica| visit(replica.id)).collect()
}
