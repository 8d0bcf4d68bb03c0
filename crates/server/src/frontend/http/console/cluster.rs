//! `api/cluster`: health, members, keyspaces and statistics. None of it needs a
//! quorum, and what a member did not report is `null`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_cluster::{BackupRecord, DEFAULT_PAIR_BYTES, Keyspace, View};
use kvorum_control::{ClusterStatus, Health, MemberStatus, VerifyProgress};
use kvorum_frontend::PortStatus;
use kvorum_monitor::{KeyspaceStats, MemberStats};
use kvorum_quorum::Level;
use serde_json::{Value, json};

use super::error::ApiError;
use super::hosts::without_port;
use super::query::Query;
use super::render;
use super::shards::Shards;
use super::shared::Shared;
use crate::api::admin::{Admin, NodeHandle, StatusReport, Viewer};

/// The lengths of history that are offered, in seconds. A request is rounded up to one of them.
const HISTORIES: [u64; 8] = [0, 60, 120, 300, 600, 900, 1800, 3600];
const DEFAULT_HISTORY: u64 = 300;

/// The part of `api/cluster` that is the same for all visitors.
#[derive(Clone)]
struct Overview {
    document: Bytes,
    /// Sorted by name.
    keyspaces: Arc<[KeyspaceStats]>,
}

/// One for each length of history.
#[derive(Default)]
pub(super) struct Overviews([Shared<Overview>; HISTORIES.len()]);

impl Overviews {
    pub(super) async fn get(
        &self,
        node: &NodeHandle,
        shards: &Shards,
        viewer: &Viewer,
        query: Query<'_>,
    ) -> Result<Bytes, ApiError> {
        let wanted = query.parse("history")?.unwrap_or(DEFAULT_HISTORY);
        let index = HISTORIES.partition_point(|it| *it < wanted).min(HISTORIES.len() - 1);
        let history = Duration::from_secs(HISTORIES[index]);
        let scheme = if node.certificate.is_some() { "https" } else { "http" };
        let shared = self.0[index].get(overview(viewer.admin(), history, scheme)).await?;
        let view = viewer.admin().view();
        let counts = viewer.admin().key_counts(&shards.first())?;
        let keys_of = |it: &Keyspace| counts.get(&view.catalog.storage_id(it.id)?).copied();
        let keyspaces = viewer.admin().keyspaces(&view).map(|it| {
            let at = shared.keyspaces.binary_search_by(|known| (*known.name).cmp(&it.name));
            keyspace(viewer, &view, it, at.ok().map(|at| &shared.keyspaces[at]), keys_of(it))
        });
        let keyspaces: Vec<Value> = keyspaces.collect();
        let all = view.catalog.keyspaces();
        let own = json!({
            "keys": all.iter().map(keys_of).sum::<Option<u64>>(),
            "hidden_keyspaces": all.len() - keyspaces.len(),
            "keyspaces": keyspaces,
        });
        // Joins the two objects, where the visitor's own ends and the shared one begins.
        let own = own.to_string();
        Ok([&own.as_bytes()[..own.len() - 1], b",", &shared.document[1..]].concat().into())
    }
}

async fn overview(
    admin: &Admin,
    history: Duration,
    scheme: &'static str,
) -> Result<Overview, ApiError> {
    // Both can wait a second for a member, so the rest is read after them.
    let (mut stats, (health, safety)) = tokio::try_join!(admin.stats(history), admin.safety())?;
    // Each visitor gets only the keyspaces that it may see, so they leave the shared document.
    let keyspaces = std::mem::take(&mut stats.keyspaces).into();
    let (report, cluster) = tokio::try_join!(admin.status(), admin.cluster())?;
    let node = admin.node_name();
    let document = render(move || {
        let StatusReport { status, snapshot, unix_ms, redis, .. } = report;
        let members = status.members.iter().map(|listed| {
            let id = listed.id.to_string();
            let stats = stats.members.iter().find(|stats| stats.member.id == id);
            let progress = snapshot.verification.members.get(&listed.id);
            let progress = progress.map(|progress| verification(progress, unix_ms));
            member(listed, &cluster, stats, progress, scheme)
        });
        json!({
            "now_ms": unix_ms,
            "node": node,
            "version": kvorum_wire::RELEASE,
            "cluster": status.cluster.map(|id| id.to_string()),
            "ready": snapshot.ready,
            "phase": status.phase.to_string(),
            "epoch": status.epoch,
            "partitions": status.partitions,
            "replication": snapshot.view.layout.as_ref().map(|it| it.replication().to_string()),
            "last_backup": snapshot.view.catalog.last_backup().map(|it| last_backup(it, unix_ms)),
            "health": verdict(&health),
            "safety": safety,
            "warnings": status.warnings,
            "redis_notes": redis.as_ref().map_or_default(redis_notes),
            "members": members.collect::<Value>(),
            "stats": stats,
        })
    });
    Ok(Overview { document: document.await?, keyspaces })
}

/// The requests that this node's Redis port has refused, or has run without atomicity.
fn redis_notes(port: &PortStatus) -> Vec<String> {
    let seen = port.shortfalls.iter();
    let mut notes: Vec<_> = seen
        .map(|found| format!("{} ({}); {}", found.description, found.count, found.remedy))
        .collect();
    let entry =
        |(name, count): (&str, u64)| format!("{} ({count})", name.to_uppercase().replace('|', " "));
    let commands: Vec<_> = port.unsupported.iter().copied().map(entry).collect();
    if !commands.is_empty() {
        notes.push(format!("unsupported commands: {}", commands.join(", ")));
    }
    notes
}

