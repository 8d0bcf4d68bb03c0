//! `kvctl export redis://`: connects to both sides, and runs the export.

use kvorum_bulk::{RedisExportEvent, RedisTarget, RedisUrl, export_redis};
use kvorum_cli::{Exit, Failure};
use kvorum_inspect::internal::transfer::export::losses;
use kvorum_inspect::internal::transfer::redis_export as report;

use crate::args::ExportArgs;
use crate::target::Target;
use crate::transfer::progress::{Progress, print_summary};
use crate::transfer::{interrupt, redis_login};

pub(super) async fn run(target: &Target, url: RedisUrl, args: &ExportArgs) -> Result<(), Failure> {
    if args.format.is_some() || args.resume {
        let message = "--format and --resume apply to files, not to an export to Redis";
        return Err(Failure::new(Exit::Usage, message));
    }
    let url = redis_login::with_password(url);
    target.keyspace(&format!("export to {url}")).await?;
    let tls = redis_login::tls(
        &url,
        args.target_tls_ca.as_deref(),
        args.target_tls_cert.as_deref(),
        args.target_tls_key.as_deref(),
    )?;
    let redis = RedisTarget::connect(&url, tls.as_ref(), target.timeout).await;
    let redis = redis.map_err(|error| report::unwritable(&url, &error))?;
    let progress = Progress::new(None);
    progress.complain(report::check_target(&url, redis.info())?);
    let on_event = |event: RedisExportEvent<'_>| match event {
        RedisExportEvent::Stored(totals) => progress.show(totals),
        RedisExportEvent::Skipped { key, reason } => {
            progress.complain([report::skipped(key, reason)]);
        }
        _ => {}
    };
    let stop = interrupt::on_signals();
    let result =
        export_redis(&target.client, args.read, redis, args.on_loss(), stop, on_event).await;
    progress.clear();
    let done = result.map_err(|error| report::failure(&target.endpoints, &url, error))?;

    progress.complain(losses(&done, "Redis"));
    let summary = progress.summary(done.totals);
    let text = format!("exported {} from `{}`", summary.text(), target.keyspace);
    let json = target.wants_json().then(|| report::as_json(&url, &done, &summary));
    let printed = print_summary(&text, json.as_ref(), true);
    // First, because a closed pipe counts as success.
    report::require_nothing_skipped(&url, &done)?;
    printed
}
