//! A node's configuration, and how it is made from flags, environment variables and a file.
//!
//! [`Config`] holds valid values only. [`Settings`] holds text, with the origin of
//! each value, and [`Settings::validate`] parses it. [`Setting::all`] is the table from which
//! flags, help, errors and `kvnode config` are generated.
//!
//! ```
//! use kvorum_config::Settings;
//!
//! let mut settings = Settings::default();
//! settings.set("name", "n1");
//! settings.set("memory", "128MiB");
//! assert_eq!(settings.validate()?.memory, 128 << 20);
//! # Ok::<(), kvorum_config::SettingsError>(())
//! ```

#![forbid(unsafe_code)]

mod address;
mod console;
mod error;
mod file;
mod layers;
mod memcached;
pub mod memory_limit;
pub mod mounts;
mod redis;
mod render;
mod security;
mod seeds;
mod table;
mod unknown_variables;
mod validate;
mod warnings;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

pub use kvorum_cluster::{DEFAULT_PAIR_BYTES, PAIR_BYTES_RANGE, Plan};
pub use kvorum_engine::MIN_MEMORY;
use kvorum_engine::{Durability, EngineKind};
use kvorum_redis_port::RedisPort;
pub use kvorum_wire::PEER_PROTOCOLS;

pub use self::console::{ConsoleMode, ConsoleSettings};
pub use self::error::SettingsError;
pub use self::layers::Settings;
pub use self::memcached::MemcachedSettings;
pub use self::redis::RedisSettings;
pub use self::security::{CertificateSource, PeerTlsFiles, Protection, SecuritySettings};
pub use self::table::{Setting, format_size};
pub use self::unknown_variables::check_variables;

/// The configuration of one node, from [`Settings::validate`].
#[derive(Clone, Debug)]
pub struct Config {
    /// The node's name, unique in the cluster.
    pub name: String,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The listen address for clients and operators.
    pub listen: SocketAddr,
    /// The listen address for other nodes.
    pub peer_listen: SocketAddr,
    /// The listen address for the console, `/livez`, `/readyz` and `/metrics`.
    pub http_listen: SocketAddr,
    /// The address advertised to clients. Defaults to `listen`.
    pub advertise: Option<String>,
    /// The address advertised to other nodes. Defaults to `peer_listen`.
    pub peer_advertise: Option<String>,
    /// The file with the key that all members share. Without it, peer traffic is not authenticated,
    /// and a peer port beyond loopback needs [`Protection::Open`].
    pub cluster_key_file: Option<PathBuf>,
    /// Peer addresses of some members. Empty nodes that are themselves seeds bootstrap a cluster,
    /// as does an empty node without seeds.
    pub seeds: Vec<String>,
    /// The node's data centre.
    pub dc: String,
    /// The node's rack.
    pub rack: String,
    /// The node's share of the data, relative to other nodes. With 0 it stores none.
    pub weight: u32,
    /// The storage engine.
    pub engine: EngineKind,
    /// When a write is acknowledged as durable.
    pub durability: Durability,
    /// Cluster parameters, used only if this node bootstraps the cluster.
    pub founding: Plan,
    /// The memory budget in bytes; see [`Shares`](kvorum_engine::Shares).
    pub memory: u64,
    /// The limit on stored hints in bytes, across all shards.
    pub hint_bytes: u64,
    /// The maximum age of a best-effort hint. Hints that this node stores as a fallback do not
    /// expire.
    pub hint_age: Duration,
    /// Number of data shards. Each runs on its own thread.
    pub shards: usize,
    /// The limit on bytes read and fetched per second for anti-entropy repair, across all shards.
    /// `None` uses the capacity that client requests leave free.
    pub repair_rate: Option<u64>,
    /// The limit on bytes per second streamed to this node during rebalancing. `None` is as for
    /// `repair_rate`.
    pub transfer_rate: Option<u64>,
    /// Whether a new node joins the layout automatically.
    pub joins: bool,
    /// The peer protocol versions that the node supports.
    pub peer_protocols: RangeInclusive<u32>,
    /// The minimum age of a tombstone before it is purged.
    pub gc_grace: Duration,
    /// The settings for protected mode, TLS and the audit log.
    pub security: SecuritySettings,
    /// The settings of the Redis protocol.
    pub redis: RedisSettings,
    /// The settings of the memcached port.
    pub memcached: MemcachedSettings,
    /// The settings of the web console.
    pub console: ConsoleSettings,
    /// Client requests that take at least this long are logged; `None` logs none.
    pub slow_request: Option<Duration>,
    /// The log filter, in the syntax of `tracing_subscriber::EnvFilter`.
    pub log_filter: String,
    /// Whether to log JSON instead of text.
    pub log_json: bool,
    /// The settings of background verification.
    pub verify: VerifySettings,
    pub(crate) redis_advertise: BTreeMap<RedisPort, String>,
    pub(crate) redis_master_names: BTreeMap<String, u8>,
    /// All settings as TOML, without secrets, for diagnostics.
    pub redacted: String,
    /// Whether the client port's address comes from the route to the seeds.
    pub is_listen_detected: bool,
    /// Whether this node may bootstrap a cluster although no other node is in contact.
    pub may_bootstrap_alone: bool,
}

/// The pace of background verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerifySettings {
    /// Across all shards; 0 switches verification off.
    pub bytes_per_second: u64,
    /// The time between two verifications of a partition.
    pub interval: Duration,
}

impl VerifySettings {
    /// The interval, unless verification is off.
    pub fn active_interval(self) -> Option<Duration> {
        (self.bytes_per_second > 0).then_some(self.interval)
    }
}

impl Default for VerifySettings {
    /// A terabyte takes three days of each week.
    fn default() -> Self {
        Self { bytes_per_second: 4 << 20, interval: Duration::from_secs(7 * 24 * 60 * 60) }
    }
}

/// The default limits for hinted handoff.
#[must_use]
pub fn default_hints() -> kvorum_node::HintsConfig {
    kvorum_node::HintsConfig::default()
}

/// The default shard count: half the cores, which leaves CPU for the log, disk reads and clients.
#[must_use]
pub(crate) fn default_shards() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1))
}

/// The default memory budget: a quarter of the machine's memory, or of the container's limit.
#[must_use]
pub fn default_memory() -> u64 {
    (crate::memory_limit::available() / 4).max(MIN_MEMORY)
}

/// Whether an address can be reached, or comes, only from this machine. A wildcard is not loopback.
pub fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// Whether `text` is a valid node, data centre or rack name. Names appear in output and in lists
/// that are delimited by spaces, commas and equals signs, so they cannot contain these.
#[must_use]
pub fn is_name(text: &str) -> bool {
    let is_apart = |c: char| c.is_whitespace() || c.is_control() || c == ',' || c == '=';
    (1..=255).contains(&text.len()) && !text.contains(is_apart)
}
