//! The flags of `kvbench merge`.

use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct MergeArgs {
    /// Histogram logs written by `kvbench run --hdr-log`
    #[arg(value_name = "A.hlog", required = true)]
    pub(crate) logs: Vec<PathBuf>,
    /// Also write a report, for `plot` and `compare`
    #[arg(long, value_name = "FILE.json")]
    pub(crate) report: Option<PathBuf>,
}
