//! The data plane of a Kvorum node, as a pure state machine; it does no I/O.
//!
//! A node consists of K [`Shard`]s, and of the control plane in `kvorum-control`. Both take inputs
//! (messages, completed I/O, time) and return effects, which an I/O layer (`kvorum-server`, or the
//! simulation) executes. A whole cluster can therefore run inside one test, in virtual time, from
//! one seed.
//!
//! Start at [`Shard::step`] for the path of a request.

#![forbid(unsafe_code)]

pub mod broadcast;
#[cfg(feature = "wire")]
#[doc(hidden)]
pub mod codec;
mod message;
mod op;
mod phases;
pub mod request;
pub mod shard;
pub mod strong;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeExamples;

pub use kvorum_hints::Config as HintsConfig;
pub(crate) use message::Body;
pub use message::{Lane, PeerMessage, Rows, row_weight};
pub use op::Op;
pub use phases::{Phases, RequestPhase, Spread};
pub use request::{
    Attempt, Cause, ClientOperation, ClientRequest, ClientResponse, Copied, Explanation,
    FailureKind, Holding, Issue, KeptHint, RangeRead, Replicas, RequestError,
};
pub use shard::{
    BackgroundStats, ChangePage, ClientRef, DiskSpace, Limits, LogSeq, Page, PlacementMutant,
    RangeDelete, RepairMutant, ScanPage, ScanSince, Shard, ShardConfig, ShardEffect, ShardInput,
    Situation, Situations, TraceEvent, TraceStep, Work,
};
