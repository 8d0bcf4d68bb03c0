//! The Redis protocol, through stock clients and a raw one.

#[cfg(feature = "slow")]
mod compatibility;
mod connections;
mod conservation;
mod differential;
mod discovery;
#[cfg(feature = "slow")]
mod failover;
#[cfg(feature = "slow")]
mod flushes;
mod groups;
pub(crate) mod harness;
#[cfg(feature = "slow")]
mod import;
mod keys;
#[cfg(feature = "slow")]
mod memory;
#[cfg(feature = "slow")]
mod metrics;
mod pipelines;
mod scripts;
mod security;
mod server;
#[cfg(feature = "slow")]
mod stock;
mod transactions;
mod usage;
