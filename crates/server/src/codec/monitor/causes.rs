//! Big keys, clients and disk usage in protobuf, for operators and between members.

use kvorum_frontend::SlowCommand;
use kvorum_wire::v1;

use super::{each, respondent};
use crate::report::{
    BigKey, ClientsReport, ClusterDisk, DiskPoint, DiskReport, Gathered, NodeDisk, StreamGroups,
};

pub(crate) fn big_keys(gathered: Gathered<Vec<BigKey>>) -> v1::BigKeysResponse {
    v1::BigKeysResponse {
        answered_by: gathered.answered_by,
        members: each(gathered.members, respondent),
        keys: each(gathered.content, Into::into),
    }
}

pub(crate) fn clients(gathered: Gathered<ClientsReport>) -> v1::ClientsResponse {
    let v1::ClientsReport { total, connections, slow_commands } = gathered.content.into();
    v1::ClientsResponse {
        answered_by: gathered.answered_by,
        members: each(gathered.members, respondent),
        total,
        connections,
        slow_commands,
    }
}

pub(crate) fn disk(gathered: Gathered<ClusterDisk>) -> v1::DiskResponse {
    let ClusterDisk { nodes, total, history, freed_by } = gathered.content;
    v1::DiskResponse {
        answered_by: gathered.answered_by,
        members: each(gathered.members, respondent),
        nodes: each(nodes, encode_node_disk),
        total: Some(total.into()),
        history: each(history, encode_point),
        freed_by: freed_by.into_iter().map(|(part, text)| (part.to_owned(), text)).collect(),
    }
}

impl From<StreamGroups> for v1::StreamGroups {
    fn from(stream: StreamGroups) -> Self {
        Self { groups: each(stream.groups, Into::into) }
    }
}

impl From<v1::StreamGroups> for StreamGroups {
    fn from(stream: v1::StreamGroups) -> Self {
        Self { groups: each(stream.groups, Into::into) }
    }
}

impl From<ClientsReport> for v1::ClientsReport {
    fn from(report: ClientsReport) -> Self {
        let slow_commands = each(report.slow_commands, |slow| v1::SlowCommand {
            at_us: slow.at_us,
            duration_us: slow.duration_us,
            keyspace: slow.keyspace,
            command: slow.command,
            key: slow.key,
            node: slow.node,
            address: slow.address,
            user: slow.user,
            name: slow.name,
            words: slow.words,
        });
        Self {
            total: report.total,
            connections: each(report.connections, Into::into),
            slow_commands,
        }
    }
}

impl From<v1::ClientsReport> for ClientsReport {
    fn from(report: v1::ClientsReport) -> Self {
        let slow_commands = each(report.slow_commands, |slow| SlowCommand {
            at_us: slow.at_us,
            duration_us: slow.duration_us,
            keyspace: slow.keyspace,
            command: slow.command,
            key: slow.key,
            node: slow.node,
            address: slow.address,
            user: slow.user,
            name: slow.name,
            words: slow.words,
        });
        Self {
            total: report.total,
            connections: each(report.connections, Into::into),
            slow_commands,
        }
    }
}

impl From<DiskReport> for v1::DiskReport {
    fn from(report: DiskReport) -> Self {
        Self {
            current: report.current.map(encode_node_disk),
            history: each(report.history, encode_point),
        }
    }
}

impl From<v1::DiskReport> for DiskReport {
    fn from(report: v1::DiskReport) -> Self {
        let current = report.current.map(|disk| NodeDisk {
            node: disk.node,
            parts: disk.parts.unwrap_or_default().into(),
            keyspaces: disk
                .keyspaces
                .into_iter()
                .map(|(name, parts)| (name, parts.into()))
                .collect(),
            free_bytes: disk.free_bytes,
            kept_free_bytes: disk.kept_free_bytes,
        });
        let history = each(report.history, |point| DiskPoint {
            age_ms: point.age_ms,
            parts: point.parts.unwrap_or_default().into(),
        });
        Self { current, history }
    }
}

fn encode_node_disk(disk: NodeDisk) -> v1::NodeDisk {
    v1::NodeDisk {
        node: disk.node,
        parts: Some(disk.parts.into()),
        keyspaces: disk.keyspaces.into_iter().map(|(name, parts)| (name, parts.into())).collect(),
        free_bytes: disk.free_bytes,
        kept_free_bytes: disk.kept_free_bytes,
    }
}

fn encode_point(point: DiskPoint) -> v1::DiskPoint {
    v1::DiskPoint { age_ms: point.age_ms, parts: Some(point.parts.into()) }
}
