//! The flags of `kvbench run`.

use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::{ArgGroup, ValueEnum};
use kvorum_cli::duration;
use kvorum_client::Level;
use kvorum_loadgen::driver::{ChaosPlan, Rate};
use kvorum_loadgen::report::{Condition, RegressionLimit};
use kvorum_loadgen::workload::{self, Skew, Workload};

use super::Target;

#[derive(Debug, Clone, clap::Args)]
#[command(group(ArgGroup::new("length").args(["duration", "ops"])))]
#[command(mut_arg("records", |records| records.required(false).default_value("10000")))]
#[command(group(ArgGroup::new("sharing").args(["connections", "own_connections"])))]
pub(crate) struct RunArgs {
    #[command(flatten)]
    pub(crate) target: Target,
    /// Read consistency level
    #[arg(short, long = "read-level", value_name = "LEVEL")]
    pub(crate) read: Option<Level>,
    /// Workload: YCSB's a to f, put, get, cas, incr, newest, txn, watch, queue, or a file such
    /// as mine.toml
    #[arg(long, value_name = "NAME|FILE", default_value = "a")]
    pub(crate) workload: Workload,
    /// Key distribution [default: zipfian; latest for d; uniform for cas, incr, txn and watch; or
    /// as set in the workload file]
    #[arg(long, value_enum)]
    pub(crate) distribution: Option<Distribution>,
    /// Constant of the distributions zipfian and latest; a higher one makes hot records hotter
    /// [default: 0.99]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) skew: Option<Skew>,
    /// Number of concurrent clients, each with at most one operation in flight
    #[arg(long, value_name = "C", default_value = "64")]
    pub(crate) clients: NonZeroUsize,
    /// Number of watchers in workload watch, each with its own connection
    #[arg(long, value_name = "N", default_value = "1")]
    pub(crate) watchers: NonZeroUsize,
    /// Number of consumers in workload queue, each with its own connection [default: 16]
    #[arg(long, value_name = "N")]
    pub(crate) consumers: Option<NonZeroUsize>,
    /// How long to measure [default: 10s, unless --ops is given]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub(crate) duration: Option<Duration>,
    /// Number of operations to measure
    #[arg(long, value_name = "N")]
    pub(crate) ops: Option<NonZeroU64>,
    /// How long to run before measuring
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "1s")]
    pub(crate) warm_up: Duration,
    /// Begin the warm-up at this time, such as 2030-01-31T12:00:00Z or seconds since 1970, so that
    /// several generators start together
    #[arg(
        long,
        value_name = "TIME",
        value_parser = parse_time,
        conflicts_with_all = ["repeat", "find_rate"]
    )]
    pub(crate) start_at: Option<SystemTime>,
    /// Open loop: start this many operations per second, whether or not the cluster keeps up;
    /// 1000..5000 ramps linearly over --duration
    #[arg(long, value_name = "OPS")]
    pub(crate) rate: Option<Rate>,
    /// Write the records first, as `kvbench load` does; implied if --records is not given
    #[arg(long)]
    pub(crate) load: bool,
    /// Compare the result with an earlier report, as `kvbench compare` does
    #[arg(long, value_name = "FILE.json", conflicts_with = "find_rate")]
    pub(crate) against: Option<PathBuf>,
    /// Exit with code 1 if the result is worse than that of --against by more than this, as in
    /// `kvbench compare`
    #[arg(long, value_name = "LIMITS", requires = "against")]
    pub(crate) max_regression: Option<RegressionLimit>,
    /// Number of runs, for `kvbench compare`; the report describes the run with the median
    /// throughput
    #[arg(long, value_name = "N", default_value = "1", conflicts_with = "record")]
    pub(crate) repeat: NonZeroUsize,
    /// Open loop: find the highest rate that meets all conditions, such as
    /// 'p99<10ms,errors<0.1%'; each rate runs for --duration, and again if it fails
    #[arg(
        long,
        value_name = "CONDITIONS",
        conflicts_with_all = ["rate", "ops", "record", "assert", "repeat"]
    )]
    pub(crate) find_rate: Option<Condition>,
    /// Exit with code 1 unless all conditions hold, such as 'p99<10ms,errors<0.1%'
    #[arg(long, value_name = "CONDITIONS", value_delimiter = ',')]
    pub(crate) assert: Vec<Condition>,
    /// Inject faults into a `kvnode dev` cluster, such as 'kill n2 at 10s; start n2 at 20s' or
    /// 'pause n3 at 30s for 5s'; in a strong keyspace, `leader` names the first key's leader
    #[arg(long, value_name = "PLAN", conflicts_with = "find_rate")]
    pub(crate) chaos: Option<ChaosPlan>,
    /// Fail each operation on its first error, instead of retrying as a default client does
    #[arg(long, conflicts_with = "retry")]
    pub(crate) no_retries: bool,
    /// Number of connections that the clients share
    #[arg(long, value_name = "N")]
    pub(crate) connections: Option<NonZeroUsize>,
    /// Give each client its own connection
    #[arg(long)]
    pub(crate) own_connections: bool,
    /// Also write the results as JSON
    #[arg(long, value_name = "FILE.json")]
    pub(crate) report: Option<PathBuf>,
    /// Also plot the run as an HTML page
    #[arg(long, value_name = "FILE.html", conflicts_with = "find_rate")]
    pub(crate) html: Option<PathBuf>,
    /// Also write the histograms of all intervals, for `kvbench merge` and HdrHistogram's tools
    #[arg(long, value_name = "FILE.hlog", conflicts_with_all = ["find_rate", "repeat"])]
    pub(crate) hdr_log: Option<PathBuf>,
    /// Also record the history of operations, for `kvbench check --model register`
    #[arg(long, value_name = "FILE.jsonl")]
    pub(crate) record: Option<PathBuf>,
}

impl RunArgs {
    /// Fills in the defaults that depend on other flags.
    pub(super) fn complete(&mut self, has_records: bool) {
        self.load |= !has_records && self.workload.uses_records();
        if self.ops.is_none() {
            self.duration.get_or_insert(Duration::from_secs(10));
        }
        self.target.value_size = self.target.value_size.or(self.workload.value_size());
    }
}

fn parse_time(text: &str) -> Result<SystemTime, &'static str> {
    let time = match text.parse() {
        Ok(seconds) => SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds)),
        Err(_) => humantime::parse_rfc3339(text).ok(),
    };
    time.ok_or("expected a time in UTC, such as 2030-01-31T12:00:00Z, or seconds since 1970")
}

/// The values of `--distribution`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Distribution {
    /// All records are equally likely
    Uniform,
    /// A few hot records, scattered over the dataset, as in YCSB
    Zipfian,
    /// Zipfian by recency: the newest records are the hottest
    Latest,
    /// One record after another, from a random one
    Sequential,
}

impl From<Distribution> for workload::Distribution {
    fn from(distribution: Distribution) -> Self {
        match distribution {
            Distribution::Uniform => Self::Uniform,
            Distribution::Zipfian => Self::Zipfian,
            Distribution::Latest => Self::Latest,
            Distribution::Sequential => Self::Sequential,
        }
    }
}
