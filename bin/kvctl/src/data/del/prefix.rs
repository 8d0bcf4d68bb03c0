//! `kvctl del --prefix`: deletes the keys that a prefix scan returns. This is neither a snapshot
//! nor a transaction.

use kvorum_bulk::delete_keys;
use kvorum_cli::Failure;
use kvorum_client::{Bytes, DeleteOptions, Level, ScanOptions};
use kvorum_inspect::internal::data::delete_prefix::{failure, question};
use kvorum_inspect::internal::wording::number_of_keys;

use crate::data::count;
use crate::output::{ask, print, print_json, quoted};
use crate::target::Target;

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
        if matching == 0 {
            return print_deleted(target, 0);
        }
        let question = question(matching, &prefix, &target.keyspace);
        ask::confirm(target, question, "nothing was deleted").await?;
    }
    match delete_keys(&target.client, scan, &options).await {
        Ok(deleted) => print_deleted(target, deleted),
        Err(error) => Err(failure(&error)),
    }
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
