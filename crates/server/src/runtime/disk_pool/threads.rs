//! Threads whose number follows the waiting work. A disk serves many reads at once, but more
//! threads than cores only cost time while the reads come from the page cache.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Beyond the usual number, a thread is added only if a job has waited this long.
const LONG_WAIT: Duration = Duration::from_millis(1);
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same beyond the usual number. The allocator keeps a megabyte or two for each thread.
const SURPLUS_TIMEOUT: Duration = Duration::from_millis(100);

pub(super) struct Threads<T>(Arc<Shared<T>>);

struct Shared<T> {
    name: &'static str,
    usual: usize,
    most: usize,
    run: Box<dyn Fn(T) + Send + Sync>,
    state: Mutex<State<T>>,
    filled: Condvar,
}

struct State<T> {
    jobs: VecDeque<(Instant, T)>,
    threads: usize,
    idle: usize,
    /// When a job last found no idle thread.
    busy_at: Instant,
    is_closed: bool,
}

impl<T: Send + 'static> Threads<T> {
    /// Starts the one thread that always stays.
    pub(super) fn start(
        name: &'static str,
        usual: usize,
        most: usize,
        run: impl Fn(T) + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let state = Mutex::new(State {
            jobs: VecDeque::new(),
            threads: 0,
            idle: 0,
            busy_at: Instant::now(),
            is_closed: false,
        });
        let shared = Arc::new(Shared {
            name,
            usual,
            most,
            run: Box::new(run),
            state,
            filled: Condvar::new(),
        });
        shared.add_thread(&mut shared.state())?;
        Ok(Self(shared))
    }

    pub(super) fn submit(&self, job: T) {
        let mut state = self.0.state();
        state.jobs.push_back((Instant::now(), job));
        self.0.grow(&mut state);
        drop(state);
        self.0.filled.notify_one();
    }
}

impl<T> Drop for Threads<T> {
    fn drop(&mut self) {
        self.0.state().is_closed = true;
        self.0.filled.notify_all();
    }
}

impl<T> Shared<T> {
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Send + 'static> Shared<T> {
    fn grow(self: &Arc<Self>, state: &mut State<T>) {
        let Some(&(since, _)) = state.jobs.get(state.idle) else { return };
        state.busy_at = Instant::now();
        if state.threads < self.most && (state.threads < self.usual || since.elapsed() > LONG_WAIT)
        {
            // Without it, the job only waits longer.
            let _ = self.add_thread(state);
        }
    }

    fn add_thread(self: &Arc<Self>, state: &mut State<T>) -> io::Result<()> {
        let shared = Arc::clone(self);
        std::thread::Builder::new().name(self.name.to_owned()).spawn(move || shared.serve())?;
        state.threads += 1;
        state.idle += 1;
        Ok(())
    }

    fn serve(self: Arc<Self>) {
        let mut state = self.state();
        while !state.is_closed {
            if let Some((_, job)) = state.jobs.pop_front() {
                state.idle -= 1;
                self.grow(&mut state);
                drop(state);
                (self.run)(job);
                state = self.state();
                state.idle += 1;
                continue;
            }
            // Idle threads wake in turn, so a trickle of jobs would keep them all.
            let is_surplus = state.threads > self.usual;
            if is_surplus && state.busy_at.elapsed() > SURPLUS_TIMEOUT {
                break;
            }
            let timeout = if is_surplus { SURPLUS_TIMEOUT } else { IDLE_TIMEOUT };
            let waited = self.filled.wait_timeout(state, timeout);
            let (locked, wait) = waited.unwrap_or_else(PoisonError::into_inner);
            state = locked;
            if wait.timed_out() && !is_surplus && state.jobs.is_empty() && state.threads > 1 {
                break;
            }
        }
        state.threads -= 1;
        state.idle -= 1;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::RwLock;

    use super::*;

    #[test]
    fn jobs_that_wait_get_more_threads_up_to_the_limit() {
        static DISK: RwLock<()> = RwLock::new(());
        let _hung = DISK.write();
        let threads = Threads::start("test", 2, 6, |()| drop(DISK.read())).unwrap();
        for _ in 0..12 {
            threads.submit(());
            std::thread::sleep(2 * LONG_WAIT);
        }
        assert_eq!(threads.0.state().threads, 6);
    }
}
