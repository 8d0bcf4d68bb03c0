//! The Redis protocol: failover.
