//! The dependency graph, and the search for a short cycle in linear time.

use std::collections::VecDeque;

/// Why one transaction precedes another, and on which list.
#[derive(Clone, Copy)]
pub(super) enum Dependency {
    WriteWrite(u64),
    WriteRead(u64),
    ReadWrite(u64),
    RealTime,
}

/// The first nodes are transactions. The others are junctions: each stands for the edges from all
/// its predecessors to all its successors. Junctions alone form no cycle.
pub(super) struct Graph {
    transactions: usize,
    edges: Vec<Vec<(usize, Dependency)>>,
}

impl Graph {
    pub(super) fn new(transactions: usize) -> Graph {
        Graph { transactions, edges: vec![Vec::new(); transactions] }
    }

    pub(super) fn add_junction(&mut self) -> usize {
        self.edges.push(Vec::new());
        self.edges.len() - 1
    }

    pub(super) fn add(&mut self, from: usize, to: usize, dependency: Dependency) {
        self.edges[from].push((to, dependency));
    }

    /// Explains the shortest cycle through some transaction, edge by edge.
    pub(super) fn cycle(&self) -> Option<Vec<String>> {
        let start = self.transaction_on_cycle()?;
        let mut parents: Vec<Option<(usize, Dependency)>> = vec![None; self.edges.len()];
        // Each node comes with the last transaction on the path to it.
        let mut queue = VecDeque::from([(start, start)]);
        while let Some((node, transaction)) = queue.pop_front() {
            for &(next, dependency) in &self.edges[node] {
                if parents[next].is_some() {
                    continue;
                }
                parents[next] = Some((transaction, dependency));
                if next < self.transactions {
                    queue.push_back((next, next));
                } else {
                    queue.push_front((next, transaction));
                }
            }
        }
        let mut reasons = Vec::new();
        let mut to = start;
        while let Some((from, dependency)) = parents[to].take() {
            reasons.push(dependency.explain(from, to));
            to = from;
        }
        reasons.reverse();
        Some(reasons)
    }

    /// A depth-first search with its own stack, because paths are as long as the history.
    fn transaction_on_cycle(&self) -> Option<usize> {
        let mut unexplored: Vec<_> = self.edges.iter().map(|edges| edges.iter()).collect();
        let mut is_on_path = vec![false; self.edges.len()];
        let mut path = Vec::new();
        for root in 0..self.transactions {
            path.push(root);
            while let Some(&node) = path.last() {
                is_on_path[node] = true;
                match unexplored[node].next() {
                    Some(&(next, _)) if is_on_path[next] => {
                        return path.into_iter().rfind(|node| *node < self.transactions);
                    }
                    Some(&(next, _)) => path.push(next),
                    None => {
                        is_on_path[node] = false;
                        path.pop();
                    }
                }
            }
        }
        None
    }
}

impl Dependency {
    fn explain(self, from: usize, to: usize) -> String {
        match self {
            Self::WriteWrite(list) => format!("T{from} appended to list {list} before T{to} did"),
            Self::WriteRead(list) => format!("T{from} appended to list {list} before T{to} read"),
            Self::ReadWrite(list) => format!("T{from} read list {list} before T{to} appended"),
            Self::RealTime => format!("T{from} was acknowledged before T{to} began"),
        }
    }
}
