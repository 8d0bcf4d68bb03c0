//! The Redis protocol: security.
