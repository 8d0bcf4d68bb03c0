//! The fixed categories by which usage is counted.

use kvorum_node::FailureKind;

/// What a request does, in any protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    Get,
    Put,
    Delete,
    Scan,
    Cas,
    Increment,
    /// A transaction, or any other Redis command that may write, including scripts.
    Update,
}

impl Operation {
    pub(crate) const ALL: [Self; 7] =
        [Self::Get, Self::Put, Self::Delete, Self::Scan, Self::Cas, Self::Increment, Self::Update];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Put => "put",
            Self::Delete => "delete",
            Self::Scan => "scan",
            Self::Cas => "cas",
            Self::Increment => "increment",
            Self::Update => "update",
        }
    }

    pub(crate) fn is_read(self) -> bool {
        matches!(self, Self::Get | Self::Scan)
    }
}

/// How a request ended, in ascending order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    /// Includes a key that is not found and a comparison that fails.
    Ok,
    /// The client's own mistake.
    Invalid,
    Rejected,
    Overloaded,
    TimedOut,
    Indeterminate,
}

impl Outcome {
    pub(crate) const ALL: [Self; 6] = [
        Self::Ok,
        Self::Invalid,
        Self::Rejected,
        Self::Overloaded,
        Self::TimedOut,
        Self::Indeterminate,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Invalid => "invalid",
            Self::Rejected => "rejected",
            Self::Overloaded => "overloaded",
            Self::TimedOut => "timed_out",
            Self::Indeterminate => "indeterminate",
        }
    }

    /// Whether the cluster failed to serve a well-formed request.
    pub(crate) fn is_error(self) -> bool {
        !matches!(self, Self::Ok | Self::Invalid)
    }
}

impl From<FailureKind> for Outcome {
    fn from(kind: FailureKind) -> Self {
        match kind {
            FailureKind::Invalid | FailureKind::Precondition => Self::Invalid,
            FailureKind::Rejected | FailureKind::DataLoss => Self::Rejected,
            FailureKind::Overloaded => Self::Overloaded,
            FailureKind::TimedOut => Self::TimedOut,
            FailureKind::Indeterminate => Self::Indeterminate,
        }
    }
}

/// A port whose connections live on the shard threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    Client,
    Peer,
    Redis,
}

impl Port {
    pub(crate) const ALL: [Self; 3] = [Self::Client, Self::Peer, Self::Redis];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Peer => "peer",
            Self::Redis => "redis",
        }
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
