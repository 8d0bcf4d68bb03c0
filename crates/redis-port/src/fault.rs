//! Why a command has no result, whether it is tried again, and the error that its client gets.

use std::time::Duration;

use kvorum_frontend::memory::{Shortage, TooLarge};
use kvorum_frontend::{Failure, Prospect, Refusal, Transient};
use kvorum_node::RequestError;
use kvorum_redis::{Error, Reason, Reply};

pub(crate) const STOPPING: Error =
    Error::fixed("TRYAGAIN this node is stopping, and did not run the command; try another node");
const NO_MEMORY: &str = "other clients' requests and replies use this node's memory; retry, or \
                         raise its --memory";

pub(crate) type Retry<'a> = kvorum_frontend::Retry<'a, Fault>;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Fault {
    /// Not applied, and another attempt may succeed.
    Unavailable(String, Option<Reason>),
    /// Not applied, because of the user's rate limit.
    Limited { wait: Duration, why: String },
    /// Not applied, and another attempt would fail too.
    Refused(Error),
    /// Possibly applied, in whole or in part.
    Indeterminate(String, Option<Reason>),
    /// Not applied for lack of memory. It runs again once the earlier replies have been sent.
    NotNext,
}

impl Fault {
    pub(crate) fn refused(why: impl std::fmt::Display) -> Self {
        Self::Refused(Error::new(format!("ERR {why}")))
    }

    /// A refusal of something that Redis would do.
    pub(crate) fn limit(reason: Reason, why: impl std::fmt::Display) -> Self {
        Self::Refused(Error::new(format!("ERR {why}")).with_reason(reason))
    }

    pub(crate) fn reason(&self) -> Option<Reason> {
        match self {
            Self::Unavailable(_, reason) | Self::Indeterminate(_, reason) => *reason,
            Self::Refused(error) => error.reason(),
            Self::NotNext => Some(Reason::Memory),
            Self::Limited { .. } => None,
        }
    }

    /// The fault of a step that only prepares a command, which is thus not applied in any case.
    pub(crate) fn in_preparation(self) -> Self {
        match self {
            Self::Indeterminate(why, reason) => Self::Unavailable(why, reason),
            other => other,
        }
    }

    /// The explanation, for use within another one.
    pub(crate) fn why(&self) -> &str {
        match self {
            Self::Unavailable(why, _) | Self::Limited { why, .. } | Self::Indeterminate(why, _) => {
                why
            }
            Self::Refused(error) => error.as_str().strip_prefix("ERR ").unwrap_or(error.as_str()),
            Self::NotNext => NO_MEMORY,
        }
    }
}

/// The error for a client that the API has turned away.
pub(crate) fn refusal_error(refusal: &Refusal) -> Error {
    Fault::from(refusal.clone()).into()
}

pub(crate) fn malformed() -> Fault {
    Fault::Indeterminate("the result from the key's leader is malformed".to_owned(), None)
}

pub(crate) fn too_large(TooLarge { limit_bytes, remedy }: TooLarge) -> Error {
    kvorum_redis_leader::tier::too_large(limit_bytes, remedy)
}

impl Transient for Fault {
    fn prospect(&self) -> Prospect {
        match self {
            Self::Unavailable(..) => Prospect::Soon,
            Self::Limited { wait, .. } => Prospect::AfterRateLimit(*wait),
            _ => Prospect::Never,
        }
    }
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Unavailable(why) => Self::Unavailable(why, None),
            Failure::RateLimited { wait, why } => Self::Limited { wait, why },
            Failure::Unauthenticated(why) => Self::Refused(Error::new(format!("NOAUTH {why}"))),
            Failure::PermissionDenied(why) => Self::Refused(Error::new(format!("NOPERM {why}"))),
            Failure::Full(why) => Self::Refused(Error::new(format!("OOM {why}"))),
            Failure::Invalid(why) => Self::refused(why),
            Failure::Indeterminate(why) => Self::Indeterminate(why, None),
        }
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        Failure::from(refusal).into()
    }
}

impl From<RequestError> for Fault {
    fn from(error: RequestError) -> Self {
        Failure::from(error).into()
    }
}

impl From<TooLarge> for Fault {
    fn from(excess: TooLarge) -> Self {
        Self::Refused(too_large(excess))
    }
}

impl From<Shortage> for Fault {
    fn from(shortage: Shortage) -> Self {
        match shortage {
            Shortage::NotNext => Self::NotNext,
            Shortage::TooLarge(excess) => excess.into(),
            Shortage::GivenUp => Self::Unavailable(NO_MEMORY.to_owned(), Some(Reason::Memory)),
        }
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl From<Fault> for Error {
    /// Some clients repeat a command after `TRYAGAIN`, so that means "certainly not applied".
    fn from(fault: Fault) -> Self {
        let reason = fault.reason();
        let error = match fault {
            Fault::Unavailable(why, _) | Fault::Limited { why, .. } => {
                Self::new(format!("TRYAGAIN {why}"))
            }
            Fault::NotNext => Self::new(format!("TRYAGAIN {NO_MEMORY}")),
            Fault::Refused(error) => error,
            Fault::Indeterminate(why, _) => Self::indeterminate(&why),
        };
        error.with_reason(reason)
    }
}

impl From<Fault> for Reply {
    fn from(fault: Fault) -> Self {
        Self::Error(fault.into())
    }
}

#[cfg(test)]
mod tests {
    use kvorum_node::{Cause, FailureKind};

    use super::*;

    fn error(kind: FailureKind, why: &str) -> String {
        Error::from(Fault::from(RequestError::new(kind, why))).to_string()
    }

    #[test]
    fn only_a_command_that_was_not_applied_may_be_tried_again() {
        for kind in [FailureKind::Rejected, FailureKind::Overloaded, FailureKind::TimedOut] {
            assert_eq!(error(kind, "why"), "TRYAGAIN why");
        }
        for why in ["why", "indeterminate: why"] {
            assert_eq!(error(FailureKind::Indeterminate, why), "ERR indeterminate: why");
        }
        assert_eq!(error(FailureKind::Precondition, "upgrade"), "ERR upgrade");
    }

    #[test]
    fn a_full_disk_is_out_of_memory_unless_the_write_may_be_applied() {
        let full = |kind| {
            let mut failure = RequestError::new(kind, "why");
            failure.cause = Some(Cause::DiskFull);
            Error::from(Fault::from(failure)).to_string()
        };
        assert_eq!(full(FailureKind::Rejected), "OOM why");
        assert_eq!(full(FailureKind::Indeterminate), "ERR indeterminate: why");
    }
}
