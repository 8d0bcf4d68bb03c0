//! Flags that select a cluster and a dataset.

use std::num::NonZeroUsize;
use std::time::Duration;

use clap::ValueEnum;
use kvorum_cli::{duration, endpoint};
use kvorum_client::{Consistency, Credentials, Level};
use kvorum_loadgen::target::{self, Backend};
use kvorum_loadgen::workload::{Compressibility, Dataset, KeyPrefix, ValueSize};

/// Connection and request options.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Cluster {
    /// Addresses of cluster nodes
    #[arg(
        short,
        long = "endpoint",
        value_name = "HOST:PORT",
        env = "KVORUM_ENDPOINT",
        default_value = "127.0.0.1:7400",
        value_delimiter = ','
    )]
    pub(crate) endpoints: Vec<String>,
    /// Keyspace to use
    #[arg(short, long, value_name = "NAME", default_value = "default")]
    pub(crate) keyspace: String,
    /// Whether the keyspace comes from a context, and so was not chosen for the records.
    #[arg(skip)]
    pub(crate) has_keyspace_of_context: bool,
    /// Timeout for each operation, including retries
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = duration::parse_positive,
        default_value = "5s"
    )]
    pub(crate) timeout: Duration,
    /// Write consistency level: one, two, three, quorum, all, local_quorum, each_quorum or a number
    #[arg(short, long = "write-level", value_name = "LEVEL")]
    pub(crate) write: Option<Level>,
    /// Retry indeterminate writes; each write takes effect at most once
    #[arg(long)]
    pub(crate) retry: bool,
}

/// A cluster and the dataset in it.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Target {
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    /// Type of store or port at the endpoints
    #[arg(long = "target", value_enum, default_value_t = Kind::Kvorum)]
    pub(crate) kind: Kind,
    /// Number of records in the dataset
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=Dataset::MAX_RECORDS)
    )]
    pub(crate) records: u64,
    /// Value size, such as 4KiB; a range, such as 100..4KiB; or sizes with weights, such as
    /// 100:9,4KiB:1 [default: 100]
    #[arg(long, value_name = "SIZE")]
    pub(crate) value_size: Option<ValueSize>,
    /// Share of each value that is zeros, such as 50% [default: 0%]
    #[arg(long, value_name = "PERCENT")]
    pub(crate) compressible: Option<Compressibility>,
    /// Text in front of every key
    #[arg(long, value_name = "TEXT")]
    pub(crate) key_prefix: Option<KeyPrefix>,
    /// For Cassandra: after this time without a response, also send the request to another node
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub(crate) speculate: Option<Duration>,
    /// Use strict quorums: no fallback nodes, and reads return only what a write quorum has
    #[arg(long)]
    pub(crate) strict: bool,
    /// Use sloppy quorums: fallback nodes replace unreachable replicas, so reads may be stale
    #[arg(long, conflicts_with = "strict")]
    pub(crate) sloppy: bool,
    /// Seed for keys and values, to repeat a run's choices [default: a random one]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) seed: Option<u64>,
    /// Write even if that overwrites or evicts another program's keys
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct LoadArgs {
    #[command(flatten)]
    pub(crate) target: Target,
    /// Number of concurrent clients
    #[arg(long, value_name = "C", default_value = "64")]
    pub(crate) clients: NonZeroUsize,
}

/// The values of `--target`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// Kvorum nodes
    Kvorum,
    /// Kvorum's HTTP API
    Http,
    /// Kvorum's Redis port, or independent Redis servers
    Redis,
    /// Kvorum's Redis Cluster port, or nodes of a Redis Cluster
    RedisCluster,
    /// Kvorum's memcached port, or independent memcached servers
    Memcached,
    /// Members of an etcd cluster
    Etcd,
    /// Nodes of Cassandra or ScyllaDB; needs a build with the feature `cassandra`
    Cassandra,
}

impl From<Kind> for Backend {
    fn from(kind: Kind) -> Backend {
        match kind {
            Kind::Kvorum => Backend::Kvorum,
            Kind::Http => Backend::Http,
            Kind::Redis => Backend::Redis,
            Kind::RedisCluster => Backend::RedisCluster,
            Kind::Memcached => Backend::Memcached,
            Kind::Etcd => Backend::Etcd,
            Kind::Cassandra => Backend::Cassandra,
        }
    }
}

impl Cluster {
    /// Accepts the forms of endpoints that `kvctl` does, and adds the usual port of `kind`.
    pub(super) fn normalise_endpoints(&mut self, kind: Kind) -> Result<(), String> {
        for text in &mut self.endpoints {
            *text = endpoint::normalise(text, Backend::from(kind).default_port())?;
        }
        Ok(())
    }

    pub(crate) fn to_target(&self, credentials: Credentials) -> target::Target {
        let mut target = target::Target::new(&self.endpoints);
        target.keyspace = self.keyspace.clone();
        target.timeout = self.timeout;
        target.write_level = self.write;
        target.retry_indeterminate = self.retry;
        target.credentials = credentials;
        target
    }
}

impl Target {
    pub(crate) fn to_target(&self, credentials: Credentials) -> target::Target {
        let mut target = self.cluster.to_target(credentials);
        target.backend = self.kind.into();
        target.speculate = self.speculate;
        if self.strict {
            target.consistency = Some(Consistency::Strict);
        } else if self.sloppy {
            target.consistency = Some(Consistency::Sloppy);
        }
        target
    }

    /// Whether to look for an application's data before writing. A user who names a keyspace has
    /// chosen it for the records; the other stores have no such choice.
    pub(crate) fn needs_check(&self) -> bool {
        let has_keyspaces = matches!(self.kind, Kind::Kvorum | Kind::Http);
        let is_unnamed = self.cluster.keyspace == "default" || self.cluster.has_keyspace_of_context;
        !self.force && (!has_keyspaces || is_unnamed)
    }

    pub(crate) fn to_dataset(&self) -> Dataset {
        let mut dataset = Dataset::new(self.records);
        dataset.value_size = self.value_size.unwrap_or(dataset.value_size);
        dataset.compressibility = self.compressible.unwrap_or_default();
        dataset.key_prefix = self.key_prefix.unwrap_or_default();
        dataset.seed = self.seed.unwrap_or(dataset.seed);
        dataset
    }
}
