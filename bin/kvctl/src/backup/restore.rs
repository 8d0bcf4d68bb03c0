//! `kvctl restore`: plans, asks if data would be lost, and runs the plan.

use std::time::Instant;

use kvorum_backup::{BackupInfo, Repository, Restore, RestoreMode, RestoreOptions, Selector};
use kvorum_cli::Failure;
use kvorum_inspect::internal::backup::restore::report::Report;
use kvorum_inspect::internal::backup::restore::{
    earlier_backup_note, expired_note, explain, explain_midway, read_keys,
};
use kvorum_inspect::internal::backup::{describe, failure};

use super::args::{Rate, RestoreArgs};
use super::progress::Meter;
use super::{unless_stopped, warn};
use crate::KVCTL;
use crate::args::bytes;
use crate::output::{ask, print, print_json, seconds_since, unix_ms};
use crate::target::Target;
use crate::transfer::interrupt;

const UNCHANGED: &str = "nothing was restored";

pub(crate) async fn run(target: &Target, args: RestoreArgs) -> Result<(), Failure> {
    let must_ask = args.replace && !args.yes && !args.dry_run;
    if must_ask {
        ask::require_terminal(
            "--replace overwrites and deletes keys (--dry-run lists them); nothing was restored",
        )?;
    }
    let options = options(&args)?;
    let started = Instant::now();
    let mut stop = interrupt::on_signals();
    let opening = async {
        let repository = args.location.open_existing().await?;
        let backup = repository.open(&args.choice.selector_or_latest()).await;
        Ok((backup.map_err(failure::of)?, repository))
    };
    let (backup, repository) = unless_stopped(&mut stop, UNCHANGED, opening).await?;
    let picked = describe::picked(backup.info(), args.choice.at, unix_ms());
    if !target.wants_json() {
        // A closed pipe counts as success, so it must not end the command here.
        let _ = print(format!("{picked}\n"));
    } else if must_ask {
        KVCTL.complain(&picked);
    }

    let planning = async {
        let mut meter = Meter::new("comparing");
        let plan = Restore::plan(&backup, &target.client, &options, |it| meter.show(it));
        plan.await.map_err(explain)
    };
    let plan = unless_stopped(&mut stop, UNCHANGED, planning).await?;
    warn(plan.warnings());
    let mut report = Report::of_plan(&plan);
    let counts = plan.counts();
    if counts.expired > 0 {
        KVCTL.complain(&expired_note(counts.expired));
    }
    if args.choice.backup.is_none() && counts.written + counts.deleted + counts.skipped == 0 {
        let noting = async {
            note_earlier_backups(&repository, backup.info()).await;
            Ok(())
        };
        unless_stopped(&mut stop, UNCHANGED, noting).await?;
    }
    // Even a harmless plan is confirmed, because the run also rewinds what is written meanwhile.
    if must_ask {
        unless_stopped(&mut stop, UNCHANGED, confirm(target, &report)).await?;
    }

    if !args.dry_run {
        let mut meter = Meter::new("restoring");
        let restored = plan.run(stop, |it| meter.show(it)).await;
        drop(meter);
        let restored =
            restored.map_err(|error| explain_midway(error, backup.info().id, args.choice.at))?;
        warn(&restored.warnings);
        report.complete(restored);
    }
    let seconds = seconds_since(started);
    let printed = if target.wants_json() {
        print_json(&report.as_json(backup.info(), seconds))
    } else {
        print(report.details() + &report.summary(seconds))
    };
    for line in report.skipped_keys() {
        KVCTL.complain(&line);
    }
    // First, because a closed pipe counts as success.
    report.require_nothing_skipped()?;
    printed
}

fn options(args: &RestoreArgs) -> Result<RestoreOptions, Failure> {
    let mut options = RestoreOptions::default();
    options.keyspace.clone_from(&args.only);
    options.into.clone_from(&args.into);
    options.prefix = args.prefix.clone().map_or_default(bytes);
    options.mode = match (args.missing, args.replace) {
        (true, _) => RestoreMode::Missing,
        (false, true) => RestoreMode::Replace,
        (false, false) => RestoreMode::Empty,
    };
    options.users = args.users;
    options.revive_expired = args.revive_expired;
    options.accept_loss = args.accept_loss;
    options.replication.clone_from(&args.replication);
    options.rate = args.rate.and_then(|Rate(limit)| limit);
    options.keys = args.keys.as_deref().map(read_keys).transpose()?;
    options.lists_changes = args.dry_run;
    Ok(options)
}

/// For a backup that has nothing to restore, perhaps because it was made after the accident.
async fn note_earlier_backups(repository: &Repository, backup: &BackupInfo) {
    let before = Selector::At(backup.ended_ms.saturating_sub(1));
    // A restore does not fail because of another backup.
    let Ok(earlier) = repository.open(&before).await else { return };
    KVCTL.complain(&earlier_backup_note(backup.id, earlier.info().id));
}

/// Shows the plan on standard error, and asks whether to carry it out.
async fn confirm(target: &Target, report: &Report) -> Result<(), Failure> {
    eprint!("{}", report.details());
    ask::confirm(target, report.question(), UNCHANGED).await
}
