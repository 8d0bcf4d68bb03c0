//! The flags of `kvbench run`.

use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, ValueEnum};
use kvorum_cli::duration;
use kvorum_client::Level;
use kvorum_loadgen::driver::{ChaosPlan, Rate};
use kvorum_loadgen::report::Condition;
use kvorum_loadgen::workload::{self, Workload};

use super::Target;

#[derive(Debug, Clone, clap::Args)]
#[command(group(ArgGroup::new("length").args(["duration", "ops"])))]
#[command(mut_arg("records", |records| records.required(false).default_value("10000")))]
#[command(group(ArgGroup::new("sharing").args(["connections", "own_connections"])))]
pub(crate) struct RunArgs {
    #[command(flatten)]
    pub(crate) target: Target,
    /// How many replicas must answer each read
    #[arg(short, long = "read-level", value_name = "LEVEL")]
    pub(crate) read: Option<Level>,
    /// What the clients do: YCSB's a b c d e f, put, get, or a file such as mine.toml
    #[arg(long, value_name = "NAME|FILE", default_value = "a")]
    pub(crate) workload: Workload,
    /// Which records they choose [default: zipfian; latest for d; or what the file says]
    #[arg(long, value_enum)]
    pub(crate) distribution: Option<Distribution>,
    /// How many clients there are, each with one operation at a time
    #[arg(long, value_name = "C", default_value = "64")]
    pub(crate) clients: NonZeroUsize,
    /// How long to measure [default: 10s, unless --ops is given]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub(crate) duration: Option<Duration>,
    /// How many operations to measure
    #[arg(long, value_name = "N")]
    pub(crate) ops: Option<NonZeroU64>,
    /// How long to run before that
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "1s")]
    pub(crate) warm_up: Duration,
    /// Open loop: so many operations per second, whether the cluster keeps up or not; 1000..5000
    /// rises evenly over --duration
    #[arg(long, value_name = "OPS")]
    pub(crate) rate: Option<Rate>,
    /// Write the records first, as `kvbench load` does; implied if --records is not given
    #[arg(long)]
    pub(crate) load: bool,
    /// Compare it with the report of an earlier run, as `kvbench compare` does
    #[arg(long, value_name = "FILE.json", conflicts_with = "find_rate")]
    pub(crate) against: Option<PathBuf>,
    /// How many times to run, for `kvbench compare`; the report is that of the run with the median
    /// throughput
    #[arg(long, value_name = "N", default_value = "1", conflicts_with = "record")]
    pub(crate) repeat: NonZeroUsize,
    /// Open loop: find the highest rate at which this holds, such as 'p99<10ms'; each rate is tried
    /// for --duration
    #[arg(
        long,
        value_name = "CONDITION",
        conflicts_with_all = ["rate", "ops", "record", "assert", "repeat"]
    )]
    pub(crate) find_rate: Option<Condition>,
    /// End with exit code 1 unless all of these hold, such as 'p99<10ms,errors<0.1%'
    #[arg(long, value_name = "CONDITIONS", value_delimiter = ',')]
    pub(crate) assert: Vec<Condition>,
    /// Break a `kvnode dev` cluster meanwhile, such as 'kill n2 at 10s; start n2 at 20s' or 'pause
    /// n3 at 30s for 5s'
    #[arg(long, value_name = "PLAN", conflicts_with = "find_rate")]
    pub(crate) chaos: Option<ChaosPlan>,
    /// Report the first error of each operation; by default it is retried as by any client
    #[arg(long, conflicts_with = "retry")]
    pub(crate) no_retries: bool,
    /// The clients share so many connections
    #[arg(long, value_name = "N")]
    pub(crate) connections: Option<NonZeroUsize>,
    /// Each client has a connection of its own
    #[arg(long)]
    pub(crate) own_connections: bool,
    /// Also write what was measured as JSON
    #[arg(long, value_name = "FILE.json")]
    pub(crate) report: Option<PathBuf>,
    /// Also draw it, as a page for a browser
    #[arg(long, value_name = "FILE.html", conflicts_with = "find_rate")]
    pub(crate) html: Option<PathBuf>,
    /// Also write the histograms of all intervals, for `kvbench merge` and HdrHistogram's tools
    #[arg(long, value_name = "FILE.hlog", conflicts_with_all = ["find_rate", "repeat"])]
    pub(crate) hdr_log: Option<PathBuf>,
    /// Also write what was asked and answered, for `kvbench check --model register`
    #[arg(long, value_name = "FILE.jsonl")]
    pub(crate) record: Option<PathBuf>,
}

impl RunArgs {
    /// Fills in the defaults that depend on other flags.
    pub(super) fn complete(&mut self, has_records: bool) {
        self.load |= !has_records;
        if self.ops.is_none() {
            self.duration.get_or_insert(Duration::from_secs(10));
        }
        self.target.value_size = self.target.value_size.or(self.workload.value_size());
    }
}

/// The values of `--distribution`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Distribution {
    /// All alike
    Uniform,
    /// Few are chosen often, as in YCSB: constant 0.99, the popular ones scattered over the records
    Zipfian,
    /// The newest are chosen most often, with the same constant
    Latest,
}

impl From<Distribution> for workload::Distribution {
    fn from(distribution: Distribution) -> Self {
        match distribution {
            Distribution::Uniform => Self::Uniform,
            Distribution::Zipfian => Self::Zipfian,
            Distribution::Latest => Self::Latest,
        }
    }
}
