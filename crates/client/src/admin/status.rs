//! The status of a cluster: its members and its ring. `admin/calls.rs` fetches it.

use core::time::Duration;

use kvorum_ring::Token;

#[cfg(feature = "serde")]
use crate::json::field;

/// The cluster as the responding node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Status {
    /// The cluster's id in hexadecimal; empty if the node has not joined a cluster.
    pub cluster: String,
    /// The layout's version; 0 if there is no layout yet.
    pub epoch: u64,
    /// `stable`, or `moving` during rebalancing.
    pub phase: String,
    /// The number of partitions.
    pub partitions: u32,
    /// All members, in the node's order.
    pub members: Vec<Member>,
    /// Human-readable warnings for operators.
    pub warnings: Vec<String>,
    /// The name of the node that responded.
    pub answered_by: String,
    /// That node's software version.
    pub version: String,
    /// Whether that node serves data.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub ready: bool,
    /// The sync state of each partition that the node shares with other nodes.
    pub in_step: Vec<InStep>,
}

/// The sync state of one partition of a node, relative to all other replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct InStep {
    /// The partition.
    pub partition: u32,
    /// How long the node has been in sync, that is, missing no write that another replica has.
    /// `None` if it is not in sync.
    #[cfg_attr(
        feature = "serde",
        serde(rename = "for_ms", serialize_with = "field::optional_millis")
    )]
    pub since: Option<Duration>,
}

/// One member of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Member {
    /// The member's name, unique in the cluster.
    pub name: String,
    /// The member's id, which stays the same if its address changes.
    pub id: String,
    /// The address for clients and operators.
    pub client: String,
    /// The address for other nodes.
    pub peer: String,
    /// The member's data centre.
    pub dc: String,
    /// The member's rack.
    pub rack: String,
    /// The member's share of the data, relative to other members.
    pub weight: u32,
    /// `up`, `suspect`, `unreachable`, `down`, `joining`, `leaving` or `left`.
    /// [`Member::member_state`] returns it as an enum.
    pub state: String,
    /// The number of partitions that the member holds.
    pub partitions: u32,
    /// The size of the member's data, in bytes.
    pub bytes: u64,
    /// Milliseconds since the member's heartbeat last advanced; `None` if none was ever received.
    pub heartbeat_age_ms: Option<u64>,
    /// Whether the member is recovering from possible loss of acknowledged writes. It serves no
    /// reads of a partition until it has resynced that partition.
    pub in_doubt: bool,
    /// The number of partitions resynced so far; 0 unless the member is recovering.
    pub pulled: u32,
    /// The total number of partitions to resync; 0 unless the member is recovering, and until the
    /// number is known.
    pub to_pull: u32,
    /// Whether the member's disk is almost full. It then rejects writes, but serves reads.
    pub disk_low: bool,
    /// Whether the member's store has failed. It serves nothing until the store is reopened.
    pub store_failed: bool,
    /// Whether the member's clock is wrong. It then coordinates no writes.
    pub clock_wrong: bool,
    /// The member's most recently reported load.
    pub load: Load,
}

/// The load of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Load {
    /// Requests per second, from clients and from other coordinators.
    #[cfg_attr(feature = "serde", serde(rename = "operations_per_second"))]
    pub operations: u64,
    /// The queueing delay of requests, in microseconds.
    pub queue_us: u64,
    /// Disk usage, in thousandths of the disk's size.
    pub disk_permille: u32,
    /// Memory usage, in thousandths of the node's limit.
    pub memory_permille: u32,
    /// The size of the disk in bytes; 0 if unknown.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub disk_bytes: u64,
}

/// The balance of the layout, or the placement of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Ring {
    /// The layout's version; 0 if there is no layout yet.
    pub epoch: u64,
    /// The number of partitions.
    pub partitions: u32,
    /// The replication factor per data centre: `3`, or `dc1=3,dc2=2`.
    pub replication: String,
    /// Each member's share, if no key was given.
    pub shares: Vec<Share>,
    /// The key's placement, if a key was given.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub place: Option<Place>,
}

/// The placement of a key: its partition and preference list.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Place {
    /// The key's position on the hash ring.
    #[cfg_attr(feature = "serde", serde(serialize_with = "field::display"))]
    pub token: Token,
    /// The key's partition.
    pub partition: u32,
    /// The names of the key's replicas, in order of preference.
    pub replicas: Vec<String>,
    /// The names of the fallback nodes, in order of preference.
    pub fallbacks: Vec<String>,
}

/// One member's share of the layout.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Share {
    /// The member's name.
    pub name: String,
    /// The member's data centre.
    pub dc: String,
    /// The member's rack.
    pub rack: String,
    /// The member's weight.
    pub weight: u32,
    /// The number of partitions that the member holds.
    pub partitions: u32,
    /// The number of partitions for which the member is the first replica.
    pub first: u32,
}
