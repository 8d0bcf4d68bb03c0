//! The connections of a cluster's clients, and the commands that have held a database up.

use std::time::Duration;

use bytes::Bytes;
use kvorum_wire::v1;

use super::{Respondent, Service, convert_all};
#[cfg(feature = "serde")]
use crate::json::field;
use crate::{Client, Error};

/// The clients of all nodes.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Clients {
    /// The number of connections, including those that are not listed.
    pub total: u64,
    /// Those that are stuck come first, and then the busiest.
    pub connections: Vec<ClientConnection>,
    /// The latest 128, the newest first.
    pub slow_commands: Vec<SlowCommand>,
    /// The members, sorted by name. Those that did not answer are not covered.
    #[cfg_attr(feature = "serde", serde(rename = "silent", serialize_with = "field::silent"))]
    pub members: Vec<Respondent>,
    /// The name of the node that responded.
    #[cfg_attr(feature = "serde", serde(rename = "seen_by"))]
    pub answered_by: String,
}

/// One connection. Its rates cover the last five to ten seconds.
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

impl Client {
    /// Returns at most `limit` connections, or 1,000 if that is 0, and at most 2,000 of each node.
    /// Needs the right `monitor`, and `read` on a keyspace to see the names of clients and keys.
    ///
    /// # Errors
    /// As [`Client::stats`].
    pub async fn clients(&self, limit: u32) -> Result<Clients, Error> {
        let call = async |mut node: Service| node.clients(v1::ClientsRequest { limit }).await;
        let response = self.monitor(call).await?;
        Ok(Clients {
            answered_by: response.answered_by,
            members: convert_all(response.members),
            total: response.total,
            connections: response.connections.into_iter().map(connection).collect(),
            slow_commands: response.slow_commands.into_iter().map(slow_command).collect(),
        })
    }
}

fn connection(connection: v1::ClientConnection) -> ClientConnection {
    ClientConnection {
        node: connection.node,
        port: connection.port,
        address: connection.address,
        user: connection.user,
        name: connection.name,
        keyspace: connection.keyspace,
        command: connection.command,
        requests_per_second: connection.requests_per_second,
        bytes_in_per_second: connection.bytes_in_per_second,
        bytes_out_per_second: connection.bytes_out_per_second,
        unread_bytes: connection.unread_bytes,
        waits_for: connection.waits_for,
        key: connection.key,
        age: Duration::from_millis(connection.age_ms),
        waited: connection.waited_ms.map(Duration::from_millis),
    }
}

fn slow_command(slow: v1::SlowCommand) -> SlowCommand {
    SlowCommand {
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
