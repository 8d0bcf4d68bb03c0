//! The shapes of results about garbage collection, which extend those of `status`.

use core::time::Duration;

use serde::{Serialize, Serializer};

use crate::{
    ConversionStatus, GcStatus, GcWait, LastBackup, RedisIncompatibility, RedisStatus, Status,
    StatusReport, VerifyProgress,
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

shape!(GcStatus, |it| {
    started: it.started,
    grace_ms: millis(it.grace),
    horizon_age_ms: it.horizon_age.map(millis),
    held_back_by: it.held_back_by,
});

shape!(GcWait, |it| { reason: it.reason, node: it.node, until: it.until_ms, message: it.message });

shape!(VerifyProgress, |progress| {
    node: progress.node,
    partitions: progress.partitions,
    due: progress.due,
    oldest_partition: progress.oldest_partition,
    oldest_age_ms: progress.oldest_age.map(millis),
    diverged_keys: progress.diverged_keys,
});

shape!(ConversionStatus, |status| {
    keyspace: status.keyspace,
    placement: status.placement,
    phase: status.phase,
    keys: status.keys,
    bytes: status.bytes,
    waiting_for: status.waiting_for,
    obstacle: status.obstacle,
});

shape!(RedisStatus, |it| {
    address: it.address,
    connections: it.connections,
    unsupported_commands: it.unsupported_commands,
    incompatibilities: it.incompatibilities,
});

shape!(RedisIncompatibility, |found| {
    kind: found.kind,
    count: found.count,
    description: found.description,
    remedy: found.remedy,
});

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
