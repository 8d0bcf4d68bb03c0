//! Strict serializability of transactions that read lists and append to them. A list shows the
//! order of its appends, so dependencies can be inferred instead of searched for (Kingsbury and
//! Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations", 2020).

mod graph;

use std::collections::{BTreeMap, BTreeSet};

use graph::{Dependency, Graph};

/// Transactions on lists that start empty, recorded in real-time order. Each reads some lists, and
/// then appends its own id to some. One that neither commits nor aborts is indeterminate: it may
/// take effect at any later time, or never.
///
/// ```
/// use kvorum_history::serializability::Appends;
///
/// // Write skew: each transaction misses the other's append.
/// let mut history = Appends::default();
/// let first = history.begin([1]);
/// let second = history.begin([2]);
/// history.commit(first, [(2, vec![])]);
/// history.commit(second, [(1, vec![])]);
/// assert!(history.check().is_err());
/// ```
#[derive(Clone, Debug, Default)]
pub struct Appends {
    transactions: Vec<Transaction>,
    /// Ids, in the order of their acknowledgements.
    commits: Vec<usize>,
}

/// Why a history is not strictly serializable. Messages write transaction 7 as `T7`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Anomaly {
    /// The list (first field) holds an element that was never appended to it.
    #[error("impossible read: list {0} holds {1}, which was never appended to it")]
    Invented(u64, usize),
    /// The list holds the id of an aborted transaction (G1a).
    #[error("aborted read: list {0} holds the append of T{1}, which aborted")]
    Aborted(u64, usize),
    /// The list holds an id twice.
    #[error("duplicate append: list {0} holds the append of T{1} twice")]
    Duplicate(u64, usize),
    /// No read of the list has an acknowledged append, although one began after it.
    #[error("lost append: list {0} never shows the acknowledged append of T{1}")]
    Lost(u64, usize),
    /// Neither of two reads of the list is a prefix of the other.
    #[error("incompatible orders: list {0} was read as {1:?} and as {2:?}")]
    Incompatible(u64, Vec<usize>, Vec<usize>),
    /// Transactions must precede each other in a cycle, for these reasons.
    #[error("dependency cycle: {}", .0.join("; "))]
    Cycle(Vec<String>),
}

#[derive(Clone, Debug, Default)]
struct Transaction {
    appends: BTreeSet<u64>,
    reads: Vec<(u64, Vec<usize>)>,
    /// The number of acknowledgements before it began.
    began: usize,
    /// Its index in `Appends::commits`.
    commit: Option<usize>,
    is_aborted: bool,
}

/// The transactions that read one list, and those known to have appended to it.
#[derive(Default)]
struct Accesses<'a> {
    reads: Vec<(usize, &'a [usize])>,
    appenders: BTreeSet<usize>,
}

impl Appends {
    /// Records the start of a transaction that appends to `lists`. Returns its id, counted from 0.
    pub fn begin(&mut self, lists: impl IntoIterator<Item = u64>) -> usize {
        let appends = lists.into_iter().collect();
        let began = self.commits.len();
        self.transactions.push(Transaction { appends, began, ..Transaction::default() });
        self.transactions.len() - 1
    }

    /// Records an acknowledgement, with the lists that the transaction read before its appends.
    ///
    /// # Panics
    /// If `id` has not begun.
    pub fn commit(&mut self, id: usize, reads: impl IntoIterator<Item = (u64, Vec<usize>)>) {
        self.transactions[id].reads.extend(reads);
        self.transactions[id].commit = Some(self.commits.len());
        self.commits.push(id);
    }

    /// Records that a transaction definitely had no effect.
    ///
    /// # Panics
    /// If `id` has not begun.
    pub fn abort(&mut self, id: usize) {
        self.transactions[id].is_aborted = true;
    }

    /// Checks the history, in O(n log n) for n elements read or appended. To find every lost
    /// append, end it with a read of all lists.
    ///
    /// # Errors
    /// The first anomaly found.
    pub fn check(&self) -> Result<(), Anomaly> {
        let mut graph = self.real_time_order();
        for (list, accesses) in self.accesses() {
            self.add_dependencies(&mut graph, list, accesses)?;
        }
        graph.cycle().map_or(Ok(()), |reasons| Err(Anomaly::Cycle(reasons)))
    }

    /// A chain with a junction for each acknowledgement keeps the number of edges linear.
    fn real_time_order(&self) -> Graph {
        let mut graph = Graph::new(self.transactions.len());
        let mut chain = Vec::new();
        for &id in &self.commits {
            let junction = graph.add_junction();
            graph.add(id, junction, Dependency::RealTime);
            if let Some(&previous) = chain.last() {
                graph.add(previous, junction, Dependency::RealTime);
            }
            chain.push(junction);
        }
        for (id, transaction) in self.transactions.iter().enumerate() {
            if let Some(&junction) = chain[..transaction.began].last() {
                graph.add(junction, id, Dependency::RealTime);
            }
        }
        graph
    }

    fn accesses(&self) -> BTreeMap<u64, Accesses<'_>> {
        let mut lists: BTreeMap<u64, Accesses<'_>> = BTreeMap::new();
        let mut is_applied = vec![false; self.transactions.len()];
        for &id in &self.commits {
            is_applied[id] = true;
            for (list, elements) in &self.transactions[id].reads {
                lists.entry(*list).or_default().reads.push((id, elements.as_slice()));
                for &seen in elements.iter().filter(|seen| **seen < self.transactions.len()) {
                    is_applied[seen] = true;
                }
            }
        }
        for (id, transaction) in self.transactions.iter().enumerate() {
            for list in transaction.appends.iter().filter(|_| is_applied[id]) {
                lists.entry(*list).or_default().appenders.insert(id);
            }
        }
        lists
    }

    fn add_dependencies(
        &self,
        graph: &mut Graph,
        list: u64,
        accesses: Accesses<'_>,
    ) -> Result<(), Anomaly> {
        let Accesses { reads, appenders: mut unseen } = accesses;
        let Some(&(_, order)) = reads.iter().max_by_key(|(_, read)| read.len()) else {
            return Ok(());
        };
        if let Some((_, read)) = reads.iter().find(|(_, read)| !order.starts_with(read)) {
            return Err(Anomaly::Incompatible(list, read.to_vec(), order.to_vec()));
        }
        for (index, &id) in order.iter().enumerate() {
            if !unseen.remove(&id) {
                let is_repeated = order[..index].contains(&id);
                return Err(if is_repeated {
                    Anomaly::Duplicate(list, id)
                } else {
                    Anomaly::Invented(list, id)
                });
            }
            if self.transactions[id].is_aborted {
                return Err(Anomaly::Aborted(list, id));
            }
            if index > 0 {
                graph.add(order[index - 1], id, Dependency::WriteWrite(list));
            }
        }

        // Unseen appends follow all reads. If one's transaction read the list, it is the first.
        let first = reads.iter().find(|(id, _)| unseen.contains(id));
        let end = first.map_or_else(|| graph.add_junction(), |(id, _)| *id);
        let mut last_began = 0;
        for (id, read) in reads {
            if let Some(&writer) = read.last() {
                graph.add(writer, id, Dependency::WriteRead(list));
            }
            let next = order.get(read.len()).copied().unwrap_or(end);
            if next != id {
                graph.add(id, next, Dependency::ReadWrite(list));
            }
            last_began = self.transactions[id].began.max(last_began);
        }
        for id in unseen {
            if self.transactions[id].commit.is_some_and(|commit| commit < last_began) {
                return Err(Anomaly::Lost(list, id));
            }
            if id != end {
                graph.add(end, id, Dependency::ReadWrite(list));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
