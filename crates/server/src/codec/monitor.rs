//! The responses of the `Monitor` service in protobuf.

pub(crate) mod causes;
pub(crate) mod peer;

use kvorum_wire::v1;

use crate::report::{
    BigKey, CacheStats, ClientConnection, ClusterEvent, Diagnostics, DiskParts, HistoryPoint,
    HotKey, HotKeys, KeyspaceStats, LatencyQuantiles, MemberStats, NodeActivity, NodeDiagnostics,
    NodeGauges, RequestRate, RequestTraffic, Respondent, SeenMember, Stats, StreamGroup,
};

/// Converts in both directions between two structs of the same name and fields. A field after the
/// braces is an optional struct of that kind.
macro_rules! same_fields {
    ($name:ident { $($field:ident),* $(,)? } $($nested:ident)?) => {
        impl From<$name> for v1::$name {
            fn from(it: $name) -> Self {
                Self { $($field: it.$field,)* $($nested: it.$nested.map(Into::into))? }
            }
        }

        impl From<v1::$name> for $name {
            fn from(it: v1::$name) -> Self {
                Self { $($field: it.$field,)* $($nested: it.$nested.map(Into::into))? }
            }
        }
    };
}

same_fields!(LatencyQuantiles { p50_us, p99_us });
same_fields!(RequestRate { operation, outcome, per_second });
same_fields!(NodeActivity { cpu_cores, repair_keys, repair_bytes });
same_fields!(CacheStats { max_bytes, used_bytes, hits, misses, evictions });
same_fields!(KeyspaceStats { name, reads, writes, errors, bytes } cache);
same_fields!(SeenMember { name, id, peer, state, heartbeat_age_ms });
same_fields!(StreamGroup { name, consumers, pending, lag });
same_fields!(BigKey {
    keyspace, key, value_type, length, bytes, elements_per_second, bytes_per_second, version
} stream);
same_fields!(DiskParts { live, garbage, journal, log, hints, reserve, other });
same_fields!(ClientConnection {
    node,
    port,
    address,
    user,
    name,
    keyspace,
    command,
    age_ms,
    requests_per_second,
    bytes_in_per_second,
    bytes_out_per_second,
    unread_bytes,
    waits_for,
    key,
    waited_ms
});
same_fields!(NodeGauges {
    uptime_seconds,
    connections,
    cores,
    memory_bytes,
    memory_budget_bytes,
    store_bytes,
    disk_used_bytes,
    disk_bytes,
    hints,
    hint_bytes,
    repair_waiting,
    streaming,
    out_of_sync,
    repairing,
    leads,
});

pub(crate) fn stats(stats: Stats) -> v1::StatsResponse {
    let member = |it: MemberStats| v1::MemberStats {
        member: Some(respondent(it.member)),
        gauges: it.gauges.map(Into::into),
        traffic: it.traffic.map(traffic),
        activity: it.activity.map(Into::into),
    };
    let point = |it: HistoryPoint| v1::HistoryPoint {
        age_seconds: it.age_seconds,
        members: it.members,
        traffic: Some(traffic(it.traffic)),
        activity: Some(it.activity.into()),
        hints: it.hints,
        streaming: it.streaming,
        out_of_sync: it.out_of_sync,
    };
    v1::StatsResponse {
        answered_by: stats.answered_by,
        at_ms: stats.at_ms,
        members: each(stats.members, member),
        total: stats.total.map(traffic),
        keyspaces: each(stats.keyspaces, Into::into),
        step_seconds: stats.step_seconds,
        history: each(stats.history, point),
        events: each(stats.events, event),
    }
}

pub(crate) fn hot_keys(hot: HotKeys) -> v1::HotKeysResponse {
    let key = |it: HotKey| v1::HotKey {
        keyspace: it.keyspace,
        key: it.key,
        truncated: it.truncated,
        access: it.access.to_owned(),
        per_second: it.per_second,
        error_per_second: it.error_per_second,
        share: it.share,
        bytes_per_second: it.bytes_per_second,
        partition: it.partition,
        replicas: it.replicas,
    };
    v1::HotKeysResponse {
        answered_by: hot.answered_by,
        members: each(hot.members, respondent),
        window_seconds: hot.window_seconds,
        keys: each(hot.keys, key),
    }
}

pub(crate) fn diagnostics(all: Diagnostics) -> v1::DiagnosticsResponse {
    let members = each(all.members, |(member, diagnostics)| v1::MemberDiagnostics {
        member: Some(respondent(member)),
        diagnostics: diagnostics.map(node_diagnostics),
    });
    v1::DiagnosticsResponse { answered_by: all.answered_by, members }
}

fn node_diagnostics(it: NodeDiagnostics) -> v1::NodeDiagnostics {
    v1::NodeDiagnostics {
        settings: it.settings,
        metrics: it.metrics,
        events: each(it.events, event),
        members: each(it.members, Into::into),
        epoch: it.epoch,
        warnings: it.warnings,
    }
}

fn respondent(it: Respondent) -> v1::Respondent {
    v1::Respondent {
        name: it.name,
        id: it.id,
        dc: it.dc,
        rack: it.rack,
        state: it.state,
        answer: <&str>::from(it.answer).to_owned(),
        error: it.error.unwrap_or_default(),
        version: it.version.unwrap_or_default(),
        http: it.http.unwrap_or_default(),
    }
}

fn traffic(it: RequestTraffic) -> v1::RequestTraffic {
    v1::RequestTraffic {
        reads: it.reads,
        writes: it.writes,
        errors: it.errors,
        bytes_in: it.bytes_in,
        bytes_out: it.bytes_out,
        latency: it.latency.map(Into::into),
        read_latency: it.read_latency.map(Into::into),
        write_latency: it.write_latency.map(Into::into),
        requests: each(it.requests, Into::into),
    }
}

fn event(ClusterEvent { at_ms, kind, subject, message }: ClusterEvent) -> v1::ClusterEvent {
    v1::ClusterEvent { at_ms, kind, subject: subject.unwrap_or_default(), message }
}

fn each<T, U>(items: Vec<T>, convert: impl FnMut(T) -> U) -> Vec<U> {
    items.into_iter().map(convert).collect()
}

pub(crate) fn non_empty(text: String) -> Option<String> {
    if text.is_empty() { None } else { Some(text) }
}
