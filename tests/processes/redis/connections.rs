//! The Redis protocol: connections.
