//! The output of `kvctl backup export`. A `name` is that of the destination.

use kvorum_backup::{BackupInfo, ExportError, Exported};
use kvorum_cli::internal::size;
use kvorum_cli::{Exit, Failure};
use serde_json::{Value, json};

use super::{describe, failure};
use crate::internal::wording::number_of_keys;

/// The summary line.
pub fn as_text(done: &Exported, seconds: f64) -> String {
    let keys = number_of_keys(done.keys);
    let mut text = format!("exported {keys} ({}) in {seconds:.1} s", size(done.bytes));
    if done.expired > 0 {
        text += &format!("; skipped {} that expired", done.expired);
    }
    text
}

/// The summary, as JSON.
pub fn as_json(
    backup: &BackupInfo,
    keyspace: &str,
    done: &Exported,
    seconds: f64,
    name: &str,
) -> Value {
    json!({
        "backup": describe::as_json(backup),
        "keyspace": keyspace,
        "exported": done.keys,
        "bytes": done.bytes,
        "expired": done.expired,
        "seconds": seconds,
        "file": name,
    })
}

/// Explains why the export has failed.
pub fn explain(name: &str, error: ExportError) -> Failure {
    match error {
        ExportError::Backup(error) => failure::of(error),
        ExportError::Write(error) => Failure::writing(name, &error),
        ExportError::Stopped => {
            Failure::other(format!("stopped; the export to {name} is incomplete, start it again"))
        }
        ExportError::UnknownKeyspace { .. } => Failure::new(Exit::Nothing, error.to_string()),
        ExportError::Unrepresentable { .. } => Failure::new(Exit::Refused, error.to_string()),
        other => Failure::other(other.to_string()),
    }
}
