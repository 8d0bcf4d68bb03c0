//! The threads of a database, which are joined when it closes.

use std::io;
use std::sync::{Mutex, PoisonError};
use std::thread::{Builder, JoinHandle};

#[derive(Default)]
pub(crate) struct Threads(Mutex<Vec<JoinHandle<()>>>);

impl Threads {
    pub(crate) fn spawn(&self, name: &str, body: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let thread = Builder::new().name(name.to_owned()).spawn(body)?;
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(thread);
        Ok(())
    }

    /// Joins all threads except the calling one.
    pub(crate) fn join(&self) {
        let threads = std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        for thread in threads {
            if thread.thread().id() != std::thread::current().id() {
                // A thread that panicked has already reported it and poisoned the database.
                let _ = thread.join();
            }
        }
    }
}

/// Lowers the current thread's scheduling priority. When CPUs are scarce, a long compaction would
/// otherwise repeatedly delay readers by whole time slices. Writers that outpace compaction are
/// still throttled.
#[cfg(target_os = "linux")]
pub(crate) fn lower_priority() {
    /// The lowest priority is 19.
    const NICENESS: i32 = 10;
    // On Linux this affects only the calling thread. If it fails, the thread keeps its normal
    // priority.
    let _ = rustix::process::setpriority_process(None, NICENESS);
}

/// Other platforms have no equally simple way to lower a thread's priority.
#[cfg(not(target_os = "linux"))]
pub(crate) fn lower_priority() {}
