//! The command line of `floors targets`.

use std::num::{NonZeroU32, NonZeroU64};
use std::path::PathBuf;
use std::time::Duration;

use crate::args::longer_than_nothing;

#[derive(Debug, clap::Args)]
#[command(after_help = format!("Groups and their rows:
{}

Examples:
  floors targets --valkey target/valkey/bin --report targets.json --chart targets.svg
  floors targets memory strong --skip cas-etcd
  floors targets put put-256 --before /tmp/old --rounds 9", super::rows::names()))]
pub(crate) struct TargetsArgs {
    /// Rows or groups to measure [default: all]
    #[arg(value_name = "ROW")]
    pub(super) rows: Vec<String>,
    /// Rows or groups to leave out
    #[arg(long, value_name = "ROW,...", value_delimiter = ',')]
    pub(super) skip: Vec<String>,
    /// Directory of kvnode, kvctl and kvbench [default: target/release]
    #[arg(long, value_name = "DIR")]
    pub(super) programs: Option<PathBuf>,
    /// Directory of an earlier build, which is measured in the same rounds
    #[arg(long, value_name = "DIR")]
    pub(super) before: Option<PathBuf>,
    /// Directory of valkey-server and valkey-benchmark [default: search the PATH]
    #[arg(long, value_name = "DIR")]
    pub(super) valkey: Option<PathBuf>,
    /// The etcd program, or its directory [default: search the PATH]
    #[arg(long, value_name = "PATH")]
    pub(super) etcd: Option<PathBuf>,
    /// Number of rounds
    #[arg(long, value_name = "R", default_value = "5")]
    pub(super) rounds: NonZeroU32,
    /// Length of one measurement; rounded up to whole seconds for valkey-benchmark
    #[arg(long, value_name = "DURATION", value_parser = longer_than_nothing, default_value = "5s")]
    pub(super) duration: Duration,
    /// How long to run before each measurement; rounded down to whole seconds for valkey-benchmark
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = humantime::parse_duration,
        default_value = "200ms"
    )]
    pub(super) warm_up: Duration,
    /// Number of records; the groups `strong` and `journal` use at most 20000
    #[arg(long, value_name = "N", default_value = "100000")]
    pub(super) records: NonZeroU64,
    /// Number of records that outgrow the memory budget, for the group `memory`
    #[arg(long, value_name = "N", default_value = "2000000")]
    pub(super) large_records: NonZeroU64,
    /// Also write the results as JSON
    #[arg(long, value_name = "FILE.json")]
    pub(super) report: Option<PathBuf>,
    /// Also draw the ratios as a bar chart
    #[arg(long, value_name = "FILE.svg")]
    pub(super) chart: Option<PathBuf>,
}
