//! The command line of `floors counts`, and its workloads.

use std::num::NonZeroU64;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde::Serialize;

use crate::cluster::{Cluster, Programs};
use crate::kvbench::Kvbench;

const VALUE_SIZE: u16 = 100;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  floors counts --report counts.json
  floors counts put get --no-valgrind

put-9k runs a quarter of the operations of the other workloads.")]
pub(crate) struct CountsArgs {
    /// Workloads to count [default: all]
    #[arg(value_name = "WORKLOAD", value_enum)]
    pub(super) workloads: Vec<Workload>,
    /// Directory of kvnode, kvctl and kvbench [default: target/release]
    #[arg(long, value_name = "DIR")]
    pub(super) programs: Option<PathBuf>,
    /// Number of records to load
    #[arg(long, value_name = "N", default_value = "100000")]
    pub(super) records: NonZeroU64,
    /// Number of operations
    #[arg(long, value_name = "N", default_value = "120000")]
    pub(super) ops: NonZeroU64,
    /// Do not count instructions, allocations and bytes copied, which takes most of the time
    #[arg(long)]
    pub(super) no_valgrind: bool,
    /// Number of records to load under valgrind
    #[arg(long, value_name = "N", default_value = "2000")]
    pub(super) valgrind_records: NonZeroU64,
    /// Number of operations under valgrind
    #[arg(long, value_name = "N", default_value = "4000")]
    pub(super) valgrind_ops: NonZeroU64,
    /// Also write the results as JSON
    #[arg(long, value_name = "FILE.json")]
    pub(super) report: Option<PathBuf>,
}

/// In the order in which they run. The large puts come last, so that gets find small values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Workload {
    /// Quorum gets on 64 connections
    Get,
    /// Puts on 64 connections
    Put,
    /// 256 puts in flight, on one connection to each node
    #[value(name = "put-256")]
    #[serde(rename = "put-256")]
    Pipelined,
    /// Puts of 9 kB on 64 connections
    #[value(name = "put-9k")]
    #[serde(rename = "put-9k")]
    Large,
}

impl Workload {
    pub(super) fn label(self) -> &'static str {
        match self {
            Workload::Get => "get, 64 connections",
            Workload::Put => "put, 64 connections",
            Workload::Pipelined => "put, 256 in flight",
            Workload::Large => "put of 9 kB, 64 connections",
        }
    }

    pub(super) fn clients(self) -> u64 {
        if self == Workload::Pipelined { 256 } else { 64 }
    }

    /// The number of operations to run, if the command line says `asked`.
    pub(super) fn ops(self, asked: NonZeroU64) -> u64 {
        asked.get().div_ceil(if self == Workload::Large { 4 } else { 1 })
    }

    pub(super) fn run(
        self,
        programs: &Programs,
        cluster: &Cluster,
        records: u64,
        ops: u64,
    ) -> Result<()> {
        let (options, value_size) = match self {
            Workload::Get => ("--workload get --own-connections", VALUE_SIZE),
            Workload::Put => ("--workload put --own-connections", VALUE_SIZE),
            Workload::Pipelined => ("--workload put", VALUE_SIZE),
            Workload::Large => ("--workload put --own-connections", 9000),
        };
        let kvbench =
            kvbench(programs, records).with(&format!("{options} --clients {}", self.clients()));
        kvbench.count(&cluster.endpoints, value_size, ops).context(self.label())
    }
}

/// Loads the records that all workloads start from.
pub(super) fn load(programs: &Programs, cluster: &Cluster, records: u64) -> Result<()> {
    kvbench(programs, records).load(&cluster.endpoints, VALUE_SIZE)
}

/// The timeout is long enough for nodes under valgrind.
fn kvbench(programs: &Programs, records: u64) -> Kvbench {
    Kvbench::new(programs.kvbench.clone(), records).with("--timeout 2m")
}
