//! `kvnode run`: one node in the foreground.

use std::io::Write;

use anyhow::{Context, Result, anyhow};
use kvorum_server::ServerError;
use tokio::signal::unix::{SignalKind, signal};

use crate::args::RunArgs;
use crate::effective::Log;
use crate::layers::{Settings, seen, unknown};
use crate::{Failure, address, effective};

pub(crate) fn run(args: &RunArgs) -> Result<(), Failure> {
    let settings =
        Settings::gather(&args.layers, |name| std::env::var_os(name)).map_err(Failure::usage)?;
    let settings = settings.seen_by_seeds();
    let log = effective::log(&settings).map_err(Failure::usage)?;
    let config = effective::config(&settings).map_err(Failure::usage)?;
    let protocols = std::env::var_os(effective::PROTOCOLS);
    let tuning = effective::tuning(&settings, protocols).map_err(Failure::usage)?;
    start_log(log)?;
    for warning in unknown::warnings(std::env::vars_os()) {
        tracing::warn!("{warning}");
    }
    stop_on_panic();
    raise_file_limit();
    for seed in &config.seeds {
        if let Some(why) = address::everywhere(seed) {
            tracing::warn!("the seed {seed} is tried on this machine alone: {why}");
        }
    }
    let (seeds, is_advertised) = (config.seeds.clone(), config.peer_advertise.is_some());
    seen::warn_if_hidden(seeds, config.peer_listen, is_advertised);
    let stop_with_stdin = args.stop_with_stdin;
    let stop = async move {
        tokio::select! {
            () = signalled() => {}
            () = stdin_ended(), if stop_with_stdin => {}
        }
    };
    let ready = |ready: &kvorum_server::Ready| {
        let kvorum_server::Ready { name, id, client, peer, http } = ready;
        let mut out = std::io::stdout();
        // Whoever started the node may have closed its end; the node serves all the same.
        let _ = writeln!(out, "ready name={name} id={id} client={client} peer={peer} http={http}")
            .and_then(|()| out.flush());
    };
    let explicit = effective::explicit_bootstrap_settings(&settings);
    kvorum_server::run_checked(config, &tuning, &explicit, ready, stop).map_err(|error| match error
    {
        // The file was named by a setting, which is wrong.
        ServerError::ClusterKey(_) => Failure::usage(error.into()),
        error => error.into(),
    })
}

fn start_log(Log { filter, json }: Log) -> Result<()> {
    let log = tracing_subscriber::fmt()
        // A line that cannot be written is lost. To say so on standard error would panic.
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_target(false);
    let colour = std::io::IsTerminal::is_terminal(&std::io::stderr());
    let started = if json { log.json().try_init() } else { log.with_ansi(colour).try_init() };
    started.map_err(|error| anyhow!(error)).context("cannot start the log")
}

/// A panic anywhere is a defect that leaves a thread's state unknown: the whole process stops, as
/// after a crash, and what it acknowledged is found again when it is started.
fn stop_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));
}

/// Connections and store files are all files: lets the process have as many as it may.
fn raise_file_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    // macOS reports an unlimited maximum, and accepts no more than OPEN_MAX on some versions.
    let fallback = Rlimit { current: Some(10_240), ..limit };
    let raised = setrlimit(Resource::Nofile, limit);
    if let Err(error) = raised.or_else(|_| setrlimit(Resource::Nofile, fallback)) {
        tracing::warn!("cannot raise the limit of open files: {error}");
    }
}

async fn signalled() {
    let [Ok(mut terminate), Ok(mut interrupt), Ok(mut hang_up)] =
        [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup()].map(signal)
    else {
        tracing::error!("cannot listen for signals: stop this node with SIGKILL");
        return std::future::pending().await;
    };
    loop {
        tokio::select! {
            _ = terminate.recv() => return,
            _ = interrupt.recv() => return,
            Some(()) = hang_up.recv() => {
                tracing::info!("ignored SIGHUP; to change settings, restart the node");
            }
        }
    }
}

/// Reads on a thread of its own: one of the runtime's could not end before standard input does,
/// and nor could the process that was asked to stop in another way.
async fn stdin_ended() {
    let (ends, ended) = tokio::sync::oneshot::channel::<()>();
    std::thread::spawn(move || {
        // Also when it cannot be read: then whoever started the node is gone.
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        drop(ends);
    });
    let _ = ended.await;
}
