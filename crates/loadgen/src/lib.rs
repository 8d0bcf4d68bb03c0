//! A load generator for Kvorum, Redis, memcached, etcd and Cassandra: YCSB workloads in a closed or
//! an open loop, reports, and consistency checks.
//!
//! Each module imports only those listed after it:
//!
//! - [`verify`]: checks a running cluster, or a recorded history
//! - [`driver`]: loads records and runs benchmarks
//! - [`report`]: writes, reads, compares, merges and plots results
//! - `stats`: histograms and significance tests
//! - [`target`]: the system under test
//! - [`workload`]: operations, keys and values

#![forbid(unsafe_code)]

pub mod driver;
mod error;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzz;
mod observer;
pub mod report;
mod stats;
pub mod target;
pub mod verify;
pub mod workload;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeExamples;

pub use error::Error;
pub use observer::Observer;
