//! `kvctl import` of an RDB file: checks the file, loads it, and prints the result.

use kvorum_bulk::{RdbChoice, RdbDatabases, RdbEvent, RdbOptions, StopSignal};
use kvorum_bulk::{check_rdb, compare_rdb, import_rdb};
use kvorum_cli::{Exit, Failure};
use kvorum_dump::Reader;
use kvorum_inspect::internal::transfer::import::unreadable;
use kvorum_inspect::internal::transfer::rdb::{Report, as_text, failure, refusal};

use crate::args::ImportArgs;
use crate::target::Target;
use crate::transfer::progress::{Progress, print_summary};

pub(super) async fn run(
    target: &Target,
    reader: Reader,
    name: &str,
    args: &ImportArgs,
    mut stop: StopSignal,
) -> Result<(), Failure> {
    if args.from_line != 1 {
        return Err(Failure::new(Exit::Usage, "an RDB file has no lines; remove --from-line"));
    }
    let mut options = RdbOptions::default();
    options.import = super::options(args);
    let mut client = target.client.clone();
    match args.database {
        Some(number) => {
            options.databases = RdbDatabases::One(number);
            if !args.has_keyspace {
                client = client.in_keyspace(format!("db{number}"));
            }
        }
        None if args.has_keyspace => options.databases = RdbDatabases::Sole,
        None => {}
    }
    if args.compare {
        return super::compare::run(target, name, None, async |on_event| {
            compare_rdb(&client, reader.into_rdb(), &options, on_event).await
        })
        .await;
    }
    let progress = Progress::new(reader.file_size());
    // Only a regular file can be read twice.
    if reader.file_size().is_some() {
        let again = super::open(Some(args.file.clone()), args).await;
        let again = again.map_err(|error| unreadable(name, error))?.into_rdb();
        let checked = check_rdb(again, options.databases, &mut stop).await;
        checked.map_err(|error| refusal(name, error))?;
    }
    let position = reader.input_position();
    let mut report = Report::default();
    let on_event = |event: RdbEvent<'_>| match event {
        RdbEvent::Stored(totals) => {
            progress.read(position.bytes());
            progress.show(totals);
        }
        event => progress.complain(report.record(event)),
    };
    let input = reader.into_rdb();
    let result = import_rdb(&client, input, &options, stop, RdbChoice::unchanged, on_event).await;
    progress.clear();
    let done = result.map_err(|error| failure(name, error))?;

    let summary = progress.summary(done.totals);
    let json = target.wants_json().then(|| report.as_json(&done, &summary));
    let printed = print_summary(&as_text(&done, &summary), json.as_ref(), true);
    // First, because a closed pipe counts as success.
    report.require_nothing_skipped(name, &done)?;
    printed
}
