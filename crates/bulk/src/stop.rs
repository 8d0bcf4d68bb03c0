//! Requests to stop an import or an export at a point from which it can resume.

use tokio::sync::watch;

/// Sends requests to stop.
#[derive(Debug, Clone)]
pub struct StopHandle(watch::Sender<()>);

/// Receives requests to stop. Dropping every [`StopHandle`] is not a request.
#[derive(Debug)]
pub struct StopSignal(watch::Receiver<()>);

impl StopHandle {
    /// Requests a stop. An import waits for its writes in flight, until a second request.
    pub fn stop(&self) {
        self.0.send_replace(());
    }
}

impl StopSignal {
    /// Creates a signal and its handle.
    #[must_use]
    pub fn channel() -> (StopHandle, StopSignal) {
        let (sender, receiver) = watch::channel(());
        (StopHandle(sender), StopSignal(receiver))
    }

    /// Waits for a request that has not been received yet. Cancel safe.
    pub async fn requested(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
