//! `kvctl export`: checks the destination, runs the export, and prints its result.

use std::path::Path;

use kvorum_bulk::{Destination, Export};
use kvorum_cli::{Exit, Failure};
use kvorum_dump::OutputFormat;
use kvorum_inspect::internal::transfer::export::{as_json, failure, losses, unwritable};

use super::interrupt;
use super::progress::{Progress, print_summary};
use crate::args::ExportArgs;
use crate::output::private::stdout_for_export;
use crate::target::Target;

pub(crate) async fn run(target: &Target, args: ExportArgs) -> Result<(), Failure> {
    let file = args.file.filter(|file| file != Path::new("-"));
    if args.resume && file.is_none() {
        return Err(Failure::new(
            Exit::Usage,
            "an export to standard output cannot be resumed; specify a file",
        ));
    }
    let name =
        file.as_ref().map_or_else(|| "standard output".into(), |file| file.display().to_string());
    let format = OutputFormat::choose(args.format.map(Into::into), file.as_deref());
    let format = format.map_err(|error| unwritable(&name, &error))?;
    let destination = match file {
        Some(path) if path.is_dir() => {
            let message = format!("cannot write {name}: it is a directory; specify a file");
            return Err(Failure::new(Exit::Usage, message));
        }
        Some(path) => Destination::File { path, resume: args.resume },
        None => stdout_for_export()?,
    };
    let keyspace = target.keyspace(&format!("export to {name}")).await?;
    let export = Export::open(&target.client, keyspace, args.read, format, destination).await;
    let export = export.map_err(|error| failure(&target.endpoints, &name, error))?;
    let is_file = export.is_resumable();
    let progress = Progress::new(None);
    let result = export.run(interrupt::on_signals(), |totals| progress.show(totals)).await;
    progress.clear();
    let done = result.map_err(|error| failure(&target.endpoints, &name, error))?;
    progress.complain(losses(&done));
    let summary = progress.summary(done.totals);
    if summary.pairs == 0 {
        target.note_nothing_found();
    }
    let json = as_json(&summary, name);
    print_summary(
        &target.with_keyspace(&format!("exported {}", summary.text())),
        target.wants_json().then_some(&json),
        is_file,
    )
}
