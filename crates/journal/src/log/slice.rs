//! Keeps each call of a journal short, however large a commit is. Work on its rows is done in
//! *slices*, with an [`Io::Yield`](crate::Io::Yield) after each, and the caller frees its memory.

use core::ops::{Deref, DerefMut};

use crate::Config;

/// Handling a row takes about as long as copying this many bytes.
const ROW_COST: usize = 1024;

/// The work that is left for the current call, counted in bytes to copy.
#[derive(Debug)]
pub(crate) struct Slice {
    left: usize,
}

impl Slice {
    pub(crate) fn new(config: &Config) -> Self {
        Self { left: config.slice_rows.max(1).saturating_mul(ROW_COST) }
    }

    pub(crate) fn unlimited() -> Self {
        Self { left: usize::MAX }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.left == 0
    }

    /// Counts the work on one row, of which `copied_bytes` were copied.
    pub(crate) fn spend_row(&mut self, copied_bytes: usize) {
        self.spend(ROW_COST + copied_bytes);
    }

    pub(crate) fn spend(&mut self, bytes: usize) {
        self.left = self.left.saturating_sub(bytes);
    }
}

pub(crate) type Discard = fn(Box<dyn Send>);

/// A value that may have too many allocations to free them in one call. If so, dropping it passes
/// it to [`Config::discard`].
#[derive(Debug, Default)]
pub(crate) struct Bulky<T: Default + Send + 'static> {
    value: T,
    discard: Option<Discard>,
}

impl<T: Default + Send> Bulky<T> {
    /// Wraps a value that has, or will have, this many rows.
    pub(crate) fn new(value: T, rows: usize, config: &Config) -> Self {
        Self { value, discard: config.discard_for(rows) }
    }
}

impl<T: Default + Send> Deref for Bulky<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: Default + Send> DerefMut for Bulky<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T: Default + Send> Drop for Bulky<T> {
    fn drop(&mut self) {
        if let Some(discard) = self.discard {
            discard(Box::new(core::mem::take(&mut self.value)));
        }
    }
}
