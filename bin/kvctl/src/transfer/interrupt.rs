//! Ctrl-C, SIGTERM and SIGHUP, for commands that print how to resume before they end. Once an
//! `Interrupts` exists, these signals do not end the process by themselves.

use std::io::{self, IsTerminal};

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// Counts the requests to stop.
#[derive(Debug)]
pub(crate) struct Interrupts(watch::Receiver<u32>);

impl Interrupts {
    /// Within a runtime.
    pub(crate) fn new() -> Interrupts {
        let (sender, receiver) = watch::channel(0);
        let hangup = (!is_hangup_ignored()).then(SignalKind::hangup);
        let kinds = [SignalKind::interrupt(), SignalKind::terminate()].into_iter().chain(hangup);
        // A signal that cannot be handled keeps its default action.
        for mut signals in kinds.filter_map(|kind| signal(kind).ok()) {
            let sender = sender.clone();
            tokio::spawn(async move {
                while signals.recv().await.is_some() {
                    sender.send_modify(|count| *count += 1);
                }
            });
        }
        Interrupts(receiver)
    }

    /// Waits for the next one. Those before the call that nobody has waited for count too.
    pub(crate) async fn next(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Whether the process was started to survive a hangup, as by `nohup`: a handler would undo that.
/// Without `/proc`, the sign is that `nohup` redirects standard error away from the terminal.
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.map_or_else(|| !io::stderr().is_terminal(), |mask| mask & 1 == 1)
}
