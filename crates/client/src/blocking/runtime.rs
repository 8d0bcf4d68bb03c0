//! The thread that drives the sockets, timers and background tasks of a blocking client. Calls are
//! polled on their callers' threads.

use std::sync::Arc;
use std::{io, thread};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use crate::Error;

#[derive(Debug, Clone)]
pub(super) struct Runtime {
    handle: Handle,
    /// Dropping the last clone ends the thread. Nothing waits for that, so a drop never blocks.
    _stop: Arc<oneshot::Sender<()>>,
}

impl Runtime {
    pub(super) fn start() -> Result<Runtime, Error> {
        Runtime::spawn().map_err(|error| {
            Error::Config(format!(
                "cannot start the client's thread: {error}; check the limits on threads and open \
                 files"
            ))
        })
    }

    fn spawn() -> io::Result<Runtime> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        thread::Builder::new().name("kvorum-client".into()).spawn(move || {
            let _ = runtime.block_on(stopped);
        })?;
        Ok(Runtime { handle, _stop: Arc::new(stop) })
    }

    pub(super) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.handle.block_on(future)
    }
}
