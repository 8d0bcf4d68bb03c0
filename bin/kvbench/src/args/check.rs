//! The flags of `kvbench check`.

use std::path::PathBuf;

use clap::ValueEnum;

use super::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct CheckArgs {
    /// History file in JSON Lines or EDN, or - for standard input
    #[arg(value_name = "HISTORY")]
    pub(crate) history: PathBuf,
    /// Data type of each key
    #[arg(long, value_enum)]
    pub(crate) model: Model,
    /// Draw the first violation as a timeline on this page
    #[arg(long, value_name = "FILE.html")]
    pub(crate) html: Option<PathBuf>,
    /// EDN only: each :value is a tuple of a key and a value, as in jepsen.independent
    #[arg(long)]
    pub(crate) independent: bool,
    /// EDN only: the initial value of registers, instead of nil
    #[arg(long, value_name = "EDN", allow_negative_numbers = true)]
    pub(crate) initial: Option<String>,
    /// EDN only: accept a read of nil in every state, as Knossos does
    #[arg(long)]
    pub(crate) ignore_nil_reads: bool,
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
