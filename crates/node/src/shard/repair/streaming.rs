//! Filling: this node fetches what it may lack of a partition from every other replica: because it
//! has lost something, gets a place, or stays where another one goes. Then it knows every write
//! that was ever acknowledged there and still exists, and the cluster agrees on that.
//!
//! **From whom.** From all, also from those that may lack something themselves: each may be the
//! only one left that holds a write. Who is away is waited for. If one of them loses something
//! meanwhile, the row has a new version, and all begins anew, for it may have been asked before.
//!
//! **How.** The partition's trees are built, unless none are kept, and compared with those of each
//! other replica. What differs is fetched, and if the other one has no trees, everything. What
//! cannot be had now is tried again later, from where it stopped. A new process begins anew with
//! the partitions that are left.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use kvorum_ring::PartitionId;

use super::meter::Meter;
use super::session::Visit;
use super::{AGAIN, Outcome, Sweep, Turn};
use crate::shard::in_flight::Pending;
use crate::shard::{Common, LogSeq, Report};
use crate::{KeyspaceId, Replica, RowVersion};

/// How soon it is looked whether what was fetched last is durable.
const SOON: Duration = Duration::from_millis(20);

/// How far a node that may lack something, or one of its shards, is with fetching it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PullProgress {
    /// The partitions that are done.
    pub pulled: u32,
    /// All that must be.
    pub of: u32,
    /// The bytes read and fetched so far. It keeps rising while a rate limit delays the next step.
    pub bytes: u64,
}

/// What is left to do.
#[derive(Debug, Default)]
pub(super) struct Filling {
    queue: VecDeque<Share>,
    /// What is here again, and does not count yet.
    filled: Vec<Filled>,
    of: usize,
    /// How many shares were put off in a row: when it was all of them, there is a pause.
    put_off: usize,
    told: Option<Duration>,
    /// Of how many partitions it was told then that they are here.
    told_filled: usize,
}

/// One partition's.
#[derive(Debug)]
struct Share {
    partition: PartitionId,
    row: RowVersion,
    /// Who is left to be visited; none until it is first looked at.
    visits: Option<VecDeque<Visit>>,
}

#[derive(Debug)]
struct Filled {
    partition: PartitionId,
    row: RowVersion,
    /// What must be durable, too: others' trees were compared with it.
    settles_at: LogSeq,
}

impl Filling {
    /// Takes note of what this node may lack now. Gives whether a step that is under way is of no
    /// use any more.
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

    /// When it has something to tell.
    pub(super) fn next_timeout(&self) -> Option<Duration> {
        let pause = if self.filled.len() > self.told_filled { SOON } else { AGAIN };
        let is_idle = self.queue.is_empty() && self.filled.is_empty();
        (!is_idle).then(|| self.told.map_or(Duration::ZERO, |told| told.saturating_add(pause)))
    }

    /// Begins the next step.
    pub(super) fn go_on(&mut self, common: &mut Common) -> Turn {
        while let Some(share) = self.queue.pop_front() {
            if let Some(next) = self.visit(common, share) {
                return next;
            }
        }
        Turn::Wait(Duration::MAX)
    }

    /// Goes on with a partition, or puts it off; none if it is done.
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
                visits.pop_front(); // Nothing of that one is missing.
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

    /// Whether a replica is missing until the partition that is under way is here.
    pub(super) fn is_urgent(&self, common: &Common) -> bool {
        self.queue.front().is_some_and(|share| {
            let is_lost = |replica: &Replica| replica.removed || replica.silent;
            common.view.replicas(share.partition).any(|replica| is_lost(&replica))
        })
    }

    /// A step is done, or cannot be done now.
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
            // Others may have what they need.
            Outcome::Compared(None) | Outcome::Fetched(None) | Outcome::Swept(None) => {
                self.queue.rotate_left(usize::from(!self.queue.is_empty()));
            }
        }
    }

    /// Tells how far it is, now and then: reports may be lost.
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

/// Every other replica of a partition, for all keyspaces.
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
