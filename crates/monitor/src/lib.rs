#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod big_keys;
mod clients;
mod diagnostics;
mod disk;
mod duration;
mod hot_keys;
#[cfg(feature = "serde")]
pub mod json;
mod latency;
mod member_state;
mod members;
#[cfg(test)]
mod samples;
mod stats;
mod wire;

pub use big_keys::{BigKey, BigKeys, StreamGroup};
pub use clients::{ClientConnection, Clients, SlowCommand};
pub use diagnostics::{Diagnostics, MemberDiagnostics, NodeDiagnostics, SeenMember};
pub use disk::{DiskParts, DiskPoint, DiskUsage, NodeDisk};
pub use duration::{whole_micros, whole_millis};
pub use hot_keys::{HotKey, HotKeys};
pub use latency::{Latencies, LatencyCause, LatencyPoint, NodeWaits, RequestLatency, Waits};
pub use member_state::MemberState;
pub use members::{ClusterEvent, Respondent, answer};
pub use stats::{
    CacheStats, HistoryPoint, KeyspaceStats, Latency, MemberStats, NodeActivity, NodeGauges,
    RequestRate, Stats, Traffic,
};
