//! Code that depends on the text of our own errors, whose released types hold the action, the
//! reason and the advice in one message.

use kvorum_cli::Failure;

use crate::output::amended;

/// Removes a node's suggestion of another consistency level, for a command that cannot set one.
pub(crate) fn without_level(failure: Failure) -> Failure {
    amended(failure, |mut message| {
        message.truncate(message.rfind(", or use level `").unwrap_or(message.len()));
        message
    })
}

/// Removes the action from a node's message about a failed precondition.
pub(crate) fn without_action(message: &str) -> &str {
    message.strip_prefix("cannot increment the key: ").unwrap_or(message)
}

/// Removes the advice from the message of a failed TLS handshake.
pub(crate) fn without_tls_advice(message: &str) -> &str {
    message.split_once("; ").map_or(message, |(why, _)| why)
}
