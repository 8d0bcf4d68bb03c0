//! `kvctl backup prune`.

use std::time::Duration;

use kvorum_backup::PruneOptions;
use kvorum_cli::Failure;
use kvorum_inspect::internal::backup::failure;
use kvorum_inspect::internal::backup::prune::{as_json, as_text, short_retention, warnings};

use super::args::PruneArgs;
use super::{unless_stopped, warn};
use crate::KVCTL;
use crate::output::{ask, print, print_json, unix_ms};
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
    let short = args.keep_within.filter(|within| *within < SHORT_RETENTION);
    let short = short.map(|within| short_retention(within, cutoff_ms(within)));
    warn(short.as_slice());
    if short.is_some() && !args.dry_run && !args.yes {
        let question = "remove all older backups that no other rule keeps?";
        ask::require_terminal(&format!("{UNCHANGED} ({question})"))?;
        let asking = ask::confirm_in(&args.location.location, question, UNCHANGED);
        unless_stopped(&mut stop, UNCHANGED, asking).await?;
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

    let mut warnings = warnings(&pruned);
    warn(&warnings);
    warnings.extend(short);
    if json {
        return print_json(&as_json(&pruned, cutoff, args.dry_run, &warnings));
    }
    if !has_rule {
        KVCTL.complain("note: without --keep, --keep-within or --keep-daily, all backups stay");
    }
    print(as_text(&pruned, cutoff, args.dry_run))
}

fn cutoff_ms(within: Duration) -> u64 {
    unix_ms().saturating_sub(within.as_millis().try_into().unwrap_or(u64::MAX))
}
