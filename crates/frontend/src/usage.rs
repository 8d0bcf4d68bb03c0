//! The fixed categories by which requests are counted.

mod keys;

use kvorum_node::FailureKind;

use crate::RequestKind;
pub use keys::{KeyDraw, KeySample, KeyWrite, SAMPLE_ONE_IN};

/// What a request does, in any protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Get,
    Put,
    Delete,
    Scan,
    Cas,
    Increment,
    /// A transaction, or any other command that may write, including scripts.
    Update,
}

impl Operation {
    pub const ALL: [Self; 7] =
        [Self::Get, Self::Put, Self::Delete, Self::Scan, Self::Cas, Self::Increment, Self::Update];

    pub fn name(self) -> &'static str {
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

    pub fn is_read(self) -> bool {
        matches!(self, Self::Get | Self::Scan)
    }
}

impl From<RequestKind> for Operation {
    fn from(kind: RequestKind) -> Self {
        match kind {
            RequestKind::Get | RequestKind::Internal => Self::Get,
            RequestKind::Put => Self::Put,
            RequestKind::Delete => Self::Delete,
            RequestKind::Scan | RequestKind::Range => Self::Scan,
            RequestKind::CompareAndSet => Self::Cas,
            RequestKind::Increment => Self::Increment,
            RequestKind::Transact => Self::Update,
        }
    }
}

/// How a request ended, in ascending order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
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
    pub const ALL: [Self; 6] = [
        Self::Ok,
        Self::Invalid,
        Self::Rejected,
        Self::Overloaded,
        Self::TimedOut,
        Self::Indeterminate,
    ];

    pub fn name(self) -> &'static str {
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
    pub fn is_error(self) -> bool {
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
