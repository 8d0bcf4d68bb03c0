//! Code that depends on the text of a node's errors. The released variants of
//! [`kvorum_client::Error`] have no field for a cause or for advice.

/// Whether a precondition failed because the keyspace is strong, or because it is not.
pub(crate) fn is_about_strong_mode(message: &str) -> bool {
    message.contains(" strong")
}

/// Rewrites the suggestion of another consistency level to use `flag`.
pub(crate) fn with_level_flag(message: &str, flag: &str) -> String {
    message.replace("use level `", &format!("use `{flag} "))
}
