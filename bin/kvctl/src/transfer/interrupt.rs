//! Turns Ctrl-C, SIGTERM and SIGHUP into stop requests, for commands that print how to resume.

use std::io::{self, IsTerminal};

use kvorum_bulk::StopSignal;
use tokio::signal::unix::{SignalKind, signal};

/// Installs the handlers, after which the signals no longer terminate the process. Requires a tokio
/// runtime.
pub(crate) fn on_signals() -> StopSignal {
    let (handle, stop) = StopSignal::channel();
    let hangup = (!is_hangup_ignored()).then(SignalKind::hangup);
    let kinds = [SignalKind::interrupt(), SignalKind::terminate()].into_iter().chain(hangup);
    // A signal that cannot be handled keeps its default action.
    for mut signals in kinds.filter_map(|kind| signal(kind).ok()) {
        let handle = handle.clone();
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                handle.stop();
            }
        });
    }
    stop
}

/// Whether SIGHUP is ignored, as under `nohup`; installing a handler would undo that. Without
/// `/proc`, this is inferred from standard error not being a terminal, since `nohup` redirects it.
pub(crate) fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.map_or_else(|| !io::stderr().is_terminal(), |mask| mask & 1 == 1)
}
