//! The flags of `kvbench verify`.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use kvorum_cli::duration;
use kvorum_client::Level;
use kvorum_loadgen::driver::ChaosPlan;
use kvorum_loadgen::verify;

use super::{Cluster, Output};

#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    /// Read consistency level
    #[arg(short, long = "read-level", value_name = "LEVEL")]
    pub(crate) read: Option<Level>,
    /// Write pattern
    #[arg(long, value_enum, default_value_t = Mode::Register)]
    pub(crate) mode: Mode,
    /// How long to write
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = duration::parse_positive,
        default_value = "30s"
    )]
    pub(crate) duration: Duration,
    /// Number of clients; each has its own connection, assigned to the nodes round-robin
    #[arg(long, value_name = "C", default_value = "8")]
    pub(crate) clients: NonZeroUsize,
    /// Allow sloppy quorums (fallback nodes); reads may then be stale
    #[arg(long)]
    pub(crate) sloppy: bool,
    /// Inject faults into a `kvnode dev` cluster, such as 'kill n2 at 10s; start n2 at 20s' or
    /// 'pause n3 at 30s for 5s'; in a strong keyspace, `leader` names the first key's leader
    #[arg(long, value_name = "PLAN")]
    pub(crate) chaos: Option<ChaosPlan>,
    /// Random seed for the clients' choices
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) seed: u64,
    /// Also record the history of operations, for `kvbench check --model register`; with counters
    /// in a strong keyspace, use `--model counter`
    #[arg(long, value_name = "FILE.jsonl")]
    pub(crate) record: Option<PathBuf>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    pub(crate) output: Output,
}

/// The values of `--mode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// Each client overwrites its own key, and reads the keys of all clients; in a strong keyspace,
    /// clients share keys
    Register,
    /// Each write adds a new key, and all keys must be present at the end
    Set,
    /// Each client increments its own key, and a read sums all of the keys; in a strong keyspace,
    /// clients share counters
    Counter,
    /// Clients compare-and-set, write and delete shared keys; needs a strong keyspace
    Cas,
    /// Clients transfer money between accounts, and audit the total
    Transfer,
    /// Transactions read lists and append to them, and must be strictly serializable
    Append,
    /// Watchers must receive every transaction once, whole and in order
    Feed,
}

impl From<Mode> for verify::Mode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Register => Self::Register,
            Mode::Set => Self::Set,
            Mode::Counter => Self::Counter,
            Mode::Cas => Self::Cas,
            Mode::Transfer => Self::Transfer,
            Mode::Append => Self::Append,
            Mode::Feed => Self::Feed,
        }
    }
}
