//! Conversions between the types and their protobuf messages.
//!
//! A node knows more about a big key and a slow command than these types hold, and adds that to
//! their messages. So it assembles the responses that list them itself.

mod form;
#[cfg(test)]
mod tests;

use std::time::Duration;

use kvorum_wire::v1;

use crate::{
    BigKey, BigKeys, CacheStats, ClientConnection, Clients, ClusterEvent, Diagnostics, DiskParts,
    DiskPoint, DiskUsage, HistoryPoint, HotKey, HotKeys, KeyspaceStats, Latency, MemberDiagnostics,
    MemberStats, NodeActivity, NodeDiagnostics, NodeDisk, NodeGauges, RequestRate, Respondent,
    SeenMember, SlowCommand, Stats, StreamGroup, Traffic,
};
use crate::{Latencies, LatencyCause, LatencyPoint, NodeWaits, RequestLatency, Waits};

/// Implements `From` in both directions between a type and its message. The fields in braces are
/// the same in both. Each further line names a field, its [`form`], and the field of the message.
macro_rules! convert {
    (
        $type:ident = $message:ident { $($same:ident),* $(,)? }
        $($field:ident = $form:ident($wire_field:ident);)*
    ) => {
        impl From<v1::$message> for $type {
            fn from(message: v1::$message) -> Self {
                Self {
                    $($same: message.$same,)*
                    $($field: form::$form::decode(message.$wire_field),)*
                }
            }
        }

        impl From<$type> for v1::$message {
            fn from(value: $type) -> Self {
                Self {
                    $($same: value.$same,)*
                    $($wire_field: form::$form::encode(value.$field),)*
                }
            }
        }
    };
}

convert! {
    Respondent = Respondent { name, id, dc, rack, state, answer }
    error = optional_text(error);
    version = optional_text(version);
    http = optional_text(http);
}

convert! {
    ClusterEvent = ClusterEvent { at_ms, kind, message }
    subject = optional_text(subject);
}

convert! {
    Stats = StatsResponse { answered_by, at_ms }
    members = list(members);
    total = optional(total);
    keyspaces = list(keyspaces);
    step = seconds_u32(step_seconds);
    history = list(history);
    events = list(events);
}

convert! {
    MemberStats = MemberStats {}
    member = required(member);
    gauges = optional(gauges);
    traffic = optional(traffic);
    activity = optional(activity);
}

convert! {
    Traffic = RequestTraffic { reads, writes, errors, bytes_in, bytes_out }
    latency = optional(latency);
    read_latency = optional(read_latency);
    write_latency = optional(write_latency);
    requests = list(requests);
}

convert! {
    Latency = LatencyQuantiles {}
    p50 = micros(p50_us);
    p99 = micros(p99_us);
    max = optional_micros(max_us);
}

convert! {
    Latencies = LatencyResponse { answered_by, at_ms, verdict }
    members = list(members);
    causes = list(causes);
    total = optional(total);
    requests = list(requests);
    nodes = list(nodes);
    step = seconds_u32(step_seconds);
    history = list(history);
}

convert! {
    LatencyCause = LatencyCause { kind, message }
    node = optional_text(node);
}

convert! {
    RequestLatency = RequestLatency { keyspace, operation, per_second }
    latency = required(latency);
}

convert! {
    NodeWaits = NodeWaits { node }
    waits = required(waits);
    slowest_peer = optional_text(slowest_peer);
}

convert! {
    Waits = Waits {}
    queue = optional_micros(queue_us);
    sync = optional_micros(sync_us);
    peer = optional_micros(peer_us);
    longest_turn = optional_micros(longest_turn_us);
    held_up = optional_micros(held_up_us);
    background = map(background);
}

convert! {
    LatencyPoint = LatencyPoint { members }
    age = seconds_u32(age_seconds);
    latency = optional(latency);
    waits = required(waits);
}

convert! { RequestRate = RequestRate { operation, outcome, per_second } }

convert! { NodeActivity = NodeActivity { cpu_cores, repair_keys, repair_bytes } }

convert! {
    NodeGauges = NodeGauges {
        connections, cores, memory_bytes, memory_budget_bytes, store_bytes, disk_used_bytes,
        disk_bytes, hints, hint_bytes, leads, repair_waiting, streaming, out_of_sync, repairing,
    }
    uptime = seconds(uptime_seconds);
}

convert! {
    KeyspaceStats = KeyspaceStats { name, reads, writes, errors, bytes }
    cache = optional(cache);
}

