//! Garbage collection: the nodes that hold it back, and what the purge of one key waits for.

use core::time::Duration;

use kvorum_wire::v1;

#[cfg(feature = "serde")]
use crate::json::field;
use crate::{ConversionStatus, LastBackup, RedisStatus, Status, VerifyProgress};

/// A [`Status`] with the state of garbage collection, the Redis port, backups and verification.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StatusReport {
    /// The cluster as the responding node sees it.
    pub status: Status,
    /// `None` if the responding node collects no garbage.
    pub gc: Option<GcStatus>,
    /// `None` if the responding node has no Redis port.
    pub redis: Option<RedisStatus>,
    /// `None` if no backup has been recorded.
    pub last_backup: Option<LastBackup>,
    /// The members that report background verification, sorted by name.
    pub verification: Vec<VerifyProgress>,
    /// `None` unless a keyspace is being converted.
    pub conversion: Option<ConversionStatus>,
    /// Whether the responding node reports that it was compiled without optimisation.
    pub is_unoptimised: bool,
}

/// Garbage collection as the responding node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct GcStatus {
    /// Whether collection has started, which it does once the node has joined its cluster.
    pub started: bool,
    /// The node's grace period: the minimum age of a tombstone before it is purged.
    #[cfg_attr(feature = "serde", serde(rename = "grace_ms", serialize_with = "field::millis"))]
    pub grace: Duration,
    /// The age of the horizon; `None` until every member has announced a time.
    #[cfg_attr(
        feature = "serde",
        serde(rename = "horizon_age_ms", serialize_with = "field::optional_millis")
    )]
    pub horizon_age: Option<Duration>,
    /// The members that hold collection back; empty in a healthy cluster.
    pub held_back_by: Vec<GcWait>,
}

/// A condition that garbage collection waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct GcWait {
    /// A stable name, such as `grace_period` or `down`. Later versions may add names.
    pub reason: String,
    /// The name of the member that is waited for, if any.
    pub node: Option<String>,
    /// When the wait ends, in milliseconds since the Unix epoch, if that is known.
    #[cfg_attr(feature = "serde", serde(rename = "until"))]
    pub until_ms: Option<u64>,
    /// A human-readable description, with the remedy if there is one.
    pub message: String,
}

impl From<v1::StatusResponse> for StatusReport {
    fn from(mut response: v1::StatusResponse) -> Self {
        let gc = response.gc.take().map(|gc| GcStatus {
            started: gc.started,
            grace: Duration::from_millis(gc.grace_ms),
            horizon_age: gc.horizon_age_ms.map(Duration::from_millis),
            held_back_by: waits(gc.held_back_by),
        });
        let redis = response.redis.take().map(RedisStatus::from);
        let last_backup = response.last_backup.take().map(LastBackup::from_wire);
        let verification = response.verification.drain(..).map(VerifyProgress::from_wire).collect();
        let conversion = response.conversion.take().map(ConversionStatus::from_wire);
        let is_unoptimised = response.unoptimised;
        let status = response.into();
        Self { status, gc, redis, last_backup, verification, conversion, is_unoptimised }
    }
}

pub(super) fn waits(waits: Vec<v1::GcWait>) -> Vec<GcWait> {
    let wait = |wait: v1::GcWait| GcWait {
        reason: wait.reason,
        node: Some(wait.node).filter(|node| !node.is_empty()),
        until_ms: wait.until,
        message: wait.message,
    };
    waits.into_iter().map(wait).collect()
}
