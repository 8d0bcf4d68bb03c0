//! The shapes of statistics, hot keys and diagnostics. Missing data is `null`.

use core::time::Duration;

use super::admin::millis;
use super::keys::text;
use crate::{
    CacheStats, ClusterEvent, HistoryPoint, HotKey, HotKeys, KeyspaceStats, Latency, MemberStats,
    NodeActivity, NodeGauges, RequestRate, Respondent, SeenMember, Stats, Traffic,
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
