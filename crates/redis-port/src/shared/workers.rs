//! A few threads for what would block a shard: slow scripts and commands on large values. They
//! start with the first task, and end when the pool is dropped.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};
use std::time::{Duration, Instant};

use kvorum_frontend::lock;
use tokio::sync::oneshot;

use crate::fault::Fault;

const QUEUE: usize = 64;
/// A task that has waited this long is not started.
const MAX_WAIT: Duration = Duration::from_secs(3);
/// Lua recurses on the native stack.
const STACK_BYTES: usize = 8 << 20;

static THREADS: LazyLock<usize> =
    LazyLock::new(|| (std::thread::available_parallelism().map_or(1, usize::from) / 2).clamp(2, 4));

type Task = Box<dyn FnOnce() + Send>;

#[derive(Default)]
pub(crate) struct Workers {
    queue: OnceLock<SyncSender<Task>>,
    /// Each task that waits or runs holds a reference.
    tasks: Arc<()>,
}

impl Workers {
    /// Queues a task without side effects. It is skipped if the result is dropped first.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        task: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, Fault>> {
        let (sender, result) = oneshot::channel();
        self.spawn(move || {
            if !sender.is_closed() {
                let _ = sender.send(task());
            }
        });
        async { result.await.map_err(|_| busy()) }
    }

    /// Starts a task, or drops it if no thread is idle.
    pub(crate) fn spawn_now(&self, task: impl FnOnce() + Send + 'static) {
        if Arc::strong_count(&self.tasks) <= *THREADS {
            self.spawn(task);
        }
    }

    /// Queues a task, or drops it if the workers are too busy.
    fn spawn(&self, task: impl FnOnce() + Send + 'static) {
        let queued_at = Instant::now();
        let counted = Arc::clone(&self.tasks);
        let _ = self.queue.get_or_init(start).try_send(Box::new(move || {
            if queued_at.elapsed() < MAX_WAIT {
                task();
            }
            drop(counted);
        }));
    }
}

pub(crate) fn busy() -> Fault {
    let why = "this node's workers are busy with slow scripts or large commands";
    Fault::Unavailable(why.to_owned(), None)
}

fn start() -> SyncSender<Task> {
    let (sender, receiver) = sync_channel(QUEUE);
    let receiver = Arc::new(Mutex::new(receiver));
    for index in 0..*THREADS {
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
        let workers = Workers::default();
        let gate = Arc::new(RwLock::new(()));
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
