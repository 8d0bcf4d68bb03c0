//! The portable timer: a thread sleeps and then wakes the waiting task.

use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

/// The thread ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Timer(SyncSender<Alarm>);

type Alarm = (Instant, oneshot::Sender<()>);

impl Timer {
    pub(crate) fn new() -> io::Result<Timer> {
        let (sender, alarms) = sync_channel(1);
        std::thread::Builder::new().name("timer".into()).spawn(move || ring(&alarms))?;
        Ok(Timer(sender))
    }

    /// Waits for `left`. Replaces an earlier wait that was cancelled.
    pub(crate) async fn wait(&self, left: Duration) -> io::Result<()> {
        if left.is_zero() {
            return Ok(());
        }
        let (wake, woken) = oneshot::channel();
        self.0.send((Instant::now() + left, wake)).map_err(io::Error::other)?;
        woken.await.map_err(io::Error::other)
    }
}

fn ring(alarms: &Receiver<Alarm>) {
    let mut next = alarms.recv().ok();
    while let Some((due, wake)) = next {
        next = match alarms.recv_timeout(due.saturating_duration_since(Instant::now())) {
            Err(RecvTimeoutError::Timeout) => {
                // The wait may have been cancelled.
                let _ = wake.send(());
                alarms.recv().ok()
            }
            replacement => replacement.ok(),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_wait_never_ends_early_and_replaces_a_cancelled_one() {
        let timer = Timer::new().unwrap();
        let hour = timer.wait(Duration::from_secs(3600));
        assert!(tokio::time::timeout(Duration::from_millis(1), hour).await.is_err());
        for left in [0, 50, 300, 5000].map(Duration::from_micros) {
            let started = Instant::now();
            timer.wait(left).await.unwrap();
            assert!(started.elapsed() >= left);
        }
    }
}
