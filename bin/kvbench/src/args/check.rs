//! The flags of `kvbench check`.

use std::path::PathBuf;

use clap::ValueEnum;

use super::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct CheckArgs {
    /// History file, or - for standard input
    #[arg(value_name = "HISTORY.jsonl")]
    pub(crate) history: PathBuf,
    /// Data type of each key
    #[arg(long, value_enum)]
    pub(crate) model: Model,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    pub(crate) output: Output,
}

/// The values of `--model`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Model {
    /// Read, write and compare-and-set a value
    Register,
    /// Add elements to a set, and read the whole set
    Set,
    /// Write, append to and read a string
    String,
    /// Increment and read a number
    Counter,
}
