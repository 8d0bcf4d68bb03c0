//! Results: the JSON report, the text summary, HdrHistogram logs and histories, and the tools that
//! read them back to compare, merge and plot runs.

mod compare;
mod condition;
mod faults;
pub(crate) mod file;
pub(crate) mod format;
pub(crate) mod hdr_log;
pub(crate) mod history_file;
mod merge;
mod metric;
mod plot;
mod regression;
mod repeats;
mod saved;
pub(crate) mod schema;
pub(crate) mod summary;
pub(crate) mod writer;

pub use compare::Comparison;
pub use condition::Condition;
pub use merge::{Merged, merge};
pub use plot::{check_plot_path, plot};
pub use regression::RegressionLimit;
pub use saved::SavedReport;
