//! Three partitioning schemes behind one trait, for comparison. The store itself uses
//! [`PartitionTable`](crate::PartitionTable), the replicated form of [`ConsistentHash`].

use crate::{Error, Member, Partitions, Replication, Token, balance};

/// Maps each key to one of a fixed number of nodes.
pub trait Partitioner: Sized {
    /// Returns the zero-based index of the key's node.
    fn node_of(&self, key: &[u8]) -> usize;

    /// Returns the partitioner after adding one node.
    ///
    /// # Errors
    /// Fails if no more nodes can be added.
    fn grown(&self) -> Result<Self, Error>;
}

/// Consistent hashing with fixed partitions, spread evenly. A new node takes its share from all
/// others (Karger et al., 1997; Dynamo, 2007, section 6.2, strategy 3).
///
/// ```
/// # use kvorum_ring::{ConsistentHash, Partitioner, Partitions};
/// let three = ConsistentHash::new(Partitions::default(), 3)?;
/// let four = three.grown()?;
/// let node = four.node_of(b"user1");
/// assert!(node == 3 || node == three.node_of(b"user1"), "a key moves only to the new node");
/// # Ok::<(), kvorum_ring::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsistentHash {
    partitions: Partitions,
    nodes: u64,
    replica_sets: Vec<Vec<u64>>,
}

impl ConsistentHash {
    /// Creates a partitioner for `nodes` nodes.
    ///
    /// # Errors
    /// [`Error::NoHolder`] if `nodes` is 0.
    pub fn new(partitions: Partitions, nodes: u64) -> Result<Self, Error> {
        Self::after(partitions, nodes, &[])
    }

    fn after(partitions: Partitions, nodes: u64, held: &[Vec<u64>]) -> Result<Self, Error> {
        let member = |id| Member { id, weight: 1, dc: String::new(), rack: String::new() };
        let members: Vec<Member<u64>> = (0..nodes).map(member).collect();
        let replica_sets = balance(partitions, &Replication::PerCentre(1), &members, held, &[])?;
        Ok(Self { partitions, nodes, replica_sets })
    }
}

impl Partitioner for ConsistentHash {
    fn node_of(&self, key: &[u8]) -> usize {
        let partition = self.partitions.of(Token::of(key));
        self.replica_sets[usize::from(partition.0)][0] as usize
    }

    fn grown(&self) -> Result<Self, Error> {
        Self::after(self.partitions, self.nodes + 1, &self.replica_sets)
    }
}

/// The key's hash modulo the number of nodes. This is the most even scheme, but adding a node moves
/// almost every key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Modulo {
    nodes: u64,
}

impl Modulo {
    /// Creates a partitioner for `nodes` nodes.
    ///
    /// # Errors
    /// [`Error::NoHolder`] if `nodes` is 0.
    pub fn new(nodes: u64) -> Result<Self, Error> {
        if nodes == 0 { Err(Error::NoHolder) } else { Ok(Self { nodes }) }
    }
}

impl Partitioner for Modulo {
    fn node_of(&self, key: &[u8]) -> usize {
        (Token::of(key).0 % self.nodes) as usize
    }

    fn grown(&self) -> Result<Self, Error> {
        Ok(Self { nodes: self.nodes + 1 })
    }
}

/// Range partitioning: each node has a contiguous key range, which suits scans. Balance depends on
/// the keys, and monotonically increasing keys all go to the last node. A new node takes half of
/// the fullest node's range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRanges {
    /// The sorted key sample from which the bounds are chosen.
    sample: Vec<Vec<u8>>,
    /// The start of each range, in order, with its node. The first range starts at the empty key.
    ranges: Vec<(Vec<u8>, usize)>,
}

impl KeyRanges {
    /// Creates a partitioner that splits `sample` evenly over `nodes` nodes.
    ///
    /// # Errors
    /// [`Error::NoHolder`] if `nodes` is 0.
    pub fn new(sample: impl IntoIterator<Item = Vec<u8>>, nodes: usize) -> Result<Self, Error> {
        if nodes == 0 {
            return Err(Error::NoHolder);
        }
        let mut sample: Vec<Vec<u8>> = sample.into_iter().collect();
        sample.sort_unstable();
        let bound = |node: usize| match node {
            0 => Vec::new(),
            _ => sample.get(node * sample.len() / nodes).cloned().unwrap_or_default(),
        };
        let ranges = (0..nodes).map(|node| (bound(node), node)).collect();
        Ok(Self { sample, ranges })
    }

    fn range_of(&self, key: &[u8]) -> usize {
        self.ranges.partition_point(|(from, _)| from.as_slice() <= key).saturating_sub(1)
    }
}

impl Partitioner for KeyRanges {
    fn node_of(&self, key: &[u8]) -> usize {
        self.ranges[self.range_of(key)].1
    }

    fn grown(&self) -> Result<Self, Error> {
        let mut grown = self.clone();
        let range_start = |range: usize| match self.ranges.get(range) {
            Some((from, _)) => self.sample.partition_point(|key| key < from),
            None => self.sample.len(),
        };
        let fullest =
            (0..self.ranges.len()).max_by_key(|range| range_start(range + 1) - range_start(*range));
        let fullest = fullest.unwrap_or(0);
        let middle = usize::midpoint(range_start(fullest), range_start(fullest + 1));
        let from = self.sample.get(middle).cloned().unwrap_or_default();
        grown.ranges.insert(fullest + 1, (from, self.ranges.len()));
        Ok(grown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys() -> impl Iterator<Item = Vec<u8>> {
        (0..20_000).map(|n| format!("user{n:05}").into_bytes())
    }

    /// Adds a node. Returns the share of keys moved and the fullest node's excess over the mean,
    /// both in percent.
    fn grow<P: Partitioner>(before: &P, nodes: usize) -> (usize, usize) {
        let after = before.grown().unwrap();
        let mut loads = vec![0; nodes + 1];
        let mut moved = 0;
        for key in keys() {
            let node = after.node_of(&key);
            loads[node] += 1;
            moved += usize::from(node != before.node_of(&key));
        }
        let max = loads.iter().max().unwrap() * loads.len();
        (moved * 100 / keys().count(), max * 100 / keys().count() - 100)
    }

    #[test]
    fn each_partitioner_moves_the_expected_share_on_a_join() {
        let (moved, skew) = grow(&ConsistentHash::new(Partitions::default(), 9).unwrap(), 9);
        assert!((9..=11).contains(&moved) && skew < 15, "{moved} {skew}");
        let (moved, skew) = grow(&Modulo::new(9).unwrap(), 9);
        assert!((88..=91).contains(&moved) && skew < 5, "{moved} {skew}");
        let (moved, skew) = grow(&KeyRanges::new(keys(), 9).unwrap(), 9);
        assert!((5..=6).contains(&moved) && skew > 5, "{moved} {skew}");
    }

    #[test]
    fn every_key_has_a_node_and_zero_nodes_are_rejected() {
        let ranges = KeyRanges::new([b"m".to_vec()], 1).unwrap().grown().unwrap();
        assert_eq!((ranges.node_of(b""), ranges.node_of(b"z")), (0, 1));
        let nothing = KeyRanges::new([], 2).unwrap().grown().unwrap();
        assert!(nothing.node_of(b"a") < 3);
        assert_eq!(KeyRanges::new(keys(), 0), Err(Error::NoHolder));
        assert_eq!(Modulo::new(0), Err(Error::NoHolder));
        assert_eq!(ConsistentHash::new(Partitions::default(), 0), Err(Error::NoHolder));
    }
}
