//! Collects the failures of a call's attempts, and picks the error to return.

use core::time::Duration;

use tonic::{Code, Status};

use crate::error::without_outcome;
use crate::transport::session::Failure;
use crate::{Attempt, Error, Outcome};

/// The failures of a call so far.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    /// The last failure of each unreachable endpoint.
    unreached: Vec<Attempt>,
    /// The last failure of a reachable node.
    last: Option<Error>,
    /// The last indeterminate failure.
    open: Option<Error>,
}

impl Failures {
    pub(crate) fn add(&mut self, error: Error) {
        match error {
            Error::Connect { attempts, .. } => {
                for attempt in attempts {
                    self.unreached.retain(|earlier| earlier.endpoint != attempt.endpoint);
                    self.unreached.push(attempt);
                }
            }
            open if open.outcome() == Outcome::Unknown => self.open = Some(open),
            other => self.last = Some(other),
        }
    }

    /// Whether any attempt was indeterminate.
    pub(crate) fn has_indeterminate(&self) -> bool {
        self.open.is_some()
    }

    /// Whether a node refused the caller. Every node would, because they share their users.
    pub(crate) fn is_denied(&self) -> bool {
        self.last.as_ref().is_some_and(Error::is_denied)
    }

    /// Whether every attempt failed because of TLS.
    pub(crate) fn are_all_tls(&self) -> bool {
        let was_answered = self.last.is_some() || self.open.is_some();
        !was_answered && self.unreached.iter().all(Attempt::is_tls_failure)
    }

    /// Returns the most significant error. An indeterminate attempt takes precedence over later
    /// definite failures, and a node's error over a connection failure.
    ///
    /// # Panics
    /// If no failure was added.
    pub(crate) fn into_error(self) -> Error {
        self.open.or(self.last).unwrap_or_else(|| {
            let last = self.unreached.last().expect("at least one failure was recorded");
            let source = last.cause.clone();
            Error::Connect { attempts: self.unreached, source }
        })
    }
}

/// Returns the error for a status that refuses the caller or its rate, and `None` for any other.
pub(crate) fn turned_away(address: &str, status: &Status) -> Option<Error> {
    let (endpoint, message) = (address.to_owned(), without_outcome(status.message().to_owned()));
    match status.code() {
        Code::Unauthenticated => Some(Error::Unauthenticated { endpoint, message }),
        Code::PermissionDenied => Some(Error::PermissionDenied { endpoint, message }),
        Code::ResourceExhausted => {
            let wait_ms = status.metadata().get(kvorum_wire::RETRY_AFTER_HEADER)?.to_str().ok()?;
            let retry_after = Duration::from_millis(wait_ms.parse().ok()?);
            Some(Error::RateLimited { endpoint, message, retry_after })
        }
        _ => None,
    }
}

/// Returns the error for a connection to `address` that failed, or that the node refused.
pub(crate) fn unreachable(address: &str, failure: Failure) -> Error {
    if let Failure::Status(status) = &failure
        && let Some(error) = turned_away(address, status)
    {
        return error;
    }
    let failure = match failure {
        Failure::Unaccepted if kvorum_wire::names::is_pending(address) => Failure::Unresolved,
        failure => failure,
    };
    let cause = failure.into_cause();
    let attempt = Attempt { endpoint: address.to_owned(), cause: cause.clone() };
    Error::Connect { attempts: vec![attempt], source: cause }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_with(variant: fn(String, String) -> Error, message: &str) -> Error {
        variant("a:1".into(), message.into())
    }

    fn rejected(endpoint: String, message: String) -> Error {
        Error::Rejected { endpoint, message }
    }

    fn indeterminate(endpoint: String, message: String) -> Error {
        Error::Indeterminate { endpoint, message }
    }

    #[test]
    fn an_indeterminate_failure_outranks_later_failures() {
        let mut failures = Failures::default();
        failures.add(error_with(rejected, "first"));
        assert!(!failures.has_indeterminate());
        failures.add(error_with(indeterminate, "second"));
        failures.add(error_with(indeterminate, "third"));
        failures.add(error_with(rejected, "fourth"));
        failures.add(unreachable("b:2", Failure::Ended));
        assert!(failures.has_indeterminate());
        let error = failures.into_error();
        assert!(
            matches!(&error, Error::Indeterminate { message, .. } if message == "third"),
            "{error}"
        );
    }

    #[test]
    fn a_nodes_error_outranks_connection_failures() {
        let mut failures = Failures::default();
        failures.add(error_with(rejected, "said"));
        failures.add(unreachable("b:2", Failure::Ended));
        assert!(matches!(failures.into_error(), Error::Rejected { .. }));
        let mut failures = Failures::default();
        for endpoint in ["b:2", "c:3", "b:2"] {
            failures.add(unreachable(endpoint, Failure::Ended));
        }
        let Error::Connect { attempts, .. } = failures.into_error() else {
            panic!("expected a connection error")
        };
        let tried: Vec<&str> = attempts.iter().map(|attempt| attempt.endpoint.as_str()).collect();
        assert_eq!(tried, ["c:3", "b:2"]);
    }
}
