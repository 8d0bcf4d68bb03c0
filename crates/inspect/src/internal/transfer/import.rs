//! The failures of `kvctl import` from a file. A `name` is that of the input.

pub mod report;

use std::path::Path;

use kvorum_bulk::ImportError;
use kvorum_cli::internal::quoted;
use kvorum_cli::{Exit, Failure};
use kvorum_dump::Error;

use crate::internal::wording::amended;

/// Explains why the input cannot be read.
pub fn unreadable(name: &str, error: Error) -> Failure {
    let (exit, message) = match error {
        Error::Io(error) => (
            Exit::Other,
            format!("cannot read {name}: {error}; check the path and its permissions"),
        ),
        Error::Malformed(why) => (Exit::Refused, format!("cannot read {name}: {why}")),
        Error::Corrupt(error) => (
            Exit::Refused,
            format!(
                "cannot read {name}: {error}. The file is corrupt, and nothing was stored. Import \
                 all of it again from an intact copy"
            ),
        ),
        Error::UnmarkedUtf16(likely) => (
            Exit::Refused,
            format!(
                "cannot import {name}: it looks like UTF-16 without a byte-order mark; use \
                 --encoding {likely}, or --encoding bytes if it holds binary data"
            ),
        ),
        Error::ColumnsNeedCsv(format) => (
            Exit::Usage,
            format!(
                "--key, --value, --columns and --separator are for CSV, but {name} is read as \
                 {format}; add --format csv"
            ),
        ),
        Error::EscapesNeedTsv(format) => (
            Exit::Usage,
            format!("--no-escapes is for tsv and csv, but {name} is read as {format}; remove it"),
        ),
        Error::FormatMismatch { expected, found } => {
            let by =
                if Path::new(name).extension().is_some() { ", based on its name," } else { "" };
            let why = format!("it is read as {expected}{by} but looks like {found}");
            (Exit::Refused, format!("cannot import {name}: {why}; use --format {found}"))
        }
        other => (Exit::Refused, format!("cannot import {name}: {other}")),
    };
    Failure::new(exit, message)
}

/// Explains why the import has ended early, and how to continue it.
pub fn failure(name: &str, error: ImportError) -> Failure {
    match error {
        ImportError::Write { resume_line: line, key, source } => {
            let what = format!("import line {line} of {name} ({})", quoted(&key));
            resumable(Failure::offering("-w", &what, &source), line)
        }
        ImportError::Stopped { resume_line: line } => Failure::other(format!(
            "stopped in {name}: lines before {line} are done, resume with --from-line {line}"
        )),
        // Earlier records may be corrupt too, so resuming is not enough.
        ImportError::Read { resume_line: line, source: Error::Corrupt(error) } => {
            let message = format!(
                "cannot read {name}: {error}. The file is corrupt, and the lines before line \
                 {line} were stored. Import all of it again from an intact copy"
            );
            Failure::new(Exit::Refused, message)
        }
        ImportError::Read { resume_line, source } => {
            resumable(unreadable(name, source), resume_line)
        }
        other => Failure::other(format!("cannot import {name}: {other}")),
    }
}

/// Adds the line to resume from.
fn resumable(failure: Failure, line: u64) -> Failure {
    amended(failure, |message| {
        let stop = if message.ends_with('?') { "" } else { "." };
        format!("{message}{stop} The lines before it are done: resume with --from-line {line}")
    })
}
