//! `kvctl health` and `kvctl node ok-to-stop`: verdicts for scripts and probes.

use std::time::{Duration, Instant};

use kvorum_cli::Failure;
use kvorum_client::{Error, Health, StopCheck};
use kvorum_inspect::internal::health::{must_not_stop, summary, unhealthy};

use crate::KVCTL;
use crate::output::{print, print_json};
use crate::target::Target;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Repeats a check until it passes or `wait` is over, and returns the last result. A node that does
/// not respond may be restarting, so only a mistake of the caller ends the wait early.
async fn poll<T>(
    wait: Duration,
    passes: fn(&T) -> bool,
    check: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, Error> {
    let started = Instant::now();
    loop {
        let result = check().await;
        let is_final = match &result {
            Ok(verdict) => passes(verdict),
            Err(error) => error.is_denied() || matches!(error, Error::Invalid { .. }),
        };
        if is_final || started.elapsed() >= wait {
            return result;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(crate) async fn ok_to_stop(
    target: &Target,
    names: &[String],
    waits: bool,
) -> Result<(), Failure> {
    let wait = if waits { Duration::MAX } else { Duration::ZERO };
    let check =
        poll(wait, StopCheck::is_ok, async || target.client.admin().check_stop(names).await);
    let check = check.await.map_err(|error| Failure::of("check the quorums", &error))?;
    let names = names.join(", ");
    if target.wants_json() {
        print_json(&check)?;
    } else if check.is_ok() {
        print(format!("ok: every keyspace keeps its quorums without {names}\n"))?;
    }
    if check.is_ok() {
        return Ok(());
    }
    Err(must_not_stop(&names, &check))
}

pub(crate) async fn run(target: &Target, wait: Option<Duration>) -> Result<(), Failure> {
    let check = async || target.client.admin().health().await;
    let report = poll(wait.unwrap_or_default(), Health::is_healthy, check).await;
    let report = report.map_err(|error| Failure::of("check the cluster's health", &error))?;
    for warning in &report.warnings {
        KVCTL.complain(&format!("warning: {warning}"));
    }
    if target.wants_json() {
        print_json(&report)?;
    } else if report.is_healthy() {
        print(summary(report.nodes_up as usize, report.partitions, report.moves > 0))?;
    }
    if report.is_healthy() {
        return Ok(());
    }
    Err(unhealthy(&report))
}
