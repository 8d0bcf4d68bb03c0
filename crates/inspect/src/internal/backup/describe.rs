//! A backup in text and in JSON. Its contents are untrusted, so text goes through `one_line`.

use kvorum_backup::BackupInfo;
use kvorum_cli::internal::age;
use kvorum_cli::one_line;
use serde_json::{Value, json};

use super::time::utc;

pub(super) fn as_json(info: &BackupInfo) -> Value {
    let keyspaces = info.keyspaces.iter().map(|keyspace| {
        let mut described = json!({
            "name": keyspace.name,
            "mode": keyspace.mode,
            "placement": keyspace.placement.name(),
            "keys": keyspace.keys,
            "bytes": keyspace.bytes,
        });
        if keyspace.has_own_replication {
            described["replication"] = json!(keyspace.replication);
        }
        described
    });
    json!({
        "id": info.id,
        "cluster": info.cluster,
        "started_at": info.started_ms,
        "ended_at": info.ended_ms,
        "partitions": info.partitions,
        "keys": info.keys,
        "bytes": info.bytes,
        "written_bytes": info.written_bytes,
        "has_users": info.has_users,
        "keyspaces": keyspaces.collect::<Vec<_>>(),
    })
}

/// Says which backup was picked, and how the time `at` was understood.
pub fn picked(info: &BackupInfo, at: Option<u64>, now_ms: u64) -> String {
    let because = at.map_or_default(|at| format!("; it is the newest as of {} UTC", utc(at)));
    one_line(&format!(
        "using backup {} of cluster {}, which ended at {} UTC ({} ago){because}",
        info.id,
        info.cluster,
        utc(info.ended_ms),
        age(now_ms.saturating_sub(info.ended_ms)),
    ))
}

/// Formats a count with a noun whose plural ends in s: `1 backup`, `2 backups`.
pub(super) fn counted(count: impl TryInto<u64>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
