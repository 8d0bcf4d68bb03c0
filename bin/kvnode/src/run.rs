//! `kvnode run`: one node in the foreground.

use std::ffi::OsStr;
use std::io::Write;
use std::ops::RangeInclusive;

use anyhow::{Context, Result, anyhow};
use kvorum_cli::signals::listen;
use kvorum_config::check_variables;
use kvorum_server::{BootstrapSetting, ServerError};
use tokio::signal::unix::SignalKind;

use crate::Failure;
use crate::args::RunArgs;

/// Overrides the peer protocol versions that a node supports, for upgrade tests.
const PROTOCOLS: &str = "KVORUM_TEST_PEER_PROTOCOLS";

pub(crate) fn run(args: &RunArgs) -> Result<(), Failure> {
    let warnings = check_variables(std::env::vars_os()).map_err(Failure::usage)?;
    let mut settings = args.layers.load().map_err(Failure::usage)?;
    let detected = settings.detect_addresses();
    let mut validated = settings.validate().map_err(Failure::usage)?;
    // On loopback the node would stay cut off. After an exit, a service manager tries again.
    detected?;
    if let Some(range) = std::env::var_os(PROTOCOLS) {
        validated.peer_protocols = protocols(&range).map_err(Failure::usage)?;
    }
    start_log(&validated.log_filter, validated.log_json)?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    crate::allocator::fit_into(validated.memory);
    stop_on_panic();
    raise_file_limit();
    validated.warn_about_seeds();
    let stop_with_stdin = args.stop_with_stdin;
    let stop = async move {
        tokio::select! {
            () = signalled() => {}
            () = stdin_ended(), if stop_with_stdin => {}
        }
    };
    let ready = |serving: &kvorum_server::Serving| {
        let mut out = std::io::stdout();
        // The parent process may have closed the pipe; the node keeps serving regardless.
        let _ = writeln!(out, "{serving}").and_then(|()| out.flush());
    };
    let mut explicit = BootstrapSetting::ALL.to_vec();
    explicit.retain(|setting| settings.get(setting.key()).is_some());
    kvorum_server::serve(validated, &explicit, ready, stop).map_err(|error| match error {
        // A setting points to an invalid key or certificate, or is missing: a usage error.
        ServerError::ClusterKey(_)
        | ServerError::Tls(_)
        | ServerError::NoPeerCredentials { .. }
        | ServerError::UnprotectedPeerPort { .. }
        | ServerError::UpgradeClosesPorts { .. } => Failure::usage(error),
        error => error.into(),
    })
}

fn protocols(range: &OsStr) -> Result<RangeInclusive<u32>> {
    let range = range.to_str().and_then(|text| {
        let (oldest, newest) = text.split_once('-')?;
        Some(oldest.parse().ok()?..=newest.parse().ok()?)
    });
    range.with_context(|| format!("variable {PROTOCOLS}: expected a range, such as 7-8"))
}

fn start_log(filter: &str, json: bool) -> Result<()> {
    let log = tracing_subscriber::fmt()
        // Drop lines that cannot be written: reporting the failure on standard error would panic.
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_target(false);
    let colour = std::io::IsTerminal::is_terminal(&std::io::stderr());
    let started = if json { log.json().try_init() } else { log.with_ansi(colour).try_init() };
    started.map_err(|error| anyhow!(error)).context("cannot initialise logging")
}

/// Aborts the process on any panic, because the thread's state is then unknown. As after a crash,
/// acknowledged writes are recovered on restart.
fn stop_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));
}

/// Raises the open-file limit to the maximum: connections and store files both need descriptors.
fn raise_file_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    // macOS reports an unlimited maximum, and accepts no more than OPEN_MAX on some versions.
    let fallback = Rlimit { current: Some(10_240), ..limit };
    let raised = setrlimit(Resource::Nofile, limit);
    if let Err(error) = raised.or_else(|_| setrlimit(Resource::Nofile, fallback)) {
        tracing::warn!("cannot raise the open-file limit: {error}");
    }
}

async fn signalled() {
    let [Ok(mut terminate), Ok(mut interrupt), Ok(mut hang_up)] =
        [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup()].map(listen)
    else {
        tracing::error!("cannot listen for signals: stop this node with SIGKILL");
        return std::future::pending().await;
    };
    loop {
        tokio::select! {
            _ = terminate.recv() => return,
            _ = interrupt.recv() => return,
            Some(()) = hang_up.recv() => {
                tracing::info!(
                    "SIGHUP: reloading any certificates and keys; settings need a restart"
                );
            }
        }
    }
}

/// Reads on a dedicated thread. A runtime thread blocked on standard input would keep the process
/// from exiting when it is stopped in another way.
async fn stdin_ended() {
    let (ends, ended) = tokio::sync::oneshot::channel::<()>();
    std::thread::spawn(move || {
        // A read error also means that the parent process is gone.
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        drop(ends);
    });
    let _ = ended.await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocol_override_parses_as_a_range() {
        assert_eq!(protocols("7-8".as_ref()).unwrap(), 7..=8);
        let error = protocols("seven".as_ref()).unwrap_err().to_string();
        assert!(error.starts_with("variable KVORUM_TEST_PEER_PROTOCOLS"), "{error}");
    }
}
