//! Errors, and whether each may have changed data. `retry/perform.rs` decides which are retried.

use core::fmt;
use core::time::Duration;
use std::error::Error as StdError;
use std::sync::Arc;

use bytes::Bytes;

use crate::transport::session::Failure;
use crate::transport::socket::{RedisPort, TlsFailure};
use crate::{Level, ValueType};

/// The words with which a node's message names a lower level, up to the level's opening quote.
const LOWER_LEVEL_ADVICE: &str = ", or use level `";

/// The underlying cause of a broken or refused connection.
pub type Cause = Arc<dyn StdError + Send + Sync>;

/// The reason why a call failed. [`Error::outcome`] indicates whether it may have changed data.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A setting or an option is invalid, or unsupported on this system. Nothing was sent.
    #[error("{0}")]
    Config(String),

    /// The request violates a limit or a rule of the cluster. Nothing changed.
    #[error("{endpoint} rejected the request: {message}")]
    Invalid {
        /// The node that reported the error.
        endpoint: String,
        /// The node's message.
        message: String,
    },

    /// The state of the key, or the mode or placement of its keyspace, does not allow the request.
    /// Nothing changed.
    #[error("{endpoint} rejected the request: {message}")]
    Precondition {
        /// The node that reported the error.
        endpoint: String,
        /// The node's message.
        message: String,
        /// Whether the remedy is to read the key again, and to pass its context.
        needs_context: bool,
    },

    /// A call that returns plain bytes found a Redis collection or stream. Nothing changed.
    #[error(
        "the key `{}` holds a Redis {value_type}, not plain bytes; use a Redis client, or \
         `get_typed` and `next_typed_page`",
        key.escape_ascii()
    )]
    #[non_exhaustive]
    WrongType {
        /// The key.
        key: Bytes,
        /// The type of its value.
        value_type: ValueType,
    },

    /// The named keyspace does not exist. Nothing changed.
    #[error("{message} (reported by {endpoint})")]
    NotFound {
        /// The node that reported the error.
        endpoint: String,
        /// The node's message.
        message: String,
    },

    /// Too few replicas are reachable. Nothing changed.
    #[error("{endpoint} rejected the request, nothing changed: {message}")]
    Rejected {
        /// The last node that reported the error.
        endpoint: String,
        /// The node's message.
        message: String,
    },

    /// The node, or the connection to it, is overloaded. Nothing changed.
    #[error("{endpoint} is overloaded, nothing changed: {message}")]
    Overloaded {
        /// The last node that reported the error.
        endpoint: String,
        /// The reason for the overload.
        message: String,
    },

    /// The token is missing, wrong, expired or revoked, or the node requires TLS. Nothing changed,
    /// and the call was not retried.
    #[error("{endpoint} rejected the request: {message}")]
    #[non_exhaustive]
    Unauthenticated {
        /// The node that reported the error.
        endpoint: String,
        /// The node's message.
        message: String,
    },

    /// The user lacks a right. Nothing changed, and the call was not retried.
    #[error("{endpoint} rejected the request: {message}")]
    #[non_exhaustive]
    PermissionDenied {
        /// The node that reported the error.
        endpoint: String,
        /// The node's message, which names the right.
        message: String,
    },

    /// The user stayed over its rate limit for as long as the timeout allowed the call to wait.
    /// Nothing changed.
    #[error("{endpoint} rejected the request, nothing changed: {message}")]
    #[non_exhaustive]
    RateLimited {
        /// The last node that reported the error.
        endpoint: String,
        /// The node's message.
        message: String,
        /// How long to wait before the next request.
        retry_after: Duration,
    },

    /// The write may or may not be applied, now or later. The caller decides whether to retry, to
    /// read first, or to give up.
    #[error("the write may or may not be applied: {message}")]
    Indeterminate {
        /// The node that the write was sent to.
        endpoint: String,
        /// A description of the failure.
        message: String,
    },

    /// [`Client::update`](crate::Client::update) or [`transaction`](crate::Client::transaction)
    /// gave up, because other writers kept changing a key. Nothing changed.
    #[error(
        "other writers changed the key first, {conflicts} times in a row; nothing changed. Try \
         again, or use an increment or a lock"
    )]
    #[non_exhaustive]
    Contended {
        /// The number of failed comparisons.
        conflicts: u32,
    },

    /// One value was asked for, but the key has concurrent ones. Nothing changed.
    #[error(
        "the key has {count} siblings; merge its `versions` and put the result with the read's \
         context, or ask for the `newest`"
    )]
    #[non_exhaustive]
    Siblings {
        /// The number of siblings.
        count: usize,
    },

    /// A read timed out: too few replicas, or no node at all, responded in time.
    #[error("timed out: {message}")]
    TimedOut {
        /// The last node that was tried.
        endpoint: String,
        /// A description of the failure.
        message: String,
    },

    /// A replica found corrupt data. A write may or may not be applied.
    #[error("{endpoint} found corrupt data: {message}")]
    DataLoss {
        /// The node that reported the error.
        endpoint: String,
        /// A description of the corruption.
        message: String,
        /// [`Outcome::NotApplied`] for a read, [`Outcome::Unknown`] for a write.
        outcome: Outcome,
    },

    /// No node could be reached. Nothing changed.
    #[error("{}", Listed(attempts))]
    Connect {
        /// Every endpoint that was tried, and its last failure; never empty.
        attempts: Vec<Attempt>,
        /// The cause of the last failure.
        source: Cause,
    },

    /// The node, or another member of its cluster, runs a version without the feature. Nothing
    /// changed.
    #[error("{endpoint} does not support the call: {message}")]
    #[non_exhaustive]
    Unsupported {
        /// The node that reported the error.
        endpoint: String,
        /// What has to be upgraded.
        message: String,
    },

    /// A node sent a response to a read that this version of the client cannot interpret.
    #[error("unexpected response from {endpoint}: {message}")]
    Protocol {
        /// The node that sent the response.
        endpoint: String,
        /// A description of the problem.
        message: String,
    },
}

