//! Gathers a data centre's replicas into few distinct replica sets, so that each node has few
//! *partners*: nodes with which it shares a partition (Cidon et al., *Copysets*, 2013).
//!
//! That conflicts with moving little. A new node that only replaces replicas meets the partners of
//! all that it relieves. So a search trades one for the other, within a budget of moves.

use super::{is_spread, tie_breaker};

/// The steps of a search, for each replica and at most.
const STEPS_PER_REPLICA: usize = 1000;
const MAX_STEPS: usize = 3_000_000;
/// The search keeps a number for each pair of nodes, so larger centres go without it.
const MAX_NODES: usize = 2048;
/// The cost of two nodes that share one partition. It grows with the square root of that number,
/// so that the search dissolves small overlaps in favour of large ones.
const PAIR_COST: i64 = 1 << 20;

/// A first placement. The nodes fill the first replica of all partitions in turn, then the second,
/// and so on (McNaughton's wrap-around rule). A node thus overlaps about two others in each pass,
/// and so does a rack.
pub(super) fn wrap_around(quotas: &[usize], racks: &[usize], partitions: usize) -> Vec<Vec<usize>> {
    let mut nodes: Vec<usize> = (0..quotas.len()).collect();
    nodes.sort_by_key(|node| racks[*node]);
    let replicas = nodes.into_iter().flat_map(|node| core::iter::repeat_n(node, quotas[node]));
    let mut replica_sets = vec![Vec::new(); partitions];
    for (position, node) in replicas.enumerate() {
        replica_sets[position % partitions].push(node);
    }
    replica_sets
}

/// The replicas in `after` that `before` lacks.
pub(super) fn moves(before: &[Vec<usize>], after: &[Vec<usize>]) -> usize {
    let pairs = before.iter().zip(after);
    pairs.map(|(old, new)| new.iter().filter(|node| !old.contains(node)).count()).sum()
}

/// What a search must respect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules<'a> {
    pub(super) weights: &'a [u32],
    pub(super) racks: &'a [usize],
    /// The replicas of a partition that may share a rack with another.
    pub(super) repeats: usize,
    /// The result differs from `held` by at most `max_moves`.
    pub(super) held: &'a [Vec<usize>],
    pub(super) max_moves: usize,
}

/// Reduces the partners in a balanced placement, and keeps it balanced.
pub(super) fn gather(replica_sets: &mut [Vec<usize>], rules: Rules<'_>) {
    if rules.max_moves == 0 || rules.racks.len() > MAX_NODES {
        return;
    }
    Search::new(replica_sets, rules).run();
}

#[derive(Clone, Copy, Debug)]
struct Replacement {
    partition: usize,
    old: usize,
    new: usize,
}

impl Replacement {
    fn reversed(self) -> Self {
        Self { old: self.new, new: self.old, ..self }
    }
}

#[derive(Debug)]
struct Search<'a> {
    rules: Rules<'a>,
    replica_sets: &'a mut [Vec<usize>],
    /// The partitions of each node.
    partitions: Vec<Vec<usize>>,
    /// The number of partitions that two nodes share, by the higher node and then the lower.
    shared: Vec<Vec<u32>>,
    /// The cost of a pair of nodes, by that number.
    pair_costs: Vec<i64>,
    move_cost: i64,
    moves: usize,
    draws: usize,
}

impl<'a> Search<'a> {
    fn new(replica_sets: &'a mut [Vec<usize>], rules: Rules<'a>) -> Self {
        let nodes = rules.racks.len();
        let mut partitions = vec![Vec::new(); nodes];
        let mut shared: Vec<_> = (0..nodes).map(|node| vec![0; node]).collect();
        for (partition, replica_set) in replica_sets.iter().enumerate() {
            for &node in replica_set {
                partitions[node].push(partition);
                for &other in replica_set.iter().filter(|other| **other < node) {
                    shared[node][other] += 1;
                }
            }
        }
        let pair_cost = |count: usize| (count as i64 * PAIR_COST * PAIR_COST).isqrt();
        let pair_costs = (0..=replica_sets.len()).map(pair_cost).collect();
        // A move must save most of what one partition of a typical overlap costs.
        let overlap = replica_sets.len().div_ceil(nodes);
        let move_cost = pair_cost(overlap) * 3 / 4 / overlap as i64;
        let moves = moves(rules.held, replica_sets);
        Self { rules, replica_sets, partitions, shared, pair_costs, move_cost, moves, draws: 0 }
    }

