//! Live statistics as plain data: what one node reports, and how the reports of all members merge
//! into the types of `kvorum-monitor`. No I/O, and no protocol.

mod big_keys;
mod clients;
mod cluster;
mod contacts;
mod disk;
#[cfg(test)]
pub(crate) mod fixtures;
mod hot_keys;
mod latency;
mod node;
mod past;
mod safety;
mod stats;
#[cfg(test)]
mod tests;

pub(crate) use big_keys::*;
pub(crate) use clients::*;
pub(crate) use cluster::*;
pub(crate) use contacts::ContactsReport;
pub(crate) use disk::*;
pub(crate) use hot_keys::hot_keys;
pub(crate) use latency::{
    Holdup, LatencyReport, LatencySample, Selection, Series, merge_latencies,
};
pub(crate) use node::*;
pub(crate) use past::PastHistories;
pub(crate) use safety::{Safety, failing_requests};
pub(crate) use stats::{merge_stats, request_rates, step_for, sum_caches};
