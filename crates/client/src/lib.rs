#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod admin;
mod backup;
#[cfg(feature = "blocking")]
pub mod blocking;
mod client;
mod config;
mod convert;
mod credentials;
mod data;
mod error;
#[cfg(feature = "serde")]
pub mod json;
mod monitor;
mod retry;
mod routing;
mod strong;
mod transport;

pub use admin::Admin;
pub use admin::cluster_state::{ClusterMember, ClusterState};
pub use admin::compact::{CompactedNode, Compaction};
pub use admin::gc::{GcStatus, GcWait, StatusReport};
pub use admin::health::{Health, Hotspot, Problem, StopCheck};
pub use admin::hints::{HintQueue, Hints};
pub use admin::keyspace::cache::CacheSettings;
pub use admin::keyspace::conversion::{Conversion, ConversionStatus};
pub use admin::keyspace::ranges::{KeyspaceRange, RangeListing, RangeMove, RangeStatus};
pub use admin::keyspace::replication::{ReplicateOptions, ReplicationChange, ReplicationProgress};
pub use admin::keyspace::truncate::Truncation;
pub use admin::keyspace::{Keyspace, KeyspaceAlteration, Keyspaces, NewKeyspace};
pub use admin::layout::estimate::RebalanceEstimate;
pub use admin::layout::pools::Pool;
pub use admin::layout::rebalance::{LayoutReport, RebalanceError};
pub use admin::layout::workload::{NodeWorkload, Workload};
pub use admin::layout::{Layout, LayoutNode, NodeChange, NodeChangeOptions, ReplicaMove};
pub use admin::members::Unanswered;
pub use admin::outline::Outline;
pub use admin::redis::{RedisIncompatibility, RedisStatus};
pub use admin::repair::history::{CopyPage, CopyRegister, JournalCopies, JournalCopy};
pub use admin::repair::{Agreement, NodeRepair, RepairOptions, Repairs, SyncSummary};
pub use admin::security::status::{InsecureClient, NodeSecurity, SecurityPolicy, SecurityStatus};
pub use admin::security::users::{
    Identity, IssuedToken, LimitChange, NewUser, RateLimits, Rights, SecurityChange, TokenInfo,
    User,
};
pub use admin::status::{InStep, Load, Member, Place, Ring, Share, Status};
pub use admin::trace::{Trace, TraceEvent, TraceStep};
pub use admin::tracker::MemberTracker;
pub use admin::verify::{Verification, VerifiedNode, VerifyProgress};
pub use admin::watch::{MemberEvent, StatusWatch, Watched};
pub use admin::why::{Why, WhyBallot, WhyEntry, WhyHint, WhyReplica, WhyVersion};
pub use backup::{BackupRecord, ImportUsersOptions, ImportedUsers, LastBackup};
pub use client::Client;
pub use config::{Config, Retry, Route};
pub use credentials::{AuthToken, Credentials};
pub use data::consistency::Consistency;
pub use data::options::{DeleteOptions, GetOptions, PutOptions, ScanOptions};
pub use data::paged::{Root, Upload};
pub use data::range::{Range, RangeOptions, RangePage};
pub use data::result::{Got, Replicas, Timestamp, Version, Written};
pub use data::rows::Rows;
pub use data::scan::{Cursor, Page, Row, Scan, UnknownCursor};
pub use data::typed::{TypedGot, TypedPage, TypedRow, ValueType};
pub use error::{Attempt, Cause, Error, Outcome};
pub use kvorum_quorum::Level;
pub use strong::atomic::{Compared, Expected, Incremented, UpdateOptions};
pub use strong::lock::{Lock, LockHolder, LockLost, LockOptions};
pub use strong::transaction::optimistic::OptimisticTransaction;
pub use strong::transaction::{Step, Transacted, Transaction};
pub use strong::update::{Change, Updated};
pub use strong::watch::cursor::WatchCursor;
pub use strong::watch::{Watch, WatchError, WatchEvent, WatchEventKind, WatchOptions};

pub use kvorum_monitor::{
    BigKey, BigKeys, CacheStats, ClientConnection, Clients, ClusterEvent, Diagnostics, DiskParts,
    DiskPoint, DiskUsage, HistoryPoint, HotKey, HotKeys, KeyspaceStats, Latency, MemberDiagnostics,
    MemberState, MemberStats, NodeActivity, NodeDiagnostics, NodeDisk, NodeGauges, RequestRate,
    Respondent, SeenMember, SlowCommand, Stats, StreamGroup, Traffic,
};
pub use kvorum_monitor::{Latencies, LatencyCause, LatencyPoint, NodeWaits, RequestLatency, Waits};
pub use kvorum_ring::{Placement, Token};
pub use kvorum_tls_client::{ClientTls, Error as TlsError, IdentityFiles};
pub use kvorum_wire::RELEASE;

/// Keys and values are [`Bytes`]: cheap to clone, and sliced from the response without copying.
pub use bytes::Bytes;

/// Copies a borrowed key or value. A request owns its bytes, because it can outlive a cancelled
/// call.
///
/// ```
/// use kvorum_client::{Client, Error, copied};
///
/// async fn store(client: &Client, key: &str, value: &[u8]) -> Result<(), Error> {
///     client.put(copied(key), copied(value)).await?;
///     Ok(())
/// }
/// assert_eq!(copied(&String::from("user:1")[..4]), "user");
/// ```
#[must_use]
pub fn copied(borrowed: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(borrowed.as_ref())
}
