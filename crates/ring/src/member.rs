//! The placement attributes of a node, and the validation of member lists.

use core::fmt::Debug;
use core::net::{IpAddr, SocketAddr};
use std::collections::BTreeSet;

use crate::Error;

/// The largest [`weight`](Member::weight).
pub const MAX_WEIGHT: u32 = 1000;

/// A node's placement attributes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Member<I> {
    /// The node's id. It must be stable, since the virtual nodes are derived from it.
    pub id: I,
    /// Capacity relative to the other members, `0..=1000`: a node of weight 4 holds about twice as
    /// much as one of weight 2. A node of weight 0 is neither a replica nor a fallback, which suits
    /// coordinator-only nodes and nodes being decommissioned.
    ///
    /// Use 1 for the smallest machine, because each unit costs
    /// [`VNODES_PER_WEIGHT`](crate::VNODES_PER_WEIGHT) virtual nodes whenever a table is computed.
    pub weight: u32,
    /// The data centre. Replication factors apply per data centre.
    pub dc: String,
    /// The rack, or any other failure domain. Rack names are scoped to their data centre. Nodes
    /// with an empty name share one rack.
    pub rack: String,
}

/// A node id with a stable byte representation for hashing.
///
/// `std::hash::Hash` is unsuitable: the bytes that a type feeds to a hasher may change between Rust
/// versions (as they did for the standard library's address types), and every such change would
/// move data.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot name a node",
    note = "use `&str`, `String`, `u64` or `SocketAddr`, or implement `NodeKey` for your own type"
)]
pub trait NodeKey {
    /// Returns the id's bytes. They must be unique, and identical on every platform and in every
    /// future version.
    fn node_key(&self) -> Vec<u8>;
}

/// Eight bytes, big endian.
impl NodeKey for u64 {
    fn node_key(&self) -> Vec<u8> {
        self.to_be_bytes().to_vec()
    }
}

/// The text's UTF-8 bytes.
impl NodeKey for &str {
    fn node_key(&self) -> Vec<u8> {
        self.as_bytes().to_vec()
    }
}

/// The text's UTF-8 bytes.
impl NodeKey for String {
    fn node_key(&self) -> Vec<u8> {
        self.as_bytes().to_vec()
    }
}

/// The text's UTF-8 bytes.
impl NodeKey for &String {
    fn node_key(&self) -> Vec<u8> {
        self.as_bytes().to_vec()
    }
}

/// The 4 or 16 bytes of the IP address, then the port, big endian. The flow label and scope of an
/// IPv6 address are omitted, since they differ between the hosts that refer to it.
impl NodeKey for SocketAddr {
    fn node_key(&self) -> Vec<u8> {
        let mut key = match self.ip() {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        key.extend(self.port().to_be_bytes());
        key
    }
}

/// Validates the members and returns those with a non-zero weight, sorted by id so that the input
/// order does not matter.
pub(crate) fn weighted_members<I: NodeKey + Ord + Debug>(
    members: &[Member<I>],
) -> Result<Vec<&Member<I>>, Error> {
    let mut sorted: Vec<&Member<I>> = members.iter().collect();
    sorted.sort_by(|a, b| a.id.cmp(&b.id));

    let mut keys = BTreeSet::new();
    for member in &sorted {
        if member.weight > MAX_WEIGHT {
            return Err(Error::Weight { id: format!("{:?}", member.id), weight: member.weight });
        }
        // Equal ids have equal keys, so this finds both a member listed twice and a key that is not
        // unique.
        if !keys.insert(member.id.node_key()) {
            return Err(Error::DuplicateMember { id: format!("{:?}", member.id) });
        }
    }
    sorted.retain(|member| member.weight > 0);
    if sorted.is_empty() { Err(Error::NoHolder) } else { Ok(sorted) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member<I>(id: I, weight: u32) -> Member<I> {
        Member { id, weight, dc: String::new(), rack: String::new() }
    }

    #[test]
    fn weighted_members_are_sorted_and_exclude_weight_zero() {
        let members = [member(3u64, 1), member(1, 0), member(2, MAX_WEIGHT)];
        let ids: Vec<u64> =
            weighted_members(&members).unwrap().iter().map(|member| member.id).collect();
        assert_eq!(ids, [2, 3]);
    }

    #[test]
    fn a_weight_above_the_largest_is_rejected() {
        let members = [member("a", 1), member("b", 1001)];
        assert_eq!(
            weighted_members(&members),
            Err(Error::Weight { id: "\"b\"".into(), weight: 1001 })
        );
    }

    #[test]
    fn a_member_listed_twice_is_rejected_even_without_weight() {
        let members = [member(7u64, 1), member(8, 1), member(7, 0)];
        assert_eq!(weighted_members(&members), Err(Error::DuplicateMember { id: "7".into() }));
    }

    #[test]
    fn different_ids_with_one_node_key_are_rejected() {
        #[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
        struct Careless(u8);
        impl NodeKey for Careless {
            fn node_key(&self) -> Vec<u8> {
                Vec::new()
            }
        }
        let members = [member(Careless(1), 1), member(Careless(2), 1)];
        assert_eq!(
            weighted_members(&members),
            Err(Error::DuplicateMember { id: "Careless(2)".into() })
        );
    }

    #[test]
    fn at_least_one_member_needs_a_weight() {
        assert_eq!(weighted_members::<u64>(&[]), Err(Error::NoHolder));
        assert_eq!(weighted_members(&[member(1u64, 0)]), Err(Error::NoHolder));
    }

    #[test]
    fn str_and_string_have_the_same_key() {
        assert_eq!("n1".node_key(), String::from("n1").node_key());
        assert_eq!(<&String>::node_key(&&String::from("n1")), b"n1");
        assert_eq!(258u64.node_key(), [0, 0, 0, 0, 0, 0, 1, 2]);
    }
}
