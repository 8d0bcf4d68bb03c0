//! `kvbench check`: checks a recorded history for linearizability.

use std::process::ExitCode;

use kvorum_history::jsonl::Object;
use kvorum_loadgen::verify::{CheckOptions, check_history};

use crate::args::{CheckArgs, Model, Output};
use crate::terminal::print;
use crate::{Error, KVBENCH};

/// The exit code for a history that is not linearizable.
const NOT_LINEARIZABLE: u8 = 1;

pub(crate) fn check(args: &CheckArgs) -> Result<ExitCode, Error> {
    let mut options = match args.model {
        Model::Register => CheckOptions::new(Object::Register),
        Model::Set => CheckOptions::new(Object::Set),
        Model::String => CheckOptions::new(Object::String),
        Model::Counter => CheckOptions::counters(),
    };
    options.independent = args.independent;
    options.initial.clone_from(&args.initial);
    options.ignore_nil_reads = args.ignore_nil_reads;
    let verdict = check_history(&args.history, &options)?;
    match args.output {
        Output::Text => print(&verdict)?,
        Output::Json => print(verdict.to_json())?,
    }
    if let Some(page) = &args.html
        && !verdict.write_html(page)?
    {
        KVBENCH.complain(&format!("no violation to draw, so {} was not written", page.display()));
    }
    Ok(if verdict.is_linearizable() { ExitCode::SUCCESS } else { NOT_LINEARIZABLE.into() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Command, parse};

    #[test]
    fn the_flags_for_edn_decide_the_exit_code_and_the_page() {
        let directory = tempfile::tempdir().unwrap();
        let (history, page) = (directory.path().join("h.edn"), directory.path().join("h.html"));
        let events = "{:process 0 :type :invoke :f :read :value [:x nil]}
                      {:process 0 :type :ok :f :read :value [:x nil]}";
        std::fs::write(&history, events).unwrap();
        let run = |flags: &str| {
            let mut line = vec!["kvbench", "check", history.to_str().unwrap(), "--independent"];
            line.extend(["--model", "register", "--html", page.to_str().unwrap()]);
            let line = line.into_iter().chain(flags.split_whitespace());
            let Command::Check(args) = parse(line.map(Into::into)).unwrap().command else {
                panic!()
            };
            (check(&args).unwrap(), page.exists())
        };
        assert_eq!(run(""), (ExitCode::SUCCESS, false));
        assert_eq!(run("--initial -1 --ignore-nil-reads"), (ExitCode::SUCCESS, false));
        assert_eq!(run("--initial -1"), (NOT_LINEARIZABLE.into(), true));
    }
}
