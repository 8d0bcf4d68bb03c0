//! Commands that manage users, tokens and the security policy, and the output that they share.

pub(crate) mod args;
mod last_admin;
pub(crate) mod policy;
mod status;
pub(crate) mod token;
pub(crate) mod user;

use std::time::{Duration, UNIX_EPOCH};

use kvorum_cli::{Failure, one_line};
use kvorum_client::SecurityChange;

use crate::KVCTL;
use crate::output::{print, print_json};
use crate::target::Target;

/// Prints the result of a change: `summary`, or all of it as JSON.
fn print_change(target: &Target, change: &SecurityChange, summary: &str) -> Result<(), Failure> {
    note_unconfirmed(&change.unconfirmed);
    if target.wants_json() { print_json(change) } else { print(one_line(summary) + "\n") }
}

fn note_unconfirmed(members: &[String]) {
    if !members.is_empty() {
        KVCTL.complain(&format!(
            "note: not confirmed by {}; a node applies the change as soon as it reaches another \
             node",
            members.join(", ")
        ));
    }
}

/// Formats a Unix time: `2026-01-31T12:00:00Z`.
pub(crate) fn date(unix_ms: u64) -> String {
    /// The end of the year 9999, after which RFC 3339 has no form.
    const LATEST_MS: u64 = 253_402_300_799_000;
    let time = UNIX_EPOCH + Duration::from_millis(unix_ms.min(LATEST_MS));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// Formats labelled values, one per line, with the values aligned.
fn fields(fields: &[(&str, String)]) -> String {
    let width = fields.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
    fields.iter().map(|(label, value)| format!("{label:width$}  {}\n", one_line(value))).collect()
}
