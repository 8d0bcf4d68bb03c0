//! A few threads for what would block a shard: slow scripts and commands on large values. They
//! start with the first task, and end when the pool is dropped.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::fault::Fault;
use super::lock;

const QUEUE: usize = 64;
/// A task that has waited this long is not started.
const MAX_WAIT: Duration = Duration::from_secs(3);
/// Lua recurses on the native stack.
const STACK_BYTES: usize = 8 << 20;

type Task = Box<dyn FnOnce() + Send>;

#[derive(Default)]
pub(super) struct Workers {
    queue: OnceLock<SyncSender<Task>>,
}

impl Workers {
    /// Queues a task without side effects. It is skipped if the result is dropped first.
    pub(super) fn run<T: Send + 'static>(
        &self,
        task: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, Fault>> {
        let (sender, result) = oneshot::channel();
        let queued_at = Instant::now();
        // If the queue is full, the sender is dropped with the task.
        let _ = self.queue.get_or_init(start).try_send(Box::new(move || {
            if !sender.is_closed() && queued_at.elapsed() < MAX_WAIT {
                let _ = sender.send(task());
            }
        }));
        let why = "this node's workers are busy with slow scripts or large commands";
        async { result.await.map_err(|_| Fault::Unavailable(why.to_owned(), None)) }
    }
}

fn start() -> SyncSender<Task> {
    let (sender, receiver) = sync_channel(QUEUE);
    let receiver = Arc::new(Mutex::new(receiver));
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    for index in 0..(cores / 2).clamp(2, 4) {
        let receiver = Arc::clone(&receiver);
        let thread = std::thread::Builder::new().name(format!("kvorum-redis-{index}"));
        if let Err(error) = thread.stack_size(STACK_BYTES).spawn(move || work(&receiver)) {
            tracing::warn!("cannot start a thread for slow Redis commands: {error}");
        }
    }
    sender
}

fn work(queue: &Mutex<Receiver<Task>>) {
    let next = || lock(queue).recv();
    while let Ok(task) = next() {
        task();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::RwLock;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_full_pool_refuses_at_once_and_recovers() {
        let (workers, gate) = (Workers::default(), Arc::new(RwLock::new(())));
        let blocked = {
            let _closed = gate.write().unwrap();
            let block = |_| {
                let gate = Arc::clone(&gate);
                workers.run(move || drop(gate.read()))
            };
            let mut blocked: Vec<_> = (0..QUEUE + 10).map(block).map(Box::pin).collect();
            blocked.retain_mut(|task| match task.now_or_never() {
                Some(result) => !matches!(result, Err(Fault::Unavailable(..))),
                None => true,
            });
            assert!(blocked.len() <= QUEUE + 4, "{} tasks were accepted", blocked.len());
            blocked
        };
        futures_util::future::join_all(blocked).await;
        assert_eq!(workers.run(|| 7).await, Ok(7));
    }
}
