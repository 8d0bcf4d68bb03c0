//! The flags of `kvbench plot`.

use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct PlotArgs {
    /// Report to plot
    #[arg(value_name = "A.json")]
    pub(crate) report: PathBuf,
    /// Second report to overlay
    #[arg(value_name = "B.json")]
    pub(crate) other: Option<PathBuf>,
    /// Output file [default: next to the first report]
    #[arg(long, value_name = "FILE.html")]
    pub(crate) html: Option<PathBuf>,
}
