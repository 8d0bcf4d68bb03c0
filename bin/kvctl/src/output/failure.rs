//! Reports the failure of a command, as text or as JSON.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::ExitCode;

use kvorum_cli::Failure;
use kvorum_inspect::internal::data::escape::escape_json;

use crate::KVCTL;
use crate::args::Output;

/// Prints the failure on standard error, and returns the exit code. Standard output is left alone,
/// because it may hold a result already, as that of `health` does.
pub(crate) fn report(failure: Failure, output: Output) -> ExitCode {
    match (failure, output) {
        (Failure::Said(exit, message), Output::Json) => {
            let line = serde_json::json!({ "error": message, "exit_code": exit as u8 }).to_string();
            // There is nowhere to report a failure to write to standard error.
            let _ = writeln!(io::stderr(), "{}", escape_json(&line));
            ExitCode::from(exit as u8)
        }
        (failure, _) => KVCTL.end(Err(failure)),
    }
}

/// The format that an invalid command line asks for. clap stops at the first mistake.
pub(crate) fn requested_output(line: &[OsString]) -> Output {
    let words = line.iter().take_while(|word| *word != "--");
    let words: Vec<_> = words.map(|word| word.to_string_lossy().to_lowercase()).collect();
    let is_joined =
        words.iter().any(|word| matches!(&**word, "-ojson" | "-o=json" | "--output=json"));
    let is_apart =
        words.windows(2).any(|pair| matches!(&*pair[0], "-o" | "--output") && pair[1] == "json");
    if is_joined || is_apart { Output::Json } else { Output::Text }
}
