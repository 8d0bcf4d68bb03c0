//! The Redis protocol: scripts.
