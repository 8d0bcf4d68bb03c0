//! The output of `kvctl export`. A `name` is that of the destination.

use std::path::Path;

use kvorum_bulk::{ExportError, ExportSummary};
use kvorum_cli::internal::quoted;
use kvorum_cli::{Exit, Failure};
use kvorum_client::Error;
use kvorum_dump::OutputFormat;
use serde::Serialize;

use super::summary::Summary;
use crate::internal::wording::{amended, number_of_keys};

#[derive(Debug, Serialize)]
struct Exported {
    exported: u64,
    bytes: u64,
    seconds: f64,
    file: String,
}

/// The summary, as JSON.
pub fn as_json(summary: &Summary, name: String) -> impl Serialize {
    Exported { exported: summary.pairs, bytes: summary.bytes, seconds: summary.seconds, file: name }
}

/// A warning for each kind of information that `format` has lost.
pub fn losses(done: &ExportSummary, format: &str) -> Vec<String> {
    let losses = [
        (done.expiries_lost, "expiry"),
        (done.siblings_lost, "siblings"),
        (done.flags_lost, "memcached flags"),
    ];
    let mut warnings = Vec::new();
    for (count, what) in losses {
        if count > 0 {
            let keys = number_of_keys(count);
            let loss = format!("{format} cannot represent the {what} of {keys}");
            warnings.push(format!("{loss}; use --format jsonl"));
        }
    }
    if done.streams_for_redis_7 > 0 {
        warnings.push(format!(
            "note: the file needs Redis 7 or later, or Valkey, because of the counters of streams \
             ({}); for an older server, export to redis://HOST:PORT",
            number_of_keys(done.streams_for_redis_7)
        ));
    }
    if done.streams_with_disputed_sizes > 0 {
        warnings.push(format!(
            "do not load the file into Redis 8.8, Valkey 9.1 or later, which misread a stream's \
             field of exactly 16378 bytes ({}); for those, export to redis://HOST:PORT",
            number_of_keys(done.streams_with_disputed_sizes)
        ));
    }
    warnings
}

/// Explains why no format fits the destination.
pub fn unwritable(name: &str, error: &kvorum_dump::Error) -> Failure {
    let why = match error {
        kvorum_dump::Error::UnsupportedExtension(ending) => format!(
            "an export is rdb, tsv or jsonl, not {ending}; name the file .tsv, .jsonl or .rdb, or \
             convert standard output"
        ),
        other => other.to_string(),
    };
    Failure::new(Exit::Usage, format!("cannot write {name}: {why}"))
}

/// Explains why the export from `endpoints` has ended early, and how to continue it.
pub fn failure(endpoints: &str, name: &str, error: ExportError) -> Failure {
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
            let action = format!("export from {endpoints} to {name}");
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
        ExportError::Lossy { key, lost } => {
            let message = format!(
                "cannot export to {name}: the format cannot represent the {lost} of {}; use \
                 --format jsonl, or pass --accept-loss to export the rest of such keys",
                quoted(&key)
            );
            Failure::new(Exit::Refused, message)
        }
        ExportError::LargeValue { key, source, partial, .. } => {
            let advice = partial.map_or_default(|path| format!("; {}", resume(&path)));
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
