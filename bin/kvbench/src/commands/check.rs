//! `kvbench check`: checks a recorded history for linearizability.

use std::process::ExitCode;

use kvorum_history::jsonl::Object;
use kvorum_loadgen::verify::check_history;

use crate::Error;
use crate::args::{CheckArgs, Model, Output};
use crate::terminal::print;

/// The exit code for a history that is not linearizable.
const NOT_LINEARIZABLE: u8 = 1;

pub(crate) fn check(args: &CheckArgs) -> Result<ExitCode, Error> {
    let model = match args.model {
        Model::Register => Object::Register,
        Model::Set => Object::Set,
        Model::String => Object::String,
    };
    let verdict = check_history(&args.history, model)?;
    match args.output {
        Output::Text => print(&verdict)?,
        Output::Json => print(verdict.to_json())?,
    }
    Ok(if verdict.is_linearizable() { ExitCode::SUCCESS } else { NOT_LINEARIZABLE.into() })
}
