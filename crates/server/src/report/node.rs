//! What one node reports about itself: counts and summaries, which can still be merged.

use std::time::Duration;

use bytes::Bytes;
pub(crate) use kvorum_frontend::SAMPLE_ONE_IN;
use kvorum_monitor::{KeyspaceStats, NodeDiagnostics, NodeGauges, RequestRate};
use kvorum_record::{KeyspaceId, NodeId};
use kvorum_ring::PartitionId;
use kvorum_stats::{Distribution, Summary};

use super::{ClientsReport, DiskReport, LatencyReport, Selection, VersionedKey};

/// How far back a node's history reaches.
pub(crate) const HISTORY_SECONDS: u32 = 3600;
/// The maximum number of steps in a history.
pub(crate) const MAX_STEPS: usize = 120;
/// The number of entries in a summary of keys.
pub(crate) const SUMMARY_KEYS: usize = 64;
/// A summary keeps this much of a key.
pub(crate) const KEY_LABEL_BYTES: usize = 256;

/// What a node is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Topic {
    /// With a history in steps of this many seconds, unless it is 0.
    Stats {
        step: u32,
    },
    /// With a history of the selected requests, in steps as for `Stats`.
    Latency {
        step: u32,
        selection: Selection,
    },
    HotKeys,
    Diagnostics,
    BigKeys {
        keyspace: Option<String>,
    },
    Clients {
        limit: usize,
    },
    /// The node first forgets those of some keyspaces.
    SlowCommands {
        forget: Vec<String>,
    },
    /// With the history of one keyspace, or of the whole directory.
    Disk {
        keyspace: Option<String>,
    },
    Contacts,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NodeReport {
    pub(crate) node: NodeId,
    pub(crate) version: String,
    pub(crate) http: String,
    pub(crate) content: Content,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Content {
    Stats(Box<StatsReport>),
    Latency(Box<LatencyReport>),
    HotKeys(HotKeysReport),
    Diagnostics(NodeDiagnostics),
    BigKeys(Vec<VersionedKey>),
    Clients(ClientsReport),
    Disk(DiskReport),
    Contacts(super::ContactsReport),
}

impl Content {
    pub(crate) fn into_big_keys(self) -> Option<Vec<VersionedKey>> {
        if let Self::BigKeys(keys) = self { Some(keys) } else { None }
    }

    pub(crate) fn into_latency(self) -> Option<LatencyReport> {
        if let Self::Latency(report) = self { Some(*report) } else { None }
    }

    pub(crate) fn into_clients(self) -> Option<ClientsReport> {
        if let Self::Clients(clients) = self { Some(clients) } else { None }
    }

    pub(crate) fn into_contacts(self) -> Option<super::ContactsReport> {
        if let Self::Contacts(contacts) = self { Some(contacts) } else { None }
    }

    pub(crate) fn into_disk(self) -> Option<DiskReport> {
        if let Self::Disk(disk) = self { Some(disk) } else { None }
    }
}

/// Why there is no report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoReport {
    OlderVersion,
    Omitted,
    Failed(String),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StatsReport {
    pub(crate) gauges: NodeGauges,
    /// The last few seconds, to which `requests` and `keyspaces` also refer.
    pub(crate) recent: Option<Sample>,
    pub(crate) requests: Vec<RequestRate>,
    pub(crate) keyspaces: Vec<KeyspaceStats>,
    /// One per step, the newest first.
    pub(crate) history: Vec<Option<Sample>>,
}

/// What a node has counted during `duration_ms`, which is not 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sample {
    pub(crate) duration_ms: u64,
    pub(crate) reads: u64,
    pub(crate) writes: u64,
    pub(crate) errors: u64,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) read_latency: Distribution,
    pub(crate) write_latency: Distribution,
    pub(crate) cpu_us: Option<u64>,
    pub(crate) repair_keys: u64,
    pub(crate) repair_bytes: u64,
    /// The highest numbers during that time.
    pub(crate) hints: u64,
    pub(crate) streaming: u64,
    pub(crate) out_of_sync: u64,
}

impl Sample {
    /// Adds another period of the same node.
    pub(crate) fn extend(&mut self, other: &Self) {
        self.duration_ms += other.duration_ms;
        self.reads += other.reads;
        self.writes += other.writes;
        self.errors += other.errors;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.read_latency.merge(&other.read_latency);
        self.write_latency.merge(&other.write_latency);
        self.cpu_us = self.cpu_us.into_iter().chain(other.cpu_us).reduce(u64::saturating_add);
        self.repair_keys += other.repair_keys;
        self.repair_bytes += other.repair_bytes;
        self.hints = self.hints.max(other.hints);
        self.streaming = self.streaming.max(other.streaming);
        self.out_of_sync = self.out_of_sync.max(other.out_of_sync);
    }
}

/// Sampled requests by partition.
pub(crate) type PartitionSummary = Summary<(KeyspaceId, PartitionId), ()>;

/// Keys are told apart by their keyspace and token, and weighed in bytes.
pub(crate) type KeySummary = Summary<KeyId, KeyLabel>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyId {
    pub(crate) token: u64,
    pub(crate) keyspace: KeyspaceId,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct KeyLabel {
    pub(crate) start: Bytes,
    pub(crate) is_truncated: bool,
}

impl KeyLabel {
    /// Copies the key, which would otherwise keep a whole receive buffer alive.
    pub(crate) fn of(key: &[u8]) -> Self {
        let start = Bytes::copy_from_slice(&key[..key.len().min(KEY_LABEL_BYTES)]);
        Self { is_truncated: start.len() < key.len(), start }
    }
}

/// The requests that were sampled during `duration`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct HotKeysReport {
    pub(crate) duration: Duration,
    pub(crate) reads: KeySummary,
    pub(crate) writes: KeySummary,
}
