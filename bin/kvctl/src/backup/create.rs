//! `kvctl backup create`.

use std::time::Instant;

use kvorum_backup::CreateOptions;
use kvorum_cli::Failure;
use kvorum_inspect::internal::backup::create::{as_json, failure, summary, warnings};

use super::args::{CreateArgs, Rate};
use super::progress::Meter;
use super::warn;
use crate::output::{print, print_json, seconds_since};
use crate::target::Target;
use crate::transfer::interrupt;

pub(super) async fn run(target: &Target, args: CreateArgs) -> Result<(), Failure> {
    let repository = args.location.open()?;
    let mut options = CreateOptions::default();
    options.rate = args.rate.map_or(options.rate, |Rate(limit)| limit);
    options.parallel = args.parallel.map_or(options.parallel, usize::from);
    options.level = args.read.or(options.level);
    options.full = args.full;

    let started = Instant::now();
    let mut meter = Meter::new("backing up");
    let stop = interrupt::on_signals();
    let created = repository.create(&target.client, &options, stop, |it| meter.show(it)).await;
    drop(meter);
    let created = created.map_err(failure)?;
    warn(&warnings(&created));
    let seconds = seconds_since(started);
    if !target.wants_json() {
        return print(summary(&created, seconds));
    }
    print_json(&as_json(&created, seconds))
}
