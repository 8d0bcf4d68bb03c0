//! The flags of `kvbench compare`.

use std::path::PathBuf;

use super::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct CompareArgs {
    /// Baseline report, of one run or several
    #[arg(value_name = "A.json")]
    pub(crate) first: PathBuf,
    /// Report to compare with the baseline
    #[arg(value_name = "B.json")]
    pub(crate) second: PathBuf,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    pub(crate) output: Output,
}
