//! Messages for tests. Each field has a value of its own, so that a lost or swapped one shows.

use bytes::Bytes;
use kvorum_wire::v1;

pub(crate) fn respondent() -> v1::Respondent {
    v1::Respondent {
        name: "n2".into(),
        id: "02".into(),
        dc: "dc1".into(),
        rack: "r1".into(),
        state: "down".into(),
        answer: "no_answer".into(),
        error: "too late".into(),
        version: "1.2.3".into(),
        http: "db2:7402".into(),
    }
}

fn event() -> v1::ClusterEvent {
    v1::ClusterEvent {
        at_ms: 900,
        kind: "down".into(),
        subject: "n2".into(),
        message: "n2 is down".into(),
    }
}

fn traffic() -> v1::RequestTraffic {
    let latency = |p50_us, p99_us| Some(v1::LatencyQuantiles { p50_us, p99_us, max_us: Some(12) });
    let rate = v1::RequestRate { operation: "get".into(), outcome: "ok".into(), per_second: 12.5 };
    v1::RequestTraffic {
        reads: 1.5,
        writes: 2.5,
        errors: 3.5,
        bytes_in: 4.5,
        bytes_out: 5.5,
        latency: latency(6, 7),
        read_latency: latency(8, 9),
        write_latency: latency(10, 11),
        requests: vec![rate],
    }
}

pub(crate) fn stats() -> v1::StatsResponse {
    let activity =
        Some(v1::NodeActivity { cpu_cores: Some(0.5), repair_keys: 1.5, repair_bytes: 2.5 });
    let gauges = v1::NodeGauges {
        uptime_seconds: 1,
        connections: 2,
        cores: 3,
        memory_bytes: Some(4),
        memory_budget_bytes: 5,
        store_bytes: 6,
        disk_used_bytes: Some(7),
        disk_bytes: Some(8),
        hints: 9,
        hint_bytes: 10,
        leads: Some(11),
        repair_waiting: 12,
        streaming: vec![13],
        out_of_sync: vec![14],
        repairing: vec![15],
    };
    let member = v1::MemberStats {
        member: Some(respondent()),
        gauges: Some(gauges),
        traffic: Some(traffic()),
        activity,
    };
    let cache = v1::CacheStats { max_bytes: 5, used_bytes: 6, hits: 7, misses: 8, evictions: 9 };
    let keyspace = v1::KeyspaceStats {
        name: "db0".into(),
        reads: 1.5,
        writes: 2.5,
        errors: 3.5,
        bytes: Some(4),
        cache: Some(cache),
    };
    let point = v1::HistoryPoint {
        age_seconds: 10,
        members: 2,
        traffic: Some(traffic()),
        activity,
        hints: 3,
        streaming: 4,
        out_of_sync: 5,
    };
    v1::StatsResponse {
        answered_by: "n1".into(),
        at_ms: 1000,
        members: vec![member],
        total: Some(traffic()),
        keyspaces: vec![keyspace],
        step_seconds: 5,
        history: vec![point],
        events: vec![event()],
    }
}

pub(crate) fn latencies() -> v1::LatencyResponse {
    let latency = traffic().latency;
    let waits = Some(v1::Waits {
        queue_us: Some(1),
        sync_us: Some(2),
        peer_us: Some(3),
        longest_turn_us: Some(4),
        held_up_us: Some(5),
        background: [("repair".into(), 6.5)].into(),
    });
    let cause = v1::LatencyCause { kind: "disk".into(), node: "n3".into(), message: "why".into() };
    let request = v1::RequestLatency {
        keyspace: "db0".into(),
        operation: "put".into(),
        per_second: 7.5,
        latency,
    };
    let node = v1::NodeWaits { node: "n1".into(), waits: waits.clone(), slowest_peer: "n3".into() };
    v1::LatencyResponse {
        answered_by: "n1".into(),
        at_ms: 1000,
        members: vec![respondent()],
        verdict: "slow".into(),
        causes: vec![cause],
        total: latency,
        requests: vec![request],
        nodes: vec![node],
        step_seconds: 5,
        history: vec![v1::LatencyPoint { age_seconds: 10, members: 2, latency, waits }],
    }
}

