//! Outbound connections to other nodes, and the authentication of peers in both directions.

pub(crate) mod acceptor;
mod call;
pub(crate) mod centres;
pub(crate) mod cluster_key;
pub(crate) mod compression;
pub(crate) mod control_lane;
pub(crate) mod credentials;
pub(crate) mod dial;
pub(crate) mod lane;
pub(crate) mod protocols;
pub(crate) mod rejection;
pub(crate) mod relay;
pub(crate) mod reports;
pub(crate) mod seeds;
pub(crate) mod task;
pub(crate) mod traffic;
pub(crate) mod trust;
