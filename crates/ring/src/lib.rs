//! Consistent hashing: a plain ring of named nodes, and replica placement for a partitioned store.
//!
//! Start with [`Ring`]. It maps keys to nodes, and reports the [`Moves`] that a change causes.
//!
//! ```
//! use kvorum_ring::Ring;
//!
//! let before = Ring::new(["a", "b", "c"]);
//! let mut after = before.clone();
//! after.remove("b");
//! assert_ne!(after.get("user:1"), Some(&"b"));
//! assert!(before.moves_to(&after).transfers().all(|(from, _, _)| *from == "b"));
//! ```
//!
//! # Partitions, racks and data centres
//!
//! The rest of the crate is for stores that keep their data in fixed partitions.
//!
//! A key is placed in two steps. [`Token::of`] hashes it to a point on the ring, and
//! [`Partitions::of`] maps that token to one of Q equal ranges; this mapping is fixed for the life
//! of a cluster. A [`PartitionTable`] then gives the partition's replicas, which change as nodes
//! join and leave. A request costs one hash and one table lookup. The [`VirtualNodeRing`] is needed
//! only to compute a table.
//!
//! All functions are pure, with no clock, randomness or I/O. The order of members does not matter,
//! so two nodes that know the same members compute the same table.
//!
//! ```
//! use kvorum_ring::{Member, PartitionTable, Partitions, Token};
//!
//! let members: Vec<Member<u64>> = (1..=4)
//!     .map(|id| Member { id, weight: 1, dc: "dc1".into(), rack: format!("rack{}", id % 2) })
//!     .collect();
//! let table = PartitionTable::compute(Partitions::default(), &"2".parse()?, &members)?;
//!
//! let partition = table.partitions().of(Token::of(b"user1"));
//! let [first, second] = table.replicas(partition) else { panic!("expected two replicas") };
//! assert_ne!(first % 2, second % 2, "the replicas are in different racks");
//! # Ok::<(), kvorum_ring::Error>(())
//! ```
#![forbid(unsafe_code)]

mod balance;
mod error;
mod key;
mod leaders;
mod member;
mod moves;
mod partition;
mod partitioner;
mod placement;
mod replication;
mod ring;
mod table;
mod token;
mod topology;
mod virtual_node;

pub use balance::{balance, balance_copysets};
pub use error::Error;
pub use key::{AsBytes, AsInteger, Key};
pub use leaders::balance_leaders;
pub use member::{MAX_WEIGHT, Member, NodeKey};
pub use moves::{Move, Moves};
pub use partition::{PartitionId, Partitions};
pub use partitioner::{ConsistentHash, KeyRanges, Modulo, Partitioner};
pub use placement::Placement;
pub use replication::Replication;
pub use ring::Ring;
pub use table::PartitionTable;
pub use token::Token;
pub use topology::MAX_FALLBACKS;
pub use virtual_node::{VNODES_PER_WEIGHT, VirtualNodeRing};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
