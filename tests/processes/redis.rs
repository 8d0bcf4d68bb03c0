//! The Redis protocol, through stock clients and a raw one.

mod compatibility;
mod connections;
mod conservation;
mod differential;
mod discovery;
mod failover;
mod flushes;
mod groups;
pub(crate) mod harness;
mod import;
mod keys;
mod memory;
mod metrics;
mod pipelines;
mod scripts;
mod security;
mod server;
mod stock;
mod transactions;
mod usage;
