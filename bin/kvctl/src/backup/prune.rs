//! `kvctl backup prune`.

use std::time::Duration;

use kvorum_backup::{BackupId, PruneOptions, Pruned};
use kvorum_cli::Failure;
use serde_json::json;

use super::args::PruneArgs;
use super::describe::counted;
use super::{failure, time, unless_stopped, warn};
use crate::KVCTL;
use crate::output::{ask, print, print_json, size, unix_ms};
use crate::transfer::interrupt;

/// A shorter `--keep-within` is probably a slip: restic reads `6m` as six months.
const SHORT_RETENTION: Duration = Duration::from_secs(3600);
const UNCHANGED: &str = "nothing was removed";

pub(super) async fn run(args: PruneArgs, json: bool) -> Result<(), Failure> {
    let has_rule = args.keep.or(args.keep_daily).is_some()
        || args.keep_within.is_some()
        || !args.backup.is_empty();
    let mut stop = interrupt::on_signals();
    let repository = unless_stopped(&mut stop, UNCHANGED, args.location.open_existing()).await?;
    let short = args.keep_within.filter(|within| *within < SHORT_RETENTION).map(short_retention);
    warn(short.as_slice());
    if short.is_some() && !args.dry_run {
        let question = "remove all older backups that no other rule keeps?".into();
        unless_stopped(&mut stop, UNCHANGED, ask::require(args.yes, question, UNCHANGED)).await?;
    }

    let cutoff = args.keep_within.map(cutoff_ms);
    let mut options = PruneOptions::default();
    options.keep_last = args.keep;
    options.keep_within = args.keep_within;
    options.keep_daily = args.keep_daily;
    options.remove = args.backup;
    options.abandon_after = args.abandon_after.unwrap_or(options.abandon_after);
    options.dry_run = args.dry_run;
    let pruning = async { repository.prune(&options).await.map_err(failure::of) };
    let state = "the remaining backups are intact; run the command again to resume";
    let pruned = unless_stopped(&mut stop, state, pruning).await?;

    let damaged = pruned.damaged.iter().map(damaged);
    let mut warnings: Vec<_> = damaged.chain(pruned.unreadable.iter().map(unreadable)).collect();
    warn(&warnings);
    warnings.extend(short);
    if json {
        return print_json(&json!({
            "dry_run": args.dry_run,
            "cutoff_at": cutoff,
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
    let heading = cutoff.map(|ms| format!("keeping the backups since {} UTC\n", time::utc(ms)));
    print(heading.unwrap_or_default() + &as_text(&pruned, args.dry_run))
}

fn cutoff_ms(within: Duration) -> u64 {
    unix_ms().saturating_sub(within.as_millis().try_into().unwrap_or(u64::MAX))
}

fn short_retention(within: Duration) -> String {
    format!(
        "--keep-within {} keeps only the backups since {} UTC; `m` means minutes, and months are \
         written as in `6months`",
        humantime::format_duration(within),
        time::utc(cutoff_ms(within))
    )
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
