//! Connections and slow commands.

use std::cmp::Reverse;
use std::time::Duration;

use kvorum_frontend::{SlowCommand, SlowCommands, Wait};
use kvorum_monitor::{ClientConnection, Clients};

use super::Gathered;

/// The most connections in the report of one member.
pub(crate) const MAX_CONNECTIONS_OF_MEMBER: usize = 2000;
/// A request that has run for this long counts as stuck.
const STUCK_AFTER: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ClientsReport {
    pub(crate) total: u64,
    pub(crate) connections: Vec<ClientConnection>,
    pub(crate) slow_commands: Vec<SlowCommand>,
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
        all.connections.sort_by_cached_key(|connection| Reverse(rank(connection)));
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

impl From<Gathered<ClientsReport>> for Clients {
    fn from(gathered: Gathered<ClientsReport>) -> Self {
        let ClientsReport { total, connections, slow_commands } = gathered.content;
        let mut clients = Self::default();
        clients.answered_by = gathered.answered_by;
        clients.members = gathered.members;
        clients.total = total;
        clients.connections = connections;
        clients.slow_commands = slow_commands.into_iter().map(without_words).collect();
        clients
    }
}

/// A slow command as operators see it. Its words may hold values, and are only for `SLOWLOG GET`.
pub(crate) fn without_words(slow: SlowCommand) -> kvorum_monitor::SlowCommand {
    let mut shown = kvorum_monitor::SlowCommand::default();
    shown.at_ms = slow.at_us / 1000;
    shown.duration = Duration::from_micros(slow.duration_us);
    shown.keyspace = slow.keyspace;
    shown.command = slow.command;
    shown.key = slow.key;
    shown.node = slow.node;
    shown.address = slow.address;
    shown.user = slow.user;
    shown.name = slow.name;
    shown
}

/// Clients that do not read rank highest, then stuck requests, and then the busiest.
fn rank(connection: &ClientConnection) -> impl Ord + use<> {
    let waits_for = connection.waits_for.as_str();
    let unread = if waits_for == Wait::Reader.name() { connection.unread_bytes } else { 0 };
    let is_running = [Wait::Cluster.name(), Wait::Memory.name()].contains(&waits_for);
    let stuck = connection.waited.filter(|waited| is_running && *waited >= STUCK_AFTER);
    let traffic = connection.bytes_in_per_second + connection.bytes_out_per_second;
    (unread, stuck, connection.requests_per_second.ceil() as u64, traffic as u64, connection.age)
}
