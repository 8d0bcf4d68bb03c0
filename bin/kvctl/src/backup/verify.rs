//! `kvctl backup verify`.

use kvorum_backup::VerifyOptions;
use kvorum_cli::Failure;
use kvorum_inspect::internal::backup::failure;
use kvorum_inspect::internal::backup::verify::{advice, as_json, as_text};

use super::args::VerifyArgs;
use super::progress::Meter;
use super::unless_stopped;
use crate::output::{print, print_json};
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
