//! The plain consistent hash ring, which maps keys directly to nodes. It has no partitions and no
//! topology; `PartitionTable` has both.

use core::borrow::Borrow;
use core::{fmt, mem};
use std::collections::BTreeMap;

use crate::moves::share_of;
use crate::virtual_node::position;
use crate::{Error, Key, MAX_WEIGHT, Moves, NodeKey, Token};

/// Number of virtual nodes per unit of weight. Changing it would move keys.
const VIRTUAL_NODES: u32 = 256;

/// A consistent hash ring of named nodes (Karger et al., 1997).
///
/// A node has 256 virtual nodes per unit of weight, and a key belongs to the first virtual node at
/// or after its token. Placement depends only on the nodes and their weights, not on the order in
/// which they were added, the platform or the version of this crate.
///
/// Keys are hashed whole, with [`Token::of_key`]. To honour `{hash tags}`, pass [`Token::of`] to
/// [`owner`](Self::owner) or [`walk`](Self::walk).
///
/// ```
/// use kvorum_ring::Ring;
///
/// let mut ring = Ring::new(["a", "b", "c"]);
/// let replicas = ring.replicas("user:1", 2);
/// assert_eq!(ring.get("user:1"), Some(replicas[0]));
///
/// let before = ring.clone();
/// ring.add("d");
/// assert!(before.moves_to(&ring).ranges().iter().all(|moved| moved.to == "d"));
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Ring<N> {
    /// The nodes with their weights, strictly ascending.
    nodes: Vec<(N, u32)>,
    /// The virtual nodes, ascending: a position and an index into `nodes`. If two positions
    /// collide, the smaller node therefore comes first.
    points: Vec<(Token, usize)>,
}

impl<N: NodeKey + Ord> Ring<N> {
    /// Builds a ring in which every node has weight 1. A repeated node counts once.
    /// [`Ring::default`] is the empty ring.
    pub fn new(nodes: impl IntoIterator<Item = N>) -> Self {
        Self::from_weights(nodes.into_iter().map(|node| (node, 1)).collect())
    }

    /// Builds a ring of nodes with weights from 0 to [`MAX_WEIGHT`]. A node of weight 2 gets about
    /// twice the keys of one of weight 1, and a node of weight 0 gets none.
    ///
    /// # Errors
    /// [`Error::Weight`], or [`Error::DuplicateMember`] if a node is listed twice.
    pub fn weighted(nodes: impl IntoIterator<Item = (N, u32)>) -> Result<Self, Error>
    where
        N: fmt::Debug,
    {
        let mut weights = BTreeMap::new();
        for (node, weight) in nodes {
            check_weight(&node, weight)?;
            if weights.contains_key(&node) {
                return Err(Error::DuplicateMember { id: format!("{node:?}") });
            }
            weights.insert(node, weight);
        }
        Ok(Self::from_weights(weights))
    }

    /// Adds a node of weight 1, and returns whether it is new. An existing node keeps its weight.
    /// Takes time linear in the size of the ring, so build a large ring with [`Ring::new`].
    pub fn add(&mut self, node: N) -> bool {
        let is_new = self.find(&node).is_err();
        if is_new {
            self.insert(node, 1);
        }
        is_new
    }

    /// Adds a node with this weight, or changes the weight of an existing one. Keys move only to or
    /// from that node.
    ///
    /// # Errors
    /// [`Error::Weight`] if the weight is above [`MAX_WEIGHT`].
    pub fn add_weighted(&mut self, node: N, weight: u32) -> Result<(), Error>
    where
        N: fmt::Debug,
    {
        check_weight(&node, weight)?;
        self.remove(&node);
        self.insert(node, weight);
        Ok(())
    }

    fn from_weights(weights: BTreeMap<N, u32>) -> Self {
        let nodes: Vec<(N, u32)> = weights.into_iter().collect();
        let mut points = Vec::new();
        for (index, (node, weight)) in nodes.iter().enumerate() {
            points.extend(positions(node.node_key(), *weight).map(|at| (at, index)));
        }
        points.sort_unstable();
        Self { nodes, points }
    }

    /// Inserts a node that is not in the ring.
    fn insert(&mut self, node: N, weight: u32) {
        let index = self.nodes.partition_point(|(held, _)| *held < node);
        for (_, owner) in &mut self.points {
            *owner += usize::from(*owner >= index);
        }
        self.points.extend(positions(node.node_key(), weight).map(|at| (at, index)));
        // The stable sort merges the new points into the sorted run of the old ones.
        self.points.sort();
        self.nodes.insert(index, (node, weight));
    }
}

impl<N> Ring<N> {
    /// The node of a key; `None` if no node has a weight above 0. Takes one hash and one binary
    /// search, and does not allocate.
    pub fn get<Kind>(&self, key: impl Key<Kind>) -> Option<&N> {
        self.owner(Token::of_key(key))
    }

