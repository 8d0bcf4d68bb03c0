//! Conversions of statistics from protobuf.

use core::time::Duration;

use kvorum_wire::v1;

use super::convert_all;
use crate::{
    CacheStats, HistoryPoint, KeyspaceStats, Latency, MemberStats, NodeActivity, NodeGauges,
    RequestRate, Stats, Traffic,
};

impl From<v1::StatsResponse> for Stats {
    fn from(response: v1::StatsResponse) -> Self {
        Self {
            answered_by: response.answered_by,
            at_ms: response.at_ms,
            members: convert_all(response.members),
            total: response.total.map(Into::into),
            keyspaces: convert_all(response.keyspaces),
            step: Duration::from_secs(response.step_seconds.into()),
            history: convert_all(response.history),
            events: convert_all(response.events),
        }
    }
}

impl From<v1::MemberStats> for MemberStats {
    fn from(stats: v1::MemberStats) -> Self {
        Self {
            member: stats.member.unwrap_or_default().into(),
            gauges: stats.gauges.map(Into::into),
            traffic: stats.traffic.map(Into::into),
            activity: stats.activity.map(Into::into),
        }
    }
}

impl From<v1::RequestTraffic> for Traffic {
    fn from(traffic: v1::RequestTraffic) -> Self {
        let latency = |quantiles: v1::LatencyQuantiles| Latency {
            p50: Duration::from_micros(quantiles.p50_us),
            p99: Duration::from_micros(quantiles.p99_us),
        };
        let rate = |v1::RequestRate { operation, outcome, per_second }| RequestRate {
            operation,
            outcome,
            per_second,
        };
        Self {
            reads: traffic.reads,
            writes: traffic.writes,
            errors: traffic.errors,
            bytes_in: traffic.bytes_in,
            bytes_out: traffic.bytes_out,
            latency: traffic.latency.map(latency),
            read_latency: traffic.read_latency.map(latency),
            write_latency: traffic.write_latency.map(latency),
            requests: traffic.requests.into_iter().map(rate).collect(),
        }
    }
}

impl From<v1::NodeActivity> for NodeActivity {
    fn from(activity: v1::NodeActivity) -> Self {
        Self {
            cpu_cores: activity.cpu_cores,
            repair_keys: activity.repair_keys,
            repair_bytes: activity.repair_bytes,
        }
    }
}

impl From<v1::NodeGauges> for NodeGauges {
    fn from(gauges: v1::NodeGauges) -> Self {
        Self {
            uptime: Duration::from_secs(gauges.uptime_seconds),
            connections: gauges.connections,
            cores: gauges.cores,
            memory_bytes: gauges.memory_bytes,
            memory_budget_bytes: gauges.memory_budget_bytes,
            store_bytes: gauges.store_bytes,
            disk_used_bytes: gauges.disk_used_bytes,
            disk_bytes: gauges.disk_bytes,
            hints: gauges.hints,
            hint_bytes: gauges.hint_bytes,
            leads: gauges.leads,
            repair_waiting: gauges.repair_waiting,
            streaming: gauges.streaming,
            out_of_sync: gauges.out_of_sync,
            repairing: gauges.repairing,
        }
    }
}

impl From<v1::KeyspaceStats> for KeyspaceStats {
    fn from(keyspace: v1::KeyspaceStats) -> Self {
        Self {
            name: keyspace.name,
            reads: keyspace.reads,
            writes: keyspace.writes,
            errors: keyspace.errors,
            bytes: keyspace.bytes,
            cache: keyspace.cache.map(|cache| {
                let v1::CacheStats { max_bytes, used_bytes, hits, misses, evictions } = cache;
                CacheStats { max_bytes, used_bytes, hits, misses, evictions }
            }),
        }
    }
}

impl From<v1::HistoryPoint> for HistoryPoint {
    fn from(point: v1::HistoryPoint) -> Self {
        Self {
            age: Duration::from_secs(point.age_seconds.into()),
            members: point.members,
            traffic: point.traffic.map(Into::into),
            activity: point.activity.map(Into::into),
            hints: point.hints,
            streaming: point.streaming,
            out_of_sync: point.out_of_sync,
        }
    }
}
