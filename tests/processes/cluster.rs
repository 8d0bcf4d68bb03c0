//! Cluster membership and metadata: bootstrap, identity, joining, placement and keyspaces.

mod bootstrap;
mod cluster_key;
mod control_plane;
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
