//! Measures *capacity*: the operations for each CPU second of the busiest node. The nodes share one
//! machine, so their throughput says nothing, but a real cluster is full when its busiest node is.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde_json::Value;

use super::Cluster;
use crate::cargo;
use crate::process::{Process, Programs};

const CLIENTS_PER_NODE: usize = 64;
const RUN: &str = "run --distribution uniform --duration 5s --warm-up 0s";
const REPORT: &str = "report.json";
/// The name of each workload, and its flags.
const WORKLOADS: [(&str, &str); 3] = [
    ("put", "-k default --workload put"),
    ("get", "-k default --workload get"),
    ("strong put", "-k strong --workload put"),
];

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The directory with optimised builds of kvnode, kvctl and kvbench
    programs: PathBuf,
    /// The sizes of the clusters
    #[arg(long, value_delimiter = ',', default_value = "3,6,9,18")]
    nodes: Vec<usize>,
    /// The new clusters of each size, of which the median counts
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let programs = Programs::in_directory(&args.programs)?;
    // By workload, size and round.
    let mut samples = vec![vec![Vec::new(); args.nodes.len()]; WORKLOADS.len()];
    for round in 1..=args.rounds {
        for (index, size) in args.nodes.iter().enumerate() {
            let capacities = measure(&programs, *size)?;
            eprintln!("round {round}, {size} nodes: {capacities:.0?}");
            for (of_workload, capacity) in samples.iter_mut().zip(capacities) {
                of_workload[index].push(capacity);
            }
        }
    }
    let medians = samples.into_iter().map(|sizes| sizes.into_iter().map(median).collect());
    print_markdown(&args.nodes, &medians.collect::<Vec<_>>());
    Ok(())
}

fn measure(programs: &Programs, size: usize) -> Result<Vec<f64>> {
    let directory = tempfile::tempdir()?;
    let cluster = Cluster::start(programs, size, directory.path(), &["--shards", "1"])?;
    let kvbench = |words: &str| {
        let mut command = programs.command("kvbench");
        command.args(words.split(' ')).args(["-e", &cluster.endpoints()]);
        command.current_dir(directory.path());
        cargo::output(command.args("--records 50000 --value-size 100 --timeout 30s".split(' ')))
    };
    let cpu_seconds =
        || -> Result<Vec<f64>> { cluster.processes().map(Process::cpu_seconds).collect() };
    cluster.kvctl(programs, 0, &["keyspace", "create", "strong", "--mode", "strong"])?;
    kvbench("load -k default")?;
    kvbench("load -k strong")?;
    let clients = CLIENTS_PER_NODE * size;
    let run = |flags: &str| -> Result<f64> {
        let before = cpu_seconds()?;
        kvbench(&format!("{RUN} {flags} --clients {clients} --report {REPORT}"))?;
        let used = cpu_seconds()?.into_iter().zip(before).map(|(after, before)| after - before);
        let path = directory.path().join(REPORT);
        let report: Value = serde_json::from_slice(&fs::read(&path)?)?;
        fs::remove_file(path)?;
        let operations = report["ops"].as_f64().context("kvbench has reported no operations")?;
        Ok(operations / used.fold(0.0, f64::max))
    };
    // The first run of a workload meets cold caches.
    let capacity = |(_, flags)| Ok(median(vec![run(flags)?, run(flags)?, run(flags)?]));
    WORKLOADS.into_iter().map(capacity).collect()
}

fn median(mut samples: Vec<f64>) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[samples.len() / 2]
}

fn print_markdown(sizes: &[usize], medians: &[Vec<f64>]) {
    println!("| nodes | {} |\n|---|---|---|---|", WORKLOADS.map(|(name, _)| name).join(" | "));
    for (index, size) in sizes.iter().enumerate() {
        let cell = |all: &Vec<f64>| format!("{:.0} ({:.2})", all[index], all[index] / all[0]);
        println!("| {size} | {} |", medians.iter().map(cell).collect::<Vec<_>>().join(" | "));
    }
    println!("\n```mermaid\nxychart-beta\n    x-axis nodes {sizes:?}");
    println!("    y-axis \"operations per CPU second of the busiest node\"");
    for ((name, _), line) in WORKLOADS.iter().zip(medians) {
        println!("    line {name:?} {line:.0?}");
    }
    println!("```");
}
