//! Words and sends the errors of this node.

use core::time::Duration;

use kvorum_cluster::StoreError;

use super::{Context, Requester};
use crate::{Body, FailureKind, RequestError};

/// Advice appended to the error of an indeterminate write.
pub(crate) const READ_FIRST: &str = "Read the key before you write it again";

/// Strips the advice from an error message, for embedding in one with different advice.
pub(crate) fn facts(message: &str) -> &str {
    message.split(". ").next().unwrap_or(message)
}

/// Shortens a timeout so that the coordinator's more detailed error reaches the client in time.
pub(crate) fn shorten_timeout(left: Duration) -> Duration {
    left - left / 16
}

impl Context {
    pub(crate) fn reject_request(&mut self, requester: Requester, kind: FailureKind, why: &str) {
        self.refuse(requester, RequestError::new(kind, why));
    }

    /// Rejects a request because of this node's store, and ends the operation that serves it.
    pub(crate) fn fail_request(&mut self, requester: Requester, error: &StoreError) {
        self.reject_request(requester, error.into(), &error.to_string());
        self.end();
    }

    /// Tells a requester that nothing was executed.
    pub(crate) fn refuse(&mut self, requester: Requester, error: RequestError) {
        self.send(requester.shard, Body::Refused { op: requester.op, failure: self.own(error) });
    }

    /// Puts this node's name before an error.
    pub(crate) fn own(&self, error: RequestError) -> RequestError {
        RequestError { message: format!("{}: {error}", self.my_name()), ..error }
    }
}
