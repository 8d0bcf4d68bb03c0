//! Assigns each partition to one of its candidates, evenly over nodes and then over their threads.
//!
//! Each step passes partitions along a chain of threads, so that only its two ends change their
//! loads (Harvey et al., *Semi-matchings for bipartite graphs and load balancing*, 2003). It lowers
//! the sum of the squared loads, so the steps end.

use core::ops::Range;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Capacity {
    pub(super) weight: u64,
    pub(super) threads: usize,
}

/// Returns the partitions that should leave their first candidate, each with the position of the
/// chosen one.
pub(super) fn assign(candidates: &[Vec<usize>], capacities: &[Capacity]) -> Vec<(usize, usize)> {
    let mut assignment = Assignment::new(candidates, capacities);
    assignment.even_out_nodes();
    while assignment.even_out_threads() {}
    assignment.chosen.into_iter().enumerate().filter(|(_, position)| *position > 0).collect()
}

#[derive(Debug)]
struct Assignment<'a> {
    candidates: &'a [Vec<usize>],
    /// For each partition, a position among its candidates.
    chosen: Vec<usize>,
    nodes: Vec<Node>,
    threads: Vec<Thread>,
}

#[derive(Debug)]
struct Node {
    capacity: Capacity,
    threads: Range<usize>,
    load: u64,
}

#[derive(Clone, Debug)]
struct Thread {
    node: usize,
    load: u64,
    /// Its partitions, by the other threads that could take them.
    offers: BTreeMap<usize, BTreeSet<usize>>,
}

impl Node {
    /// What its last partition would add to its squared load, for each unit of weight.
    fn cost_at(&self, load: u64) -> u64 {
        ((2 * load).saturating_sub(1) << 32) / self.capacity.weight
    }
}

impl<'a> Assignment<'a> {
    fn new(candidates: &'a [Vec<usize>], capacities: &[Capacity]) -> Self {
        let mut nodes = Vec::new();
        let mut threads = Vec::new();
        for (node, &capacity) in capacities.iter().enumerate() {
            let own = threads.len()..threads.len() + capacity.threads.min(candidates.len());
            threads.resize(own.end, Thread { node, load: 0, offers: BTreeMap::new() });
            nodes.push(Node { capacity, threads: own, load: 0 });
        }
        let mut assignment = Self { candidates, chosen: vec![0; candidates.len()], nodes, threads };
        for (partition, candidates) in candidates.iter().enumerate() {
            if let Some(first) = candidates.first() {
                assignment.give(partition, *first);
            }
        }
        assignment
    }

    fn thread_of(&self, node: usize, partition: usize) -> usize {
        let threads = &self.nodes[node].threads;
        threads.start + partition % threads.len()
    }

    fn give(&mut self, partition: usize, node: usize) {
        let thread = self.thread_of(node, partition);
        self.nodes[node].load += 1;
        self.threads[thread].load += 1;
        for (position, &candidate) in self.candidates[partition].iter().enumerate() {
            if candidate == node {
                self.chosen[partition] = position;
            } else {
                let taker = self.thread_of(candidate, partition);
                self.threads[thread].offers.entry(taker).or_default().insert(partition);
            }
        }
    }

    /// Passes one partition from each thread to the next, unless both are of one node.
    fn pass_along(&mut self, chain: &[usize]) {
        for pair in chain.windows(2).rev() {
            let giver = &mut self.threads[pair[0]];
            let Some(&partition) = giver.offers.get(&pair[1]).and_then(BTreeSet::last) else {
                continue;
            };
            giver.offers.retain(|_, offered| {
                offered.remove(&partition);
                !offered.is_empty()
            });
            giver.load -= 1;
            self.nodes[giver.node].load -= 1;
            self.give(partition, self.threads[pair[1]].node);
        }
    }

    /// The shortest chain from `start` to a goal. Within a node, it goes on from another thread
    /// than it has arrived at if `may_switch` allows that.
    fn find_chain(
        &self,
        start: usize,
        may_switch: impl Fn(&Thread, &Thread) -> bool,
        is_goal: impl Fn(&Thread) -> bool,
    ) -> Option<Vec<usize>> {
        let mut reached_from = BTreeMap::from([(start, start)]);
        let mut queue = VecDeque::from([start]);
        while let Some(mut index) = queue.pop_front() {
            let thread = &self.threads[index];
            if is_goal(thread) {
                let mut chain = vec![index];
                while index != start {
                    index = reached_from[&index];
                    chain.push(index);
                }
                chain.reverse();
                return Some(chain);
            }
            let siblings = self.nodes[thread.node].threads.clone();
            let siblings = siblings.filter(|other| may_switch(thread, &self.threads[*other]));
            for next in thread.offers.keys().copied().chain(siblings) {
                if let Entry::Vacant(entry) = reached_from.entry(next) {
                    entry.insert(index);
                    queue.push_back(next);
                }
            }
        }
        None
    }

    /// Relieves the busiest node until no chain can, and then the next.
    fn even_out_nodes(&mut self) {
        let mut open: BTreeSet<usize> = self.candidates.iter().flatten().copied().collect();
        let cost = |node: &Node| node.cost_at(node.load);
        let next_cost = |node: &Node| node.cost_at(node.load + 1);
        while let Some(&busiest) = open.iter().max_by_key(|node| cost(&self.nodes[**node])) {
            let giver = &self.nodes[busiest];
            if open.iter().all(|node| next_cost(&self.nodes[*node]) >= cost(giver)) {
                return;
            }
            let is_goal = |thread: &Thread| next_cost(&self.nodes[thread.node]) < cost(giver);
            let start = giver.threads.clone().max_by_key(|thread| self.threads[*thread].load);
            if let Some(chain) = start.and_then(|at| self.find_chain(at, |_, _| true, is_goal)) {
                self.pass_along(&chain);
            } else {
                open.remove(&busiest);
            }
        }
    }

    /// Relieves each thread that is above its share, and leaves the nodes as even as they are.
    /// Returns whether anything has changed.
    fn even_out_threads(&mut self) -> bool {
        let mut has_changed = false;
        for start in 0..self.threads.len() {
            let giver = &self.threads[start];
            let node = &self.nodes[giver.node];
            if giver.load <= node.load.div_ceil(node.threads.len() as u64) {
                continue;
            }
            let is_goal = |taker: &Thread| {
                let other = &self.nodes[taker.node];
                let trade_places = other.capacity == node.capacity && other.load + 1 == node.load;
                (taker.node == giver.node || trade_places) && taker.load + 1 < giver.load
            };
            let may_switch = |gains: &Thread, loses: &Thread| gains.load < loses.load;
            if let Some(chain) = self.find_chain(start, may_switch, is_goal) {
                self.pass_along(&chain);
                has_changed = true;
            }
        }
        has_changed
    }
}
