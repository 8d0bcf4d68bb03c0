//! Tickets, which deliver the result of an asynchronous write.

use core::fmt;
use std::sync::Arc;

use super::engine::Engine;
use crate::batch::Batch;
use crate::error::Result;
use crate::key::Sequence;
use crate::options::Durability;
use crate::write::{Callback, Completion};

/// A handle to a submitted batch. Dropping it does not cancel the write.
pub struct Ticket {
    engine: Arc<Engine>,
    done: Arc<Completion>,
}

impl Ticket {
    pub(super) fn submit(
        engine: &Arc<Engine>,
        batch: Batch,
        durability: Durability,
        callback: Option<Callback>,
    ) -> Result<Self> {
        let done = engine.queue.submit(&**engine, batch, durability, callback)?;
        Ok(Self { engine: engine.clone(), done })
    }

    /// Returns the sequence number of the batch's last operation or the error, or `None` while the
    /// write is pending.
    #[must_use]
    pub fn poll(&self) -> Option<Result<Sequence>> {
        self.done.result()
    }

    /// Blocks until the write completes.
    ///
    /// # Errors
    /// Same as [`Db::write`](crate::Db::write).
    pub fn wait(self) -> Result<Sequence> {
        self.engine.queue.wait(&*self.engine, &self.done, false)
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticket").field("outcome", &self.poll()).finish_non_exhaustive()
    }
}
