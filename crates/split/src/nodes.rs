//! Chooses the partition to which a range moves: one whose nodes have the least of its keyspace, so
//! that new nodes fill first.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::{MAX_RANGE_JOURNALS, View, ViewMember};

use crate::survey::{Move, Survey};
use crate::threads;

/// A whole range leaves a node that has this many times its share of the data.
const UNEVEN: f64 = 1.2;
/// That is not worth it for a range below this part of the split size. For another leader alone, a
/// range must be twice as large.
const SMALL_DIVISOR: u64 = 8;

/// How one keyspace is spread over the members of the layout, as it will be after rebalancing.
#[derive(Default)]
pub struct Nodes {
    nodes: Vec<Node>,
    partitions: BTreeMap<u32, Partition>,
    /// The partitions in the order in which other keyspaces leave them free.
    preferred: Vec<u32>,
    is_rebalancing: bool,
}

#[derive(Default)]
struct Node {
    weight: f64,
    /// Whether it is up, and has disk space.
    can_receive: bool,
    /// For each of its threads, whether that is busy. Empty if none is.
    busy_threads: Vec<bool>,
}

#[derive(Default)]
struct Partition {
    /// Indices into the nodes, beginning with the leader.
    replicas: Vec<usize>,
    /// `None` unless it has a journal of the keyspace.
    journal: Option<Usage>,
}

#[derive(Clone, Copy, Default)]
struct Usage {
    bytes: u64,
    calls: u64,
}

impl Nodes {
    /// The members of a view, with the journals and the running moves of a survey.
    #[must_use]
    pub fn of(view: &View, survey: &Survey) -> Self {
        let Some(layout) = &view.layout else { return Self::default() };
        let mut nodes = Self { is_rebalancing: layout.is_moving(), ..Self::default() };
        let pool = view.catalog.pool(survey.keyspace);
        for member in layout.members() {
            let may_store = layout.pools().may_store(pool, &member.dc);
            let is_usable = view.members.get(&member.id).is_some_and(ViewMember::is_usable);
            nodes.nodes.push(Node {
                weight: if may_store { f64::from(member.weight) } else { 0.0 },
                can_receive: (is_usable || member.id == view.me) && !view.is_disk_full(member.id),
                busy_threads: threads::busy_threads(view, member.id),
            });
        }
        for id in layout.partitions_of(pool) {
            let replicas = layout.wanted(id).iter().map(|index| usize::from(*index)).collect();
            nodes.partitions.insert(id.0.into(), Partition { replicas, journal: None });
        }
        let name = view.keyspace(survey.keyspace).map_or("", |keyspace| &keyspace.name);
        let first = view.least_used_partition(name).0.into();
        nodes.preferred = nodes.partitions.keys().copied().collect();
        nodes.preferred.sort_by_key(|id| id.wrapping_sub(first));
        for journal in survey.ranges.journals() {
            let report = survey.reports.get(&journal);
            let bytes = report.and_then(|report| report.bytes).unwrap_or(0);
            let calls = report.map_or(0, |report| report.calls_per_second);
            nodes.partitions.entry(journal).or_default().journal = Some(Usage { bytes, calls });
        }
        for running in survey.moves() {
            nodes.add(&running);
        }
        nodes
    }

    /// Counts a move at its target.
    pub(crate) fn add(&mut self, planned: &Move) {
        let target = self.partitions.entry(planned.target).or_default();
        target.journal.get_or_insert_default().bytes += planned.bytes;
    }

    pub(crate) fn leader_of(&self, journal: u32) -> usize {
        let partition = self.partitions.get(&journal);
        partition.and_then(|partition| partition.replicas.first().copied()).unwrap_or(0)
    }

    /// Whether a journal has the most calls on a thread that is busy.
    pub(crate) fn keeps_thread_busy(&self, journal: u32) -> bool {
        let Some(thread) = self.busy_thread_of(journal) else { return false };
        let neighbours = self.journals().filter(|(id, _)| self.busy_thread_of(*id) == Some(thread));
        neighbours.max_by_key(|(_, usage)| usage.calls).is_some_and(|(id, _)| id == journal)
    }

    pub(crate) fn has_free_partition(&self) -> bool {
        self.journals().count() < self.max_journals()
    }

    /// Whether over three quarters of the possible journals are in use.
    pub(crate) fn is_crowded(&self) -> bool {
        4 * self.journals().count() > 3 * self.max_journals()
    }

    pub(crate) fn max_journals(&self) -> usize {
        MAX_RANGE_JOURNALS.min(self.partitions.len())
    }