    /// The first `count` distinct nodes of a key, starting with that of [`get`](Self::get). Returns
    /// fewer if fewer nodes have a weight above 0.
    pub fn replicas<Kind>(&self, key: impl Key<Kind>, count: usize) -> Vec<&N> {
        self.walk(Token::of_key(key)).take(count).collect()
    }

    /// The node of a token; `None` if no node has a weight above 0.
    #[must_use]
    pub fn owner(&self, token: Token) -> Option<&N> {
        self.clockwise(token).next().map(|index| &self.nodes[index].0)
    }

    /// Lazily yields the distinct nodes clockwise from a token. Filter it to skip failed nodes: the
    /// result is the same as if they had been removed.
    pub fn walk(&self, from: Token) -> impl Iterator<Item = &N> {
        let mut met = vec![false; self.nodes.len()];
        self.clockwise(from)
            .filter(move |&index| !mem::replace(&mut met[index], true))
            .take(self.nodes.len())
            .map(|index| &self.nodes[index].0)
    }

    /// Removes a node, and returns whether it was in the ring. Only its own keys move.
    pub fn remove<Q: Ord + ?Sized>(&mut self, node: &Q) -> bool
    where
        N: Borrow<Q>,
    {
        let Ok(index) = self.find(node) else { return false };
        self.nodes.remove(index);
        self.points.retain(|(_, owner)| *owner != index);
        for (_, owner) in &mut self.points {
            *owner -= usize::from(*owner > index);
        }
        true
    }

    /// The weight of a node; `None` if it is not in the ring.
    pub fn weight<Q: Ord + ?Sized>(&self, node: &Q) -> Option<u32>
    where
        N: Borrow<Q>,
    {
        self.find(node).ok().map(|index| self.nodes[index].1)
    }

    /// The nodes in ascending order, including those of weight 0.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &N> {
        self.nodes.iter().map(|(node, _)| node)
    }

    /// Number of nodes, including those of weight 0.
    #[must_use]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Whether the ring has no nodes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The nodes in ascending order, each with the fraction of all tokens that it owns.
    pub fn shares(&self) -> impl Iterator<Item = (&N, f64)> {
        let mut tokens = vec![0; self.nodes.len()];
        let mut start = 0;
        for &(at, index) in &self.points {
            let end = u128::from(at.0) + 1;
            tokens[index] += end - start;
            start = end;
        }
        if let Some(&(_, first)) = self.points.first() {
            tokens[first] += (1 << 64) - start;
        }
        self.nodes().zip(tokens.into_iter().map(share_of))
    }

    /// The tokens that have another owner in `after`. The rings may differ in any number of nodes
    /// and weights. If either has no node with a weight above 0, there are no moves.
    #[must_use]
    pub fn moves_to(&self, after: &Self) -> Moves<N>
    where
        N: Clone + PartialEq,
    {
        let mut ends: Vec<Token> =
            self.points.iter().chain(&after.points).map(|(at, _)| *at).collect();
        ends.push(Token(u64::MAX));
        ends.sort();
        ends.dedup();
        // Neither ring changes its owner between two consecutive ends.
        Moves::from_arcs(
            ends.into_iter().filter_map(|end| Some((end, self.owner(end)?, after.owner(end)?))),
        )
    }

    /// The node index of every virtual node, for one lap from this token.
    fn clockwise(&self, from: Token) -> impl Iterator<Item = usize> {
        let (before, after) =
            self.points.split_at(self.points.partition_point(|(at, _)| *at < from));
        after.iter().chain(before).map(|(_, index)| *index)
    }

    fn find<Q: Ord + ?Sized>(&self, node: &Q) -> Result<usize, usize>
    where
        N: Borrow<Q>,
    {
        self.nodes.binary_search_by(|(held, _)| held.borrow().cmp(node))
    }
}

impl<N> Default for Ring<N> {
    fn default() -> Self {
        Self { nodes: Vec::new(), points: Vec::new() }
    }
}

/// The same as [`Ring::new`].
impl<N: NodeKey + Ord> FromIterator<N> for Ring<N> {
    fn from_iter<I: IntoIterator<Item = N>>(nodes: I) -> Self {
        Self::new(nodes)
    }
}

/// Shows the nodes and their weights, which determine the virtual nodes.
impl<N: fmt::Debug> fmt::Debug for Ring<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Ring ")?;
        f.debug_map().entries(self.nodes.iter().map(|(node, weight)| (node, weight))).finish()
    }
}

fn positions(key: Vec<u8>, weight: u32) -> impl Iterator<Item = Token> {
    (0..weight * VIRTUAL_NODES).map(move |index| position(&key, index))
}

fn check_weight(node: &impl fmt::Debug, weight: u32) -> Result<(), Error> {
    if weight > MAX_WEIGHT {
        return Err(Error::Weight { id: format!("{node:?}"), weight });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
