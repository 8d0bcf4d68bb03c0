//! Turns Ctrl-C, SIGTERM and SIGHUP into stop requests, for commands that print how to resume.

use kvorum_bulk::StopSignal;
use kvorum_cli::internal::supervisor::is_hangup_ignored;
use kvorum_cli::signals::listen;
use tokio::signal::unix::SignalKind;

/// Installs the handlers, after which the signals no longer terminate the process. Requires a tokio
/// runtime.
pub(crate) fn on_signals() -> StopSignal {
    on_interrupts_and((!is_hangup_ignored()).then(SignalKind::hangup))
}

/// Like [`on_signals`], with the caller's choice for SIGHUP.
pub(crate) fn on_interrupts_and(hangup: Option<SignalKind>) -> StopSignal {
    let (handle, stop) = StopSignal::channel();
    let kinds = [SignalKind::interrupt(), SignalKind::terminate()].into_iter().chain(hangup);
    // A signal that cannot be handled keeps its default action.
    for mut signals in kinds.filter_map(|kind| listen(kind).ok()) {
        let handle = handle.clone();
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                handle.stop();
            }
        });
    }
    stop
}
