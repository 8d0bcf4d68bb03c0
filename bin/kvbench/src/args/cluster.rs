//! The flags by which a cluster and the records in it are named.

use std::num::NonZeroUsize;
use std::time::Duration;

use clap::ValueEnum;
use kvorum_cli::duration;
use kvorum_client::{Consistency, Level};
use kvorum_loadgen::target::{self, Backend};
use kvorum_loadgen::workload::{Dataset, ValueSize};

/// The cluster, and how it is asked.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Cluster {
    /// Nodes of the cluster
    #[arg(
        short,
        long = "endpoint",
        value_name = "HOST:PORT",
        env = "KVORUM_ENDPOINT",
        default_value = "127.0.0.1:7400",
        value_delimiter = ','
    )]
    pub(crate) endpoints: Vec<String>,
    /// The keyspace
    #[arg(short, long, value_name = "NAME", default_value = "default")]
    pub(crate) keyspace: String,
    /// How long each operation may take, retries included
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = duration::parse_positive,
        default_value = "5s"
    )]
    pub(crate) timeout: Duration,
    /// How many replicas must hold each write: one two three quorum all local_quorum each_quorum or
    /// a number
    #[arg(short, long = "write-level", value_name = "LEVEL")]
    pub(crate) write: Option<Level>,
    /// Try writes again whose answer was lost: each takes effect at most once
    #[arg(long)]
    pub(crate) retry: bool,
}

/// The records in it.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Target {
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    /// What the endpoints are
    #[arg(long = "target", value_enum, default_value_t = Kind::Kvorum)]
    pub(crate) kind: Kind,
    /// How many records there are
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=Dataset::MAX_RECORDS)
    )]
    pub(crate) records: u64,
    /// The length of each value, such as 100 or 4KiB, or between two, such as 100..4KiB
    #[arg(long, value_name = "SIZE")]
    pub(crate) value_size: Option<ValueSize>,
    /// Only replicas count, nobody stands in for them
    #[arg(long)]
    pub(crate) strict: bool,
    /// What keys and values are drawn from; the same seed draws the same
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Debug, clap::Args)]
pub(crate) struct LoadArgs {
    #[command(flatten)]
    pub(crate) target: Target,
    /// How many clients write at a time
    #[arg(long, value_name = "C", default_value = "64")]
    pub(crate) clients: NonZeroUsize,
}

/// The values of `--target`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// Nodes of Kvorum
    Kvorum,
    /// Redis servers, each by itself
    Redis,
    /// Members of an etcd cluster
    Etcd,
}

impl Cluster {
    pub(crate) fn to_target(&self) -> target::Target {
        let mut target = target::Target::new(&self.endpoints);
        target.keyspace = self.keyspace.clone();
        target.timeout = self.timeout;
        target.write_level = self.write;
        target.retry_indeterminate = self.retry;
        target
    }
}

impl Target {
    pub(crate) fn to_target(&self) -> target::Target {
        let mut target = self.cluster.to_target();
        target.backend = match self.kind {
            Kind::Kvorum => Backend::Kvorum,
            Kind::Redis => Backend::Redis,
            Kind::Etcd => Backend::Etcd,
        };
        target.consistency = self.strict.then_some(Consistency::Strict);
        target
    }

    pub(crate) fn to_dataset(&self) -> Dataset {
        let mut dataset = Dataset::new(self.records);
        dataset.value_size = self.value_size.unwrap_or(dataset.value_size);
        dataset.seed = self.seed;
        dataset
    }
}
