//! The machine and the process: clock, file descriptors, memory, randomness, signals and systemd.

pub(crate) mod clock;
pub(crate) mod cpu;
pub(crate) mod descriptors;
pub(crate) mod random;
pub(crate) mod reload;
pub(crate) mod resident;
pub(crate) mod systemd;
