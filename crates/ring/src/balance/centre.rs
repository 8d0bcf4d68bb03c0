//! Balances the replicas within one data centre.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::quota::quotas;
use super::{copysets, is_spread, tie_breaker};
use crate::Member;

/// The placement within one data centre. Nodes are identified by index.
#[derive(Debug)]
pub(super) struct DataCentre<'a, I> {
    pub(super) members: &'a [&'a Member<I>],
    /// The rack of each node, and the number of racks.
    racks: Vec<usize>,
    rack_count: usize,
    /// Number of replicas per partition in this data centre.
    pub(super) copies: usize,
    /// The replica set of each partition, as computed so far.
    pub(super) replica_sets: Vec<Vec<usize>>,
    /// The current replica sets, and those of the earlier plan.
    pub(super) held: Vec<Vec<usize>>,
    planned: Vec<Vec<usize>>,
    /// Number of partitions assigned to each node, and its target number.
    loads: Vec<usize>,
    quotas: Vec<usize>,
}

impl<'a, I: Ord> DataCentre<'a, I> {
    pub(super) fn new(members: &'a [&'a Member<I>], copies: usize, partitions: usize) -> Self {
        let names: BTreeSet<&str> = members.iter().map(|member| member.rack.as_str()).collect();
        let names: Vec<&str> = names.into_iter().collect();
        let rack = |member: &&Member<I>| names.partition_point(|name| *name < member.rack.as_str());
        let (loads, quotas) = (vec![0; members.len()], Vec::new());
        let none = vec![Vec::new(); partitions];
        let (replica_sets, held, planned) = (none.clone(), none.clone(), none);
        let racks = members.iter().map(rack).collect();
        let rack_count = names.len();
        Self { members, racks, rack_count, copies, replica_sets, held, planned, loads, quotas }
    }

    /// Starts from the current replicas in this data centre, as far as membership and rack
    /// constraints allow.
    pub(super) fn take_over(&mut self, held: &[Vec<I>], planned: &[Vec<I>]) {
        let here = |replica_set: &Vec<I>| -> Vec<usize> {
            let index = |id| self.members.binary_search_by(|member| member.id.cmp(id)).ok();
            replica_set.iter().filter_map(index).collect()
        };
        let (held, planned): (Vec<_>, Vec<_>) =
            (held.iter().map(here).collect(), planned.iter().map(here).collect());
        self.held.iter_mut().zip(held).for_each(|(replica_set, held)| *replica_set = held);
        self.planned
            .iter_mut()
            .zip(planned)
            .for_each(|(replica_set, planned)| *replica_set = planned);
        for partition in 0..self.replica_sets.len() {
            // Prefer the replicas that the earlier plan also keeps.
            let mut held = self.held[partition].clone();
            held.sort_by_key(|node| !self.planned[partition].contains(node));
            for node in held {
                if self.can_add(partition, node) {
                    self.replica_sets[partition].push(node);
                    self.loads[node] += 1;
                }
            }
        }
        self.quotas =
            quotas(&self.weights(), &self.racks, self.copies, self.replica_sets.len(), &self.loads);
    }

    pub(super) fn create_copysets(&mut self) {
        self.replica_sets = copysets::wrap_around(&self.quotas, &self.racks, self.held.len());
        // The search only removes the small overlaps that rounding has caused.
        self.held.clone_from(&self.replica_sets);
        self.gather(2 * self.members.len());
    }

    pub(super) fn update_copysets(&mut self) {
        let needed = copysets::moves(&self.held, &self.replica_sets);
        if needed > 0 && self.is_balanced(&self.planned) {
            // Another search would abandon the moves in progress.
            self.replica_sets.clone_from(&self.planned);
        } else {
            self.gather(needed + needed / 2);
        }
    }

    fn is_balanced(&self, replica_sets: &[Vec<usize>]) -> bool {
        let mut loads = vec![0; self.members.len()];
        for replica_set in replica_sets {
            if replica_set.len() != self.copies
                || BTreeSet::from_iter(replica_set).len() != self.copies
                || !is_spread(replica_set.iter().copied(), &self.racks, self.repeats())
            {
                return false;
            }
            for node in replica_set {
                loads[*node] += 1;
            }
        }
        loads == quotas(&self.weights(), &self.racks, self.copies, replica_sets.len(), &loads)
    }

    fn weights(&self) -> Vec<u32> {
        self.members.iter().map(|member| member.weight).collect()
    }

    fn gather(&mut self, max_moves: usize) {
        let rules = copysets::Rules {
            weights: &self.weights(),
            racks: &self.racks,
            repeats: self.repeats(),
            held: &self.held,
            max_moves,
        };
        copysets::gather(&mut self.replica_sets, rules);
    }

    /// Number of replicas that may share a rack with another replica.
    fn repeats(&self) -> usize {
        self.copies.saturating_sub(self.rack_count)
    }

    fn can_add(&self, partition: usize, node: usize) -> bool {
        let replica_set = &self.replica_sets[partition];
        replica_set.len() < self.copies
            && !replica_set.contains(&node)
            && is_spread(replica_set.iter().copied().chain([node]), &self.racks, self.repeats())
    }

    /// Whether `new` may replace `old` as a replica of the partition.
    fn may_replace(&self, partition: usize, old: usize, new: usize) -> bool {
        let replica_set = &self.replica_sets[partition];
        let others = replica_set.iter().copied().filter(|node| *node != old);
        !replica_set.contains(&new) && is_spread(others.chain([new]), &self.racks, self.repeats())
    }

    /// Assigns each missing replica to the eligible node that is furthest below its quota.
    pub(super) fn fill(&mut self) {
        for partition in 0..self.replica_sets.len() {
            while self.replica_sets[partition].len() < self.copies {
                let nodes = (0..self.loads.len()).filter(|node| self.can_add(partition, *node));
                let rank = |node: &usize| {
                    let deficit = self.quotas[*node] as isize - self.loads[*node] as isize;
                    let is_known = self.held[partition].contains(node)
                        || self.planned[partition].contains(node);
                    (deficit > 0 && is_known, deficit, tie_breaker(partition, *node))
                };
                let Some(node) = nodes.max_by_key(rank) else { break };
                self.replica_sets[partition].push(node);
                self.loads[node] += 1;
            }
        }
    }

    /// Moves replicas from nodes above their quota to nodes below it, through intermediate nodes if
    /// necessary.
    pub(super) fn even_out(&mut self) {
        let mut parts: Vec<BTreeSet<usize>> = vec![BTreeSet::new(); self.loads.len()];
        for (partition, replica_set) in self.replica_sets.iter().enumerate() {
            for node in replica_set {
                parts[*node].insert(partition);
            }
        }
        let mut ranks = Ranks::new();
        // Each path reduces the imbalance by one.
        for _ in 0..self.copies * self.replica_sets.len() {
            let Some(path) = self.shortest_path(&parts, &mut ranks) else { return };
            if path.len() > 1 {
                ranks.clear(); // Intermediate nodes have gained partitions.
            }
            for (partition, old, new) in path {
                if !self.may_replace(partition, old, new) {
                    return debug_assert!(false, "every move on a shortest path is valid");
                }
                let position = self.replica_sets[partition].iter().position(|node| *node == old);
                position
                    .into_iter()
                    .for_each(|position| self.replica_sets[partition][position] = new);
                (self.loads[old], self.loads[new]) = (self.loads[old] - 1, self.loads[new] + 1);
                parts[old].remove(&partition);
                parts[new].insert(partition);
            }
        }
    }

    /// Finds the shortest chain of moves from a node above its quota to one below it. The moves are
    /// returned last first, so that each is valid when it is applied.
    fn shortest_path(
        &self,
        parts: &[BTreeSet<usize>],
        ranks: &mut Ranks,
    ) -> Option<Vec<(usize, usize, usize)>> {
        let nodes = 0..self.loads.len();
        let is_over_quota = |node: &usize| self.loads[*node] > self.quotas[*node];
        let is_under = |node: &usize| self.loads[*node] < self.quotas[*node];
        let mut over: Vec<usize> = nodes.clone().filter(is_over_quota).collect();
        over.sort_by_key(|node| Reverse(self.loads[*node] - self.quotas[*node]));
        let mut under: Vec<usize> = nodes.clone().filter(is_under).collect();
        under.sort_by_key(|node| Reverse(self.quotas[*node] - self.loads[*node]));
        // Usually one move is enough.
        for old in &over {
            for new in &under {
                if let Some(partition) = self.best_move(&parts[*old], *old, *new, ranks) {
                    return Some(vec![(partition, *old, *new)]);
                }
            }
        }
        let mut reached: Vec<Option<(usize, usize)>> = vec![None; self.loads.len()];
        let mut queue: VecDeque<usize> = over.iter().copied().collect();
        while let Some(old) = queue.pop_front() {
            for new in nodes.clone().filter(|new| !over.contains(new)) {
                if reached[new].is_some() {
                    continue;
                }
                let mut held = parts[old].iter().copied();
                let Some(partition) = held.find(|it| self.may_replace(*it, old, new)) else {
                    continue;
                };
                reached[new] = Some((partition, old));
                if is_under(&new) {
                    let mut path = Vec::new();
                    let mut node = new;
                    while let Some((partition, before)) = reached[node] {
                        path.push((partition, before, node));
                        node = before;
                    }
                    return Some(path);
                }
                queue.push_back(new);
            }
        }
        None
    }

    /// Chooses the partition to move from `old` to `new`, preferring one that `old` does not store
    /// yet, or that `new` already stores or was planned to get. The ranking is cached, because many
    /// partitions move between the same two nodes.
    fn best_move(
        &self,
        parts: &BTreeSet<usize>,
        old: usize,
        new: usize,
        ranks: &mut Ranks,
    ) -> Option<usize> {
        let may_go =
            |partition: &usize| parts.contains(partition) && self.may_replace(*partition, old, new);
        if let Some(ranked) = ranks.get_mut(&(old, new)) {
            while let Some(partition) = ranked.pop() {
                if may_go(&partition) {
                    return Some(partition);
                }
            }
        }
        // A move that the rack constraint ruled out earlier may be valid now.
        let mut ranked: Vec<usize> = parts.iter().copied().filter(may_go).collect();
        ranked.sort_by_cached_key(|partition| {
            let costs_nothing = !self.held[*partition].contains(&old);
            let is_known = self.held[*partition].contains(&new);
            let was_planned = self.planned[*partition].contains(&new);
            (costs_nothing, is_known, was_planned, tie_breaker(*partition, new))
        });
        let best = ranked.pop();
        ranks.insert((old, new), ranked);
        best
    }
}

/// The partitions that can move between two nodes, with the best last.
type Ranks = BTreeMap<(usize, usize), Vec<usize>>;
