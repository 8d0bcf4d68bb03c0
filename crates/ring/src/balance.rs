//! Plans replica placement when members join, leave or change, keeping existing replicas where
//! possible. Moving the data is left to the caller.

use core::cmp::Reverse;
use core::fmt::Debug;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::member::weighted_members;
use crate::{Error, Member, NodeKey, PartitionTable, Partitions, Replication};

mod quota;

use quota::quotas;

/// Computes the target replica set of each partition.
///
/// Every member gets its weighted share, to within less than one partition. A partition's replicas
/// are on different nodes, and on as many racks of a data centre as possible; rack diversity takes
/// precedence over weights. Within those constraints, existing replicas stay where they are, so
/// that little data moves.
///
/// `held` is the current replica set of each partition. `planned` is the target of an earlier plan,
/// whose moves may be in progress; it is followed where that costs no extra moves. Both may name
/// former members, and both may be empty. A new cluster starts from the result of
/// [`PartitionTable::compute`].
///
/// A remaining replica keeps its position in the replica set, and a new replica takes the position
/// of a departing one.
///
/// ```
/// # use kvorum_ring::{Member, Partitions, balance};
/// # let member = |id| Member { id, weight: 1, dc: "dc1".into(), rack: "r1".into() };
/// let (partitions, replication) = (Partitions::new(64)?, "3".parse()?);
/// let three = balance(partitions, &replication, &[1u64, 2, 3].map(member), &[], &[])?;
/// let four = balance(partitions, &replication, &[1, 2, 3, 4].map(member), &three, &[])?;
/// let moved = four.iter().filter(|row| row.contains(&4)).count();
/// assert_eq!(moved, 64 * 3 / 4, "the new node gets its share, and no other replica moves");
/// # Ok::<(), kvorum_ring::Error>(())
/// ```
///
/// # Errors
/// As [`PartitionTable::compute`].
pub fn balance<I: NodeKey + Ord + Clone + Debug>(
    partitions: Partitions,
    replication: &Replication,
    members: &[Member<I>],
    held: &[Vec<I>],
    planned: &[Vec<I>],
) -> Result<Vec<Vec<I>>, Error> {
    replication.check()?;
    let weighted_members = weighted_members(members)?;
    let initial;
    let held = if held.is_empty() {
        let table = PartitionTable::compute(partitions, replication, members)?;
        initial = table.rows().map(|(_, replica_set)| replica_set.to_vec()).collect::<Vec<_>>();
        &initial
    } else {
        held
    };
    let mut centres: BTreeMap<&str, Vec<&Member<I>>> = BTreeMap::new();
    for member in weighted_members {
        centres.entry(&member.dc).or_default().push(member);
    }
    let mut chosen = vec![BTreeSet::new(); partitions.count() as usize];
    for (dc, members) in centres {
        let copies = usize::from(replication.factor(dc)).min(members.len());
        let mut centre = DataCentre::new(&members, copies, chosen.len());
        centre.take_over(held, planned);
        centre.fill();
        centre.even_out();
        for (replica_set, chosen) in centre.replica_sets.iter().zip(&mut chosen) {
            chosen.extend(replica_set.iter().map(|node| members[*node].id.clone()));
        }
    }
    let none = Vec::new();
    let held = (0..chosen.len()).map(|partition| held.get(partition).unwrap_or(&none));
    Ok(held.zip(chosen).map(|(before, after)| in_order(before, after)).collect())
}

/// Orders a replica set so that remaining nodes keep their positions and new nodes fill the vacated
/// ones.
fn in_order<I: Ord + Clone>(before: &[I], mut after: BTreeSet<I>) -> Vec<I> {
    let stays: Vec<Option<I>> = before.iter().map(|node| after.take(node)).collect();
    let mut new = after.into_iter();
    let mut replica_set: Vec<I> =
        stays.into_iter().filter_map(|node| node.or_else(|| new.next())).collect();
    replica_set.extend(new);
    replica_set
}

/// The placement within one data centre. Nodes are identified by index.
#[derive(Debug)]
struct DataCentre<'a, I> {
    members: &'a [&'a Member<I>],
    /// The rack of each node, and the number of racks.
    racks: Vec<usize>,
    rack_count: usize,
    /// Number of replicas per partition in this data centre.
    copies: usize,
    /// The replica set of each partition, as computed so far.
    replica_sets: Vec<Vec<usize>>,
    /// The current replica sets, and those of the earlier plan.
    held: Vec<Vec<usize>>,
    planned: Vec<Vec<usize>>,
    /// Number of partitions assigned to each node, and its target number.
    loads: Vec<usize>,
    quotas: Vec<usize>,
}

impl<'a, I: Ord> DataCentre<'a, I> {
    fn new(members: &'a [&'a Member<I>], copies: usize, partitions: usize) -> Self {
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
    fn take_over(&mut self, held: &[Vec<I>], planned: &[Vec<I>]) {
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
        let weights: Vec<u32> = self.members.iter().map(|member| member.weight).collect();
        self.quotas =
            quotas(&weights, &self.racks, self.copies, self.replica_sets.len(), &self.loads);
    }

    /// Number of replicas that may share a rack with another replica.
    fn repeats(&self) -> usize {
        self.copies.saturating_sub(self.rack_count)
    }

    /// Whether these nodes, a full or partial replica set, satisfy the rack constraint.
    fn is_spread(&self, replica_set: impl Iterator<Item = usize> + Clone) -> bool {
        let repeats = replica_set.clone().enumerate().filter(|(position, node)| {
            replica_set.clone().take(*position).any(|other| self.racks[other] == self.racks[*node])
        });
        repeats.count() <= self.repeats()
    }

    fn can_add(&self, partition: usize, node: usize) -> bool {
        let replica_set = &self.replica_sets[partition];
        replica_set.len() < self.copies
            && !replica_set.contains(&node)
            && self.is_spread(replica_set.iter().copied().chain([node]))
    }

    /// Whether `new` may replace `old` as a replica of the partition.
    fn may_replace(&self, partition: usize, old: usize, new: usize) -> bool {
        let replica_set = &self.replica_sets[partition];
        let others = replica_set.iter().copied().filter(|node| *node != old);
        !replica_set.contains(&new) && self.is_spread(others.chain([new]))
    }

    /// Assigns each missing replica to the eligible node that is furthest below its quota.
    fn fill(&mut self) {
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
    fn even_out(&mut self) {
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

/// A pseudo-random tie-breaker, so that no two nodes share all their partitions.
fn tie_breaker(partition: usize, node: usize) -> u64 {
    let tie_breaker = (partition as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        ^ (node as u64 + 1).wrapping_mul(0xc2b2_ae3d_27d4_eb4f);
    let tie_breaker = (tie_breaker ^ (tie_breaker >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    tie_breaker ^ (tie_breaker >> 32)
}

#[cfg(test)]
mod tests;
