//! `kvctl del --prefix`: deletes the keys that a prefix scan returns. This is neither a snapshot
//! nor a transaction.

use kvorum_bulk::{DeleteError, delete_keys};
use kvorum_cli::Failure;
use kvorum_client::{Bytes, DeleteOptions, Level, ScanOptions};

use crate::data::count;
use crate::output::ask;
use crate::output::{amended, number_of_keys, print, print_json, quoted};
use crate::target::{Target, key_action};

/// The scan uses the write consistency level: a user who lowers it because nodes are down needs it
/// lowered for both.
pub(super) async fn run(
    target: &Target,
    prefix: Bytes,
    (options, level): (DeleteOptions, Option<Level>),
    yes: bool,
) -> Result<(), Failure> {
    let scan = ScanOptions::new().prefix(prefix.clone()).level(level);
    if !yes {
        // Before the count, so that a script fails also while no key matches.
        ask::require_terminal(&format!(
            "cannot delete by prefix {} in keyspace `{}`",
            quoted(&prefix),
            target.keyspace
        ))?;
        let matching = count::keys(target, scan.clone(), "-w").await?;
        let which = match (matching, prefix.is_empty()) {
            (0, _) => return print_deleted(target, 0),
            (_, true) => format!("all {}", number_of_keys(matching)),
            (_, false) => format!("{} with prefix {}", number_of_keys(matching), quoted(&prefix)),
        };
        let question = format!("delete {which} in keyspace `{}`?", target.keyspace);
        ask::confirm(question, "nothing was deleted").await?;
    }
    match delete_keys(&target.client, scan, &options).await {
        Ok(deleted) => print_deleted(target, deleted),
        Err(error) => Err(failure(&error)),
    }
}

fn failure(error: &DeleteError) -> Failure {
    let what = match &error.key {
        Some(key) => key_action("delete", key),
        None => "find the keys to delete".to_owned(),
    };
    let failure = Failure::offering("-w", &what, &error.source);
    let deleted = number_of_keys(error.deleted);
    let tally = match (error.deleted, error.indeterminate) {
        (0, 0) => return failure,
        (_, 0) => format!("{deleted} were deleted"),
        (_, unknown) => format!("{deleted} were deleted and {unknown} may have been"),
    };
    amended(failure, |message| format!("{message}; {tally}, rerun the command to continue"))
}

fn print_deleted(target: &Target, deleted: u64) -> Result<(), Failure> {
    if deleted == 0 {
        target.note_nothing_found();
    }
    if target.wants_json() {
        print_json(&serde_json::json!({ "deleted": deleted }))
    } else {
        print(target.with_keyspace(&format!("deleted {}", number_of_keys(deleted))) + "\n")
    }
}
