//! `floors targets`: every performance target, as a ratio of two measurements from the same round.

mod args;
mod chart;
mod etcd;
mod messaging;
mod plan;
mod rows;
mod stage;
mod table;
mod tools;
mod valkey;

use anyhow::{Context, Result};

use crate::report::write;
use plan::{Build, Step};
use rows::Row;
use stage::Stage;
use table::{Samples, Table};
use tools::Tools;

pub(crate) use args::TargetsArgs;

pub(crate) fn targets(args: &TargetsArgs) -> Result<()> {
    let rows = rows::select(&args.rows, &args.skip)?;
    let tools = Tools::find(args, &rows)?;
    let mut samples = Samples::new();
    for rows in plan::stages(&rows) {
        run_stage(args, &tools, &rows, &mut samples)?;
    }
    let table = Table::new(args, &rows, &samples);
    print!("{}", table.text());
    if let Some(path) = &args.report {
        write(&table, path)?;
    }
    let Some(path) = &args.chart else { return Ok(()) };
    std::fs::write(path, chart::svg(&table.rows))
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Starts the servers that `rows` need, runs all rounds on them, and stops them.
fn run_stage(args: &TargetsArgs, tools: &Tools, rows: &[Row], samples: &mut Samples) -> Result<()> {
    let names: Vec<&str> = rows.iter().map(|row| row.name).collect();
    eprintln!("starting and loading the servers for {}", names.join(", "));
    let mut steps: Vec<Step> = plan::steps(rows, |store| tools.supports(Build::Before, store));
    let mut stage = Stage::start(args, tools, &steps)?;
    for round in 1..=args.rounds.get() {
        for step in &steps {
            let what = format!("round {round} of {}: {step}", args.rounds);
            let mut sample = stage.measure(*step).with_context(|| what.clone())?;
            eprintln!("{what}: {:.0} ops/s, {:.1} us/op", sample.throughput, sample.cpu_us);
            if let Some(p99) = sample.delivery_p99_us {
                eprintln!("{what}: p99 of deliveries {:.2} ms", p99 / 1e3);
            }
            if rows.iter().any(|row| row.has_latency() && row.jobs().contains(&step.job)) {
                let rate = (sample.throughput / 2.0).ceil() as u32;
                sample.p99_us = Some(stage.p99_us(*step, rate).context(what)?);
            }
            samples.entry(*step).or_default().push(sample);
        }
        // Neither side always runs first.
        steps.reverse();
    }
    Ok(())
}
