//! The consistent hash ring of weighted virtual nodes, and the walk around it.

use core::fmt::Debug;
use core::hash::{BuildHasher, Hash, Hasher};
use core::mem;

use hashring::HashRing;

use crate::member::weighted_members;
use crate::{Error, Member, NodeKey, Token};

/// Number of virtual nodes per unit of weight.
///
/// A member's share of the ring is a sum of random arcs, so its relative standard deviation is
/// about 1/√n for n virtual nodes: 1/8 for weight 1, and 1/16 for weight 4.
pub const VNODES_PER_WEIGHT: u32 = 64;

/// A consistent hash ring on which each member has virtual nodes in proportion to its weight
/// (Karger et al., 1997; virtual nodes: Dynamo, 2007, section 4.2).
///
/// Positions depend only on the member's [`NodeKey`]. A joining member therefore takes its share
/// from all others, a leaving member gives its share to all others, and no data moves between the
/// remaining members.
///
/// The `hashring` crate sorts the ring, using a stable hasher. The result is stored as a sorted
/// list, which can be walked without copying. Each virtual node takes 16 bytes.
///
/// ```
/// # use kvorum_ring::{Member, Token, VirtualNodeRing};
/// let member = |id| Member { id, weight: 1, dc: "dc1".into(), rack: "r1".into() };
/// let members = ["a", "b", "c"].map(member);
/// let ring = VirtualNodeRing::new(&members)?;
/// let order = ring.walk(Token::of(b"some key"));
/// assert_eq!(order.len(), 3);
/// # Ok::<(), kvorum_ring::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VirtualNodeRing<I> {
    /// The members with a non-zero weight, sorted by id.
    members: Vec<I>,
    /// Every virtual node, clockwise.
    points: Vec<Point>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Point {
    position: Token,
    /// Index into the ring's members.
    member: usize,
}

impl<I> VirtualNodeRing<I> {
    /// Iterates over all virtual nodes clockwise from token 0, with their members.
    pub fn virtual_nodes(&self) -> impl Iterator<Item = (Token, &I)> {
        self.points.iter().map(|point| (point.position, &self.members[point.member]))
    }

    /// Lazily yields the distinct members clockwise from a token, as indices into `members`.
    pub(crate) fn walk_indexes(&self, from: Token) -> impl Iterator<Item = usize> {
        let first = self.points.partition_point(|point| point.position < from);
        let (before, after) = self.points.split_at(first);
        let mut met = vec![false; self.members.len()];
        after
            .iter()
            .chain(before)
            .map(|point| point.member)
            .filter(move |&member| !mem::replace(&mut met[member], true))
            .take(self.members.len())
    }
}

impl<I: NodeKey + Ord + Clone + Debug> VirtualNodeRing<I> {
    /// Builds the ring of these members. Their order does not matter, and members of weight 0 are
    /// omitted.
    ///
    /// With V virtual nodes this takes 2 V short hashes and a sort.
    ///
    /// # Errors
    /// [`Error::Weight`], [`Error::DuplicateMember`], or [`Error::NoHolder`] if every weight is 0.
    pub fn new(members: &[Member<I>]) -> Result<Self, Error> {
        Ok(Self::from_validated(&weighted_members(members)?))
    }

    /// Builds the ring of members that are already validated and sorted.
    pub(crate) fn from_validated(weighted_members: &[&Member<I>]) -> Self {
        let keys: Vec<Vec<u8>> =
            weighted_members.iter().map(|member| member.id.node_key()).collect();
        let weights = weighted_members.iter().map(|member| member.weight);

        // `hashring` does not expose positions, so they are hashed again. With a custom hasher, it
        // lists nodes only starting from a key. Use an arbitrary key, then rotate the list to start
        // at token 0.
        let ring = hash_ring(&keys, weights);
        let mut points: Vec<Point> = ring
            .get_with_replicas(&(), usize::MAX)
            .unwrap_or_default()
            .into_iter()
            .map(|node| Point { position: Token(Blake3.hash_one(node)), member: node.member })
            .collect();
        if let Some(&start) = points.first() {
            let wrap = points.partition_point(|point| point.position >= start.position);
            points.rotate_left(wrap);
        }
        assert_eq!(points.len(), ring.len(), "the hash ring lists every virtual node once");
        assert!(
            points.is_sorted_by_key(|point| point.position),
            "the hash ring orders virtual nodes by their positions"
        );
        VirtualNodeRing {
            members: weighted_members.iter().map(|member| member.id.clone()).collect(),
            points,
        }
    }

    /// Returns the distinct members clockwise from a token, ordered by their first virtual node at
    /// or after it.
    #[must_use]
    pub fn walk(&self, from: Token) -> Vec<I> {
        self.walk_indexes(from).map(|member| self.members[member].clone()).collect()
    }
}

/// The position of the virtual node with this number, of the node with this key.
pub(crate) fn position(key: &[u8], index: u32) -> Token {
    Token(Blake3.hash_one(VirtualNode { key, index, member: 0 }))
}

/// Builds the virtual nodes of members with these keys and weights. On a hash collision, the member
/// with the smaller id comes first.
fn hash_ring(
    keys: &[Vec<u8>],
    weights: impl Iterator<Item = u32>,
) -> HashRing<VirtualNode<'_>, Blake3> {
    let nodes = keys.iter().zip(weights).enumerate().flat_map(|(member, (key, weight))| {
        (0..weight * VNODES_PER_WEIGHT).map(move |index| VirtualNode { key, index, member })
    });
    let mut ring = HashRing::with_hasher(Blake3);
    ring.batch_add(nodes.collect());
    ring
}

#[derive(Debug, Clone, Copy)]
struct VirtualNode<'a> {
    /// The member's node key.
    key: &'a [u8],
    /// The virtual node's number within its member.
    index: u32,
    /// The member's index; not hashed, since it depends on the other members.
    member: usize,
}

/// Hashes a stable, unique byte string: the key, then the index as four big-endian bytes.
impl Hash for VirtualNode<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(self.key);
        state.write(&self.index.to_be_bytes());
    }
}

/// Builds the hasher that places virtual nodes: the first 64 bits, big endian, of blake3 over the
/// bytes written, as for [`Token::of`].
#[derive(Debug, Clone, Copy)]
struct Blake3;

impl BuildHasher for Blake3 {
    type Hasher = Blake3Hasher;

    fn build_hasher(&self) -> Blake3Hasher {
        Blake3Hasher(blake3::Hasher::new())
    }
}

struct Blake3Hasher(blake3::Hasher);

impl Hasher for Blake3Hasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn finish(&self) -> u64 {
        Token::from_digest(&self.0.finalize()).0
    }
}

#[cfg(test)]
mod tests;
