//! The settings of the Redis protocol, and its kinds of ports.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_ring::Placement;

/// Enough to remove a million keys. The script's database waits meanwhile.
pub const SCRIPT_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Debug)]
pub struct Settings {
    /// Whether the commands of a connection take effect in order, even on different keys.
    pub is_ordered: bool,
    /// Whether a transaction that cannot be atomic is refused, instead of running in stages.
    pub has_single_key_transactions: bool,
    /// The placement of new databases, instead of the cluster's default.
    pub placement: Option<Placement>,
    /// How long a script may compute, instead of [`SCRIPT_TIMEOUT`].
    pub script_timeout: Option<Duration>,
    /// Further names of Sentinel masters, each with its database.
    pub master_names: BTreeMap<String, u8>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            is_ordered: true,
            has_single_key_transactions: true,
            placement: None,
            script_timeout: None,
            master_names: BTreeMap::new(),
        }
    }
}

/// The ports that speak the Redis protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RedisPort {
    Standalone,
    Sentinel,
    Cluster,
}

impl RedisPort {
    pub const ALL: [Self; 3] = [Self::Standalone, Self::Sentinel, Self::Cluster];

    pub fn listen_key(self) -> &'static str {
        ["redis-listen", "redis-sentinel-listen", "redis-cluster-listen"][self as usize]
    }

    /// The prefix of its settings.
    pub fn name(self) -> &'static str {
        self.listen_key().trim_end_matches("-listen")
    }

    /// As in `INFO` and `HELLO`.
    pub fn mode(self) -> &'static str {
        ["standalone", "sentinel", "cluster"][self as usize]
    }

    /// The port number that errors suggest.
    pub fn usual(self) -> u16 {
        [6379, 26379, 7000][self as usize]
    }
}

/// Whether one transaction can cover all keys of a database.
pub(crate) fn is_one_group(placement: Placement) -> bool {
    matches!(placement, Placement::Single(_) | Placement::Range(_))
}

/// Whether a database's commands run `by_group`, and not `by_key`.
pub(crate) fn has_journals(placement: Placement) -> bool {
    placement != Placement::Key
}
