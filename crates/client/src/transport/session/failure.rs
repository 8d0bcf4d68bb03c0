//! The reasons why a session fails, and their effect on its calls.

use std::sync::Arc;

use tonic::codegen::StdError;
use tonic::{Code, Status};

use crate::Cause;
use crate::error::Root;
use crate::error::without_outcome;
use crate::transport::socket::{RedisPort, TlsFailure};

/// The reason why a session ended, or could not take a request.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{}", Root(&**.0))]
    Connect(Cause),
    #[error("the node did not respond in time")]
    Unaccepted,
    #[error("the lookup of its name has not finished; check the name servers, or wait longer")]
    Unresolved,
    /// The node has not answered a probe.
    #[error("the node has stopped responding")]
    Stalled,
    /// In an `Arc`, because a status is large and every failed call gets a clone.
    #[error("{}", describe(.0))]
    Status(Arc<Status>),
    /// A graceful close. The node has responded to every request that it read.
    #[error("the node ended the session")]
    Ended,
    #[error("the request timed out in the connection's send queue. Try again later")]
    OutboxFull,
}

/// The fate of a call that got no response.
#[derive(Debug, Clone)]
pub(crate) enum Lost {
    /// The request, of this many bytes, exceeds the message size limit. It was not sent, because it
    /// would have ended the session for all other calls.
    TooLong(usize),
    /// The node definitely never saw the request.
    Unsent(Failure),
    /// The session broke, or stalled, after the request was sent.
    Broken(Failure),
    /// The request was sent, and timed out.
    TimedOut,
}

impl Failure {
    pub(crate) fn is_wrong_port(&self) -> bool {
        match self {
            Failure::Status(status) => wrong_port(status).is_some() || RedisPort::caused(&**status),
            _ => false,
        }
    }

    pub(crate) fn is_tls(&self) -> bool {
        match self {
            Failure::Connect(cause) => TlsFailure::caused(&**cause),
            Failure::Status(status) => TlsFailure::caused(&**status),
            _ => false,
        }
    }

    /// Whether the node answered every request that it admitted before it ended the session. It
    /// does so when it shuts down, and when the session's token is no longer valid.
    pub(crate) fn is_graceful(&self) -> bool {
        match self {
            Failure::Status(status) => status.code() == Code::Unauthenticated,
            other => matches!(other, Failure::Ended),
        }
    }

    pub(crate) fn into_cause(self) -> Cause {
        match self {
            Failure::Connect(error) => error,
            other => Arc::new(other),
        }
    }
}

impl From<StdError> for Failure {
    fn from(error: StdError) -> Failure {
        Failure::Connect(error.into())
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Failure {
        Failure::Status(Arc::new(status))
    }
}

/// Describes a status: the node's message, or the innermost cause of a broken connection.
fn describe(status: &Status) -> String {
    use std::error::Error as _;
    match (status.code(), status.source()) {
        (_, Some(source)) => Root(source).to_string(),
        (Code::Unimplemented, None) => wrong_port(status)
            .unwrap_or_else(|| "the endpoint is not a Kvorum node, or not its client port".into()),
        (code, None) if status.message().is_empty() => code.description().to_lowercase(),
        (_, None) => without_outcome(status.message().into()),
    }
}

/// If a call reached a node's non-client port, returns the node's message, which names that port
/// and the client port.
pub(crate) fn wrong_port(status: &Status) -> Option<String> {
    status.metadata().contains_key("kvorum-wrong-port").then(|| status.message().to_owned())
}
