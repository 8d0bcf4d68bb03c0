//! The text of the commands that manage users and the security policy.

pub mod cert;
pub mod last_admin;
pub mod status;
pub mod user;

use kvorum_cli::one_line;

/// Formats labelled values, one per line, with the values aligned.
fn fields(fields: &[(&str, String)]) -> String {
    let width = fields.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
    fields.iter().map(|(label, value)| format!("{label:width$}  {}\n", one_line(value))).collect()
}
