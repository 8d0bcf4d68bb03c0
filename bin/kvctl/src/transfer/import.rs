//! `kvctl import`: opens the input, runs the import, and explains why it ended early.

mod redis;
mod report;

use std::io;
use std::path::{Path, PathBuf};

use kvorum_bulk::{ImportError, ImportOptions, Ttl, import};
use kvorum_cli::{Exit, Failure};
use kvorum_dump::{Error, ReadOptions, Reader};

use super::interrupt;
use crate::args::ImportArgs;
use crate::output::{amended, quoted};
use crate::target::Target;
use report::Report;

pub(crate) async fn run(target: &Target, args: ImportArgs) -> Result<(), Failure> {
    if let Some(url) = args.redis_url() {
        let unusable = |error| Failure::new(Exit::Usage, format!("cannot import: {error}"));
        return redis::run(target, url.map_err(unusable)?, &args).await;
    }
    if args.source_tls_ca.is_some() || args.source_tls_cert.is_some() {
        return Err(redis::needless_tls());
    }
    if args.cluster_node {
        return Err(Failure::new(Exit::Usage, "--cluster-node needs a redis:// source; remove it"));
    }
    let mut stop = interrupt::on_signals();
    let file = Some(args.file.clone()).filter(|file| file != Path::new("-"));
    let name =
        file.as_ref().map_or_else(|| "standard input".into(), |file| file.display().to_string());
    let opening = async {
        let reader = open(file, &args).await.map_err(|error| unreadable(&name, error))?;
        Ok::<_, Failure>((reader, target.keyspace(&format!("import {name}")).await?))
    };
    let (reader, keyspace) = tokio::select! {
        opened = opening => opened?,
        () = stop.requested() => {
            let line = args.from_line;
            let message = format!("stopped before the first entry: resume with --from-line {line}");
            return Err(Failure::other(message));
        }
    };
    let options = options(&args);
    let mut report = Report::new(&name, &reader, &keyspace, options.ttl);
    let result =
        import(&target.client, &keyspace, reader, &options, stop, |it| report.event(it)).await;
    report.progress.clear();
    report.finish(&result.map_err(|error| failure(&name, error))?, target)
}

fn options(args: &ImportArgs) -> ImportOptions {
    let mut options = ImportOptions::default();
    options.level = args.write;
    options.accept_loss = args.accept_loss;
    options.ttl = args.ttl.map_or(if args.no_ttl { Ttl::Never } else { Ttl::Auto }, Ttl::After);
    options
}

/// Opens the file, or standard input, on another thread, because a pipe may block.
async fn open(file: Option<PathBuf>, args: &ImportArgs) -> Result<Reader, Error> {
    let mut options = ReadOptions::default();
    options.format = args.format.map(Into::into);
    options.encoding = args.encoding;
    options.separator = args.separator;
    options.column_names.clone_from(&args.columns);
    options.key_column.clone_from(&args.key);
    options.value_column.clone_from(&args.value);
    options.no_escapes = args.no_escapes;
    options.ignore_unknown_fields = args.accept_loss;
    options.from_line = args.from_line;
    let opened = tokio::task::spawn_blocking(move || match file {
        Some(file) => Reader::open(&file, options),
        None => Reader::new(io::stdin(), options),
    });
    opened.await.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()))
}

fn unreadable(name: &str, error: Error) -> Failure {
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

fn failure(name: &str, error: ImportError) -> Failure {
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
