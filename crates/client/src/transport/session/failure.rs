//! Owns why a session is over, and what that means for a call on it.

use std::sync::Arc;

use tonic::{Code, Status};

use crate::Cause;
use crate::error::Root;
use crate::retry::failures::plain;

/// Why a session is over or could not take a request.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{}", Root(&**.0))]
    Connect(Cause),
    #[error("it did not answer in time")]
    Unaccepted,
    /// Shared, since a status is large and every call that it fails gets a copy.
    #[error("{}", describe(.0))]
    Status(Arc<Status>),
    /// In good order: a node does so when it has answered all that it has read.
    #[error("the node ended the session")]
    Ended,
    #[error("the request waited for the connection until its time was up. Try again later")]
    OutboxFull,
}

/// What became of a call that has no answer.
#[derive(Debug, Clone)]
pub(crate) enum Lost {
    /// It has so many bytes, more than any node takes in one message, and was not sent: it would
    /// have ended the session for all others on it.
    TooLong(usize),
    /// The node certainly never saw it.
    Unsent(Failure),
    /// The session broke after it had left.
    Broken(Failure),
    /// It left, and no answer came in time.
    Silent,
}

impl Failure {
    pub(crate) fn is_wrong_port(&self) -> bool {
        matches!(self, Failure::Status(status) if wrong_port(status).is_some())
    }

    pub(crate) fn into_cause(self) -> Cause {
        match self {
            Failure::Connect(error) => error,
            other => Arc::new(other),
        }
    }
}

impl From<tonic::transport::Error> for Failure {
    fn from(error: tonic::transport::Error) -> Failure {
        Failure::Connect(Arc::new(error))
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Failure {
        Failure::Status(Arc::new(status))
    }
}

/// What a status says: a node's own words, or beneath a broken connection its innermost cause.
fn describe(status: &Status) -> String {
    use std::error::Error as _;
    match (status.code(), status.source()) {
        (_, Some(source)) => Root(source).to_string(),
        (Code::Unimplemented, None) => wrong_port(status)
            .unwrap_or_else(|| "it is no kvorum node, or not its port for clients".into()),
        (code, None) if status.message().is_empty() => code.description().to_lowercase(),
        (_, None) => plain(status.message().into()),
    }
}

/// A node's own words for a call that came to one of its other ports: which port that is, and which
/// serves clients.
pub(crate) fn wrong_port(status: &Status) -> Option<String> {
    status.metadata().contains_key("kvorum-wrong-port").then(|| status.message().to_owned())
}
