//! When to read files again: every few seconds, and on SIGHUP. Files are polled by path, because a
//! watch on an inode misses the symlink swap by which Kubernetes updates a secret.

use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};

const INTERVAL: Duration = Duration::from_secs(2);

/// Why files should be read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reload {
    Timer,
    Hangup,
}

/// One subscription. Every subscriber sees every SIGHUP.
#[derive(Debug)]
pub(crate) struct Reloads {
    /// `None` if the handler cannot be installed. The timer still finds every change.
    hangups: Option<Signal>,
}

impl Reloads {
    /// Requires a runtime. From then on, SIGHUP does not terminate the process.
    pub(crate) fn subscribe() -> Self {
        Self { hangups: signal(SignalKind::hangup()).ok() }
    }

    pub(crate) async fn next(&mut self) -> Reload {
        let hangup = async { self.hangups.as_mut()?.recv().await };
        tokio::select! {
            Some(()) = hangup => Reload::Hangup,
            () = tokio::time::sleep(INTERVAL) => Reload::Timer,
        }
    }
}
