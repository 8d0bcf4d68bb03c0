//! `kvctl`, the command line of Kvorum. It owns the way from arguments to one command and from its
//! result to an exit code; each command has a file of its own.

mod args;
mod ask;
mod autoscale;
mod cluster;
mod completions;
mod count;
mod del;
mod export;
mod format;
mod get;
mod health;
mod hints;
mod import;
mod interrupt;
mod keyspace;
mod layout;
mod lines;
mod node;
mod output;
mod partial;
mod progress;
mod put;
mod repair;
mod ring;
mod scan;
mod several;
mod states;
mod status;
mod target;
mod terminal;
mod token;
mod trace;
mod verify;
mod version;
mod watch;
mod why;

use std::process::ExitCode;

use kvorum_cli::{Failure, Program};

use args::{Args, Command};
use target::Target;

const KVCTL: Program = Program("kvctl");

fn main() -> ExitCode {
    let line: Vec<_> = std::env::args_os().collect();
    let args = match args::parse(line.iter().cloned()) {
        Ok(args) => args,
        Err(error) => return KVCTL.usage(&error, &line, args::definition()),
    };
    KVCTL.end(run(args))
}

fn run(args: Args) -> Result<(), Failure> {
    if let Command::Completions { shell } = args.command {
        return completions::print(shell, args.global.output);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::other(format!("cannot start: {error}")))?;
    let result = runtime.block_on(command(args));
    // A thread may still be waiting for standard input.
    runtime.shutdown_background();
    result
}

async fn command(args: Args) -> Result<(), Failure> {
    let target =
        Target::new(args.global, args.command.retry(), args.command.retry_indeterminate()).await?;
    match args.command {
        Command::Put(put) => put::run(&target, put).await,
        Command::Get(get) => get::run(&target, get).await,
        Command::Del(del) => del::run(&target, del).await,
        Command::Scan(scan) => scan::run(&target, scan).await,
        Command::Count(count) => count::run(&target, count).await,
        Command::Import(import) => import::run(&target, import).await,
        Command::Export(export) => export::run(&target, export).await,
        Command::Cluster { command } => cluster::run(&target, command).await,
        Command::Node { command, wait } => node::run(&target, command, wait).await,
        Command::Autoscale(args) => autoscale::run(&target, args).await,
        Command::Layout { command } => layout::run(&target, command).await,
        Command::Keyspace { command } => keyspace::run(&target, command).await,
        Command::Status(args) if args.watch => watch::run(&target, args.interval).await,
        Command::Status(args) => status::run(&target, args.wide).await,
        Command::Health => health::run(&target).await,
        Command::Version => version::run(&target).await,
        Command::Ring { key } => ring::run(&target, key).await,
        Command::Trace { key, value } => trace::run(&target, key, value).await,
        Command::Why { key } => why::run(&target, key).await,
        Command::Hints => hints::run(&target).await,
        Command::Repair(repair) => repair::run(&target, repair).await,
        Command::Verify => verify::run(&target).await,
        Command::Completions { .. } => unreachable!("completions need no cluster"),
    }
}
