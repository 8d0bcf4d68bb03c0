//! The output of `kvctl backup verify`.

use kvorum_backup::Verified;
use kvorum_cli::internal::size;
use serde_json::{Value, json};

use super::describe::counted;

/// The result, as JSON.
pub fn as_json(verified: &Verified) -> Value {
    json!({
        "ok": verified.problems.is_empty(),
        "backups": verified.backups.len(),
        "intact": Vec::from_iter(verified.intact()),
        "packs": verified.packs,
        "bytes": verified.bytes,
        "problems": Vec::from_iter(verified.problems.iter().map(ToString::to_string)),
    })
}

/// A line for each problem, and a summary.
pub fn as_text(verified: &Verified) -> String {
    let problems = verified.problems.iter().map(|problem| problem.to_string() + "\n");
    let backups = match &verified.backups[..] {
        [id] => format!("backup {id}"),
        all => counted(all.len(), "backup"),
    };
    let result = match verified.problems.len() {
        0 => "ok".to_owned(),
        problems => counted(problems, "problem"),
    };
    let (packs, bytes) = (counted(verified.packs, "pack"), size(verified.bytes));
    format!("{}verified {backups} ({packs}, {bytes}): {result}\n", String::from_iter(problems))
}

/// Says what to do about the problems that were found.
pub fn advice(verified: &Verified) -> String {
    let damaged = counted(verified.backups.len() - verified.intact().count(), "backup");
    let is_noted = verified.problems.iter().all(|problem| problem.will_be_redone);
    let create = if is_noted { "`kvctl backup create`" } else { "`kvctl backup create --full`" };
    let advice = match verified.intact().last() {
        Some(id) if verified.backups.last() == Some(&id) => {
            "the latest is intact, so remove damaged ones with `kvctl backup prune --backup ID`"
                .into()
        }
        Some(id) => format!("the newest intact one is {id}; run {create} now"),
        None => format!("run {create} now"),
    };
    format!("{damaged} cannot be fully restored; {advice}")
}
