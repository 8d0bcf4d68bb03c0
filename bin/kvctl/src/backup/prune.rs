//! `kvctl backup prune`.

use kvorum_backup::{BackupId, PruneOptions, Pruned};
use kvorum_cli::Failure;
use serde_json::json;

use super::args::PruneArgs;
use super::describe::counted;
use super::{failure, unless_stopped, warn};
use crate::KVCTL;
use crate::output::{print, print_json, size};
use crate::transfer::interrupt;

pub(super) async fn run(args: PruneArgs, json: bool) -> Result<(), Failure> {
    let has_rule = args.keep.or(args.keep_daily).is_some()
        || args.keep_within.is_some()
        || !args.backup.is_empty();
    let mut options = PruneOptions::default();
    options.keep_last = args.keep;
    options.keep_within = args.keep_within;
    options.keep_daily = args.keep_daily;
    options.remove = args.backup;
    options.abandon_after = args.abandon_after.unwrap_or(options.abandon_after);
    options.dry_run = args.dry_run;
    let pruning =
        async { args.location.open_existing().await?.prune(&options).await.map_err(failure::of) };
    let state = "the remaining backups are intact; run the command again to resume";
    let pruned = unless_stopped(&mut interrupt::on_signals(), state, pruning).await?;

    let damaged = pruned.damaged.iter().map(damaged);
    let warnings: Vec<_> = damaged.chain(pruned.unreadable.iter().map(unreadable)).collect();
    warn(&warnings);
    if json {
        return print_json(&json!({
            "dry_run": args.dry_run,
            "removed": pruned.removed,
            "kept": pruned.kept,
            "abandoned": pruned.abandoned,
            "unfinished": pruned.unfinished,
            "packs": pruned.packs,
            "bytes": pruned.bytes,
            "warnings": warnings,
        }));
    }
    if !has_rule {
        KVCTL.complain("note: without --keep, --keep-within or --keep-daily, all backups stay");
    }
    print(as_text(&pruned, args.dry_run))
}

fn damaged(id: &BackupId) -> String {
    format!("backup {id} is damaged, so it does not count as kept; see `kvctl backup verify`")
}

fn unreadable(id: &BackupId) -> String {
    format!("no space is freed while backup {id} is corrupt; remove it with --backup {id}")
}

fn as_text(pruned: &Pruned, is_dry_run: bool) -> String {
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
        "{}{keep} {}{unfinished} and {free} {}\n",
        String::from_iter(removed.chain(abandoned)),
        counted(pruned.kept.len(), "backup"),
        size(pruned.bytes),
    )
}
