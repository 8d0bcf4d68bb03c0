//! The command line.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::{Parser, Subcommand, ValueEnum};

use crate::engines::Name;
use crate::figures::Workload;
use crate::prepare::End;
use crate::sizes::{SizeArgs, Sizes};

/// Compares kvorum-lsm with other embedded storage engines, with the same data, memory budget and
/// durability.
#[derive(Debug, Parser)]
#[command(
    name = "engines",
    version,
    after_help = "Examples:
  engines compare --short
  engines compare --rounds 5 --json engines.json
  engines run --engine lsm --workload fill1 --dir data"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run all engines in interleaved rounds, and print medians and ratios
    #[command(after_help = "Examples:
  engines compare --short
  engines compare --engines lsm,rocksdb --workloads get1,get4 --rounds 5
  engines compare --dir /mnt/disk --json engines.json

Each engine runs each workload in a separate process, and the order of the engines rotates in each
round. Data is written to a temporary directory, which is removed at the end. The exit code is 1 if
an engine failed or returned a wrong value, and 0 otherwise, even if some of the targets were
missed.")]
    Compare(CompareArgs),
    /// Run one workload with one engine, and print one JSON object
    #[command(after_help = "Examples:
  engines run --engine fjall --workload sync16 --dir data --short
  engines run --engine lsm --workload get1,absent,scan100 --dir data

Read-only workloads (get1, get4, getall1, absent, scan100) may share one database. The data is left
in the directory.")]
    Run(RunArgs),
    /// Prepare the data for another process to measure
    #[command(hide = true)]
    Prepare(PrepareArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct CompareArgs {
    /// Engines to compare
    #[arg(
        long, value_enum, value_delimiter = ',', value_name = "ENGINE,..",
        default_values_t = Name::value_variants().to_vec()
    )]
    pub(crate) engines: Vec<Name>,
    /// Workloads to run
    #[arg(
        long, value_enum, value_delimiter = ',', value_name = "WORKLOAD,..",
        default_values_t = Workload::value_variants().to_vec(), hide_default_value = true
    )]
    pub(crate) workloads: Vec<Workload>,
    /// Number of rounds [default: 3, short: 1]
    #[arg(long, value_name = "R")]
    pub(crate) rounds: Option<NonZeroUsize>,
    /// Directory for the data, on the disk to be measured
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) dir: PathBuf,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
    /// Also write every run as JSON
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) sizes: SizeArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Text tables
    Table,
    /// The full report as JSON
    Json,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// Engine to run
    #[arg(long, value_enum)]
    pub(crate) engine: Name,
    /// Workload to run
    #[arg(long, value_enum, value_delimiter = ',', value_name = "WORKLOAD", required = true)]
    pub(crate) workload: Vec<Workload>,
    /// Directory for the data; must be empty or not exist
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) sizes: SizeArgs,
    /// Exit when the parent process does
    #[arg(long, hide = true)]
    pub(crate) die_with_parent: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PrepareArgs {
    /// Engine to run
    #[arg(long, value_enum)]
    pub(crate) engine: Name,
    /// Directory for the data
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// How the process ends
    #[arg(long, value_enum)]
    pub(crate) end: End,
    /// All sizes, as JSON
    #[arg(
        long,
        value_name = "JSON",
        value_parser = |text: &str| serde_json::from_str::<Sizes>(text)
    )]
    pub(crate) sizes: Sizes,
    /// Exit when the parent process does
    #[arg(long)]
    pub(crate) die_with_parent: bool,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_definition_is_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn lists_are_separated_by_commas() {
        let line = [
            "engines",
            "compare",
            "--engines",
            "lsm,redb",
            "--workloads",
            "get1,reads-during-fill",
        ];
        let Command::Compare(args) = Args::try_parse_from(line).unwrap().command else {
            panic!("expected the compare command")
        };
        assert_eq!(args.engines, [Name::Lsm, Name::Redb]);
        assert_eq!(args.workloads, [Workload::Get1, Workload::ReadsDuringFill]);
    }
}
