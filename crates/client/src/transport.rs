//! Connections to one node: gRPC channels, multiplexed sessions, and the cluster identity check.

pub(crate) mod channel;
pub(crate) mod identity;
pub(crate) mod session;
pub(crate) mod upgrade;
