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
    /// How many replicas must answer each read
    #[arg(short, long = "read-level", value_name = "LEVEL")]
    pub(crate) read: Option<Level>,
    /// What the clients write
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
    /// How many clients there are; each has a connection of its own, to one node after the other
    #[arg(long, value_name = "C", default_value = "8")]
    pub(crate) clients: NonZeroUsize,
    /// Nodes may stand in for replicas; then a read may miss a write
    #[arg(long)]
    pub(crate) sloppy: bool,
    /// Break a `kvnode dev` cluster meanwhile, such as 'kill n2 at 10s; start n2 at 20s' or 'pause
    /// n3 at 30s for 5s'
    #[arg(long, value_name = "PLAN")]
    pub(crate) chaos: Option<ChaosPlan>,
    /// What the clients choose is drawn from this; the same seed draws the same
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) seed: u64,
    /// Also write what was asked and answered, for `kvbench check --model register`
    #[arg(long, value_name = "FILE.jsonl")]
    pub(crate) record: Option<PathBuf>,
    /// text for people, json for programs
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    pub(crate) output: Output,
}

/// What the clients write, and so what may go wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// Each client overwrites a key of its own, and reads those of all
    Register,
    /// Each write adds a new key, and all must be there at the end
    Set,
    /// Each client counts in a key of its own, and a read adds up all of them
    Counter,
}

impl From<Mode> for verify::Mode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Register => Self::Register,
            Mode::Set => Self::Set,
            Mode::Counter => Self::Counter,
        }
    }
}
