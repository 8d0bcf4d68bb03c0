//! The shapes of statistics, keys and clients. Missing data is `null`.

use super::{silent_names, text};
use crate::{
    BigKey, ClientConnection, HotKey, Latencies, LatencyPoint, MemberStats, SlowCommand, Stats,
    StreamGroup, Waits, shape, whole_micros, whole_millis,
};

shape!(Stats, |it| {
    seen_by: it.answered_by,
    at: it.at_ms,
    total: it.total,
    nodes: it.members,
    silent: silent_names(it.members.iter().map(|stats| &stats.member)),
    keyspaces: it.keyspaces,
    step_ms: whole_millis(it.step),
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

shape!(Latencies, |latencies| {
    seen_by: latencies.answered_by,
    at: latencies.at_ms,
    silent: silent_names(&latencies.members),
    verdict: latencies.verdict,
    causes: latencies.causes,
    total: latencies.total,
    requests: latencies.requests,
    nodes: latencies.nodes,
    step_ms: whole_millis(latencies.step),
    history: latencies.history,
});

shape!(Waits, |waits| {
    queue_us: waits.queue.map(whole_micros),
    sync_us: waits.sync.map(whole_micros),
    peer_us: waits.peer.map(whole_micros),
    longest_turn_us: waits.longest_turn.map(whole_micros),
    held_up_us: waits.held_up.map(whole_micros),
    background_slots_per_second: waits.background,
});

shape!(LatencyPoint, |point| {
    age_ms: whole_millis(point.age),
    nodes: point.members,
    latency: point.latency,
    waits: point.waits,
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

shape!(ClientConnection, |connection| {
    node: connection.node,
    port: connection.port,
    address: connection.address,
    user: connection.user,
    name: connection.name,
    keyspace: connection.keyspace,
    command: connection.command,
    age_ms: whole_millis(connection.age),
    requests_per_second: connection.requests_per_second,
    bytes_in_per_second: connection.bytes_in_per_second,
    bytes_out_per_second: connection.bytes_out_per_second,
    unread_bytes: connection.unread_bytes,
    waits_for: connection.waits_for,
    key: connection.key.as_ref().map(|key| text(key).0),
    key_encoding: connection.key.as_ref().map(|key| text(key).1.unwrap_or("utf8")),
    waited_ms: connection.waited.map(whole_millis),
    closed: connection.closed,
});

shape!(SlowCommand, |slow| {
    at: slow.at_ms,
    duration_us: whole_micros(slow.duration),
    keyspace: slow.keyspace,
    command: slow.command,
    key: slow.key.as_ref().map(|key| text(key).0),
    key_encoding: slow.key.as_ref().map(|key| text(key).1.unwrap_or("utf8")),
    node: slow.node,
    address: slow.address,
    user: slow.user,
    name: slow.name,
});
