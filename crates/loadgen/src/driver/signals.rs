//! Requests to stop early: SIGINT and SIGTERM.

use std::io;

use kvorum_cli::signals::listen;
use tokio::signal::unix::{Signal, SignalKind};

/// Once the handlers are installed, the signals no longer terminate the process, and none is lost.
#[derive(Debug)]
pub(crate) struct Signals(Option<(Signal, Signal)>);

impl Signals {
    /// Installs the handlers if `handle` is set.
    pub(crate) fn new(handle: bool) -> io::Result<Signals> {
        if !handle {
            return Ok(Signals(None));
        }
        Ok(Signals(Some((listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?))))
    }

    /// Waits for the next signal; forever if there are no handlers.
    pub(crate) async fn next(&mut self) {
        let Some((interrupt, terminate)) = &mut self.0 else { return std::future::pending().await };
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}
