//! The crate's error type. A function that returns an [`Error`] has had no effect.

use crate::PartitionId;

/// Why a placement could not be parsed or computed.
///
/// Node ids are stored in their `Debug` form, so that the error is not generic over the id type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The number of partitions is not a power of two in `1..=65_536`.
    #[error("the number of partitions must be a power of two from 1 to 65536, not {count}")]
    PartitionCount {
        /// The requested number.
        count: u32,
    },

    /// A member's weight is above [`MAX_WEIGHT`](crate::MAX_WEIGHT).
    #[error("member {id} has weight {weight}; the largest is {}", crate::MAX_WEIGHT)]
    Weight {
        /// The member.
        id: String,
        /// The member's weight.
        weight: u32,
    },

    /// Two members have the same id, or ids with the same [`NodeKey`](crate::NodeKey).
    #[error("member {id} is listed twice, or shares its node key with another member")]
    DuplicateMember {
        /// The second of the two members, in id order.
        id: String,
    },

    /// No member has a weight above zero, so no node can store data.
    #[error("no member has a weight above zero")]
    NoHolder,

    /// The replication factor is zero in every data centre.
    #[error("the replication factor is 0 in every data centre")]
    NoReplica,

    /// A replication factor is not a decimal number in `0..=255`.
    #[error("`{text}` is not a replication factor: expected a number from 0 to 255")]
    Factor {
        /// The invalid text.
        text: String,
    },

    /// An entry in a list such as `dc1=3,dc2=2` has no data centre name.
    #[error("`{text}` names no data centre: expected `name=factor`")]
    CentreName {
        /// The entry.
        text: String,
    },

    /// A replication setting lists a data centre twice.
    #[error("data centre `{name}` is listed twice")]
    DuplicateCentre {
        /// The data centre.
        name: String,
    },

    /// A table does not have exactly one replica set and one fallback list per partition.
    #[error(
        "{expected} partitions need as many replica sets and fallback lists, not {rows} and \
         {fallbacks}"
    )]
    RowCount {
        /// The number of partitions.
        expected: u32,
        /// The number of replica sets given.
        rows: usize,
        /// The number of fallback lists given.
        fallbacks: usize,
    },

    /// A node appears twice among the replicas and fallbacks of one partition.
    #[error("node {id} appears twice among the replicas and fallbacks of partition {partition}")]
    DuplicateNode {
        /// The partition.
        partition: PartitionId,
        /// The node.
        id: String,
    },
}