/// The effect of a failed call on the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The call was not applied, and never will be.
    NotApplied,
    /// Indeterminate: the call may have been applied, or may still be.
    Unknown,
}

/// A failed attempt to connect to one endpoint.
#[derive(Debug, Clone)]
pub struct Attempt {
    /// The endpoint's address.
    pub endpoint: String,
    /// The cause of the failure.
    pub cause: Cause,
}

impl Error {
    /// Returns whether the call may have changed data.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self {
            Error::Indeterminate { .. } => Outcome::Unknown,
            Error::DataLoss { outcome, .. } => *outcome,
            Error::Config(_)
            | Error::Invalid { .. }
            | Error::Precondition { .. }
            | Error::WrongType { .. }
            | Error::NotFound { .. }
            | Error::Rejected { .. }
            | Error::Overloaded { .. }
            | Error::Unauthenticated { .. }
            | Error::PermissionDenied { .. }
            | Error::RateLimited { .. }
            | Error::Contended { .. }
            | Error::Siblings { .. }
            | Error::TimedOut { .. }
            | Error::Connect { .. }
            | Error::Unsupported { .. }
            | Error::Protocol { .. } => Outcome::NotApplied,
        }
    }

    /// If too few replicas were available, but enough for a lower consistency level: that level,
    /// and the message without its closing suggestion to use it.
    #[must_use]
    pub fn lower_level(&self) -> Option<(Level, &str)> {
        let (Error::Rejected { message, .. }
        | Error::TimedOut { message, .. }
        | Error::Indeterminate { message, .. }) = self
        else {
            return None;
        };
        let (reason, level) = message.strip_suffix('`')?.rsplit_once(LOWER_LEVEL_ADVICE)?;
        Some((level.parse().ok()?, reason))
    }

    /// Whether this is [`Error::Unauthenticated`] or [`Error::PermissionDenied`]: the call will
    /// fail again until the credentials or the user's rights change.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        matches!(self, Error::Unauthenticated { .. } | Error::PermissionDenied { .. })
    }

    /// Whether this is [`Error::Unsupported`]: the call will fail again until the nodes are
    /// upgraded.
    #[must_use]
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Error::Unsupported { .. })
    }

    /// Whether this is [`Error::Connect`], and every attempt [failed because of
    /// TLS](Attempt::is_tls_failure).
    #[must_use]
    pub fn is_tls_failure(&self) -> bool {
        matches!(self, Error::Connect { attempts, .. }
            if attempts.iter().all(Attempt::is_tls_failure))
    }
}