fn last_backup(backup: &BackupRecord, now_ms: u64) -> Value {
    json!({
        "id": backup.id(),
        "started_ms": backup.started_ms(),
        "ended_ms": backup.ended_ms(),
        "age_ms": backup.age_ms(now_ms),
    })
}

fn verification(progress: &VerifyProgress, now_ms: u64) -> Value {
    json!({
        "partitions": progress.partitions,
        "due": progress.due,
        "oldest_partition": progress.oldest.map(|(partition, _)| partition.0),
        "oldest_age_ms": progress.oldest.map(|(_, since_ms)| now_ms.saturating_sub(since_ms)),
        "diverged_keys": progress.diverged_keys,
    })
}

fn verdict(health: &Health) -> Value {
    let problems = health.problems.iter();
    let problems = problems
        .map(|it| json!({ "kind": it.kind.name(), "node": it.node, "message": it.message }));
    json!({
        "healthy": health.problems.is_empty(),
        "nodes_up": health.nodes_up,
        "moves": health.moves,
        "warnings": health.warnings,
        "problems": problems.collect::<Value>(),
    })
}

fn member(
    member: &MemberStatus,
    cluster: &ClusterStatus,
    stats: Option<&MemberStats>,
    verification: Option<Value>,
    scheme: &str,
) -> Value {
    let state = member.state.to_string();
    // The figures come with heartbeats, and are 0 before the first.
    let has_reported = member.heartbeat_age.is_some();
    let is_live = !matches!(&*state, "unreachable" | "down" | "left");
    let load = json!({
        "disk_permille": member.load.disk_permille,
        "memory_permille": member.load.memory_permille,
        "queue_us": member.load.queue_us,
    });
    let http = stats.and_then(|it| it.member.http.as_deref());
    let recovery = json!({ "done": member.pulled, "total": member.to_pull });
    json!({
        "name": member.name,
        "id": member.id.to_string(),
        "state": state,
        "dc": member.dc,
        "rack": member.rack,
        "weight": member.weight,
        "voter": cluster.members.iter().any(|it| it.id == member.id && it.is_voter),
        "client": member.client.to_string(),
        "peer": member.peer.to_string(),
        "console": http.map(|http| console_url(scheme, http, &member.client)),
        "partitions": member.partitions,
        "bytes": has_reported.then_some(member.bytes),
        "heartbeat_age_ms": member.heartbeat_age.and_then(|it| u64::try_from(it.as_millis()).ok()),
        "recovering": member.in_doubt.then_some(recovery),
        "verification": verification,
        "disk_low": member.disk_low,
        "store_failed": member.store_failed,
        "clock_wrong": member.clock_wrong,
        "load": (has_reported && is_live).then_some(load),
    })
}

/// A member that listens on all interfaces is reached at the host that it advertises to clients.
fn console_url(scheme: &str, http: &str, client: &str) -> String {
    match http.parse::<SocketAddr>() {
        Ok(bound) if bound.ip().is_unspecified() => {
            format!("{scheme}://{}:{}/", without_port(client), bound.port())
        }
        _ => format!("{scheme}://{http}/"),
    }
}

fn keyspace(
    viewer: &Viewer,
    view: &View,
    keyspace: &Keyspace,
    stats: Option<&KeyspaceStats>,
    keys: Option<u64>,
) -> Value {
    let settings = &keyspace.settings;
    let level = |level: Option<Level>| level.unwrap_or_else(|| view.default_level()).to_string();
    let cluster_limit = view.layout.as_ref().map_or(DEFAULT_PAIR_BYTES, |it| it.pair_bytes());
    let conversion = view.catalog.conversion().filter(|running| running.keyspace == keyspace.id);
    let conversion = conversion.map(
        |running| json!({ "placement": running.placement.name(), "phase": running.phase.name() }),
    );
    let pool = view.catalog.pool(keyspace.id);
    let replication = view.layout.as_ref().map(|it| it.pools().replication(pool).to_string());
    json!({
        "name": &*keyspace.name,
        "mode": keyspace.mode.to_string(),
        "placement": view.catalog.placement(keyspace.id).name(),
        "conversion": conversion,
        "replication": replication,
        "read": level(settings.read),
        "write": level(settings.write),
        "min_read": settings.min_read.max(1),
        "min_write": settings.min_write.max(1),
        "consistency": settings.consistency.map_or("default".to_owned(), |kind| kind.to_string()),
        "ttl_ms": settings.ttl_ms,
        "max_pair_bytes": view.catalog.pair_bytes(keyspace.id).unwrap_or(cluster_limit),
        "keys": keys,
        "readable": viewer.may_read(&keyspace.name),
        "eviction": view.catalog.cache(keyspace.id).eviction.map(kvorum_journal::Eviction::name),
        "stats": stats,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_address_is_replaced_by_the_advertised_host() {
        let url = |http| console_url("http", http, "db1.example:7400");
        assert_eq!(url("0.0.0.0:7402"), "http://db1.example:7402/");
        assert_eq!(url("[::]:7402"), "http://db1.example:7402/");
        assert_eq!(url("[::1]:7402"), "http://[::1]:7402/");
    }
}
