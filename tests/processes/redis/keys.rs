//! The Redis protocol: keys.
