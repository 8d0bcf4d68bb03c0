//! `floors`: no-op baselines that exchange the messages of a replicated store but store nothing,
//! and benchmarks of a Kvorum cluster. Each command has its own module.

mod args;
mod cluster;
mod compare;
mod counts;
mod cpu;
mod drive;
mod frames;
mod grow;
mod kvbench;
mod processes;
mod processors;
mod redis;
mod report;
mod run;
mod scale;
mod serve;
mod targets;
mod under_load;

use std::process::ExitCode;

use clap::Parser;

use args::{Args, Command};

fn main() -> ExitCode {
    let outcome = match Args::parse().command {
        Command::Serve(args) => serve::serve(&args),
        Command::Run(args) => run::run(&args),
        Command::Compare(args) => compare::compare(&args),
        Command::Targets(args) => targets::targets(&args),
        Command::Counts(args) => counts::counts(&args),
        Command::Grow(args) => grow::grow(&args),
        Command::Scale(args) => scale::scale(&args),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("floors: {error:#}");
            ExitCode::FAILURE
        }
    }
}
