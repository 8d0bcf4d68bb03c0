//! The Redis protocol: differential.
