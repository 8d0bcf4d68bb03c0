//! The thread for TLS handshakes. Each costs up to milliseconds of CPU, which must not delay
//! gossip, requests, probes or the accepting of other connections.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use kvorum_frontend::arrival::StallWatch;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{Instant, timeout_at};

/// The maximum number of concurrent handshakes on one port. Each may buffer a message of 64 KiB.
pub(super) const MAX_HANDSHAKES: usize = 512;
/// The age from which a handshake is abandoned for one that waits. Without it, clients that all
/// reconnect at once would evict each other.
const GRACE: Duration = Duration::from_millis(500);

/// The thread ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct HandshakeThread {
    runtime: Handle,
    pub(super) stalls: Arc<StallWatch>,
    _stop: Arc<oneshot::Sender<()>>,
}

impl HandshakeThread {
    pub(crate) fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (stop, stopping) = oneshot::channel();
        let entered = runtime.enter();
        let (handle, stalls) = (Handle::current(), StallWatch::start());
        drop(entered);
        std::thread::Builder::new()
            .name("kvorum-tls".to_owned())
            .spawn(move || drop(runtime.block_on(stopping)))?;
        Ok(Self { runtime: handle, stalls, _stop: Arc::new(stop) })
    }
}

/// One port's share of the thread, so that a flood on one port takes no slots from another.
#[derive(Debug)]
pub(super) struct Slots {
    pub(super) thread: HandshakeThread,
    free: Arc<Semaphore>,
    /// Oldest first. Those that wait for a slot queue on the lock.
    running: Mutex<VecDeque<(Instant, AbortHandle)>>,
}

impl Slots {
    pub(super) fn new(thread: HandshakeThread, count: usize) -> Self {
        Self { thread, free: Arc::new(Semaphore::new(count)), running: Mutex::default() }
    }

    /// Runs `handshake` on the thread once a slot is free. Returns `None` if it was evicted.
    /// Dropping the future cancels it.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        handshake: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let mut running = self.running.lock().await;
        running.retain(|(_, task)| !task.is_finished());
        let mut acquiring = std::pin::pin!(Arc::clone(&self.free).acquire_owned());
        let slot = match running.front() {
            Some((began, oldest)) => match timeout_at(*began + GRACE, &mut acquiring).await {
                Ok(slot) => slot,
                Err(_) => {
                    oldest.abort();
                    running.pop_front();
                    acquiring.await
                }
            },
            None => acquiring.await,
        };
        let slot = slot.ok()?;
        let mut task = AbortOnDrop(self.thread.runtime.spawn(async move {
            let _slot = slot;
            handshake.await
        }));
        running.push_back((Instant::now(), task.0.abort_handle()));
        drop(running);
        (&mut task.0).await.ok()
    }
}

struct AbortOnDrop<T>(JoinHandle<T>);

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    fn slots(count: usize) -> Arc<Slots> {
        Arc::new(Slots::new(HandshakeThread::start().unwrap(), count))
    }

    /// Starts a handshake that never ends. The receiver completes when it is dropped.
    async fn stuck(slots: &Arc<Slots>) -> (JoinHandle<Option<()>>, oneshot::Receiver<()>) {
        let ((start, started), (alive, dropped)) = (oneshot::channel(), oneshot::channel());
        let handshake = async move {
            let _alive = alive;
            start.send(()).unwrap();
            pending::<()>().await;
        };
        let slots = Arc::clone(slots);
        let task = tokio::spawn(async move { slots.run(handshake).await });
        started.await.unwrap();
        (task, dropped)
    }

    #[tokio::test]
    async fn the_oldest_handshake_makes_room_after_its_grace() {
        let (slots, began) = (slots(2), Instant::now());
        let (oldest, _) = stuck(&slots).await;
        let (_newer, mut newer_dropped) = stuck(&slots).await;
        let thread = slots.run(async { std::thread::current() }).await.unwrap();
        assert_eq!(thread.name(), Some("kvorum-tls"));
        assert!(began.elapsed() >= GRACE);
        assert_eq!(oldest.await.unwrap(), None);
        assert_eq!(newer_dropped.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    }

    #[tokio::test]
    async fn a_handshake_ends_when_nobody_waits_for_it() {
        let slots = slots(1);
        let (task, dropped) = stuck(&slots).await;
        task.abort();
        assert!(tokio::time::timeout(Duration::from_secs(60), dropped).await.is_ok());
    }
}
