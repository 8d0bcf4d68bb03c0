//! Reports an invalid command line as a single-line error, or prints the help if no command was
//! given.

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

use clap::Command;
use clap::error::ErrorKind;

use crate::{Exit, Failure, Program};

impl Program {
    /// Prints a clap error, or the output of `--help` or `--version`, and returns the exit code.
    pub fn usage(self, error: &clap::Error, line: &[OsString], definition: Command) -> ExitCode {
        self.help(error, line, definition).unwrap_or_else(|failure| self.end(Err(failure)))
    }

    /// Like [`Self::usage`], but prints only the help and the version.
    ///
    /// # Errors
    /// If `error` is a mistake on the command line.
    pub fn help(
        self,
        error: &clap::Error,
        line: &[OsString],
        definition: Command,
    ) -> Result<ExitCode, Failure> {
        use ErrorKind::{
            DisplayHelp, DisplayHelpOnMissingArgumentOrSubcommand, DisplayVersion,
            MissingSubcommand,
        };
        match error.kind() {
            DisplayHelp | DisplayVersion | DisplayHelpOnMissingArgumentOrSubcommand => {
                // A closed pipe is not an error.
                let _ = error.print();
                Ok(ExitCode::from(error.exit_code() as u8))
            }
            // Without a command, list the available ones.
            MissingSubcommand => {
                let _ =
                    write!(std::io::stderr(), "{}", subcommand_of(definition, line).render_help());
                Ok(ExitCode::from(Exit::Usage as u8))
            }
            _ => {
                let command = subcommand_of(definition, line);
                let name = command.get_bin_name().unwrap_or(self.0);
                Err(Failure::new(Exit::Usage, format!("{}; see {name} --help", error_line(error))))
            }
        }
    }
}

/// Returns the innermost subcommand on the command line.
fn subcommand_of(mut command: Command, line: &[OsString]) -> Command {
    command.build();
    for word in line.iter().skip(1) {
        if let Some(found) = command.find_subcommand(word) {
            command = found.clone();
        }
    }
    command
}

/// Joins clap's error message into one line, without the usage section.
fn error_line(error: &clap::Error) -> String {
    let text = error.to_string();
    let is_message = |part: &&str| !part.starts_with("Usage:") && !part.starts_with("For more");
    let paragraphs = text.split("\n\n").take_while(is_message);
    let mut line = String::new();
    for part in paragraphs.flat_map(str::lines).map(str::trim).filter(|part| !part.is_empty()) {
        match part.strip_prefix("tip: ") {
            Some(tip) => line += &format!("; {tip}"),
            None if line.is_empty() => line += part.strip_prefix("error: ").unwrap_or(part),
            None => line += &format!(" {part}"),
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use clap::{Arg, ArgAction};

    use super::*;

    const KVSWEEP: Program = Program("kvsweep");

    fn definition() -> Command {
        let output = Arg::new("output").short('o').value_parser(["text", "json"]);
        let watch = Arg::new("watch").long("watch").action(ArgAction::SetTrue);
        let status = Command::new("status").arg(output).arg(watch);
        let put = Command::new("put").arg(Arg::new("VALUE").required(true));
        let keys = Command::new("keys").subcommand_required(true).subcommand(Command::new("show"));
        let kvsweep = Command::new("kvsweep").version("1").subcommand_required(true);
        kvsweep.subcommands([status, put, keys])
    }

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    fn error(line: &str) -> clap::Error {
        definition().try_get_matches_from(words(line)).unwrap_err()
    }

    #[test]
    fn a_usage_error_is_joined_into_one_line() {
        let cases = [
            ("kvsweep put", "the following required arguments were not provided: <VALUE>"),
            (
                "kvsweep status --watc",
                "unexpected argument '--watc' found; a similar argument exists: '--watch'",
            ),
            (
                "kvsweep stats",
                "unrecognized subcommand 'stats'; a similar subcommand exists: 'status'",
            ),
            (
                "kvsweep status -o xml",
                "invalid value 'xml' for '-o <output>' [possible values: text, json]",
            ),
        ];
        for (line, expected) in cases {
            assert_eq!(error_line(&error(line)), expected, "{line}");
        }
    }

    #[test]
    fn the_suggested_help_is_that_of_the_subcommand() {
        for (line, name) in
            [("kvsweep put", "kvsweep put"), ("kvsweep keys show", "kvsweep keys show")]
        {
            assert_eq!(subcommand_of(definition(), &words(line)).get_bin_name(), Some(name));
        }
    }

    #[test]
    fn usage_errors_exit_with_2_and_help_with_0() {
        for line in
            ["kvsweep", "kvsweep frob", "kvsweep put", "kvsweep status -o xml", "kvsweep keys"]
        {
            let code = KVSWEEP.usage(&error(line), &words(line), definition());
            assert_eq!(code, ExitCode::from(2), "{line}");
        }
        for line in ["kvsweep --help", "kvsweep put --help", "kvsweep --version"] {
            let code = KVSWEEP.usage(&error(line), &words(line), definition());
            assert_eq!(code, ExitCode::SUCCESS, "{line}");
        }
    }
}
