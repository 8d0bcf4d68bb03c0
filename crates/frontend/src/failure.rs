//! Why a request has no result, in the classes that a protocol has errors for.

use std::time::Duration;

use kvorum_node::{Cause, FailureKind, RequestError};

use crate::{Prospect, Refusal, RefusalKind, Transient};

/// Each has an explanation for the client. Only the last may have had an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Another attempt may succeed.
    Unavailable(String),
    RateLimited {
        wait: Duration,
        why: String,
    },
    Unauthenticated(String),
    PermissionDenied(String),
    /// A disk is full, or the keyspace.
    Full(String),
    /// Another attempt would fail too.
    Invalid(String),
    Indeterminate(String),
}

impl Failure {
    /// The failure in a [`Reply`](crate::Reply).
    pub(crate) fn of_reply(error: RequestError, refusal: Option<RefusalKind>) -> Self {
        match refusal {
            Some(kind) => Refusal { kind, message: error.message }.into(),
            None => error.into(),
        }
    }
}

impl Transient for Failure {
    fn prospect(&self) -> Prospect {
        match self {
            Self::Unavailable(_) => Prospect::Soon,
            Self::RateLimited { wait, .. } => Prospect::AfterRateLimit(*wait),
            _ => Prospect::Never,
        }
    }
}

impl From<Refusal> for Failure {
    fn from(Refusal { kind, message: why }: Refusal) -> Self {
        match kind {
            RefusalKind::Unauthenticated | RefusalKind::Protected => Self::Unauthenticated(why),
            RefusalKind::PermissionDenied => Self::PermissionDenied(why),
            RefusalKind::NotReady => Self::Unavailable(why),
            RefusalKind::RateLimited { retry_after_ms } => {
                Self::RateLimited { wait: Duration::from_millis(retry_after_ms.into()), why }
            }
        }
    }
}

impl From<RequestError> for Failure {
    fn from(RequestError { kind, message: why, cause, .. }: RequestError) -> Self {
        match kind {
            FailureKind::Rejected if cause == Some(Cause::DiskFull) => Self::Full(why),
            FailureKind::Overloaded if cause == Some(Cause::KeyspaceFull) => Self::Full(why),
            FailureKind::Rejected | FailureKind::Overloaded | FailureKind::TimedOut => {
                Self::Unavailable(why)
            }
            FailureKind::Indeterminate => {
                Self::Indeterminate(why.trim_start_matches("indeterminate: ").to_owned())
            }
            FailureKind::Invalid | FailureKind::Precondition | FailureKind::DataLoss => {
                Self::Invalid(why)
            }
        }
    }
}
