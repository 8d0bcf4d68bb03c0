//! The command line.

use std::net::SocketAddr;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};

use crate::counts::CountsArgs;
use crate::targets::TargetsArgs;

/// Measures no-op baselines, which exchange the messages of a replicated store but store nothing,
/// and compares Kvorum with them.
#[derive(Debug, Parser)]
#[command(
    name = "floors",
    version,
    after_help = "Examples:
  floors run --clients 64 --duration 5s --value-size 100
  floors compare --rounds 5 --report ratios.json
  floors targets --valkey target/valkey/bin"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run one server in the foreground
    #[command(after_help = "Examples:
  floors serve --listen 127.0.0.1:7500
  floors serve --listen 127.0.0.1:7500 --peer-listen 127.0.0.1:7501 \\
               --peers 127.0.0.1:7511,127.0.0.1:7521

Without peers, it echoes every frame. With two peers, it copies each frame to both and echoes it
after the first acknowledgement. Once it is serving, it prints one line that starts with the word
`ready`.")]
    Serve(ServeArgs),
    /// Start the servers, drive them, and stop them
    #[command(after_help = "Examples:
  floors run --clients 64 --duration 5s --value-size 100
  floors run --target echo --clients 1 --duration 5s --value-size 1024 --report echo.json")]
    Run(RunArgs),
    /// Measure Kvorum as ratios to quorum-echo-3 and Redis, in alternating rounds
    #[command(after_help = "Examples:
  cargo build --release --bin kvnode --bin kvbench && floors compare --rounds 5
  floors compare --engine lsm --rounds 5
  floors compare --kvnode ./kvnode --kvbench ./kvbench --rounds 3 --duration 3s --report ratios.json

Each round measures the baseline quorum-echo-3, then starts three kvnodes (N = 3, quorum), loads
them, and runs puts and gets with shared connections and with one connection per client. With
--engine lsm, writes are on two disks before they are acknowledged, and Redis, if installed, is
measured with the same durability: one primary and two replicas, all with appendfsync always, and
WAIT 1 after each write. Each ratio is taken within a round, and the median over the rounds is
reported. All traffic uses the loopback interface.")]
    Compare(CompareArgs),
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

#[derive(Debug, clap::Args)]
pub(crate) struct ServeArgs {
    /// Address for clients
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) listen: SocketAddr,
    /// Address for peers
    #[arg(long, value_name = "ADDRESS", requires = "peers")]
    pub(crate) peer_listen: Option<SocketAddr>,
    /// Peer addresses of the other two servers
    #[arg(long, value_name = "ADDRESS,ADDRESS", value_delimiter = ',', requires = "peer_listen")]
    pub(crate) peers: Vec<SocketAddr>,
    /// Stop when standard input closes, so that the server does not outlive its parent
    #[arg(long, hide = true)]
    pub(crate) stop_with_stdin: bool,
}

/// The intensity and duration of the load.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Load {
    /// Number of clients, each with its own connection and one frame in flight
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
    /// Payload size of a frame
    #[arg(long, value_name = "BYTES", default_value_t = 100)]
    pub(crate) value_size: u16,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// Baseline to run
    #[arg(long, value_enum, default_value_t = Target::QuorumEcho)]
    pub(crate) target: Target,
    #[command(flatten)]
    pub(crate) load: Load,
    /// Operation name to use in the report; the frames are the same for both
    #[arg(long, value_enum, default_value_t = Workload::Put)]
    pub(crate) workload: Workload,
    /// Also write the results as JSON
    #[arg(long, value_name = "FILE.json")]
    pub(crate) report: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Target {
    /// One process that echoes every frame
    Echo,
    /// Three processes; each frame is copied to two peers and sent back after the first
    /// acknowledgement
    #[value(name = "quorum-echo-3")]
    QuorumEcho,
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

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Workload {
    /// Reported as updates
    Put,
    /// Reported as reads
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
pub(crate) struct CompareArgs {
    #[command(flatten)]
    pub(crate) trial: Trial,
    /// Also write the results as JSON
    #[arg(long, value_name = "FILE.json")]
    pub(crate) report: Option<PathBuf>,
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

impl Target {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Target::Echo => "echo",
            Target::QuorumEcho => "quorum-echo-3",
        }
    }
}

impl Workload {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Workload::Put => "put",
            Workload::Get => "get",
        }
    }

    /// kvbench's name for the operation.
    pub(crate) fn operation(self) -> &'static str {
        match self {
            Workload::Put => "update",
            Workload::Get => "read",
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
