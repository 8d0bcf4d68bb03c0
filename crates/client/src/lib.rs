#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod admin;
mod answer;
mod backoff;
mod budget;
mod change;
mod channel;
mod client;
mod cluster;
mod cluster_state;
mod config;
mod consistency;
mod convert;
mod error;
mod failures;
mod health;
mod hints;
mod identity;
mod keyspace;
mod layout;
mod level;
mod members;
mod node;
mod opening;
mod options;
mod perform;
mod refresh;
mod repair;
mod route;
mod scan;
mod session;
mod table;
mod trace;
mod upgrade;
mod verify;
mod watch;
mod why;

pub use answer::{Got, Replicas, Timestamp, Version, Written};
pub use client::Client;
pub use cluster::{InStep, Load, Member, Place, Ring, Share, Status};
pub use cluster_state::{ClusterMember, ClusterState};
pub use config::{Config, Retry, Route};
pub use consistency::Consistency;
pub use error::{Attempt, Cause, Error, Outcome};
pub use health::{Health, Problem};
pub use hints::{HintQueue, Hints};
pub use keyspace::{Keyspace, KeyspaceAlteration, Keyspaces, NewKeyspace};
pub use kvorum_quorum::Level;
pub use layout::{Layout, LayoutNode, NodeChange, NodeChangeOptions, ReplicaMove};
pub use members::Unanswered;
pub use options::{DeleteOptions, GetOptions, PutOptions, ScanOptions};
pub use repair::{Agreement, NodeRepair, RepairOptions, Repairs};
pub use scan::{Cursor, Page, Row, Scan, UnknownCursor};
pub use trace::{Trace, TraceEvent, TraceStep};
pub use verify::{Verification, VerifiedNode};
pub use watch::{MemberEvent, StatusWatch, Watched};
pub use why::{Why, WhyEntry, WhyHint, WhyReplica, WhyVersion};

pub use kvorum_ring::Token;

/// Values and keys are [`Bytes`]: cheap to clone, and an answer's are slices of the
/// message it came in.
pub use bytes::Bytes;
