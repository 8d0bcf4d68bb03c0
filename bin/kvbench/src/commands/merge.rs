//! `kvbench merge`: merges the histogram logs of several load generators.

use kvorum_loadgen::report;

use crate::Error;
use crate::args::MergeArgs;
use crate::terminal::{Progress, print};

pub(crate) fn merge(args: &MergeArgs) -> Result<(), Error> {
    let merged = report::merge(&args.logs, args.report.as_deref(), &Progress::default())?;
    print(&merged)?;
    Ok(merged.finish()?)
}
