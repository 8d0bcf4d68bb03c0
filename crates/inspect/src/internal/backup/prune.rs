//! The output of `kvctl backup prune`. A `cutoff_ms` is the time at which `--keep-within` starts.

use std::time::Duration;

use kvorum_backup::{BackupId, Pruned};
use kvorum_cli::internal::{exact_duration, size};
use serde_json::{Value, json};

use super::describe::counted;
use super::time;

/// The warning for a `--keep-within` that is probably a slip.
pub fn short_retention(within: Duration, cutoff_ms: u64) -> String {
    format!(
        "--keep-within {} keeps only the backups since {} UTC; `m` means minutes, and months are \
         written as in `6months`",
        exact_duration(within),
        time::utc(cutoff_ms)
    )
}

/// A warning for each backup that is damaged or cannot be read.
pub fn warnings(pruned: &Pruned) -> Vec<String> {
    let damaged = pruned.damaged.iter().map(damaged);
    damaged.chain(pruned.unreadable.iter().map(unreadable)).collect()
}

fn damaged(id: &BackupId) -> String {
    format!("backup {id} is damaged, so it does not count as kept; see `kvctl backup verify`")
}

fn unreadable(id: &BackupId) -> String {
    format!(
        "no space is freed, and no backup expires, while backup {id} cannot be read; repair it, or \
         remove it with --backup {id}"
    )
}

/// A line for each removed backup, and a summary.
pub fn as_text(pruned: &Pruned, cutoff_ms: Option<u64>, is_dry_run: bool) -> String {
    let heading = cutoff_ms.map(|ms| format!("keeping the backups since {} UTC\n", time::utc(ms)));
    let [remove, keep, free] = match is_dry_run {
        true => ["would remove", "would keep", "free"],
        false => ["removed", "kept", "freed"],
    };
    let removed = pruned.removed.iter().map(|id| format!("{remove} {id}\n"));
    let abandoned = pruned.abandoned.iter().map(|id| format!("{remove} {id} (unfinished)\n"));
    let unfinished = match pruned.unfinished.len() {
        0 => String::new(),
        count => format!(" and {count} unfinished,"),
    };
    format!(
        "{}{}{keep} {}{unfinished} and {free} {}\n",
        heading.unwrap_or_default(),
        String::from_iter(removed.chain(abandoned)),
        counted(pruned.kept.len(), "backup"),
        size(pruned.bytes),
    )
}

/// The result, as JSON.
pub fn as_json(
    pruned: &Pruned,
    cutoff_ms: Option<u64>,
    is_dry_run: bool,
    warnings: &[String],
) -> Value {
    json!({
        "dry_run": is_dry_run,
        "cutoff_at": cutoff_ms,
        "removed": pruned.removed,
        "kept": pruned.kept,
        "abandoned": pruned.abandoned,
        "unfinished": pruned.unfinished,
        "packs": pruned.packs,
        "bytes": pruned.bytes,
        "warnings": warnings,
    })
}
