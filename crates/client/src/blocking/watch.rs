//! A watch whose calls block.

use super::runtime::Runtime;
use crate::{WatchCursor, WatchError, WatchEvent};

/// The committed changes of some keys; see [`crate::Watch`].
#[derive(Debug)]
pub struct Watch {
    pub(super) inner: crate::Watch,
    pub(super) runtime: Runtime,
}

impl Watch {
    /// Waits for the next events, or for a heartbeat, which has none.
    ///
    /// # Errors
    /// As [`crate::Watch::next_batch`].
    pub fn next_batch(&mut self) -> Result<Vec<WatchEvent>, WatchError> {
        self.runtime.block_on(self.inner.next_batch())
    }

    /// Waits for the next event.
    ///
    /// # Errors
    /// As [`crate::Watch::next_batch`].
    pub fn next_event(&mut self) -> Result<WatchEvent, WatchError> {
        self.runtime.block_on(self.inner.next_event())
    }

    /// The position after the events that were returned.
    #[must_use]
    pub fn cursor(&self) -> &WatchCursor {
        self.inner.cursor()
    }
}