impl Attempt {
    /// Whether the server responded, but not as a node's client port does. The cause then says
    /// which port it is.
    #[must_use]
    pub fn is_wrong_port(&self) -> bool {
        RedisPort::caused(&*self.cause)
            || self.cause.downcast_ref().is_some_and(Failure::is_wrong_port)
    }

    /// Whether only one side speaks TLS, or one does not accept the other's certificate. The cause
    /// then says what to change.
    #[must_use]
    pub fn is_tls_failure(&self) -> bool {
        TlsFailure::caused(&*self.cause) || self.cause.downcast_ref().is_some_and(Failure::is_tls)
    }

    /// Returns the message of the innermost cause, which is more specific than the outer "transport
    /// error".
    #[must_use]
    pub fn reason(&self) -> String {
        Root(&*self.cause).to_string()
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.endpoint, Root(&*self.cause))
    }
}

/// Strips the outcome from the start of a node's message, because the variant conveys it.
pub(crate) fn without_outcome(message: String) -> String {
    let outcomes = ["rejected: ", "indeterminate: "];
    let rest = outcomes.iter().find_map(|outcome| message.strip_prefix(outcome));
    rest.map(str::to_owned).unwrap_or(message)
}

/// Displays the attempts on one line.
struct Listed<'a>(&'a [Attempt]);

impl fmt::Display for Listed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no node can be reached (")?;
        for (index, attempt) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "; " };
            write!(f, "{separator}{attempt}")?;
        }
        f.write_str(")")
    }
}

/// Displays the innermost cause, which is more specific than the outer "transport error".
pub(crate) struct Root<'a>(pub(crate) &'a (dyn StdError + 'static));

impl fmt::Display for Root<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut innermost = self.0;
        while let Some(source) = innermost.source() {
            innermost = source;
        }
        f.write_str(simplify(&innermost.to_string()))
    }
}

/// Replaces obscure OS and library messages, and strips OS error numbers.
fn simplify(text: &str) -> &str {
    match text {
        _ if text.starts_with("failed to lookup address information") => "unknown host",
        // An HTTP/1 response is not a valid HTTP/2 frame.
        _ if text.ends_with("frame with invalid size") => "the endpoint is not a Kvorum node",
        _ => text.split(" (os error ").next().unwrap_or(text),
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn os_errors_are_simplified() {
        let refused = io::Error::from_raw_os_error(111).to_string();
        assert_eq!(simplify(&refused), refused.split(" (").next().unwrap());
        let unknown = "failed to lookup address information: Name or service not known";
        assert_eq!(simplify(unknown), "unknown host");
        assert_eq!(simplify("gone away"), "gone away");
    }

    #[test]
    fn every_endpoint_tried_is_named_with_its_innermost_cause() {
        let refused: Cause = Arc::new(io::Error::from(io::ErrorKind::ConnectionRefused));
        let unknown: Cause = Arc::new(io::Error::other("no such host"));
        let attempts = vec![
            Attempt { endpoint: "a:1".into(), cause: refused },
            Attempt { endpoint: "b:2".into(), cause: Arc::clone(&unknown) },
        ];
        let error = Error::Connect { attempts, source: unknown };
        assert_eq!(
            error.to_string(),
            "no node can be reached (a:1: connection refused; b:2: no such host)"
        );
        assert_eq!(error.outcome(), Outcome::NotApplied);
    }
}
