//! Tracks whether the database still accepts writes. The first failure poisons it until it is
//! reopened: after a failed write or sync the on-disk state is unknown, and continuing could
//! acknowledge lost writes.

use std::sync::{Arc, OnceLock};

use crate::error::{Error, Result};

/// Called with the first failure.
pub(crate) type OnFailure = Box<dyn Fn(&Error) + Send + Sync>;

pub(crate) struct Health {
    poison: OnceLock<Arc<str>>,
    on_failure: Option<OnFailure>,
}

impl Health {
    pub(crate) fn new(on_failure: Option<OnFailure>) -> Self {
        Self { poison: OnceLock::new(), on_failure }
    }

    /// Fails if the database is poisoned.
    pub(crate) fn check(&self) -> Result<()> {
        self.poison.get().map_or(Ok(()), |why| Err(Error::Poisoned(why.clone())))
    }

    pub(crate) fn is_poisoned(&self) -> bool {
        self.poison.get().is_some()
    }

    /// Records the first failure.
    pub(crate) fn poison(&self, error: &Error) {
        let why = match error {
            Error::Poisoned(why) => why.clone(),
            error => error.to_string().into(),
        };
        if self.poison.set(why).is_ok()
            && let Some(on_failure) = &self.on_failure
        {
            on_failure(error);
        }
    }
}
