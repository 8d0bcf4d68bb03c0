//! The Redis protocol: import.
