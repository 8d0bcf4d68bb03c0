//! Connections and slow commands. `monitor.proto` describes the fields.

use std::cmp::Reverse;

use bytes::Bytes;
use kvorum_frontend::{SlowCommand, SlowCommands, Wait};

/// The most connections in the report of one member.
pub(crate) const MAX_CONNECTIONS_OF_MEMBER: usize = 2000;
/// A request that has run for this long counts as stuck.
const STUCK_MS: u64 = 500;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ClientsReport {
    pub(crate) total: u64,
    pub(crate) connections: Vec<ClientConnection>,
    pub(crate) slow_commands: Vec<SlowCommand>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ClientConnection {
    pub(crate) node: String,
    pub(crate) port: String,
    pub(crate) address: String,
    pub(crate) user: String,
    pub(crate) name: Option<String>,
    pub(crate) keyspace: String,
    pub(crate) command: String,
    pub(crate) age_ms: u64,
    pub(crate) requests_per_second: f64,
    pub(crate) bytes_in_per_second: f64,
    pub(crate) bytes_out_per_second: f64,
    pub(crate) unread_bytes: u64,
    pub(crate) waits_for: String,
    pub(crate) key: Option<Bytes>,
    pub(crate) waited_ms: Option<u64>,
}

impl ClientsReport {
    /// Keeps the `limit` most notable connections, and the latest slow commands.
    pub(crate) fn merge(reports: impl IntoIterator<Item = Self>, limit: usize) -> Self {
        let mut all = Self::default();
        for report in reports {
            all.total = all.total.saturating_add(report.total);
            all.connections.extend(report.connections);
            all.slow_commands.extend(report.slow_commands);
        }
        all.connections.sort_by_cached_key(|connection| Reverse(connection.rank()));
        all.connections.truncate(limit);
        all.slow_commands.sort_by_key(|slow| Reverse(slow.at_us));
        all.slow_commands.truncate(SlowCommands::KEPT);
        all
    }

    /// Removes all arguments, and the names that belong to keyspaces which may not be read.
    pub(crate) fn redact(&mut self, may_read: impl Fn(&str) -> bool) {
        for connection in &mut self.connections {
            if !connection.keyspace.is_empty() && !may_read(&connection.keyspace) {
                connection.name = None;
                connection.key = None;
            }
        }
        for slow in &mut self.slow_commands {
            slow.words.clear();
            if !may_read(&slow.keyspace) {
                slow.name = None;
                slow.key = None;
            }
        }
    }
}

impl ClientConnection {
    /// Clients that do not read rank highest, then stuck requests, and then the busiest.
    fn rank(&self) -> impl Ord + use<> {
        let unread = if self.waits_for == Wait::Reader.name() { self.unread_bytes } else { 0 };
        let is_running = [Wait::Cluster.name(), Wait::Memory.name()].contains(&&*self.waits_for);
        let stuck_ms = self.waited_ms.filter(|waited| is_running && *waited >= STUCK_MS);
        let traffic = self.bytes_in_per_second + self.bytes_out_per_second;
        (unread, stuck_ms, self.requests_per_second.ceil() as u64, traffic as u64, self.age_ms)
    }
}
