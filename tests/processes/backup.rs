//! Backup and restore with the real `kvctl`, against a directory and against an S3 server.

mod acceptance;
mod cluster;
mod create;
mod faults;
pub(crate) mod harness;
pub(crate) mod model;
mod prune;
mod released;
mod replicas;
mod restore;
mod storage;
