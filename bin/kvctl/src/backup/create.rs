//! `kvctl backup create`.

use std::time::Instant;

use kvorum_backup::{CreateOptions, Created};
use kvorum_cli::Failure;
use serde_json::json;

use super::args::{CreateArgs, Rate};
use super::describe::{self, counted};
use super::progress::Meter;
use super::{failure, warn};
use crate::output::{number_of_keys, print, print_json, size};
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
    let created = created.map_err(|error| match error {
        kvorum_backup::Error::Cluster { action, source } => {
            Failure::offering("-r", &action, &source)
        }
        error => failure::of(error),
    })?;
    let warnings: Vec<_> = created.warnings.iter().map(ToString::to_string).collect();
    warn(&warnings);
    let seconds = describe::seconds(started);
    if !target.wants_json() {
        return print(summary(&created, seconds));
    }
    let mut json = describe::as_json(&created.info);
    json["parent"] = json!(created.parent);
    json["resumed"] = json!(created.resumed.is_some());
    json["changed"] = json!(created.changed);
    json["deleted"] = json!(created.deleted);
    json["seconds"] = json!(seconds);
    json["warnings"] = json!(warnings);
    print_json(&json)
}

fn summary(created: &Created, seconds: f64) -> String {
    let info = &created.info;
    let changes = || format!("{} new or changed, {} deleted", created.changed, created.deleted);
    let basis = match (created.resumed, created.parent) {
        (Some(unfinished), _) => format!("resumed {unfinished}: {}", changes()),
        (None, Some(parent)) => format!("since {parent}: {}", changes()),
        (None, None) => "full backup".to_owned(),
    };
    format!(
        "created backup {}: {} ({}) in {}\n{basis}; wrote {} in {seconds:.1} s\n",
        info.id,
        number_of_keys(info.keys),
        size(info.bytes),
        counted(info.keyspaces.len(), "keyspace"),
        size(info.written_bytes),
    )
}
