//! The output of `kvctl history`.

use kvorum_bulk::{CopyError, CopySummary};
use kvorum_cli::internal::{Align, Cell, Table, quoted, size};
use kvorum_cli::{Exit, Failure};
use kvorum_client::{JournalCopy, Unanswered};
use serde_json::json;

use crate::internal::advice;

/// The id of a copy, as commands show and accept it.
pub fn format_id(id: u64) -> String {
    format!("{id:016x}")
}

/// A copy in JSON.
pub fn as_json(copy: &JournalCopy) -> serde_json::Value {
    json!({
        "id": copy.id.map(format_id),
        "state": copy.state,
        "node": copy.node,
        "keyspace": copy.keyspace,
        "partition": copy.partition,
        "position": copy.position,
        "keys": copy.keys,
        "bytes": copy.bytes,
    })
}

/// A row for each copy.
pub fn table(copies: &[JournalCopy]) -> String {
    let mut table = Table::new([
        ("KEYSPACE", Align::Left),
        ("PARTITION", Align::Right),
        ("NODE", Align::Left),
        ("STATE", Align::Left),
        ("POSITION", Align::Right),
        ("KEYS", Align::Right),
        ("SIZE", Align::Right),
        ("ID", Align::Left),
    ]);
    for copy in copies {
        table.row([
            Cell::from(&copy.keyspace),
            copy.partition.into(),
            Cell::from(&copy.node),
            Cell::from(&copy.state),
            copy.position.into(),
            copy.keys.into(),
            copy.id.map_or("-".to_owned(), |_| size(copy.bytes)).into(),
            copy.id.map_or("-".to_owned(), format_id).into(),
        ]);
    }
    table.render(false)
}

/// Warnings about what an export of copies lacks.
pub fn export_warnings(done: &CopySummary) -> Vec<String> {
    let mut warnings = Vec::new();
    for key in &done.incomplete {
        warnings.push(format!("warning: {} is left out: pages of it are missing", quoted(key)));
    }
    for partition in &done.torn {
        warnings.push(format!(
            "warning: partition {partition} lacks some writes; export it together with the other \
             copies of its history, if there are any"
        ));
    }
    warnings
}

/// Explains why the export to `name` failed.
pub fn export_failure(name: &str, error: CopyError) -> Failure {
    match error {
        CopyError::Cluster(error) => Failure::of(&format!("export to {name}"), &error),
        CopyError::Write(error) => Failure::writing(name, &error),
        other => Failure::new(Exit::Refused, format!("cannot export to {name}: {other}")),
    }
}

/// Fails if a member that is up has not responded.
pub fn require_live(unanswered: &[Unanswered]) -> Result<(), Failure> {
    let Some(Unanswered { name, error, .. }) = unanswered.iter().find(|member| member.is_live())
    else {
        return Ok(());
    };
    let advice = advice::for_unanswered(unanswered);
    let message = format!("cannot ask {}: {error}; {advice}", quoted(name.as_bytes()));
    Err(Failure::new(Exit::Unavailable, message))
}
