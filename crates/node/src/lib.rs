//! One node of a Kvorum cluster, composed of pure state machines; it does no I/O.
//!
//! A node consists of a [`Control`] plane (membership, consensus, identity) and K data [`Shard`]s.
//! Both take inputs (messages, completed I/O, time) and return effects, which an I/O layer
//! (`kvorum-server`, or the simulation) executes. A whole cluster can therefore run inside one
//! test, in virtual time, from one seed.
//!
//! Start at [`Shard::step`] for the path of a request and at [`Control::handle`] for everything
//! else.

#![forbid(unsafe_code)]

pub mod broadcast;
mod cluster;
#[cfg(feature = "wire")]
#[doc(hidden)]
pub mod codec;
pub mod control;
mod data;
mod gc;
mod id;
mod message;
mod now;
mod op;
mod phases;
pub mod request;
pub mod shard;
pub mod strong;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeExamples;

use std::sync::Arc;

pub use cluster::backup::{BackupRecord, BadBackupRecord};
pub use cluster::catalog::{
    Catalog, CatalogError, Conversion, ConversionPhase, DEFAULT_KEYSPACE, DEFAULT_KEYSPACE_NAME,
    KEYSPACE_NAME_BYTES, Keyspace, KeyspaceChange, KeyspaceOptions, MAX_KEYSPACES,
    MAX_RANGE_JOURNALS, MAX_RANGES, Mode, Secret, Settings, UNSPLIT_LABEL,
};
pub use cluster::fitness::{Bar, ClockFault, Fitness, MAX_DRIFT};
pub use cluster::layout::{
    DEFAULT_PAIR_BYTES, Exclusion, ExclusionReason, Layout, LayoutChange, LayoutError,
    LayoutMember, MAX_EXCLUSIONS, MemberIndex, Move, PAIR_BYTES_RANGE, Row, TransferRate,
};
pub use cluster::view::{Replica, View, ViewMember};
pub use cluster::{
    Candidate, ChangeId, Cluster, ClusterVersion, OLDEST_PROTOCOL, Plan, SAFE_DEFAULTS_PROTOCOL,
    Voter,
};
pub use control::{Control, ControlConfig, ControlEffect, ControlInput, MemberMeta};
pub use data::context;
pub use data::key::{BadStoredKey, KeyRange, StoredKey};
pub use data::openings::{Openings, Savepoint};
pub use data::record::{
    BadRecord, CONTEXT_ENTRIES, MAX_SIBLINGS, Outline, RECORD_OVERHEAD, Record, Unwritable,
    Version, merge,
};
pub use gc::{
    GcCounts, GcHoldup, GcMutant, GcReport, GcStatus, GcTimes, HoldupReason, PurgeWait, purge_waits,
};
pub use id::{
    ActorId, ClusterId, DirectoryId, KeyspaceId, NodeId, PeerShard, Phase, RowVersion, ShardIndex,
};
pub use kvorum_hints::Config as HintsConfig;
pub use kvorum_ring::Placement;
pub(crate) use message::Body;
pub use message::{
    ControlBody, ControlMessage, Digest, Lane, PeerMessage, Rows, VoteAnswer, VoteRequest,
    row_weight,
};
pub use now::Now;
pub use op::Op;
pub use phases::{Phases, RequestPhase, Spread};
pub use request::{
    Attempt, Cause, ClientOperation, ClientRequest, ClientResponse, Consistency, Copied,
    Explanation, FailureKind, Holding, KeptHint, RangeRead, Replicas, RequestError,
};
pub use shard::{
    Agreement, ChangePage, ClientRef, ConversionReport, DISK_LOW, DiskSpace, Divergence,
    HINTS_KEYSPACE, HintQueue, Limits, LogSeq, Page, PlacementMutant, PullProgress, RangeDelete,
    RepairMutant, RepairProgress, Report, ScanPage, ScanSince, Shard, ShardConfig, ShardEffect,
    ShardInput, Situation, Situations, StoreError, TraceEvent, TraceStep, VerifyReport,
};

/// A node's network address, as `host:port`.
pub type Address = Arc<str>;