    /// Whether all replicas of a partition can take data.
    pub(crate) fn can_receive(&self, partition: u32) -> bool {
        let Some(partition) = self.partitions.get(&partition) else { return false };
        partition.replicas.iter().all(|node| self.nodes[*node].can_receive)
    }

    pub(crate) fn is_on_busy_thread(&self, journal: u32) -> bool {
        self.busy_thread_of(journal).is_some()
    }

    /// A new journal for data.
    #[must_use]
    pub fn for_data(&self) -> Option<u32> {
        self.lightest(self.free().filter(|_| self.has_free_partition()))
    }

    /// A new journal on a thread that is not busy, and on the leader with the fewest calls.
    pub(crate) fn for_load(&self) -> Option<u32> {
        let calls = self.sum_by_node(|usage, is_leader| if is_leader { usage.calls } else { 0 });
        let calls_of = |id: &u32| calls[self.leader_of(*id)];
        let idle: Vec<_> = self.free().filter(|id| self.busy_thread_of(*id).is_none()).collect();
        let fewest = idle.iter().map(calls_of).min_by(f64::total_cmp)?;
        self.lightest(idle.iter().copied().filter(|id| calls_of(id) <= fewest))
    }

    /// Takes a whole range from the fullest node, if that has far more than its share. After the
    /// cluster has grown, rebalancing has moved partitions without regard to their sizes.
    /// Once the data is even, does the same for the node that leads the most of it.
    pub(crate) fn evening_move(
        &self,
        survey: &Survey,
        limit_bytes: u64,
        engaged: &BTreeSet<u32>,
    ) -> Option<Move> {
        // The other ranges of a journal may be used together with the one that would move.
        let is_movable =
            |journal| !engaged.contains(&journal) && survey.ranges_of(journal).len() == 1;
        // The nodes of a silent journal would seem emptier than they are.
        if survey.ranges.journals().iter().any(|journal| survey.bytes_of(*journal).is_none()) {
            return None;
        }
        let least_bytes = limit_bytes / SMALL_DIVISOR;
        let (source, target) = self
            .evening(least_bytes, is_movable)
            .or_else(|| self.leader_evening(2 * least_bytes, is_movable))?;
        Some(Move::new(survey.ranges_of(source).pop()?, source, target))
    }

    fn evening(&self, least_bytes: u64, is_movable: impl Fn(u32) -> bool) -> Option<(u32, u32)> {
        let stored = self.sum_by_node(|usage, _| usage.bytes);
        let fullest = self.overloaded(&stored)?;
        for (source, usage) in self.journals() {
            let replicas = &self.partitions[&source].replicas;
            if usage.bytes < least_bytes || !replicas.contains(&fullest) || !is_movable(source) {
                continue;
            }
            // No node may become nearly as full, or the range would move back and forth.
            let has_room = |node: &usize| {
                let added = 1.5 * usage.bytes as f64 / self.nodes[*node].weight;
                *node != fullest
                    && (replicas.contains(node) || stored[*node] + added < stored[fullest])
            };
            let roomy = self.free().filter(|id| self.partitions[id].replicas.iter().all(has_room));
            if let Some(target) = self.lightest(roomy) {
                return Some((source, target));
            }
        }
        None
    }

    /// A journal of the node that leads the most data, and a partition of the same nodes with
    /// another leader. No node then stores more, so this never undoes [`Self::evening`].
    fn leader_evening(
        &self,
        least_bytes: u64,
        is_movable: impl Fn(u32) -> bool,
    ) -> Option<(u32, u32)> {
        let led = self.sum_by_node(|usage, is_leader| if is_leader { usage.bytes } else { 0 });
        let busiest = self.overloaded(&led)?;
        for (source, usage) in self.journals() {
            if usage.bytes < least_bytes || self.leader_of(source) != busiest || !is_movable(source)
            {
                continue;
            }
            let replicas = &self.partitions[&source].replicas;
            let is_better = |id: &u32| {
                let leader = self.leader_of(*id);
                let added = 1.5 * usage.bytes as f64 / self.nodes[leader].weight;
                self.partitions[id].replicas.iter().all(|node| replicas.contains(node))
                    && self.busy_thread_of(*id).is_none()
                    && led[leader] + added < led[busiest]
            };
            if let Some(target) = self.lightest(self.free().filter(is_better)) {
                return Some((source, target));
            }
        }
        None
    }

    /// The node with the highest of these sums, if that is far above its share.
    fn overloaded(&self, sums: &[f64]) -> Option<usize> {
        let weights: f64 = self.nodes.iter().map(|node| node.weight).sum();
        let all: f64 = sums.iter().zip(&self.nodes).map(|(sum, node)| sum * node.weight).sum();
        let (highest, most) =
            sums.iter().enumerate().max_by(|left, right| left.1.total_cmp(right.1))?;
        if self.is_rebalancing || *most <= UNEVEN * all / weights { None } else { Some(highest) }
    }

