//! Cluster membership and metadata: bootstrap, identity, joining, placement and keyspaces.

mod bootstrap;
#[cfg(feature = "slow")]
mod capacity;
mod cluster_key;
#[cfg(feature = "slow")]
mod control_plane;
#[cfg(feature = "slow")]
mod duplicate_process;
mod growth;
mod identity;
mod joining;
mod keyspaces;
mod membership;
mod placement;
mod seeds;
mod systemd;
mod truncation;
