//! The Redis port of a node.

use std::collections::BTreeMap;

use kvorum_wire::v1;

/// The Redis port of the responding node. Other nodes have their own figures.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct RedisStatus {
    /// The address that the port is bound to.
    pub address: String,
    /// The number of open connections.
    pub connections: u64,
    /// How often each unsupported command was refused since the node started, by its name in lower
    /// case. Commands that Redis does not have either are counted as `unknown`.
    pub unsupported_commands: BTreeMap<String, u64>,
    /// The kinds that have occurred since the node started. An older node reports none.
    pub incompatibilities: Vec<RedisIncompatibility>,
}

/// Requests of one kind that were refused, or ran without the atomicity that Redis gives them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct RedisIncompatibility {
    /// A stable name, such as `multi_key_script`. Later versions may add kinds.
    pub kind: String,
    /// The number of requests.
    pub count: u64,
    /// What happened to them, for people to read.
    pub description: String,
    /// What to change in the application or the node.
    pub remedy: String,
}

impl From<v1::RedisStatus> for RedisStatus {
    fn from(status: v1::RedisStatus) -> Self {
        let counts = status.unsupported_commands.into_iter().map(|it| (it.command, it.count));
        let convert = |found: v1::RedisIncompatibility| RedisIncompatibility {
            kind: found.kind,
            count: found.count,
            description: found.description,
            remedy: found.remedy,
        };
        Self {
            address: status.address,
            connections: status.connections,
            unsupported_commands: counts.collect(),
            incompatibilities: status.incompatibilities.into_iter().map(convert).collect(),
        }
    }
}
