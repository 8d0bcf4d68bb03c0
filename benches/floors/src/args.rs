//! The command line.

use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};

use crate::counts::CountsArgs;
use crate::targets::TargetsArgs;

/// Measures a Kvorum cluster, as ratios to Valkey, etcd or another Kvorum cluster.
#[derive(Debug, Parser)]
#[command(
    name = "floors",
    version,
    after_help = "Examples:
  floors counts put get --no-valgrind
  floors targets --valkey target/valkey/bin"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Measure every performance target, beside Valkey and etcd, in alternating rounds
    Targets(TargetsArgs),
    /// Count system calls, wake-ups, disk writes, instructions and allocations per operation
    Counts(CountsArgs),
    /// Measure the cost of larger values, more records and more nodes, in alternating rounds
    #[command(after_help = "Examples:
  floors scale --engine lsm
  floors scale --engine lsm --to-records 10000000 --to-value-size --to-nodes

Clients share one connection to each node. A --to-* flag without values skips that dimension.")]
    Scale(ScaleArgs),
    /// Measure request latency while a cluster grows from three nodes to six, and shrinks again
    Grow(GrowArgs),
}

/// The intensity and duration of the load.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Load {
    /// Number of clients, each with one request in flight
    #[arg(long, value_name = "C", default_value = "64")]
    pub(crate) clients: NonZeroUsize,
    /// How long to measure
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = longer_than_nothing,
        default_value = "5s"
    )]
    pub(crate) duration: Duration,
    /// How long to run before measuring
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = humantime::parse_duration,
        default_value = "1s"
    )]
    pub(crate) warm_up: Duration,
    /// Size of a value
    #[arg(long, value_name = "BYTES", default_value_t = 100)]
    pub(crate) value_size: u16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Engine {
    /// In memory, without disk I/O
    Memory,
    /// On disk, with durability `always`
    Lsm,
}

impl Engine {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Engine::Memory => "memory",
            Engine::Lsm => "lsm",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Workload {
    Put,
    Get,
}

/// The Kvorum configuration to measure, and the load.
#[derive(Debug, clap::Args)]
pub(crate) struct Trial {
    #[command(flatten)]
    pub(crate) load: Load,
    /// Storage engine of the nodes
    #[arg(long, value_enum, default_value_t = Engine::Memory)]
    pub(crate) engine: Engine,
    /// Number of rounds
    #[arg(long, value_name = "R", default_value = "3")]
    pub(crate) rounds: NonZeroU32,
    /// Number of records to load
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    pub(crate) records: u64,
    /// The kvnode program [default: the one in target/release]
    #[arg(long, value_name = "FILE")]
    pub(crate) kvnode: Option<PathBuf>,
    /// The kvbench program [default: the one in target/release]
    #[arg(long, value_name = "FILE")]
    pub(crate) kvbench: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ScaleArgs {
    #[command(flatten)]
    pub(crate) trial: Trial,
    /// Value sizes to compare
    #[arg(long, value_name = "BYTES", num_args = 0.., default_values_t = [1024])]
    pub(crate) to_value_size: Vec<u16>,
    /// Record counts to compare
    #[arg(long, value_name = "N", num_args = 0.., default_values_t = [1_000_000])]
    pub(crate) to_records: Vec<u64>,
    /// Cluster sizes to compare
    #[arg(long, value_name = "N", num_args = 0.., default_values_t = [6, 12])]
    pub(crate) to_nodes: Vec<usize>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct GrowArgs {
    /// Number of rounds, each with a new cluster
    #[arg(long, value_name = "R", default_value = "3")]
    pub(crate) rounds: NonZeroU32,
    /// Pin the first three nodes to one CPU, and the joining nodes and the clients to another
    #[arg(long)]
    pub(crate) apart: bool,
    /// Number of records to load
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    pub(crate) records: u64,
    /// Directory of kvnode, kvctl and kvbench [default: target/release]
    #[arg(long, value_name = "DIR")]
    pub(crate) programs: Option<PathBuf>,
}

impl Workload {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Workload::Put => "put",
            Workload::Get => "get",
        }
    }
}

pub(crate) fn longer_than_nothing(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(text) {
        Ok(duration) if !duration.is_zero() => Ok(duration),
        _ => Err("expected a positive duration such as 500ms, 5s or 2m".into()),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_definition_is_consistent() {
        Args::command().debug_assert();
    }
}
