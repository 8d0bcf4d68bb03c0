//! End-to-end tests of Kvorum, with real processes and real faults.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]
#![cfg_attr(
    not(feature = "slow"),
    allow(dead_code, unused_imports, reason = "the slow tests use them, and CI lints with those")
)]

mod backup;
mod bench;
mod cache;
mod cli;
mod clients;
mod cluster;
mod console;
mod deploy;
mod faults;
mod harness;
mod journal;
mod observability;
mod placement;
#[cfg(feature = "slow")]
mod ranges;
mod redis;
mod replication;
mod resources;
mod security;
mod storage;
mod strong;