pub(crate) fn hot_keys() -> v1::HotKeysResponse {
    let key = v1::HotKey {
        keyspace: "db0".into(),
        key: Some(Bytes::from_static(b"\xff\x00")),
        truncated: true,
        access: "read".into(),
        per_second: 1.5,
        error_per_second: 2.5,
        share: 0.5,
        bytes_per_second: 3.5,
        partition: 4,
        replicas: vec!["n1".into()],
    };
    v1::HotKeysResponse {
        answered_by: "n1".into(),
        members: vec![respondent()],
        window_seconds: 12,
        keys: vec![key],
    }
}

pub(crate) fn big_key() -> v1::BigKey {
    let group = v1::StreamGroup { name: "billing".into(), consumers: 5, pending: 6, lag: Some(7) };
    v1::BigKey {
        keyspace: "db0".into(),
        key: Some("events".into()),
        value_type: "stream".into(),
        length: Some(1),
        bytes: 2,
        elements_per_second: 3.5,
        bytes_per_second: 4.5,
        version: 0,
        stream: Some(v1::StreamGroups { groups: vec![group] }),
    }
}

pub(crate) fn connection() -> v1::ClientConnection {
    v1::ClientConnection {
        node: "n1".into(),
        port: "redis".into(),
        address: "client:5000".into(),
        user: "ada".into(),
        name: Some("worker".into()),
        keyspace: "db0".into(),
        command: "BLPOP".into(),
        age_ms: 1,
        requests_per_second: 2.5,
        bytes_in_per_second: 3.5,
        bytes_out_per_second: 4.5,
        unread_bytes: 5,
        waits_for: "element".into(),
        key: Some("jobs".into()),
        waited_ms: Some(6),
        closed: 7,
    }
}

pub(crate) fn slow_command() -> v1::SlowCommand {
    v1::SlowCommand {
        at_us: 7000,
        duration_us: 15_001,
        keyspace: "db0".into(),
        command: "EVAL".into(),
        key: Some("jobs".into()),
        node: "n1".into(),
        address: "client:5000".into(),
        user: "ada".into(),
        name: Some("worker".into()),
        words: Vec::new(),
    }
}

pub(crate) fn disk() -> v1::DiskResponse {
    let parts = |live| v1::DiskParts {
        live,
        garbage: 2,
        journal: 3,
        log: 4,
        hints: 5,
        reserve: 6,
        other: 7,
    };
    let node = v1::NodeDisk {
        node: "n1".into(),
        parts: Some(parts(10)),
        keyspaces: [("db0".into(), parts(11))].into(),
        free_bytes: Some(8),
        kept_free_bytes: Some(9),
        value_table_bytes: Some(14),
        write_amplification: Some(1.5),
    };
    v1::DiskResponse {
        answered_by: "n1".into(),
        members: vec![respondent()],
        nodes: vec![node],
        total: Some(parts(12)),
        history: vec![v1::DiskPoint { age_ms: 5001, parts: Some(parts(13)) }],
        freed_by: [("log".into(), "a flush".into())].into(),
    }
}

pub(crate) fn diagnostics() -> v1::DiagnosticsResponse {
    let seen = v1::SeenMember {
        name: "n3".into(),
        id: "03".into(),
        peer: "db3:7401".into(),
        state: "up".into(),
        heartbeat_age_ms: Some(40),
    };
    let node = v1::NodeDiagnostics {
        settings: "shards = 2".into(),
        metrics: "kvorum_up 1".into(),
        events: vec![event()],
        members: vec![seen],
        epoch: 3,
        warnings: vec!["low disk".into()],
    };
    let member = v1::MemberDiagnostics { member: Some(respondent()), diagnostics: Some(node) };
    v1::DiagnosticsResponse { answered_by: "n1".into(), members: vec![member] }
}
