//! `kvctl backup verify`.

use kvorum_backup::{Verified, VerifyOptions};
use kvorum_cli::Failure;
use serde_json::{Value, json};

use super::args::VerifyArgs;
use super::describe::counted;
use super::progress::Meter;
use super::{failure, unless_stopped};
use crate::output::{print, print_json, size};
use crate::transfer::interrupt;

pub(super) async fn run(args: &VerifyArgs, json: bool) -> Result<(), Failure> {
    let verifying = async {
        let repository = args.location.open_existing().await?;
        let mut options = VerifyOptions::default();
        options.only = args.choice.selector();
        let mut meter = Meter::new("verifying");
        repository.verify(&options, |it| meter.show(it)).await.map_err(failure::of)
    };
    let state = "the backups are not fully verified";
    let verified = unless_stopped(&mut interrupt::on_signals(), state, verifying).await?;
    let printed = if json { print_json(&as_json(&verified)) } else { print(as_text(&verified)) };
    // Problems count even if the reader has closed the pipe.
    if verified.problems.is_empty() { printed } else { Err(Failure::other(advice(&verified))) }
}

fn as_json(verified: &Verified) -> Value {
    json!({
        "ok": verified.problems.is_empty(),
        "backups": verified.backups.len(),
        "intact": Vec::from_iter(verified.intact()),
        "packs": verified.packs,
        "bytes": verified.bytes,
        "problems": Vec::from_iter(verified.problems.iter().map(ToString::to_string)),
    })
}

fn as_text(verified: &Verified) -> String {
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

fn advice(verified: &Verified) -> String {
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
