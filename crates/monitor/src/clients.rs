//! The connections of a cluster's clients, and the commands that have held a database up.

use std::time::Duration;

use bytes::Bytes;

use crate::Respondent;
#[cfg(feature = "serde")]
use crate::json;

/// The clients of all nodes.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Clients {
    /// The number of open connections, including those that are not listed.
    pub total: u64,
    /// Those that are stuck come first, and then the busiest.
    pub connections: Vec<ClientConnection>,
    /// The latest 128, the newest first.
    pub slow_commands: Vec<SlowCommand>,
    /// The members, sorted by name. Those that did not answer are not covered.
    #[cfg_attr(feature = "serde", serde(rename = "silent", serialize_with = "json::silent"))]
    pub members: Vec<Respondent>,
    /// The name of the node that responded.
    #[cfg_attr(feature = "serde", serde(rename = "seen_by"))]
    pub answered_by: String,
}

/// One connection, whose rates cover the last five to ten seconds, or several
/// [closed](Self::closed) ones.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct ClientConnection {
    /// The name of the node to which the client is connected.
    pub node: String,
    /// The port, such as `client` or `redis`.
    pub port: String,
    /// The client's address.
    pub address: String,
    /// The client's user; empty before a login.
    pub user: String,
    /// From `CLIENT SETNAME`, or empty; `None` unless the user may read `keyspace`.
    pub name: Option<String>,
    /// The selected database of a Redis client; otherwise empty.
    pub keyspace: String,
    /// The last command of a Redis client; otherwise empty.
    pub command: String,
    /// The time since it was opened.
    pub age: Duration,
    /// Its reads and writes per second.
    pub requests_per_second: f64,
    /// What the client sends.
    pub bytes_in_per_second: f64,
    /// What the node sends.
    pub bytes_out_per_second: f64,
    /// The replies that the node holds, beyond those in the buffers of the socket.
    pub unread_bytes: u64,
    /// `nothing`, `cluster`, `element`, `messages`, `memory` or `reader`; later versions add more.
    pub waits_for: String,
    /// The start of the key whose element it waits for, if the user may read `keyspace`.
    pub key: Option<Bytes>,
    /// The age of its oldest request without a reply, if that is known.
    pub waited: Option<Duration>,
    /// If not 0, this sums up so many connections of one host and user that have closed in the last
    /// 30 to 60 seconds. The address then has no port, and is empty for all further hosts.
    pub closed: u64,
}

/// A Redis command, script or transaction for which all others of its database had to wait.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct SlowCommand {
    /// When it ended, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// For how long it ran, without any time in a queue.
    pub duration: Duration,
    /// The name of the database.
    pub keyspace: String,
    /// Such as `EVAL`, or `EXEC` for a transaction.
    pub command: String,
    /// The start of its first key, or empty; `None` unless the user may read the keyspace.
    pub key: Option<Bytes>,
    /// The client's node. This and the next three are empty if that runs an older version.
    pub node: String,
    /// The client's address.
    pub address: String,
    /// The client's user.
    pub user: String,
    /// The client's name, or empty; `None` unless the user may read the keyspace.
    pub name: Option<String>,
}
