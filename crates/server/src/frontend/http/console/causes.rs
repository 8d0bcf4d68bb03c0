//! `api/bigkeys`, `api/clients` and `api/disk`. A name that the visitor may not see is `null`.

use bytes::Bytes;
use serde_json::{Value, json};

use super::error::ApiError;
use super::query::Query;
use super::shards::Shards;
use super::statistics::missing;
use super::{encode, render};
use crate::api::admin::Viewer;
use crate::report::StreamGroups;

const MAX_CONNECTIONS: usize = 200;

pub(super) async fn big_keys(shards: &Shards, viewer: Viewer) -> Result<Bytes, ApiError> {
    let admin = viewer.admin().clone();
    let (big, _) = shards.run(async move { admin.big_keys(None).await }).await?;
    let big = big?;
    render(move || {
        let keys = big.content.iter().map(|key| {
            let may_read = viewer.may_read(&key.keyspace);
            json!({
                "keyspace": key.keyspace,
                "key": key.key.as_deref().filter(|_| may_read).map(encode::key),
                "type": key.value_type,
                "length": key.length,
                "bytes": key.bytes,
                "element_rate": key.elements_per_second,
                "byte_rate": key.bytes_per_second,
                "groups": key.stream.as_ref().filter(|_| may_read).map(groups),
            })
        });
        json!({ "missing": missing(big.members.iter()), "keys": keys.collect::<Value>() })
    })
    .await
}

pub(super) fn groups(stream: &StreamGroups) -> Value {
    let groups = stream.groups.iter().map(|group| {
        json!({
            "name": encode::key(&group.name),
            "consumers": group.consumers,
            "pending": group.pending,
            "lag": group.lag,
        })
    });
    groups.collect()
}

pub(super) async fn clients(viewer: &Viewer) -> Result<Bytes, ApiError> {
    let mut clients = viewer.admin().clients(MAX_CONNECTIONS).await?;
    clients.content.redact(|keyspace| viewer.may_read(keyspace));
    render(move || {
        let connections = clients.content.connections.iter().map(|connection| {
            json!({
                "node": connection.node,
                "port": connection.port,
                "address": connection.address,
                "user": connection.user,
                "name": connection.name,
                "keyspace": connection.keyspace,
                "command": connection.command,
                "age_ms": connection.age_ms,
                "requests": connection.requests_per_second,
                "bytes_in": connection.bytes_in_per_second,
                "bytes_out": connection.bytes_out_per_second,
                "unread_bytes": connection.unread_bytes,
                "waits_for": connection.waits_for,
                "key": connection.key.as_deref().map(encode::key),
                "waited_ms": connection.waited_ms,
            })
        });
        let slow_commands = clients.content.slow_commands.iter().map(|slow| {
            json!({
                "at_ms": slow.at_us / 1000,
                "duration_us": slow.duration_us,
                "keyspace": slow.keyspace,
                "command": slow.command,
                "key": slow.key.as_deref().map(encode::key),
                "node": slow.node,
                "address": slow.address,
                "user": slow.user,
                "name": slow.name,
            })
        });
        json!({
            "missing": missing(clients.members.iter()),
            "total": clients.content.total,
            "connections": connections.collect::<Value>(),
            "slow_commands": slow_commands.collect::<Value>(),
        })
    })
    .await
}

pub(super) async fn disk(viewer: &Viewer, query: Query<'_>) -> Result<Bytes, ApiError> {
    let node: Option<String> = query.parse("node")?;
    let keyspace: Option<String> = query.parse("keyspace")?;
    let disk = viewer.admin().disk(node.clone(), keyspace.clone()).await?;
    let now_ms = viewer.admin().unix_ms();
    render(move || {
        let mut document = json!(disk.content);
        document["selection"] = json!({ "node": node, "keyspace": keyspace });
        document["missing"] = missing(disk.members.iter());
        document["now_ms"] = now_ms.into();
        document
    })
    .await
}