    fn journals(&self) -> impl Iterator<Item = (u32, Usage)> {
        self.partitions.iter().filter_map(|(id, partition)| Some((*id, partition.journal?)))
    }

    /// The partitions without a journal whose replicas can all take data.
    fn free(&self) -> impl Iterator<Item = u32> {
        let ids = self.preferred.iter().copied();
        ids.filter(|id| self.partitions[id].journal.is_none() && self.can_receive(*id))
    }

    /// The leader weighs most, because it runs the commands. An empty journal counts a little.
    fn lightest(&self, candidates: impl Iterator<Item = u32>) -> Option<u32> {
        let stored = self.sum_by_node(|usage, _| usage.bytes + 1);
        let led = self.sum_by_node(|usage, is_leader| if is_leader { usage.bytes + 1 } else { 0 });
        let cost = |id: &u32| {
            let replicas = &self.partitions[id].replicas;
            let of_replicas: f64 = replicas.iter().map(|node| stored[*node]).sum();
            of_replicas + replicas.len() as f64 * led[self.leader_of(*id)]
        };
        candidates.min_by(|left, right| cost(left).total_cmp(&cost(right)))
    }

    /// For each node, a sum over its journals, divided by its weight.
    fn sum_by_node(&self, amount: impl Fn(Usage, bool) -> u64) -> Vec<f64> {
        let mut sums = vec![0.0; self.nodes.len()];
        for (id, usage) in self.journals() {
            for (rank, node) in self.partitions[&id].replicas.iter().enumerate() {
                sums[*node] += amount(usage, rank == 0) as f64 / self.nodes[*node].weight.max(1.0);
            }
        }
        sums
    }

    /// The node and the thread that lead a partition, if that thread is busy.
    fn busy_thread_of(&self, partition: u32) -> Option<(usize, usize)> {
        let leader = self.leader_of(partition);
        let threads = &self.nodes.get(leader)?.busy_threads;
        let thread = (partition as usize).checked_rem(threads.len())?;
        if threads[thread] { Some((leader, thread)) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Six nodes. Partition `id` is on three neighbours, and is led by node `id % 6`.
    fn ring(journals: &[(u32, u64)]) -> Nodes {
        let node = || Node { weight: 1.0, can_receive: true, busy_threads: Vec::new() };
        let mut nodes = Nodes { nodes: (0..6).map(|_| node()).collect(), ..Nodes::default() };
        for id in 0..24 {
            let replicas = (0..3).map(|rank| (id as usize + rank) % 6).collect();
            nodes.partitions.insert(id, Partition { replicas, journal: None });
            nodes.preferred.push(id);
        }
        for (id, bytes) in journals {
            nodes.partitions.get_mut(id).unwrap().journal =
                Some(Usage { bytes: *bytes, calls: *bytes });
        }
        nodes
    }

    #[test]
    fn data_goes_to_the_emptiest_nodes_that_are_up() {
        let mut nodes = ring(&[(0, 100)]);
        assert_eq!(nodes.for_data(), Some(3));
        nodes.nodes[5].can_receive = false;
        assert_eq!(nodes.for_data(), Some(2));
    }

    #[test]
    fn load_leaves_the_busiest_journal_of_a_busy_thread_for_an_idle_one() {
        let mut nodes = ring(&[(0, 100), (6, 10)]);
        assert!(!nodes.keeps_thread_busy(0));
        for node in &mut nodes.nodes[..5] {
            node.busy_threads = vec![true];
        }
        assert!(nodes.keeps_thread_busy(0) && !nodes.keeps_thread_busy(6));
        assert_eq!(nodes.for_load(), Some(5));
        nodes.nodes[5].busy_threads = vec![true];
        assert_eq!(nodes.for_load(), None);
    }

    #[test]
    fn whole_ranges_leave_full_nodes_until_all_are_even() {
        let mut nodes = ring(&[(0, 100), (6, 100), (12, 100), (18, 100)]);
        let mut moves = 0;
        while let Some((source, target)) = nodes.evening(1, |_| true) {
            let journal = nodes.partitions.get_mut(&source).unwrap().journal.take();
            nodes.partitions.get_mut(&target).unwrap().journal = journal;
            moves += 1;
            assert!(moves < 10, "ranges move back and forth");
        }
        assert_eq!(nodes.sum_by_node(|usage, _| usage.bytes), [200.0; 6]);
    }
}
