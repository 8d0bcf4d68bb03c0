//! Decides whether an open continues after it has found that synced writes may be lost.

use crate::error::{Error, Result};

/// See [`Builder::on_lost_writes`](crate::Builder::on_lost_writes).
pub(crate) type OnLostWrites = Box<dyn Fn(&Error) -> bool + Send + Sync>;

pub(super) struct Loss {
    callback: Option<OnLostWrites>,
    is_accepted: bool,
}

impl Loss {
    pub(super) fn new(callback: Option<OnLostWrites>) -> Self {
        Self { callback, is_accepted: false }
    }

    /// Returns `error`, unless it is corruption and the caller accepts the loss.
    pub(super) fn report(&mut self, error: Error) -> Result<()> {
        if !matches!(error, Error::Corruption { .. }) {
            return Err(error);
        }
        if let Some(callback) = self.callback.take() {
            self.is_accepted = callback(&error);
        }
        if self.is_accepted { Ok(()) } else { Err(error) }
    }

    pub(super) fn is_accepted(&self) -> bool {
        self.is_accepted
    }
}
