//! Rejections by older peers, which give their reason only as text.

/// The words with which a released node without a key rejects a MAC.
const NO_KEY_THERE: &str = "the receiver has none";
const MIGRATION_ADVICE: &str = ". To add a key to a running cluster, first upgrade all its nodes \
    without one, wait for `kvctl health`, and then restart them with the key, one by one";

/// The advice to append to a peer's reason; empty if there is none.
pub(super) fn advice_for_rejection(why: &str) -> &'static str {
    if why.contains(NO_KEY_THERE) { MIGRATION_ADVICE } else { "" }
}
