//! The Redis protocol: server.
