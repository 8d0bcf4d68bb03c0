//! `kvctl import`: opens the input, runs the import, and prints its result.

mod compare;
mod follow;
mod rdb;
mod redis;

use std::io;
use std::path::{Path, PathBuf};

use kvorum_bulk::{ImportEvent, ImportOptions, StopSignal, Ttl, compare, import};
use kvorum_cli::{Exit, Failure};
use kvorum_dump::{Error, Format, ReadOptions, Reader};
use kvorum_inspect::internal::transfer::import::report::{Report, as_json, as_text, format_notes};
use kvorum_inspect::internal::transfer::import::{failure, unreadable};

use super::interrupt;
use super::progress::{Progress, print_summary};
use crate::args::ImportArgs;
use crate::target::Target;

pub(crate) async fn run(target: &Target, args: ImportArgs) -> Result<(), Failure> {
    let needless_database = || Failure::new(Exit::Usage, "--database needs an RDB file; remove it");
    if let Some(url) = args.redis_url() {
        if args.database.is_some() {
            return Err(needless_database());
        }
        let unusable = |error| Failure::new(Exit::Usage, format!("cannot import: {error}"));
        return redis::run(target, url.map_err(unusable)?, &args).await;
    }
    if args.source_tls_ca.is_some() || args.source_tls_cert.is_some() {
        return Err(redis::needless_tls());
    }
    if args.cluster_node || args.follow {
        let flag = if args.follow { "--follow" } else { "--cluster-node" };
        return Err(Failure::new(
            Exit::Usage,
            format!("{flag} needs a redis:// source; remove it"),
        ));
    }
    // A comparison has nothing to resume, so a signal just ends it.
    let mut stop = if args.compare { StopSignal::channel().1 } else { interrupt::on_signals() };
    let file = Some(args.file.clone()).filter(|file| file != Path::new("-"));
    let name =
        file.as_ref().map_or_else(|| "standard input".into(), |file| file.display().to_string());
    let opening = async {
        let reader = open(file, &args).await.map_err(|error| unreadable(&name, error))?;
        // An RDB file decides which keyspaces are needed.
        if reader.format() == Format::Rdb {
            return Ok((reader, None));
        }
        if args.database.is_some() {
            return Err(needless_database());
        }
        Ok((reader, Some(target.keyspace(&format!("import {name}")).await?)))
    };
    let (reader, keyspace) = tokio::select! {
        opened = opening => opened?,
        () = stop.requested() => {
            let line = args.from_line;
            let message = format!("stopped before the first entry: resume with --from-line {line}");
            return Err(Failure::other(message));
        }
    };
    let Some(keyspace) = keyspace else {
        return rdb::run(target, reader, &name, &args, stop).await;
    };
    let options = options(&args);
    if args.compare {
        return compare::run(target, &name, None, async |on_event| {
            compare(&target.client, &keyspace, reader, &options, on_event).await
        })
        .await;
    }
    let progress = Progress::new(reader.file_size());
    progress.complain(format_notes(&name, &reader));
    let mut report = Report::new(&name, &reader, &keyspace, options.ttl);
    let on_event = |event: ImportEvent<'_>| match event {
        ImportEvent::Read(bytes) => progress.read(bytes),
        ImportEvent::Stored(totals) => progress.show(totals),
        event => progress.complain(report.record(event)),
    };
    let result = import(&target.client, &keyspace, reader, &options, stop, on_event).await;
    progress.clear();
    let done = result.map_err(|error| failure(&name, error))?;

    progress.complain(report.notes(&done));
    let summary = progress.summary(done.totals);
    let text = target.with_keyspace(&as_text(&done, &summary));
    print_summary(&text, target.wants_json().then_some(&as_json(&done, &summary)), true)?;
    report.require_no_bad_lines(&done)
}

fn options(args: &ImportArgs) -> ImportOptions {
    let mut options = ImportOptions::default();
    options.level = args.write;
    options.accept_loss = args.accept_loss;
    options.prefix = args.prefix.clone().map_or_default(crate::args::bytes);
    options.only_missing = args.missing;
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
