//! The messages of the `PeerMonitor` service. What a peer sends is cut to this node's limits.

use std::time::Duration;

use kvorum_record::{KeyspaceId, NodeId};
use kvorum_stats::Entry;
use kvorum_wire::v1;
use v1::node_report::Topic as Reported;
use v1::node_report_request::Topic as Requested;

use super::latency::{decode_buckets, encode_buckets};
use super::{each, non_empty};
use crate::report::{
    ContactsReport, Content, HotKeysReport, KeyId, KeyLabel, KeySummary, MAX_STEPS, NodeReport,
    SUMMARY_KEYS, Sample, Selection, StatsReport, Topic,
};

pub(crate) fn encode_request(topic: Topic) -> v1::NodeReportRequest {
    let topic = match topic {
        Topic::Stats { step } => Requested::Stats(step),
        Topic::Latency { step, selection } => Requested::Latency(v1::LatencyReportRequest {
            step,
            keyspace: selection.keyspace.unwrap_or_default(),
            operation: selection.operation.unwrap_or_default(),
        }),
        Topic::HotKeys => Requested::HotKeys(v1::Nothing {}),
        Topic::Diagnostics => Requested::Diagnostics(v1::Nothing {}),
        Topic::BigKeys { keyspace } => Requested::BigKeys(keyspace.unwrap_or_default()),
        Topic::Clients { limit } => Requested::Clients(limit as u32),
        Topic::SlowCommands { forget } => {
            Requested::SlowCommands(v1::SlowCommandsRequest { forget })
        }
        Topic::Disk { keyspace } => Requested::Disk(keyspace.unwrap_or_default()),
        Topic::Contacts => Requested::Contacts(v1::Nothing {}),
    };
    v1::NodeReportRequest { topic: Some(topic) }
}

/// `None` for a topic of a later version.
pub(crate) fn decode_request(request: v1::NodeReportRequest) -> Option<Topic> {
    Some(match request.topic? {
        Requested::Stats(step) => Topic::Stats { step },
        Requested::Latency(v1::LatencyReportRequest { step, keyspace, operation }) => {
            let selection =
                Selection { keyspace: non_empty(keyspace), operation: non_empty(operation) };
            Topic::Latency { step, selection }
        }
        Requested::HotKeys(_) => Topic::HotKeys,
        Requested::Diagnostics(_) => Topic::Diagnostics,
        Requested::BigKeys(keyspace) => Topic::BigKeys { keyspace: non_empty(keyspace) },
        Requested::Clients(limit) => Topic::Clients { limit: limit as usize },
        Requested::SlowCommands(request) => Topic::SlowCommands { forget: request.forget },
        Requested::Disk(keyspace) => Topic::Disk { keyspace: non_empty(keyspace) },
        Requested::Contacts(_) => Topic::Contacts,
    })
}

pub(crate) fn encode_report(report: NodeReport) -> v1::NodeReport {
    let topic = match report.content {
        Content::Stats(it) => Reported::Stats(v1::StatsReport {
            gauges: Some(it.gauges.into()),
            recent: it.recent.map(encode_sample),
            requests: each(it.requests, Into::into),
            keyspaces: each(it.keyspaces, Into::into),
            history: each(it.history, |sample| sample.map_or_default(encode_sample)),
        }),
        Content::Latency(latency) => Reported::Latency((*latency).into()),
        Content::HotKeys(it) => Reported::HotKeys(v1::HotKeysReport {
            duration_ms: it.duration.as_millis() as u64,
            reads: Some(encode_summary(&it.reads)),
            writes: Some(encode_summary(&it.writes)),
        }),
        Content::Diagnostics(diagnostics) => Reported::Diagnostics(diagnostics.into()),
        Content::BigKeys(keys) => {
            Reported::BigKeys(v1::BigKeysReport { keys: each(keys, Into::into) })
        }
        Content::Clients(clients) => Reported::Clients(clients.into()),
        Content::Disk(disk) => Reported::Disk(disk.into()),
        Content::Contacts(contacts) => Reported::Contacts(v1::ContactsReport {
            not_ready: contacts.not_ready.unwrap_or_default(),
            stopping: each(contacts.stopping, |id| id.0),
            unreachable: each(contacts.unreachable, |id| id.0),
        }),
    };
    let NodeReport { node, version, http, .. } = report;
    v1::NodeReport { node: node.0, version, http, topic: Some(topic) }
}

