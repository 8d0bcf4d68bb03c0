//! `kvctl backup export`.

use std::ffi::OsString;
use std::path::Path;
use std::time::Instant;

use kvorum_bulk::Destination;
use kvorum_cli::{Exit, Failure};
use kvorum_dump::OutputFormat;
use kvorum_inspect::internal::backup::export::{as_json, as_text, explain};
use kvorum_inspect::internal::backup::{describe, failure};

use super::args::ExportArgs;
use super::progress::Meter;
use super::unless_stopped;
use crate::KVCTL;
use crate::output::private::stdout_for_export;
use crate::output::{quoted, seconds_since, unix_ms};
use crate::transfer::interrupt;
use crate::transfer::progress::print_summary;

pub(super) async fn run(args: ExportArgs, keyspace: &str, json: bool) -> Result<(), Failure> {
    let file = args.file.filter(|file| file != Path::new("-"));
    let name = file.as_ref().map_or("standard output".into(), |file| file.display().to_string());
    let is_file = file.is_some();
    let destination = match file {
        Some(path) => {
            check_file(&path)?;
            Destination::File { path, resume: false }
        }
        None => stdout_for_export()?,
    };
    let mut stop = interrupt::on_signals();
    let opening = async {
        let repository = args.location.open_existing().await?;
        repository.open(&args.choice.selector_or_latest()).await.map_err(failure::of)
    };
    let backup = unless_stopped(&mut stop, "nothing was exported", opening).await?;
    if !(json && is_file) {
        KVCTL.complain(&describe::picked(backup.info(), args.choice.at, unix_ms()));
    }

    let prefix = args.prefix.map_or_default(OsString::into_encoded_bytes);
    let started = Instant::now();
    // A bar would garble the data on the same terminal.
    let mut meter = is_file.then(|| Meter::new("exporting"));
    let show = |progress| meter.iter_mut().for_each(|meter| meter.show(progress));
    let done = backup.export(keyspace, &prefix, destination, stop, show).await;
    drop(meter);
    let done = done.map_err(|error| explain(&name, error))?;

    if done.keys == 0 && backup.info().keys > 0 {
        let name = quoted(keyspace.as_bytes());
        KVCTL.complain(&format!("note: no key of keyspace {name} matched; -k selects another"));
    }
    let seconds = seconds_since(started);
    let summary = as_json(backup.info(), keyspace, &done, seconds, &name);
    print_summary(&as_text(&done, seconds), json.then_some(&summary), is_file)
}

/// Rejects a directory, and a name whose extension promises another format.
pub(crate) fn check_file(path: &Path) -> Result<(), Failure> {
    let why = if path.is_dir() {
        "it is a directory; specify a file"
    } else if path.extension().is_some_and(|it| it.eq_ignore_ascii_case("tsv"))
        || OutputFormat::choose(None, Some(path)).is_err()
    {
        "the output is uncompressed jsonl; name the file .jsonl, or convert standard output"
    } else {
        return Ok(());
    };
    Err(Failure::new(Exit::Usage, format!("cannot write {}: {why}", path.display())))
}
