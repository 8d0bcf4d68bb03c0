//! The shapes of statistics, hot keys and diagnostics. Missing data is `null`.

use core::time::Duration;

use super::admin::millis;
use super::keys::text;
use crate::{
    BigKey, BigKeys, CacheStats, ClientConnection, Clients, ClusterEvent, DiskParts, DiskPoint,
    DiskUsage, HistoryPoint, HotKey, HotKeys, KeyspaceStats, Latency, MemberStats, NodeActivity,
    NodeDisk, NodeGauges, RequestRate, Respondent, SeenMember, SlowCommand, Stats, StreamGroup,
    Traffic,
};

shape!(Stats, |it| {
    seen_by: it.answered_by,
    at: it.at_ms,
    total: it.total,
    nodes: it.members,
    silent: silent(it.members.iter().map(|stats| &stats.member)),
    keyspaces: it.keyspaces,
    step_ms: millis(it.step),
    history: it.history,
    events: it.events,
});

shape!(MemberStats, |it| {
    name: it.member.name,
    id: it.member.id,
    dc: it.member.dc,
    rack: it.member.rack,
    state: it.member.state,
    version: it.member.version,
    answer: it.member.answer,
    error: it.member.error,
    traffic: it.traffic,
    activity: it.activity,
    gauges: it.gauges,
});

shape!(Traffic, |it| {
    reads_per_second: it.reads,
    writes_per_second: it.writes,
    errors_per_second: it.errors,
    bytes_in_per_second: it.bytes_in,
    bytes_out_per_second: it.bytes_out,
    latency: it.latency,
    read_latency: it.read_latency,
    write_latency: it.write_latency,
    requests: it.requests,
});

shape!(Latency, |it| { p50_us: micros(it.p50), p99_us: micros(it.p99) });

shape!(RequestRate, |it| {
    operation: it.operation,
    outcome: it.outcome,
    per_second: it.per_second,
});

shape!(NodeActivity, |it| {
    cpu_cores: it.cpu_cores,
    repair_keys_per_second: it.repair_keys,
    repair_bytes_per_second: it.repair_bytes,
});

shape!(NodeGauges, |it| {
    uptime_ms: millis(it.uptime),
    connections: it.connections,
    cores: it.cores,
    memory_bytes: it.memory_bytes,
    memory_budget_bytes: it.memory_budget_bytes,
    store_bytes: it.store_bytes,
    disk_used_bytes: it.disk_used_bytes,
    disk_bytes: it.disk_bytes,
    hints: it.hints,
    hint_bytes: it.hint_bytes,
    leads: it.leads,
    repair_waiting: it.repair_waiting,
    streaming: it.streaming,
    out_of_sync: it.out_of_sync,
    repairing: it.repairing,
});

shape!(KeyspaceStats, |it| {
    name: it.name,
    reads_per_second: it.reads,
    writes_per_second: it.writes,
    errors_per_second: it.errors,
    bytes: it.bytes,
    cache: it.cache,
});

shape!(CacheStats, |stats| {
    max_bytes: stats.max_bytes,
    used_bytes: stats.used_bytes,
    hits: stats.hits,
    misses: stats.misses,
    evictions: stats.evictions,
});

shape!(HistoryPoint, |it| {
    age_ms: millis(it.age),
    nodes: it.members,
    traffic: it.traffic,
    activity: it.activity,
    hints: it.hints,
    streaming: it.streaming,
    out_of_sync: it.out_of_sync,
});

shape!(ClusterEvent, |it| {
    at: it.at_ms,
    kind: it.kind,
    subject: it.subject,
    message: it.message,
});

shape!(HotKeys, |it| {
    keys: it.keys,
    window_ms: millis(it.window),
    silent: silent(&it.members),
    seen_by: it.answered_by,
});

shape!(HotKey, |it| {
    keyspace: it.keyspace,
    key: it.key.as_ref().map(|key| text(key).0),
    key_encoding: it.key.as_ref().map(|key| text(key).1.unwrap_or("utf8")),
    truncated: it.truncated,
    access: it.access,
    per_second: it.per_second,
    error_per_second: it.error_per_second,
    share: it.share,
    bytes_per_second: it.bytes_per_second,
    partition: it.partition,
    replicas: it.replicas,
});

shape!(BigKeys, |big| {
    keys: big.keys,
    silent: silent(&big.members),
    seen_by: big.answered_by,
});

shape!(BigKey, |big| {
    keyspace: big.keyspace,
    key: big.key.as_ref().map(|key| text(key).0),
    key_encoding: big.key.as_ref().map(|key| text(key).1.unwrap_or("utf8")),
    value_type: big.value_type,
    length: big.length,
    bytes: big.bytes,
    elements_per_second: big.elements_per_second,
    bytes_per_second: big.bytes_per_second,
    groups: big.groups,
});

shape!(StreamGroup, |group| {
    name: text(&group.name).0,
    name_encoding: text(&group.name).1.unwrap_or("utf8"),
    consumers: group.consumers,
    pending: group.pending,
    lag: group.lag,
});

shape!(Clients, |clients| {
    total: clients.total,
    connections: clients.connections,
    slow_commands: clients.slow_commands,
    silent: silent(&clients.members),
    seen_by: clients.answered_by,
});

shape!(ClientConnection, |connection| {
    node: connection.node,
    port: connection.port,
    address: connection.address,
    user: connection.user,
    name: connection.name,
    keyspace: connection.keyspace,
    command: connection.command,
    age_ms: millis(connection.age),
    requests_per_second: connection.requests_per_second,
    bytes_in_per_second: connection.bytes_in_per_second,
    bytes_out_per_second: connection.bytes_out_per_second,
    unread_bytes: connection.unread_bytes,
    waits_for: connection.waits_for,
    key: connection.key.as_ref().map(|key| text(key).0),
    key_encoding: connection.key.as_ref().map(|key| text(key).1.unwrap_or("utf8")),
    waited_ms: connection.waited.map(millis),
});

shape!(SlowCommand, |slow| {
    at: slow.at_ms,
    duration_us: micros(slow.duration),
    keyspace: slow.keyspace,
    command: slow.command,
    key: slow.key.as_ref().map(|key| text(key).0),
    key_encoding: slow.key.as_ref().map(|key| text(key).1.unwrap_or("utf8")),
    node: slow.node,
    address: slow.address,
    user: slow.user,
    name: slow.name,
});

shape!(DiskUsage, |usage| {
    nodes: usage.nodes,
    total: usage.total,
    history: usage.history,
    freed_by: usage.freed_by,
    silent: silent(&usage.members),
    seen_by: usage.answered_by,
});

shape!(NodeDisk, |disk| {
    node: disk.node,
    parts: disk.parts,
    keyspaces: disk.keyspaces,
    free_bytes: disk.free_bytes,
    kept_free_bytes: disk.kept_free_bytes,
});

shape!(DiskParts, |parts| {
    live: parts.live,
    garbage: parts.garbage,
    journal: parts.journal,
    log: parts.log,
    hints: parts.hints,
    reserve: parts.reserve,
    other: parts.other,
});

shape!(DiskPoint, |point| {
    age_ms: millis(point.age),
    parts: point.parts,
});

shape!(SeenMember, |it| {
    name: it.name,
    id: it.id,
    peer: it.peer,
    state: it.state,
    heartbeat_age_ms: it.heartbeat_age_ms,
});

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

fn silent<'a>(members: impl IntoIterator<Item = &'a Respondent>) -> Vec<&'a str> {
    let silent = members.into_iter().filter(|member| !member.has_answered());
    silent.map(|member| member.name.as_str()).collect()
}
