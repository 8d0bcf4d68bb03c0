//! The crate's error type.
//!
//! It covers only validation *before* an operation starts. A running operation has an
//! [`Outcome`](crate::Outcome) instead.

use crate::Level;

/// Why a consistency level or a requirement was rejected. No request was sent and no state has
/// changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The text is not a consistency level.
    #[error(
        "unknown level: expected one, two, three, quorum, all, local_quorum, each_quorum or a \
         number from 1 to 64"
    )]
    UnknownLevel,
    /// The level requires more replicas than exist. Use a lower level or a higher replication
    /// factor.
    #[error("level {level} needs {need} replicas but there are {have}")]
    TooFewReplicas {
        /// The requested level.
        level: Level,
        /// Number of replicas required.
        need: usize,
        /// Number of replicas that exist.
        have: usize,
    },
    /// `local_quorum` was requested, but the local data centre has no replica.
    #[error("level local_quorum needs a replica in the local data centre but there is none")]
    NoLocalReplica,
    /// More replicas than a [`ReplicaSet`](crate::ReplicaSet) has positions.
    #[error("an operation supports at most 64 replicas, not {have}")]
    TooManyReplicas {
        /// Number of replicas given.
        have: usize,
    },
    /// More sets than a [`Requirement`](crate::Requirement) holds. With `each_quorum`, one per data
    /// centre.
    #[error("a requirement holds at most 16 sets")]
    TooManySets,
    /// A requirement has no sets.
    #[error("a requirement needs at least one set")]
    NoSets,
    /// A set must require at least one of its members and at most all of them.
    #[error("a set of {have} members cannot require {need} responses: expected 1 to {have}")]
    InvalidSet {
        /// Number of responses required.
        need: usize,
        /// Number of members.
        have: usize,
    },
    /// N, R or W is out of range in [`Quorums::new`](crate::Quorums::new).
    #[error(
        "invalid quorums N = {n}, R = {r}, W = {w}: expected N from 1 to 64, and R and W from 1 \
         to N"
    )]
    InvalidQuorums {
        /// Number of replicas given.
        n: usize,
        /// Read quorum given.
        r: usize,
        /// Write quorum given.
        w: usize,
    },
}