    /// Threshold accepting (Dueck and Scheuer, 1990): the tolerance for a worse result falls to 0.
    fn run(mut self) {
        let replicas: usize = self.partitions.iter().map(Vec::len).sum();
        let steps = MAX_STEPS.min(STEPS_PER_REPLICA * replicas) as i64;
        // In a large overlap one partition matters little, and aimless moves would use the budget.
        let overlap = self.replica_sets.len().div_ceil(self.partitions.len()) as i64;
        let tolerance = PAIR_COST * 12 / overlap.max(14);
        for steps_left in (0..steps).rev() {
            self.step(tolerance * steps_left / steps);
        }
    }

    /// A number below `limit`, from a fixed sequence.
    fn random(&mut self, limit: usize) -> usize {
        self.draws += 1;
        (((tie_breaker(self.draws, 0) >> 32) * limit as u64) >> 32) as usize
    }

    fn random_replica(&mut self, partition: usize) -> usize {
        let position = self.random(self.replica_sets[partition].len());
        self.replica_sets[partition][position]
    }

    fn random_partition(&mut self, node: usize) -> usize {
        let position = self.random(self.partitions[node].len());
        self.partitions[node][position]
    }

    /// Proposes a partner of one of a partition's replicas as a replica too.
    fn propose(&mut self) -> Replacement {
        let partition = self.random(self.replica_sets.len());
        let old = self.random_replica(partition);
        let neighbour = self.random_replica(partition);
        let nearby = self.random_partition(neighbour);
        Replacement { partition, old, new: self.random_replica(nearby) }
    }

    /// Tries one change, and keeps it unless it raises the cost by more than `tolerance`.
    fn step(&mut self, tolerance: i64) {
        let first @ Replacement { old, new, .. } = self.propose();
        if !self.is_allowed(first) {
            return;
        }
        // Of two equal nodes, either may have the share that is rounded up.
        let is_rounding = self.rules.weights[old] == self.rules.weights[new]
            && self.rules.racks[old] == self.rules.racks[new]
            && self.partitions[old].len() == self.partitions[new].len() + 1;
        if is_rounding && self.attempt(&[first], tolerance) {
            return;
        }
        let second = Replacement { partition: self.random_partition(new), ..first.reversed() };
        if self.is_allowed(second) {
            self.attempt(&[first, second], tolerance);
        }
    }

    fn is_allowed(&self, Replacement { partition, old, new }: Replacement) -> bool {
        let replica_set = &self.replica_sets[partition];
        let after = replica_set.iter().map(|node| if *node == old { new } else { *node });
        !replica_set.contains(&new) && is_spread(after, self.rules.racks, self.rules.repeats)
    }

    /// Returns whether the replacements were kept.
    fn attempt(&mut self, replacements: &[Replacement], tolerance: i64) -> bool {
        let cost: i64 = replacements.iter().map(|replacement| self.replace(*replacement)).sum();
        let is_kept = cost <= tolerance && self.moves <= self.rules.max_moves;
        for &replacement in replacements {
            if is_kept {
                self.partitions[replacement.old].retain(|other| *other != replacement.partition);
                self.partitions[replacement.new].push(replacement.partition);
            } else {
                self.replace(replacement.reversed());
            }
        }
        is_kept
    }

    /// Returns the change of the cost.
    fn replace(&mut self, Replacement { partition, old, new }: Replacement) -> i64 {
        let mut cost = 0;
        for node in &mut self.replica_sets[partition] {
            if *node == old {
                *node = new;
                continue;
            }
            for (partner, change) in [(old, -1), (new, 1)] {
                let shared = &mut self.shared[partner.max(*node)][partner.min(*node)];
                cost -= self.pair_costs[*shared as usize];
                *shared = shared.saturating_add_signed(change);
                cost += self.pair_costs[*shared as usize];
            }
        }
        let held = &self.rules.held[partition];
        if !held.contains(&new) {
            self.moves += 1;
            cost += self.move_cost;
        }
        if !held.contains(&old) {
            self.moves -= 1;
            cost -= self.move_cost;
        }
        cost
    }
}
