//! A node's configuration, and how it is made from flags, environment variables and a file.
//!
//! [`Config`] and [`Tuning`] hold valid values only. [`Settings`] holds text, with the origin of
//! each value, and [`Settings::validate`] parses it. [`Setting::all`] is the table from which
//! flags, help, errors and `kvnode config` are generated.
//!
//! ```
//! use kvorum_server::config::Settings;
//!
//! let mut settings = Settings::default();
//! settings.set("name", "n1");
//! settings.set("memory", "128MiB");
//! assert_eq!(settings.validate()?.config.memory, 128 << 20);
//! # Ok::<(), kvorum_server::config::SettingsError>(())
//! ```

mod address;
mod error;
mod file;
mod layers;
mod render;
mod seeds;
mod table;
mod unknown_variables;
mod validate;
mod warnings;

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use kvorum_engine::{Durability, EngineKind, MIN_MEMORY};
pub use kvorum_node::{DEFAULT_PAIR_BYTES, PAIR_BYTES_RANGE, Plan};
pub use kvorum_wire::PEER_PROTOCOLS;

pub use self::error::SettingsError;
pub use self::layers::Settings;
pub use self::table::{Setting, format_size};
pub use self::unknown_variables::unknown_variable_warnings;
pub use self::validate::Validated;

/// The configuration of one node.
#[derive(Clone, Debug)]
pub struct Config {
    /// Its name, unique in the cluster.
    pub name: String,
    /// Where its data stand.
    pub data_dir: PathBuf,
    /// Where it listens for clients and operators.
    pub listen: SocketAddr,
    /// Where it listens for other nodes.
    pub peer_listen: SocketAddr,
    /// Where it answers `/livez`, `/readyz` and `/metrics`.
    pub http_listen: SocketAddr,
    /// The address clients should use; the one it listens on when none is given.
    pub advertise: Option<String>,
    /// The address other nodes should use; the one it listens on when none is given.
    pub peer_advertise: Option<String>,
    /// Holds the key that all members share; without one nothing between nodes is authenticated.
    pub cluster_key_file: Option<PathBuf>,
    /// Peer addresses of some members. Empty nodes that are among them found a cluster, and so does
    /// one without seeds.
    pub seeds: Vec<String>,
    /// Its data centre.
    pub dc: String,
    /// Its rack.
    pub rack: String,
    /// The share of the data it takes, relative to the others'; 0 takes none.
    pub weight: u32,
    /// Where its data is kept.
    pub engine: EngineKind,
    /// When a write counts as stored.
    pub durability: Durability,
    /// Used if it founds a cluster.
    pub founding: Plan,
    /// What memory it may use, in bytes: see [`Shares`](kvorum_engine::Shares).
    pub memory: u64,
    /// How many bytes are kept for absent nodes, all shards together.
    pub hint_bytes: u64,
    /// How long they are kept, unless they stand in for a replica.
    pub hint_age: Duration,
    /// Data shards, each on a thread of its own.
    pub shards: usize,
}

/// The name that [`Plan`] had first.
pub type FoundingConfig = Plan;

/// What a program may leave as it is.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// What is read and fetched in a second to repair replicas, in bytes, all shards together;
    /// none: as much as requests leave room for.
    pub repair_rate: Option<u64>,
    /// What is fetched in a second of partitions that come here, in bytes; as above.
    pub transfer_rate: Option<u64>,
    /// Whether a new node takes its share of the data without being asked.
    pub joins: bool,
    /// The versions of the peer protocol that the node speaks.
    pub peer_protocols: RangeInclusive<u32>,
}

impl Default for Tuning {
    fn default() -> Self {
        Self { repair_rate: None, transfer_rate: None, joins: true, peer_protocols: PEER_PROTOCOLS }
    }
}

/// What is kept for absent nodes when nothing is configured.
#[must_use]
pub fn default_hints() -> kvorum_node::HintsConfig {
    kvorum_node::HintsConfig::default()
}

/// K when none is configured: half the cores leave room for the log, the disks and the clients.
#[must_use]
pub fn default_shards() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1))
}

/// The memory budget when none is configured: a quarter of what the machine has, or of what its
/// container may use.
#[must_use]
pub fn default_memory() -> u64 {
    (crate::host::memory_limit::available() / 4).max(MIN_MEMORY)
}

/// Whether a text can name a node, a data centre or a rack: they stand in lines and lists between
/// blanks, commas and equals signs.
#[must_use]
pub fn is_name(text: &str) -> bool {
    let is_apart = |c: char| c.is_whitespace() || c.is_control() || c == ',' || c == '=';
    (1..=255).contains(&text.len()) && !text.contains(is_apart)
}
