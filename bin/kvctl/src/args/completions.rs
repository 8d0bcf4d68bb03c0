//! `kvctl completions`: clap's scripts, extended with consistency levels and keyspace names. The
//! names are fetched from the cluster at completion time.

use clap::builder::PossibleValuesParser;
use clap_complete::Shell;
use kvorum_cli::Failure;

use crate::args::{self, Output};
use crate::output;

/// Placeholder for the keyspace names, replaced by a shell-specific command substitution.
const NAMES: &str = "KVORUM_KEYSPACES";
const LIST_KEYSPACES: &str = "kvctl --timeout 1s keyspace list --names 2>/dev/null";
const LEVELS: [&str; 7] = ["one", "two", "three", "quorum", "all", "local_quorum", "each_quorum"];

pub(crate) fn print(shell: Shell, format: Output) -> Result<(), Failure> {
    let script = script(shell);
    match format {
        Output::Text => output::print(script.as_bytes()),
        Output::Json => {
            output::print_json(&serde_json::json!({ "shell": shell.to_string(), "script": script }))
        }
    }
}

fn script(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut known(args::definition()), "kvctl", &mut script);
    let script = String::from_utf8_lossy(&script);
    match shell {
        Shell::Bash => script.replace(NAMES, &format!("$({LIST_KEYSPACES})")),
        Shell::Zsh => script.replace(
            &format!("({NAMES})"),
            &format!("{{compadd -- ${{(f)\"$({LIST_KEYSPACES})\"}}}}"),
        ),
        Shell::Fish => script.replace(&format!("{NAMES}\\t''"), &format!("({LIST_KEYSPACES})")),
        _ => script.into_owned(),
    }
}

/// Adds the possible values of custom-parsed arguments, so that they can be completed.
fn known(command: clap::Command) -> clap::Command {
    let is_keyspace = command.get_name() == "keyspace";
    command
        .mut_args(|arg| match arg.get_id().as_str() {
            "read" | "write" => arg.value_parser(PossibleValuesParser::new(LEVELS)),
            "keyspace" | "keyspaces" | "readable" | "writable" | "manageable" => {
                arg.value_parser(PossibleValuesParser::new([NAMES]))
            }
            _ => arg,
        })
        .mut_subcommands(|command| {
            let names_one = is_keyspace
                && matches!(command.get_name(), "show" | "alter" | "convert" | "truncate" | "drop");
            let command = known(command);
            if names_one {
                command.mut_arg("name", |arg| arg.value_parser(PossibleValuesParser::new([NAMES])))
            } else {
                command
            }
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_complete_levels_formats_and_keyspaces() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = script(shell);
            for word in ["each_quorum", "jsonl", LIST_KEYSPACES] {
                assert!(script.contains(word), "{shell} script does not contain {word}");
            }
        }
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish, Shell::Elvish, Shell::PowerShell] {
            assert!(!script(shell).contains(NAMES), "{shell}");
        }
    }
}
