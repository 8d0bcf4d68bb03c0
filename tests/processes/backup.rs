//! Backup and restore with the real `kvctl`, against a directory and against an S3 server.

mod acceptance;
mod cluster;
mod create;
#[cfg(feature = "slow")]
mod faults;
pub(crate) mod harness;
pub(crate) mod model;
#[cfg(feature = "slow")]
mod prune;
mod released;
#[cfg(feature = "slow")]
mod replicas;
#[cfg(feature = "slow")]
mod restore;
#[cfg(feature = "slow")]
mod storage;
