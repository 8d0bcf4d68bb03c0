//! The Redis port of a node.

use std::collections::BTreeMap;

use kvorum_wire::internal::v1;

/// The Redis port of the responding node. Other nodes have their own figures.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedisStatus {
    /// The address that the port is bound to.
    pub address: String,
    /// The number of open connections.
    pub connections: u64,
    /// How often each unsupported command was refused since the node started, by its name in lower
    /// case. Commands that Redis does not have either are counted as `unknown`.
    pub unsupported_commands: BTreeMap<String, u64>,
}

impl From<v1::RedisStatus> for RedisStatus {
    fn from(status: v1::RedisStatus) -> Self {
        let counts = status.unsupported_commands.into_iter().map(|it| (it.command, it.count));
        Self {
            address: status.address,
            connections: status.connections,
            unsupported_commands: counts.collect(),
        }
    }
}