/// `None` if a required part is missing.
pub(crate) fn decode_report(report: v1::NodeReport) -> Option<NodeReport> {
    let content = match report.topic? {
        Reported::Stats(it) => Content::Stats(Box::new(StatsReport {
            gauges: it.gauges?.into(),
            recent: it.recent.and_then(decode_sample),
            requests: each(it.requests, Into::into),
            keyspaces: each(it.keyspaces, Into::into),
            history: it.history.into_iter().take(MAX_STEPS).map(decode_sample).collect(),
        })),
        Reported::Latency(latency) => Content::Latency(Box::new(latency.into())),
        Reported::HotKeys(it) => Content::HotKeys(HotKeysReport {
            duration: Duration::from_millis(it.duration_ms),
            reads: decode_summary(it.reads?),
            writes: decode_summary(it.writes?),
        }),
        Reported::BigKeys(big) => Content::BigKeys(each(big.keys, Into::into)),
        Reported::Clients(clients) => Content::Clients(clients.into()),
        Reported::Disk(disk) => Content::Disk(disk.into()),
        Reported::Contacts(contacts) => Content::Contacts(ContactsReport {
            node: NodeId(report.node),
            not_ready: non_empty(contacts.not_ready),
            stopping: each(contacts.stopping, NodeId),
            unreachable: each(contacts.unreachable, NodeId),
        }),
        Reported::Diagnostics(diagnostics) => Content::Diagnostics(diagnostics.into()),
    };
    let v1::NodeReport { node, version, http, .. } = report;
    Some(NodeReport { node: NodeId(node), version, http, content })
}

fn encode_sample(it: Sample) -> v1::UsageSample {
    v1::UsageSample {
        duration_ms: it.duration_ms,
        reads: it.reads,
        writes: it.writes,
        errors: it.errors,
        bytes_in: it.bytes_in,
        bytes_out: it.bytes_out,
        read_latency: Some(encode_buckets(&it.read_latency)),
        write_latency: Some(encode_buckets(&it.write_latency)),
        cpu_us: it.cpu_us,
        repair_keys: it.repair_keys,
        repair_bytes: it.repair_bytes,
        hints: it.hints,
        streaming: it.streaming,
        out_of_sync: it.out_of_sync,
    }
}

fn decode_sample(it: v1::UsageSample) -> Option<Sample> {
    (it.duration_ms > 0).then(|| Sample {
        duration_ms: it.duration_ms,
        reads: it.reads,
        writes: it.writes,
        errors: it.errors,
        bytes_in: it.bytes_in,
        bytes_out: it.bytes_out,
        read_latency: decode_buckets(it.read_latency),
        write_latency: decode_buckets(it.write_latency),
        cpu_us: it.cpu_us,
        repair_keys: it.repair_keys,
        repair_bytes: it.repair_bytes,
        hints: it.hints,
        streaming: it.streaming,
        out_of_sync: it.out_of_sync,
    })
}

fn encode_summary(summary: &KeySummary) -> v1::KeySummary {
    let entries = summary.entries().iter().map(|entry| v1::KeySummaryEntry {
        keyspace: entry.key.keyspace.0,
        token: entry.key.token,
        key: entry.label.start.clone(),
        truncated: entry.label.is_truncated,
        count: entry.count,
        error: entry.error,
        bytes: entry.weight,
    });
    v1::KeySummary { samples: summary.total(), floor: summary.floor(), entries: entries.collect() }
}

fn decode_summary(summary: v1::KeySummary) -> KeySummary {
    let entries = each(summary.entries, |it| {
        let key = KeyId { token: it.token, keyspace: KeyspaceId(it.keyspace) };
        let mut label = KeyLabel::of(&it.key);
        label.is_truncated |= it.truncated;
        Entry::new(key, label, it.count, it.error, it.bytes)
    });
    KeySummary::from_parts(SUMMARY_KEYS, summary.samples, summary.floor, entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_survive_encoding() {
        let read_latency = [(Duration::from_micros(300), 7)].into_iter().collect();
        let sample = Sample { duration_ms: 1000, reads: 7, read_latency, ..Sample::default() };
        let history = vec![Some(sample.clone()), None, Some(sample.clone())];
        let stats = StatsReport { recent: Some(sample), history, ..StatsReport::default() };
        let (mut reads, writes) = (KeySummary::new(SUMMARY_KEYS), KeySummary::new(SUMMARY_KEYS));
        reads.record(KeyId { token: 9, keyspace: KeyspaceId(2) }, 40, || KeyLabel::of(&[1; 300]));
        let hot = HotKeysReport { duration: Duration::from_secs(12), reads, writes };
        for content in [Content::Stats(Box::new(stats)), Content::HotKeys(hot)] {
            let (version, http) = ("1.2.3".to_owned(), "db1:7402".to_owned());
            let report = NodeReport { node: NodeId(5), version, http, content };
            assert_eq!(decode_report(encode_report(report.clone())), Some(report));
        }
        assert_eq!(decode_report(v1::NodeReport::default()), None);
    }
}
