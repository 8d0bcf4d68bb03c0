//! `kvctl import redis://`: checks the flags, connects to both sides, and runs the import.

use kvorum_bulk::{
    RedisAddress, RedisDatabases, RedisImportEvent, RedisInfo, RedisSource, RedisUrl,
    compare_redis, find_or_create_database, import_redis, is_database,
};
use kvorum_cli::{Exit, Failure};
use kvorum_client::Keyspace;
use kvorum_dump::Encoding;
use kvorum_inspect::internal::transfer::follow::FollowReport;
use kvorum_inspect::internal::transfer::redis::report::{Report, source_notes};
use kvorum_inspect::internal::transfer::redis::{failure, unreadable};

use crate::args::ImportArgs;
use crate::target::Target;
use crate::transfer::progress::{Progress, print_summary};
use crate::transfer::{interrupt, redis_login};

pub(super) async fn run(target: &Target, url: RedisUrl, args: &ImportArgs) -> Result<(), Failure> {
    if let Some(flag) = file_flag(args) {
        let message = format!("{flag} applies to files, not to an import from Redis; remove it");
        return Err(Failure::new(Exit::Usage, message));
    }
    let url = redis_login::with_password(url);
    if !url.is_tls() && (args.source_tls_ca.is_some() || args.source_tls_cert.is_some()) {
        return Err(needless_tls());
    }
    let tls = redis_login::tls(
        &url,
        args.source_tls_ca.as_deref(),
        args.source_tls_cert.as_deref(),
        args.source_tls_key.as_deref(),
    )?;
    // The source comes first, so that a wrong address creates no keyspace.
    let source = RedisSource::connect(&url, tls.as_ref(), target.timeout).await;
    let source = source.map_err(|error| unreadable(&url, &error))?;
    check_completeness(&url, source.info(), args)?;
    let address = RedisAddress::new(url.clone(), tls, target.timeout);
    let is_one = url.names_database() || args.has_keyspace || source.info().is_incomplete;
    let databases = if is_one { RedisDatabases::One(url.database()) } else { RedisDatabases::All };
    let name = if is_one { url.to_string() } else { url.server() };
    if args.follow {
        let report = FollowReport::new(&url, name, source.info());
        drop(source);
        return super::follow::run(target, &address, databases, report, args).await;
    }
    if args.compare {
        return super::compare::run(target, &name, Some(&url), async |on_event| {
            compare_redis(&target.client, &address, databases, &super::options(args), on_event)
                .await
        })
        .await;
    }
    let keyspace = keyspace(target, &url).await?;
    if args.write.is_some() && keyspace.is_strong() {
        let message = format!("`{}` is strong, and always uses a quorum; omit -w", target.keyspace);
        return Err(Failure::new(Exit::Usage, message));
    }
    let progress = Progress::new(source.info().keys);
    progress.complain(source_notes(&url, source.info()));
    let mut report = Report::new(&url, source.info(), &target.keyspace);
    let (options, stop) = (super::options(args), interrupt::on_signals());
    let on_event = |event: RedisImportEvent<'_>| match event {
        RedisImportEvent::Read(keys) => progress.read(keys),
        RedisImportEvent::Stored(totals) => progress.show(totals),
        event => progress.complain(report.record(event)),
    };
    let result = import_redis(&target.client, &keyspace, source, &options, stop, on_event).await;
    progress.clear();
    progress.complain(report.conversion_note(&keyspace));
    let done = result.map_err(|error| failure(&target.keyspace, &url, error))?;

    progress.complain(report.empty_note(&done));
    let summary = progress.summary(done.totals);
    let json = report.as_json(&done, &summary);
    let text = report.as_text(&done, &summary);
    let printed = print_summary(&text, target.wants_json().then_some(&json), true);
    // First, because a closed pipe counts as success.
    report.require_nothing_skipped(&done)?;
    printed
}

pub(super) fn needless_tls() -> Failure {
    let message = "--source-tls-ca and --source-tls-cert need a source that starts with rediss://";
    Failure::new(Exit::Usage, message)
}

/// Refuses a source whose copy could be partial or stale, because exit code 0 would tell the user
/// that Redis can be shut down.
fn check_completeness(url: &RedisUrl, info: &RedisInfo, args: &ImportArgs) -> Result<(), Failure> {
    let why = if info.is_cluster_node && !(args.cluster_node || args.follow || args.compare) {
        "it is one node of a Redis Cluster, and has only some of its keys; import from every \
         primary, each with --cluster-node"
    } else if info.is_incomplete && args.follow {
        "it refuses INFO, which tells how far the copy is behind; give its user +info"
    } else if info.is_incomplete && !args.accept_loss {
        "it refuses INFO, so it could be a stale replica; give its user +info, or pass \
         --accept-loss"
    } else {
        return Ok(());
    };
    Err(Failure::new(Exit::Refused, format!("cannot import {url}: {why}")))
}

/// The first flag that has a meaning only for files.
fn file_flag(args: &ImportArgs) -> Option<&'static str> {
    let flags = [
        ("--format", args.format.is_some()),
        ("--encoding", args.encoding != Encoding::Detect),
        ("--separator", args.separator.is_some()),
        ("--columns", args.columns.is_some()),
        ("--key", args.key.is_some()),
        ("--value", args.value.is_some()),
        ("--no-escapes", args.no_escapes),
        ("--from-line", args.from_line != 1),
    ];
    flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
}

async fn keyspace(target: &Target, url: &RedisUrl) -> Result<Keyspace, Failure> {
    let name = &target.keyspace;
    let what = format!("import {url} into `{name}`");
    let found = find_or_create_database(&target.client).await;
    let why = match found.map_err(|error| Failure::of(&what, &error))? {
        Some(found) if found.is_strong() || !is_database(name) => return Ok(found),
        Some(_) => {
            "it is not a strong keyspace, so the Redis port cannot serve it; drop it, or \
                    choose another with --keyspace"
        }
        None => {
            "there is no such keyspace; create it with --mode strong, or use --keyspace to \
                 choose one of db0 to db15, which the Redis port serves"
        }
    };
    Err(Failure::new(Exit::Refused, format!("cannot {what}: {why}")))
}
