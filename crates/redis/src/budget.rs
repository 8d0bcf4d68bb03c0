//! Limits on memory and on work, which is counted in steps so that it does not depend on a clock.

use crate::{Error, Reason};

const BYTES_PER_STEP: usize = 64;

/// The work that a program may still do. A step takes about 10 ns: one Lua instruction, one
/// comparison in a pattern, or 64 bytes touched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    remaining: u64,
    memory_bytes: usize,
    is_exhausted: bool,
    lacks_memory: bool,
    pub(crate) remedy: Option<&'static str>,
}

/// More work was asked for than the [`Budget`] allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the step budget is exhausted")]
pub struct Exhausted;

impl Budget {
    /// About 1 ms, for a thread that serves other keys too.
    pub const SHARD: Self = Self::new(100_000);
    /// About 1 s, for a worker thread.
    pub const FULL: Self = Self::new(100_000_000);

    /// A budget of this many steps.
    #[must_use]
    pub const fn new(steps: u64) -> Self {
        let memory_bytes = usize::MAX;
        Self {
            remaining: steps,
            memory_bytes,
            is_exhausted: false,
            lacks_memory: false,
            remedy: None,
        }
    }

    /// The same budget, with a limit on the memory of replies and intermediate results.
    #[must_use]
    pub const fn with_memory(self, memory_bytes: usize) -> Self {
        Self { memory_bytes, ..self }
    }

    /// The memory that is left.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Whether it is exhausted because memory has been refused.
    #[must_use]
    pub fn lacks_memory(&self) -> bool {
        self.lacks_memory
    }

    /// What a client can do instead of the command that has exhausted it, such as `use HSCAN`.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        self.remedy
    }

    /// Takes memory for a result.
    ///
    /// # Errors
    /// As for [`spend`](Self::spend).
    pub fn reserve(&mut self, bytes: usize) -> Result<(), Exhausted> {
        self.fit::<u8>(bytes)?;
        self.memory_bytes -= bytes;
        Ok(())
    }

    /// Takes or returns memory for a result that has changed its size.
    pub(crate) fn resize(&mut self, old_bytes: usize, new_bytes: usize) -> Result<(), Exhausted> {
        self.memory_bytes = self.memory_bytes.saturating_add(old_bytes.saturating_sub(new_bytes));
        self.reserve(new_bytes.saturating_sub(old_bytes))
    }

    /// Checks that a command has the memory for `count` values of `T`, before it builds them.
    pub(crate) fn fit<T>(&mut self, count: usize) -> Result<(), Exhausted> {
        self.lacks_memory |= count.saturating_mul(size_of::<T>()) > self.memory_bytes;
        self.is_exhausted |= self.lacks_memory;
        self.spend(0)
    }

    /// The steps that are left.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        self.remaining
    }

    /// Whether work has been refused.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.is_exhausted
    }

    /// Pays for work that is about to be done.
    ///
    /// # Errors
    /// Too few steps are left. All later calls fail too.
    pub fn spend(&mut self, steps: u64) -> Result<(), Exhausted> {
        self.is_exhausted |= steps > self.remaining;
        self.remaining = self.remaining.saturating_sub(steps);
        if self.is_exhausted { Err(Exhausted) } else { Ok(()) }
    }

    /// Pays for touching this many bytes.
    ///
    /// # Errors
    /// As for [`spend`](Self::spend).
    pub fn spend_bytes(&mut self, bytes: usize) -> Result<(), Exhausted> {
        self.spend((bytes / BYTES_PER_STEP) as u64)
    }

    /// Pays for work that is already done, and so is never refused.
    pub(crate) fn settle_bytes(&mut self, bytes: usize) {
        self.remaining = self.remaining.saturating_sub((bytes / BYTES_PER_STEP) as u64);
    }
}

impl From<Exhausted> for Error {
    fn from(_: Exhausted) -> Self {
        Self::fixed(
            "ERR the command needs more work than one request may do; use smaller values, counts \
             or patterns",
        )
        .with_reason(Reason::WorkLimit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_final() {
        let mut budget = Budget::new(3);
        assert_eq!((budget.spend(1), budget.spend_bytes(128)), (Ok(()), Ok(())));
        budget.settle_bytes(1000);
        assert!(!budget.is_exhausted());
        assert_eq!((budget.spend(1), budget.spend(0)), (Err(Exhausted), Err(Exhausted)));
    }
}
