//! The Redis protocol, through stock clients and a raw one.

mod compatibility;
mod connections;
mod conservation;
mod differential;
mod discovery;
mod failover;
mod flushes;
mod groups;
mod haproxy;
pub(crate) mod harness;
mod import;
mod keys;
mod memory;
mod metrics;
mod pipelines;
mod scripts;
mod security;
mod server;
mod transactions;
mod usage;