convert! { CacheStats = CacheStats { max_bytes, used_bytes, hits, misses, evictions } }

convert! {
    HistoryPoint = HistoryPoint { members, hints, streaming, out_of_sync }
    age = seconds_u32(age_seconds);
    traffic = optional(traffic);
    activity = optional(activity);
}

convert! {
    HotKeys = HotKeysResponse { answered_by }
    members = list(members);
    window = seconds_u32(window_seconds);
    keys = list(keys);
}

convert! {
    HotKey = HotKey {
        keyspace, key, truncated, access, per_second, error_per_second, share, bytes_per_second,
        partition, replicas,
    }
}

convert! { StreamGroup = StreamGroup { name, consumers, pending, lag } }

convert! {
    ClientConnection = ClientConnection {
        node, port, address, user, name, keyspace, command, requests_per_second,
        bytes_in_per_second, bytes_out_per_second, unread_bytes, waits_for, key, closed,
    }
    age = millis(age_ms);
    waited = optional_millis(waited_ms);
}

convert! {
    DiskUsage = DiskResponse { answered_by }
    members = list(members);
    nodes = list(nodes);
    total = required(total);
    history = list(history);
    freed_by = map(freed_by);
}

convert! {
    NodeDisk = NodeDisk {
        node, free_bytes, kept_free_bytes, value_table_bytes, write_amplification
    }
    parts = required(parts);
    keyspaces = map(keyspaces);
}

convert! { DiskParts = DiskParts { live, garbage, journal, log, hints, reserve, other } }

convert! {
    DiskPoint = DiskPoint {}
    age = millis(age_ms);
    parts = required(parts);
}

convert! {
    Diagnostics = DiagnosticsResponse { answered_by }
    members = list(members);
}

convert! {
    MemberDiagnostics = MemberDiagnostics {}
    member = required(member);
    diagnostics = optional(diagnostics);
}

convert! {
    NodeDiagnostics = NodeDiagnostics { settings, metrics, epoch, warnings }
    events = list(events);
    members = list(members);
}

convert! { SeenMember = SeenMember { name, id, peer, state, heartbeat_age_ms } }

impl From<v1::BigKeysResponse> for BigKeys {
    fn from(response: v1::BigKeysResponse) -> Self {
        Self {
            answered_by: response.answered_by,
            members: form::list::decode(response.members),
            keys: form::list::decode(response.keys),
        }
    }
}

impl From<v1::BigKey> for BigKey {
    fn from(big: v1::BigKey) -> Self {
        Self {
            keyspace: big.keyspace,
            key: big.key,
            value_type: big.value_type,
            length: big.length,
            bytes: big.bytes,
            elements_per_second: big.elements_per_second,
            bytes_per_second: big.bytes_per_second,
            groups: big.stream.map(|stream| form::list::decode(stream.groups)),
        }
    }
}

impl From<BigKey> for v1::BigKey {
    fn from(big: BigKey) -> Self {
        Self {
            keyspace: big.keyspace,
            key: big.key,
            value_type: big.value_type,
            length: big.length,
            bytes: big.bytes,
            elements_per_second: big.elements_per_second,
            bytes_per_second: big.bytes_per_second,
            stream: big
                .groups
                .map(|groups| v1::StreamGroups { groups: form::list::encode(groups) }),
            version: 0,
        }
    }
}

impl From<v1::ClientsResponse> for Clients {
    fn from(response: v1::ClientsResponse) -> Self {
        Self {
            answered_by: response.answered_by,
            members: form::list::decode(response.members),
            total: response.total,
            connections: form::list::decode(response.connections),
            slow_commands: form::list::decode(response.slow_commands),
        }
    }
}

impl From<v1::SlowCommand> for SlowCommand {
    fn from(slow: v1::SlowCommand) -> Self {
        Self {
            at_ms: slow.at_us / 1000,
            duration: Duration::from_micros(slow.duration_us),
            keyspace: slow.keyspace,
            command: slow.command,
            key: slow.key,
            node: slow.node,
            address: slow.address,
            user: slow.user,
            name: slow.name,
        }
    }
}

impl From<SlowCommand> for v1::SlowCommand {
    fn from(slow: SlowCommand) -> Self {
        Self {
            at_us: slow.at_ms.saturating_mul(1000),
            duration_us: form::micros::encode(slow.duration),
            keyspace: slow.keyspace,
            command: slow.command,
            key: slow.key,
            node: slow.node,
            address: slow.address,
            user: slow.user,
            name: slow.name,
            words: Vec::new(),
        }
    }
}
