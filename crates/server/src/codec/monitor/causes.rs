//! Big keys, clients and disk usage in protobuf, for operators and between members.

use kvorum_frontend::SlowCommand;
use kvorum_wire::v1;

use super::each;
use crate::report::{ClientsReport, DiskReport, Gathered, VersionedKey, without_words};

pub(crate) fn big_keys(gathered: Gathered<Vec<VersionedKey>>) -> v1::BigKeysResponse {
    v1::BigKeysResponse {
        answered_by: gathered.answered_by,
        members: each(gathered.members, Into::into),
        keys: each(gathered.content, Into::into),
    }
}

pub(crate) fn clients(gathered: Gathered<ClientsReport>) -> v1::ClientsResponse {
    let v1::ClientsReport { total, connections, slow_commands } = gathered.content.into();
    v1::ClientsResponse {
        answered_by: gathered.answered_by,
        members: each(gathered.members, Into::into),
        total,
        connections,
        slow_commands,
    }
}

impl From<VersionedKey> for v1::BigKey {
    fn from(key: VersionedKey) -> Self {
        Self { version: key.version, ..key.big.into() }
    }
}

impl From<v1::BigKey> for VersionedKey {
    fn from(key: v1::BigKey) -> Self {
        Self { version: key.version, big: key.into() }
    }
}

impl From<ClientsReport> for v1::ClientsReport {
    fn from(report: ClientsReport) -> Self {
        let slow_commands = each(report.slow_commands, |mut slow| v1::SlowCommand {
            at_us: slow.at_us,
            words: std::mem::take(&mut slow.words),
            ..without_words(slow).into()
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
        Self { current: report.current.map(Into::into), history: each(report.history, Into::into) }
    }
}

impl From<v1::DiskReport> for DiskReport {
    fn from(report: v1::DiskReport) -> Self {
        Self { current: report.current.map(Into::into), history: each(report.history, Into::into) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_only_nodes_keep_survives_encoding() {
        let key = v1::BigKey { bytes: 2000, version: 7, ..v1::BigKey::default() };
        assert_eq!(v1::BigKey::from(VersionedKey::from(key.clone())), key);

        let slow = v1::SlowCommand {
            at_us: 1_000_234,
            duration_us: 15_001,
            keyspace: "db0".into(),
            command: "EVAL".into(),
            key: Some("queue".into()),
            node: "n1".into(),
            address: "client:5000".into(),
            user: "ada".into(),
            name: Some("reporting".into()),
            words: vec!["eval".into(), "return 1".into()],
        };
        let report = v1::ClientsReport { total: 3, connections: vec![], slow_commands: vec![slow] };
        assert_eq!(v1::ClientsReport::from(ClientsReport::from(report.clone())), report);
    }
}
