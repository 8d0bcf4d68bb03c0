//! `kvbench check`: checks a recorded history for linearizability.

use std::process::ExitCode;

use kvorum_history::jsonl::Object;
use kvorum_loadgen::verify::{check_counter_history, check_history};

use crate::Error;
use crate::args::{CheckArgs, Model, Output};
use crate::terminal::print;

/// The exit code for a history that is not linearizable.
const NOT_LINEARIZABLE: u8 = 1;

pub(crate) fn check(args: &CheckArgs) -> Result<ExitCode, Error> {
    let verdict = match args.model {
        Model::Register => check_history(&args.history, Object::Register),
        Model::Set => check_history(&args.history, Object::Set),
        Model::String => check_history(&args.history, Object::String),
        Model::Counter => check_counter_history(&args.history),
    }?;
    match args.output {
        Output::Text => print(&verdict)?,
        Output::Json => print(verdict.to_json())?,
    }
    Ok(if verdict.is_linearizable() { ExitCode::SUCCESS } else { NOT_LINEARIZABLE.into() })
}
