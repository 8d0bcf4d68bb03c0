//! Outbound connections to other nodes, and the authentication of peer messages.

pub mod cluster_key;
pub(crate) mod control_lane;
pub(crate) mod lane;
pub(crate) mod protocols;
pub(crate) mod seal;
pub(crate) mod seeds;
pub(crate) mod traffic;
