//! The shapes of results about the cluster.

use kvorum_monitor::{shape, whole_millis};
use serde::{Serialize, Serializer};

use crate::{
    ConversionStatus, GcStatus, Health, Keyspace, KeyspaceRange, LastBackup, LayoutReport,
    Placement, RedisStatus, Status, StatusReport, StopCheck, Verification, VerifyProgress,
};

impl Serialize for StatusReport {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Shape<'a> {
            #[serde(flatten)]
            status: &'a Status,
            gc: Option<&'a GcStatus>,
            redis: Option<&'a RedisStatus>,
            last_backup: Option<&'a LastBackup>,
            verification: &'a [VerifyProgress],
            conversion: Option<&'a ConversionStatus>,
        }
        let (gc, redis) = (self.gc.as_ref(), self.redis.as_ref());
        Shape {
            status: &self.status,
            gc,
            redis,
            last_backup: self.last_backup.as_ref(),
            verification: &self.verification,
            conversion: self.conversion.as_ref(),
        }
        .serialize(serializer)
    }
}

shape!(Health, |it| {
    healthy: it.is_healthy(),
    problems: Vec::from_iter(it.problems.iter().map(|problem| &problem.message)),
    details: it.problems,
    seen_by: it.answered_by,
    warnings: it.warnings,
});

shape!(StopCheck, |it| {
    ok: it.is_ok(),
    without_quorum: it.without_quorum,
    problems: it.problems,
    seen_by: it.answered_by,
});

shape!(LayoutReport, |it| {
    epoch: it.layout.epoch,
    partitions: it.layout.partitions,
    replication: it.layout.replication,
    pools: it.layout.pools,
    nodes: it.layout.nodes,
    moves: it.layout.moves,
    bytes: it.layout.bytes,
    estimate_ms: it.estimate.as_ref().map(|estimate| whole_millis(estimate.duration)),
    held_up_by: it.estimate.as_ref().and_then(|estimate| estimate.held_up_by.as_ref()),
    stuck: it.is_stuck,
    warnings: it.layout.warnings,
    leading_centre: it.workload.leading_centre,
    workload: it.workload.nodes,
});

impl Serialize for Keyspace {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Shape<'a> {
            name: &'a str,
            id: u32,
            mode: &'a str,
            replication: &'a str,
            #[serde(skip_serializing_if = "Option::is_none")]
            pool: Option<u32>,
            read: Option<String>,
            write: Option<String>,
            min_read: u32,
            min_write: u32,
            ttl_ms: Option<u64>,
            consistency: String,
            max_pair_bytes: u32,
            #[serde(skip_serializing_if = "Option::is_none")]
            version_floor: Option<String>,
            placement: &'a str,
            partition: Option<u16>,
            #[serde(skip_serializing_if = "<[_]>::is_empty")]
            ranges: &'a [KeyspaceRange],
            #[serde(skip_serializing_if = "Option::is_none")]
            split_size_bytes: Option<u64>,
            #[serde(skip_serializing_if = "Option::is_none")]
            notifications: &'a Option<String>,
            #[serde(skip_serializing_if = "Option::is_none")]
            max_size_bytes: Option<u64>,
            #[serde(skip_serializing_if = "Option::is_none")]
            eviction: &'a Option<String>,
            #[serde(skip_serializing_if = "Option::is_none")]
            max_value_bytes: Option<u32>,
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            protected: bool,
        }
        let Self { max_pair_bytes, version_floor, placement, notifications, cache, .. } = self;
        let partition = if let Placement::Single(only) = placement { Some(only.0) } else { None };
        let placement = placement.name();
        let version_floor = (*version_floor > 0).then(|| version_floor.to_string());
        let max_pair_bytes = *max_pair_bytes;
        Shape {
            name: &self.name,
            id: self.id,
            mode: &self.mode,
            replication: &self.replication,
            pool: self.has_own_replication().then_some(self.pool),
            read: self.read.map(|level| level.to_string()),
            write: self.write.map(|level| level.to_string()),
            min_read: self.min_read,
            min_write: self.min_write,
            ttl_ms: self.ttl.map(whole_millis),
            consistency: self.consistency.map_or("default".to_owned(), |kind| kind.to_string()),
            max_pair_bytes,
            version_floor,
            placement,
            partition,
            ranges: &self.ranges,
            split_size_bytes: self.split_size_bytes,
            notifications,
            max_size_bytes: cache.max_size_bytes,
            eviction: &cache.eviction,
            max_value_bytes: cache.max_value_bytes,
            protected: self.is_protected,
        }
        .serialize(serializer)
    }
}

shape!(Verification, |it| {
    sound: it.unanswered.is_empty() && it.nodes.iter().all(|node| node.damage.is_empty()),
    nodes: it.nodes,
    silent: Vec::from_iter(it.unanswered.iter().map(|member| &member.name)),
});
