//! `kvbench`, the load generator of Kvorum. It owns the way from arguments to one command and from
//! its result to an exit code; each command has a file of its own.

mod args;
mod caller;
mod chaos;
mod check;
mod compare;
mod condition;
mod connections;
mod course;
mod cpu;
mod distribution;
mod faults;
mod figure;
mod figures;
mod find_rate;
mod generator;
mod hdr_log;
mod history_file;
mod keys;
mod latencies;
mod lateness;
mod live;
mod load;
mod members;
mod merge;
mod plot;
mod random;
mod rate_search;
mod ratio;
mod recorder;
mod records;
mod repeats;
mod report;
mod report_file;
mod report_writer;
mod run;
mod saved;
mod schedule;
mod signals;
mod silence;
mod sizes;
mod store;
mod summary;
mod timer;
mod turnstile;
mod values;
mod verify;
mod workers;
mod workload;

use std::process::ExitCode;

use clap::CommandFactory as _;
use kvorum_cli::{Failure, Program};

use args::{Args, Command};

const KVBENCH: Program = Program("kvbench");

fn main() -> ExitCode {
    let line: Vec<_> = std::env::args_os().collect();
    match args::parse(line.iter().cloned()) {
        Ok(args) => perform(args),
        Err(error) => KVBENCH.usage(&error, &line, Args::command()),
    }
}

/// A check asks no cluster, and needs no runtime.
fn perform(args: Args) -> ExitCode {
    match args.command {
        Command::Load(args) => KVBENCH.end(block_on(load::load(args))),
        Command::Run(args) => KVBENCH.end(block_on(run::run(*args))),
        Command::Compare(args) => KVBENCH.end(compare::compare(&args)),
        Command::Merge(args) => KVBENCH.end(merge::merge(&args)),
        Command::Plot(args) => KVBENCH.end(plot::plot(&args)),
        Command::Verify(args) => KVBENCH.end(block_on(verify::verify(args))),
        Command::Check(args) => check::check(&args),
    }
}

/// One thread does everything: the clients' tasks, their connections and the clock. A task that is
/// woken is then a few hundred nanoseconds away, where another thread would be microseconds; and
/// what is answered together leaves together.
fn block_on(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::other(format!("cannot start: {error}")))?;
    runtime.block_on(command)
}

/// Tells a result. It counts whether anybody reads it to its end or not.
fn tell(result: &str) -> Result<(), Failure> {
    match kvorum_cli::print(result) {
        Err(Failure::BrokenPipe) => Ok(()),
        told => told,
    }
}
