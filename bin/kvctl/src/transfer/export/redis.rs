//! `kvctl export redis://`: connects to both sides, and runs the export.

use kvorum_bulk::{RedisExportEvent, RedisTarget, RedisUrl, export_redis};
use kvorum_cli::{Exit, Failure};
use kvorum_client::{ClientTls, IdentityFiles};
use kvorum_inspect::internal::transfer::export::losses;
use kvorum_inspect::internal::transfer::redis::PASSWORD_VARIABLE;
use kvorum_inspect::internal::transfer::redis_export as report;

use crate::args::{self, ExportArgs};
use crate::target::Target;
use crate::transfer::interrupt;
use crate::transfer::progress::{Progress, print_summary};

pub(super) async fn run(target: &Target, url: RedisUrl, args: &ExportArgs) -> Result<(), Failure> {
    if args.format.is_some() || args.resume {
        let message = "--format and --resume apply to files, not to an export to Redis";
        return Err(Failure::new(Exit::Usage, message));
    }
    let url = match std::env::var_os(PASSWORD_VARIABLE).filter(|text| !text.is_empty()) {
        Some(password) => url.or_password(args::bytes(password)),
        None => url,
    };
    target.keyspace(&format!("export to {url}")).await?;
    let redis = RedisTarget::connect(&url, tls(&url, args)?.as_ref(), target.timeout).await;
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
    let result = export_redis(&target.client, args.read, redis, stop, on_event).await;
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

fn tls(url: &RedisUrl, args: &ExportArgs) -> Result<Option<ClientTls>, Failure> {
    let identity = (args.target_tls_cert.as_ref())
        .map(|cert| IdentityFiles::new(cert, args.target_tls_key.as_ref().unwrap_or(cert)));
    let tls = match &args.target_tls_ca {
        _ if !url.is_tls() => return Ok(None),
        Some(ca) => ClientTls::with_ca_file(ca, identity.as_ref()),
        None => ClientTls::with_system_roots(identity.as_ref()),
    };
    tls.map(Some).map_err(|error| Failure::new(Exit::Usage, error.to_string()))
}
