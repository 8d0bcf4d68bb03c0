//! Why a command has no result, whether it is tried again, and the error that its client gets.

use std::time::Duration;

use kvorum_node::control::ChangeErrorKind;
use kvorum_node::{Cause, FailureKind, RequestError};
use kvorum_redis::{Error, Reason, Reply};
use tokio::time::Instant;

use super::random;
use crate::api::admin::AdminError;
use crate::api::data::{self, DEFAULT_TIMEOUT};
use crate::api::{Refusal, RefusalKind};
use crate::frontend::redis::memory::Shortage;

const FIRST_BACKOFF: Duration = Duration::from_millis(4);
const MAX_BACKOFF: Duration = Duration::from_millis(250);
/// The timeout of an attempt just before the deadline. With less, it could become indeterminate
/// although the cluster has recovered.
const MIN_TIMEOUT: Duration = Duration::from_secs(2);
const NO_MEMORY: &str = "other clients' requests and replies use this node's memory; retry, or \
                         raise its --memory";

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Fault {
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
    pub(super) fn refused(why: impl std::fmt::Display) -> Self {
        Self::Refused(Error::new(format!("ERR {why}")))
    }

    /// A refusal of something that Redis would do.
    pub(super) fn limit(reason: Reason, why: impl std::fmt::Display) -> Self {
        Self::Refused(Error::new(format!("ERR {why}")).with_reason(reason))
    }

    pub(super) fn reason(&self) -> Option<Reason> {
        match self {
            Self::Unavailable(_, reason) | Self::Indeterminate(_, reason) => *reason,
            Self::Refused(error) => error.reason(),
            Self::NotNext => Some(Reason::Memory),
            Self::Limited { .. } => None,
        }
    }

    pub(super) fn of_reply(failure: RequestError, refusal: Option<RefusalKind>) -> Self {
        match refusal {
            Some(kind) => Refusal { kind, message: failure.message }.into(),
            None => failure.into(),
        }
    }

    /// The fault of a step that only prepares a command, which is thus not applied in any case.
    pub(super) fn in_preparation(self) -> Self {
        match self {
            Self::Indeterminate(why, reason) => Self::Unavailable(why, reason),
            other => other,
        }
    }

    /// The explanation, for use within another one.
    pub(super) fn why(&self) -> &str {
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

impl From<Refusal> for Fault {
    fn from(Refusal { kind, message: why }: Refusal) -> Self {
        match kind {
            RefusalKind::Unauthenticated => Self::Refused(Error::new(format!("NOAUTH {why}"))),
            RefusalKind::PermissionDenied => Self::Refused(Error::new(format!("NOPERM {why}"))),
            RefusalKind::NotReady => Self::Unavailable(why, None),
            RefusalKind::RateLimited { retry_after_ms } => {
                Self::Limited { wait: Duration::from_millis(retry_after_ms.into()), why }
            }
        }
    }
}

impl From<RequestError> for Fault {
    fn from(RequestError { kind, message: why, cause, .. }: RequestError) -> Self {
        match kind {
            FailureKind::Rejected if cause == Some(Cause::DiskFull) => {
                Self::Refused(Error::new(format!("OOM {why}")))
            }
            FailureKind::Rejected | FailureKind::Overloaded | FailureKind::TimedOut => {
                Self::Unavailable(why, None)
            }
            FailureKind::Indeterminate => {
                Self::Indeterminate(why.trim_start_matches("indeterminate: ").to_owned(), None)
            }
            FailureKind::Invalid | FailureKind::Precondition | FailureKind::DataLoss => {
                Self::refused(why)
            }
        }
    }
}

impl From<AdminError> for Fault {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Request(failure) => failure.into(),
            AdminError::Refused(refusal) => refusal.into(),
            AdminError::Internal(why) => Self::Indeterminate(why, None),
            AdminError::Change(error) => match error.kind {
                // The last two mean that this node's catalog was out of date.
                ChangeErrorKind::Rejected | ChangeErrorKind::Exists | ChangeErrorKind::Missing => {
                    Self::Unavailable(error.message, None)
                }
                ChangeErrorKind::Indeterminate => Self::Indeterminate(error.message, None),
                ChangeErrorKind::Invalid | ChangeErrorKind::Refused => Self::refused(error.message),
            },
        }
    }
}

impl From<Shortage> for Fault {
    fn from(shortage: Shortage) -> Self {
        match shortage {
            Shortage::NotNext => Self::NotNext,
            Shortage::TooLarge(error) => Self::Refused(error),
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

/// The attempts at one request, up to its deadline.
pub(super) struct Retry {
    deadline: Instant,
    timeout: Duration,
    backoff: Duration,
    pub(super) waits_for_rate_limit: bool,
}

impl Retry {
    pub(super) fn new(waits_for_rate_limit: bool) -> Self {
        let (deadline, timeout) = (Instant::now() + DEFAULT_TIMEOUT, DEFAULT_TIMEOUT);
        Self { deadline, timeout, backoff: FIRST_BACKOFF, waits_for_rate_limit }
    }

    /// The timeout of the next attempt.
    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Waits for the next attempt, or returns the fault if there is none.
    pub(super) async fn after(&mut self, fault: Fault) -> Result<(), Fault> {
        let backoff = self.backoff.mul_f64(0.5 + (random() % 512) as f64 / 1024.0);
        let wait = match &fault {
            Fault::Unavailable(..) => backoff,
            Fault::Limited { wait, .. } if self.waits_for_rate_limit => *wait + backoff,
            _ => return Err(fault),
        };
        let left = self.deadline.saturating_duration_since(Instant::now());
        if wait >= left || data::is_draining() {
            return Err(fault);
        }
        self.backoff = MAX_BACKOFF.min(self.backoff * 2);
        self.timeout = MIN_TIMEOUT.max(left - wait);
        Box::pin(tokio::time::sleep(wait)).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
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
