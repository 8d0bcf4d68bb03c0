//! The flags of `kvbench compare`.

use std::path::PathBuf;

use kvorum_loadgen::report::RegressionLimit;

use super::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct CompareArgs {
    /// Baseline report, of one run or several
    #[arg(value_name = "A.json")]
    pub(crate) first: PathBuf,
    /// Report to compare with the baseline
    #[arg(value_name = "B.json")]
    pub(crate) second: PathBuf,
    /// Exit with code 1 if B is worse than A by more than this: 10% for throughput and p99, or a
    /// list such as throughput=5%,p50=10%
    #[arg(long, value_name = "LIMITS")]
    pub(crate) max_regression: Option<RegressionLimit>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    pub(crate) output: Output,
}
