//! The ports, and the counts of requests.

use kvorum_frontend::{Operation, Outcome};

/// A port whose connections live on the shard threads. All ports of a protocol count as one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Port(pub(super) usize);

impl Port {
    pub(crate) const CLIENT: Self = Self(0);
    pub(crate) const PEER: Self = Self(1);

    /// The port of the protocol with this index.
    pub(crate) fn of_protocol(index: usize) -> Self {
        Self(Self::PEER.0 + 1 + index)
    }
}

/// Numbers of requests by operation and outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts([[u64; Outcome::ALL.len()]; Operation::ALL.len()]);

impl Counts {
    /// All combinations, including those that have not occurred.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Operation, Outcome, u64)> {
        Operation::ALL.into_iter().zip(&self.0).flat_map(|(operation, counts)| {
            let counts = Outcome::ALL.into_iter().zip(counts);
            counts.map(move |(outcome, count)| (operation, outcome, *count))
        })
    }

    pub(crate) fn has_any(&self, operation: Operation) -> bool {
        self.0[operation as usize].iter().any(|count| *count > 0)
    }

    pub(super) fn add(&mut self, operation: Operation, outcome: Outcome) {
        self.0[operation as usize][outcome as usize] += 1;
    }

    pub(super) fn merge(&mut self, other: &Self) {
        let pairs = self.0.as_flattened_mut().iter_mut().zip(other.0.as_flattened());
        pairs.for_each(|(count, more)| *count += more);
    }
}
