//! Explains why a tombstone or an expired value is still stored.

use core::time::Duration;

use kvorum_record::Record;
use kvorum_ring::PartitionId;

use super::{GcHoldup, GcStatus, HoldupReason, millis};
use crate::{Replica, View};

/// The longest interval between the checkpoints of a partition with garbage.
const MAX_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

/// One condition that the purge of a record waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PurgeWait {
    /// The stable name used in gRPC and JSON: `grace_period`, `retry_ids`, `checkpoint`, or the
    /// [name of a holdup's reason](HoldupReason::name).
    pub reason: &'static str,
    /// The name of the member that is waited for, if any.
    pub node: Option<String>,
    /// When the wait ends, in milliseconds since the Unix epoch, if that is known.
    pub until_ms: Option<u64>,
    /// A human-readable description.
    pub message: String,
}

impl PurgeWait {
    fn new(reason: &'static str, until_ms: Option<u64>, message: String) -> Self {
        Self { reason, node: None, until_ms, message }
    }

    fn for_member(reason: HoldupReason, node: String) -> Self {
        let message = reason.message(&node);
        Self { reason: reason.name(), node: Some(node), until_ms: None, message }
    }
}

/// Everything that the purge of a record's garbage waits for. Empty if the record has neither a
/// tombstone nor an expired value.
#[must_use]
pub fn purge_waits(
    record: &Record,
    partition: PartitionId,
    view: &View,
    status: &GcStatus,
    now_ms: u64,
) -> Vec<PurgeWait> {
    let has_garbage = record
        .versions()
        .any(|it| it.value.is_none() || it.expires_at_ms.is_some_and(|at| at <= now_ms));
    let Some(purge_ms) = record.purge_time_ms(status.grace).filter(|_| has_garbage) else {
        return Vec::new();
    };
    let mut waits = time_waits(record, status.grace, now_ms);

    let holds_horizon =
        |it: &&GcHoldup| !it.reason.is_about_replica() && it.announced_ms < purge_ms;
    let holdups: Vec<_> = status.holdups.iter().filter(holds_horizon).collect();
    waits.extend(holdups.iter().map(|it| PurgeWait::for_member(it.reason, it.node.clone())));
    for replica in view.replicas(partition) {
        if let Some(reason) = replica_reason(replica, status)
            && holdups.iter().all(|it| it.id != replica.id)
        {
            waits.push(PurgeWait::for_member(reason, view.name_of(replica.id)));
        }
    }

    if waits.is_empty() {
        let interval = (status.grace / 2).min(MAX_CHECKPOINT_INTERVAL).as_secs();
        let which = match status.horizon_ms {
            Some(horizon_ms) if horizon_ms >= purge_ms => "the next checkpoint",
            _ => "the first checkpoint after the horizon's next step",
        };
        let message = format!("it is purged after {which}; checkpoints run every {interval} s");
        waits.push(PurgeWait::new("checkpoint", None, message));
    }
    waits
}

/// The waits that end at a known time.
fn time_waits(record: &Record, grace: Duration, now_ms: u64) -> Vec<PurgeWait> {
    // With an unlimited grace period, retry ids add nothing to the purge time.
    let garbage_ms = record.purge_time_ms(Duration::MAX).unwrap_or(0);
    let grace_end_ms = garbage_ms.saturating_add(millis(grace));
    let mut waits = Vec::new();
    if now_ms < grace_end_ms {
        let message = "it is within the grace period (--gc-grace)".to_owned();
        waits.push(PurgeWait::new("grace_period", Some(grace_end_ms), message));
    }
    if let Some(until_ms) = record.retry_ids_until_ms().filter(|at| *at > now_ms.max(grace_end_ms))
    {
        let message = "it has the ids of retryable writes, which are kept for ten minutes";
        waits.push(PurgeWait::new("retry_ids", Some(until_ms), message.to_owned()));
    }
    waits
}

/// Why a replica prevents checkpoints of its partition, if it does.
fn replica_reason(replica: Replica, status: &GcStatus) -> Option<HoldupReason> {
    if !replica.prevents_checkpoints() {
        let holdup = status.holdups.iter().find(|it| it.id == replica.id);
        return holdup.map(|it| it.reason).filter(|reason| *reason == HoldupReason::Unresponsive);
    }
    Some(if !replica.up && !replica.removed {
        let is_excused = |it: &GcHoldup| it.id == replica.id && it.reason.is_about_replica();
        if status.holdups.iter().any(is_excused) {
            HoldupReason::ReplicaDown
        } else {
            HoldupReason::Down
        }
    } else if replica.silent && !replica.removed {
        HoldupReason::Recovering
    } else {
        HoldupReason::Moving
    })
}
