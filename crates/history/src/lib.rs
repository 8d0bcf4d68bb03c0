//! Consistency checkers for recorded histories.
//!
//! | question | checker |
//! |---|---|
//! | Is there a sequential order of all operations that respects real time? | [`linearizability`], for a [`model`] |
//! | Are transactions over several keys strictly serializable? | [`serializability`] |
//! | Does a change feed deliver every transaction, whole and in order? | [`feed`] |
//! | With intersecting quorums, does every read see the last acknowledged write? | [`quorum`] |
//! | Was an acknowledged write lost, or a deleted value resurrected? | [`durability`] |
//! | Are the siblings exactly the concurrent writes? | [`causality`] |
//! | Does a retried write take effect at most once? | [`repetition`] |
//! | Do the replicas converge? | [`convergence`] |
//! | Do queues and memory stay within their limits? | [`boundedness`] |
//! | Does every actor remember the dots that it issued? | [`tenure`] |
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

pub mod boundedness;
pub mod causality;
mod contradiction;
pub mod convergence;
pub mod diagram;
pub mod durability;
#[cfg(feature = "edn")]
pub mod edn;
pub mod feed;
#[cfg(feature = "jsonl")]
pub mod jsonl;
pub mod linearizability;
pub mod model;
mod operation;
pub mod quorum;
pub mod repetition;
pub mod serializability;
pub mod tenure;

pub use operation::{Action, Expiry, History, Moment, OpId, Operation, Outcome, Version};
