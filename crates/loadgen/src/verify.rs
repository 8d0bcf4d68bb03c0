//! Consistency checks. [`verify`] tests a running cluster for lost writes and stale reads, and
//! [`check_history`] tests a recorded history for linearizability.

mod cell;
mod client;
mod final_reads;
mod history;
mod ledger;
mod online;
mod options;
mod verdict;

pub use history::{HistoryVerdict, check_history};
pub use online::verify;
pub use options::{Mode, VerifyOptions};
pub use verdict::Verdict;
