//! `floors`: benchmarks of a Kvorum cluster. Each command has its own module.

mod args;
mod cluster;
mod counts;
mod cpu;
mod drive;
mod grow;
mod kvbench;
mod processes;
mod processors;
mod redis;
mod report;
mod scale;
mod targets;
mod under_load;

use std::process::ExitCode;

use clap::Parser;

use args::{Args, Command};

fn main() -> ExitCode {
    let outcome = match Args::parse().command {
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
