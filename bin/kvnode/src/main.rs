//! `kvnode` runs one node (`run`), prints its configuration (`config`), or runs a local cluster as
//! child processes (`dev`). Each command parses its arguments and makes one library call.

mod allocator;
mod args;
mod config;
mod dev;
mod flags;
mod run;

use std::process::ExitCode;

use clap::{CommandFactory as _, Parser as _};
use kvorum_cli::{Exit, Program};
use kvorum_config::check_variables;

use args::{Args, Command};

const KVNODE: Program = Program("kvnode");

fn main() -> ExitCode {
    kvorum_cli::signals::keep_default_actions();
    let line: Vec<_> = std::env::args_os().collect();
    let args = match Args::try_parse_from(&line) {
        Ok(args) => args,
        Err(error) => return KVNODE.usage(&error, &line, Args::command()),
    };
    let outcome = match args.command {
        Command::Run(args) => run::run(&args),
        Command::Config(args) => config::config(&args.layers),
        Command::Dev(args) => dev::dev(&args),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            KVNODE.complain(&format!("{:#}", failure.error));
            ExitCode::from(failure.exit as u8)
        }
    }
}

/// Checks the environment, for commands that do not set up logging.
fn check_environment() -> Result<(), Failure> {
    for warning in check_variables(std::env::vars_os()).map_err(Failure::usage)? {
        KVNODE.complain(&format!("warning: {warning}"));
    }
    Ok(())
}

/// A command's error and the corresponding exit code.
struct Failure {
    error: anyhow::Error,
    exit: Exit,
}

impl Failure {
    fn usage(error: impl Into<anyhow::Error>) -> Self {
        Self { error: error.into(), exit: Exit::Usage }
    }
}

impl<E: Into<anyhow::Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self { error: error.into(), exit: Exit::Other }
    }
}
