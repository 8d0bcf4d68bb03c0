//! The machine and the process: clock, file descriptors, memory and randomness.

pub(crate) mod clock;
pub mod descriptors;
pub mod memory_limit;
pub(crate) mod random;
pub(crate) mod resident;
