//! Consistency checks. [`verify`] tests a running cluster for lost writes and stale reads, or a
//! strong keyspace for linearizability, and its transactions and feeds. [`check_history`] tests a
//! recorded history.

mod cell;
mod client;
mod final_reads;
mod groups;
mod history;
mod ledger;
mod online;
mod options;
mod single_writer;
mod strong;
mod verdict;

pub use history::{CheckOptions, HistoryVerdict, check_history};
pub use online::verify;
pub use options::{Mode, VerifyOptions};
pub use verdict::Verdict;
