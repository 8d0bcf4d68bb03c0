//! [`ReadConfig`]: the parameters of a read.

use core::time::Duration;

use crate::{ReplicaSet, Requirement};

/// The parameters of a [`Read`](crate::Read).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadConfig {
    /// The responses that the read needs.
    pub requirement: Requirement,
    /// All replicas that may be contacted, with the most preferred at the lowest positions.
    pub replicas: ReplicaSet,
    /// Replicas known to be down. They are contacted last.
    pub down: ReplicaSet,
    /// Number of fallback nodes available; 0 for a strict read.
    pub stand_ins: usize,
    /// When the read times out. Absolute, in the epoch of `now`.
    pub deadline: Duration,
    /// When to hedge a slow response. `None` disables hedging.
    pub hedge: Option<Hedge>,
}

/// When to contact one more replica because a response is slow (Dean and Barroso, "The Tail at
/// Scale", 2013). Both delays are measured from the start of the read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Hedge {
    /// When a response is overdue, from [`Latency::patience`](crate::Latency::patience).
    /// After it, the read hedges once, if the [`HedgeBudget`](crate::HedgeBudget) allows.
    pub early: Duration,
    /// The delay after which a missing response counts as a failure. The read then hedges
    /// regardless of the budget, and every hedge restarts this timer. If it is shorter than
    /// `early`, there is no early hedge.
    pub late: Duration,
}
