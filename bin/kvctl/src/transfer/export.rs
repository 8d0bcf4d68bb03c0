//! `kvctl export`: checks the destination, runs the export, and prints its result.

mod redis;

use std::path::Path;

use kvorum_bulk::{Destination, Export, RedisUrl, export_rdb, find_databases};
use kvorum_cli::{Exit, Failure};
use kvorum_client::Keyspace;
use kvorum_dump::OutputFormat;
use kvorum_inspect::internal::transfer::export::{as_json, failure, losses, unwritable};

use super::interrupt;
use super::progress::{Progress, print_summary};
use crate::args::{ExportArgs, ExportFormat};
use crate::output::private::stdout_for_export;
use crate::target::Target;

pub(crate) async fn run(target: &Target, args: ExportArgs) -> Result<(), Failure> {
    let unusable = |error| Failure::new(Exit::Usage, format!("cannot export: {error}"));
    let url = args.redis_url().transpose().map_err(unusable)?;
    let has_tls_flags = args.target_tls_ca.is_some() || args.target_tls_cert.is_some();
    if has_tls_flags && !url.as_ref().is_some_and(RedisUrl::is_tls) {
        let message = "--target-tls-ca and --target-tls-cert need a rediss:// destination";
        return Err(Failure::new(Exit::Usage, message));
    }
    if let Some(url) = url {
        return redis::run(target, url, &args).await;
    }
    let on_loss = args.on_loss();
    let file = args.file.filter(|file| file != Path::new("-"));
    if args.resume && file.is_none() {
        return Err(Failure::new(
            Exit::Usage,
            "an export to standard output cannot be resumed; specify a file",
        ));
    }
    let name =
        file.as_ref().map_or_else(|| "standard output".into(), |file| file.display().to_string());
    let has_rdb_name = (file.as_deref().and_then(Path::extension))
        .is_some_and(|extension| extension.eq_ignore_ascii_case("rdb"));
    let choose = |asked| {
        OutputFormat::choose(asked, file.as_deref()).map_err(|error| unwritable(&name, &error))
    };
    // RDB is no format of lines.
    let format = match args.format {
        Some(ExportFormat::Tsv) => Some(choose(Some(OutputFormat::Tsv))?),
        Some(ExportFormat::Jsonl) => Some(choose(Some(OutputFormat::Jsonl))?),
        // This refuses only a name that promises compression.
        Some(ExportFormat::Rdb) => choose(Some(OutputFormat::Jsonl)).map(|_| None)?,
        None if has_rdb_name => None,
        None => Some(choose(None)?),
    };
    if args.resume && format.is_none() {
        return Err(Failure::new(Exit::Usage, "an RDB file cannot be resumed; remove --resume"));
    }
    let is_file = file.as_ref().is_some_and(|path| path.is_file() || !path.exists());
    let destination = match file {
        Some(path) if path.is_dir() => {
            let message = format!("cannot write {name}: it is a directory; specify a file");
            return Err(Failure::new(Exit::Usage, message));
        }
        Some(path) => Destination::File { path, resume: args.resume },
        None => stdout_for_export()?,
    };
    let what = format!("export to {name}");
    let client = &target.client;
    let progress = Progress::new(None);
    let show = |totals| progress.show(totals);
    let result = if let Some(format) = format {
        let keyspace = target.keyspace(&what).await?;
        let export = Export::open(client, keyspace, args.read, format, destination).await;
        let export = export.map_err(|error| failure(&target.endpoints, &name, error))?;
        export.on_loss(on_loss).run(interrupt::on_signals(), show).await
    } else {
        let keyspaces = keyspaces_for_rdb(target, args.has_keyspace, &what).await?;
        let stop = interrupt::on_signals();
        export_rdb(client, &keyspaces, args.read, destination, on_loss, stop, show).await
    };
    progress.clear();
    let done = result.map_err(|error| failure(&target.endpoints, &name, error))?;
    progress.complain(losses(&done, if format.is_some() { "tsv" } else { "rdb" }));
    let summary = progress.summary(done.totals);
    let mut text = format!("exported {}", summary.text());
    if format.is_some() || args.has_keyspace {
        if summary.pairs == 0 {
            target.note_nothing_found();
        }
        text = target.with_keyspace(&text);
    }
    print_summary(&text, target.wants_json().then_some(&as_json(&summary, name)), is_file)
}

/// The selected keyspace, or else all databases of the Redis port.
async fn keyspaces_for_rdb(
    target: &Target,
    has_keyspace: bool,
    what: &str,
) -> Result<Vec<Keyspace>, Failure> {
    if has_keyspace {
        return Ok(vec![target.keyspace(what).await?]);
    }
    let found = find_databases(&target.client).await.map_err(|error| Failure::of(what, &error))?;
    if found.is_empty() {
        let why = "none of the keyspaces db0 to db15 exists; select another with -k";
        return Err(Failure::new(Exit::Refused, format!("cannot {what}: {why}")));
    }
    Ok(found)
}
