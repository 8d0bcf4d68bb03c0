//! The output of `kvctl backup create`.

use kvorum_backup::{Created, Error};
use kvorum_cli::Failure;
use kvorum_cli::internal::size;
use serde_json::{Value, json};

use super::describe::{self, counted};
use crate::internal::wording::number_of_keys;

/// Confirms the backup, and says what has changed since the one before.
pub fn summary(created: &Created, seconds: f64) -> String {
    let info = &created.info;
    let changes = || format!("{} new or changed, {} deleted", created.changed, created.deleted);
    let basis = match (created.resumed, created.parent) {
        (Some(unfinished), _) => format!("resumed {unfinished}: {}", changes()),
        (None, Some(parent)) => format!("since {parent}: {}", changes()),
        (None, None) => "full backup".to_owned(),
    };
    format!(
        "created backup {}: {} ({}) in {}\n{basis}; wrote {} in {seconds:.1} s\n",
        info.id,
        number_of_keys(info.keys),
        size(info.bytes),
        counted(info.keyspaces.len(), "keyspace"),
        size(info.written_bytes),
    )
}

/// The new backup, as JSON.
pub fn as_json(created: &Created, seconds: f64) -> Value {
    let mut json = describe::as_json(&created.info);
    json["parent"] = json!(created.parent);
    json["resumed"] = json!(created.resumed.is_some());
    json["changed"] = json!(created.changed);
    json["deleted"] = json!(created.deleted);
    json["seconds"] = json!(seconds);
    json["warnings"] = json!(warnings(created));
    json
}

/// The warnings about the new backup.
pub fn warnings(created: &Created) -> Vec<String> {
    created.warnings.iter().map(ToString::to_string).collect()
}

/// Explains why no backup was created.
pub fn failure(error: Error) -> Failure {
    match error {
        Error::Cluster { action, source } => Failure::offering("-r", &action, &source),
        error => super::failure::of(error),
    }
}
