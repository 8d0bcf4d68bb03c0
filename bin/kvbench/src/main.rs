//! `kvbench`, the load generator of Kvorum: parses arguments, calls `kvorum-loadgen`, and prints.

mod args;
mod commands;
mod error;
mod terminal;

use std::process::ExitCode;

use clap::CommandFactory as _;
use kvorum_cli::{Failure, Program};

use args::{Args, Command};
use commands::{check, compare, load, merge, plot, run, verify};
use error::Error;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const KVBENCH: Program = Program("kvbench");

fn main() -> ExitCode {
    kvorum_cli::signals::keep_default_actions();
    let line: Vec<_> = std::env::args_os().collect();
    match args::parse(line.iter().cloned()) {
        Ok(args) => perform(args).unwrap_or_else(|Error(failure)| KVBENCH.end(Err(failure))),
        Err(error) => KVBENCH.usage(&error, &line, Args::command()),
    }
}

fn perform(mut args: Args) -> Result<ExitCode, Error> {
    block_on(args.apply_context())?;
    let credentials = || args.credentials.load();
    match args.command {
        Command::Load(args) => block_on(load::load(&args, credentials()?))?,
        Command::Run(args) => block_on(run::run(&args, credentials()?))?,
        Command::Compare(args) => compare::compare(&args)?,
        Command::Merge(args) => merge::merge(&args)?,
        Command::Plot(args) => plot::plot(&args)?,
        Command::Verify(args) => block_on(verify::verify(&args, credentials()?))?,
        Command::Check(args) => return check::check(&args),
    }
    Ok(ExitCode::SUCCESS)
}

/// One thread runs the clients, their connections and the timers. Waking a task then takes a few
/// hundred nanoseconds instead of microseconds, and requests are sent in batches.
fn block_on(command: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::other(format!("cannot start: {error}")))?;
    let result = runtime.block_on(command);
    // A thread may still be looking up the name of a server.
    runtime.shutdown_background();
    result
}
