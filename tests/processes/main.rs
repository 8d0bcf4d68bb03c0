//! Kvorum as a user runs it: real processes, really killed.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod bench;
mod cli;
mod clients;
mod cluster;
mod faults;
mod harness;
mod observability;
mod replication;
mod resources;
mod storage;
