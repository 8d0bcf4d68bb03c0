//! Connections to one node: TLS, gRPC channels, multiplexed sessions, and the cluster id check.

pub(crate) mod channel;
pub(crate) mod dialer;
pub(crate) mod identity;
pub(crate) mod session;
pub(crate) mod socket;
pub(crate) mod upgrade;
