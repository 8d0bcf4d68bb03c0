//! `kvctl export`: checks the destination, runs the export, and prints its result.

use std::path::Path;

use kvorum_bulk::{Destination, Export, ExportError};
use kvorum_cli::{Exit, Failure};
use kvorum_client::Error;
use kvorum_dump::OutputFormat;
use serde::Serialize;

use super::interrupt;
use super::progress::{Progress, print_summary};
use crate::args::ExportArgs;
use crate::output::private::stdout_for_export;
use crate::output::{amended, number_of_keys, quoted};
use crate::target::Target;

#[derive(Debug, Serialize)]
struct Exported {
    exported: u64,
    bytes: u64,
    seconds: f64,
    file: String,
}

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
    let export = export.map_err(|error| failure(target, &name, error))?;
    let is_file = export.is_resumable();
    let progress = Progress::new(None);
    let result = export.run(interrupt::on_signals(), |totals| progress.show(totals)).await;
    progress.clear();
    let done = result.map_err(|error| failure(target, &name, error))?;
    let losses = [
        (done.expiries_lost, "expiry"),
        (done.siblings_lost, "siblings"),
        (done.flags_lost, "memcached flags"),
    ];
    for (count, what) in losses {
        if count > 0 {
            let keys = number_of_keys(count);
            progress.complain(&format!(
                "tsv cannot represent the {what} of {keys}; use --format jsonl"
            ));
        }
    }
    let summary = progress.summary(done.totals);
    if summary.pairs == 0 {
        target.note_nothing_found();
    }
    let json = Exported {
        exported: summary.pairs,
        bytes: summary.bytes,
        seconds: summary.seconds,
        file: name,
    };
    print_summary(
        &target.with_keyspace(&format!("exported {}", summary.text())),
        target.wants_json().then_some(&json),
        is_file,
    )
}

fn unwritable(name: &str, error: &kvorum_dump::Error) -> Failure {
    let why = match error {
        kvorum_dump::Error::UnsupportedExtension(ending) => format!(
            "an export is tsv or jsonl, not {ending}; name the file .tsv or .jsonl, or convert \
             standard output"
        ),
        other => other.to_string(),
    };
    Failure::new(Exit::Usage, format!("cannot write {name}: {why}"))
}

fn failure(target: &Target, name: &str, error: ExportError) -> Failure {
    let resume = |path: &Path| {
        format!("the partial export is in {}; continue with --resume", path.display())
    };
    match error {
        ExportError::Status(error) => Failure::of(&format!("export to {name}"), &error),
        ExportError::CheckpointMismatch => {
            let message = format!(
                "cannot resume {name}: it is an export of another keyspace or cluster, or in \
                 another format; omit --resume"
            );
            Failure::new(Exit::Usage, message)
        }
        ExportError::Scan { source, .. } if matches!(*source, Error::Precondition { .. }) => {
            let message = format!(
                "cannot export to {name}: the keyspace has been converted since the export began; \
                 start it again, without --resume"
            );
            Failure::new(Exit::Refused, message)
        }
        ExportError::Scan { source, partial } => {
            let action = format!("export from {} to {name}", target.endpoints);
            let failure = Failure::offering("-r", &action, &source);
            let Some(path) = partial else { return failure };
            amended(failure, |message| format!("{message}; {}", resume(&path)))
        }
        ExportError::Write { source, partial } => {
            let failure = Failure::writing(name, &source);
            let Some(path) = partial else { return failure };
            amended(failure, |message| {
                format!(
                    "{message}. The partial export is in {}; continue with --resume",
                    path.display()
                )
            })
        }
        ExportError::Unrepresentable { key, value_type, format } => {
            let why = match format {
                OutputFormat::Tsv => "which tsv cannot represent; use --format jsonl",
                _ => "which this kvctl cannot decode; use that of the nodes' version",
            };
            let key = quoted(&key);
            let size = if value_type.is_string() { "large " } else { "" };
            let message = format!("cannot export to {name}: {key} is a {size}{value_type}, {why}");
            Failure::new(Exit::Refused, message)
        }
        ExportError::LargeValue { key, source, partial, .. } => {
            let advice = partial.map(|path| format!("; {}", resume(&path))).unwrap_or_default();
            Failure::other(format!("cannot export {} to {name}: {source}{advice}", quoted(&key)))
        }
        ExportError::Stopped { partial: Some(path) } => {
            Failure::other(format!("stopped; {}", resume(&path)))
        }
        ExportError::Stopped { partial: None } => {
            Failure::other(format!("stopped; {name} is incomplete, start the export again"))
        }
        other => Failure::other(format!("cannot export to {name}: {other}")),
    }
}
