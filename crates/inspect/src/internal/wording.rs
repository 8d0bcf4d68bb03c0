//! Counts, dates and amended messages, which several commands share.

use std::time::{Duration, UNIX_EPOCH};

use kvorum_cli::Failure;

/// Formats a count of keys: `1 key`, `2 keys`.
pub fn number_of_keys(count: u64) -> String {
    format!("{count} {}", if count == 1 { "key" } else { "keys" })
}

/// Formats a Unix time: `2026-01-31T12:00:00Z`.
pub(super) fn date(unix_ms: u64) -> String {
    /// The end of the year 9999, after which RFC 3339 has no form.
    const LATEST_MS: u64 = 253_402_300_799_000;
    let time = UNIX_EPOCH + Duration::from_millis(unix_ms.min(LATEST_MS));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// Changes the message of a failure, and keeps its exit code.
pub fn amended(failure: Failure, amend: impl FnOnce(String) -> String) -> Failure {
    match failure {
        Failure::Said(exit, message) => Failure::Said(exit, amend(message)),
        Failure::BrokenPipe => failure,
    }
}
