//! Facts that only an error's text holds, because older nodes send no cause, and the released
//! variants of [`Error`] have no field for one.

use crate::Error;

/// The message of the [`Error::Protocol`] for a call that a node lacks.
pub(crate) const UNKNOWN_CALL: &str =
    "the call is not supported: the endpoint is not a Kvorum node, or runs an older version";

/// Whether the node lacks the RPC.
pub(crate) fn is_unknown_call(message: &str) -> bool {
    message == UNKNOWN_CALL
}

/// Whether the node predates the request's operation.
pub(crate) fn is_unknown_operation(message: &str) -> bool {
    message.ends_with("the request has no operation")
}

/// Whether the node predates the condition of a compare-and-set.
pub(crate) fn is_unknown_condition(message: &str) -> bool {
    message.contains("the compare-and-set has no condition")
}

/// Turns the error of a node that lacks a call or an operation into [`Error::Unsupported`].
pub(crate) fn recognise_older_node(error: Error) -> Error {
    let endpoint = match error {
        Error::Protocol { endpoint, message } if is_unknown_call(&message) => endpoint,
        Error::Invalid { endpoint, message } if is_unknown_operation(&message) => endpoint,
        error => return error,
    };
    let message = "the node runs an older version; upgrade all nodes first".to_owned();
    Error::Unsupported { endpoint, message }
}

/// Strips the outcome prefix from a node's message, since the error variant conveys it.
pub(crate) fn plain(message: String) -> String {
    let headless =
        ["rejected: ", "indeterminate: "].iter().find_map(|head| message.strip_prefix(head));
    headless.map(str::to_owned).unwrap_or(message)
}
