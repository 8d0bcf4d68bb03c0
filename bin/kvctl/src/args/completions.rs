//! `kvctl completions`: clap's scripts, extended with consistency levels, and with the names of
//! keyspaces, nodes, users and contexts. A script gets those from `kvctl` at completion time.

pub(crate) mod names;

use clap::ValueEnum as _;
use clap::builder::PossibleValuesParser;
use clap_complete::Shell;
use kvorum_cli::Failure;

use self::names::Kind;
use crate::args::{self, Output};
use crate::output;

const LEVELS: [&str; 7] = ["one", "two", "three", "quorum", "all", "local_quorum", "each_quorum"];

#[derive(Debug, clap::Args)]
pub(crate) struct CompletionsArgs {
    /// Shell to generate the script for
    #[arg(required_unless_present = "names")]
    pub(crate) shell: Option<Shell>,
    /// For the scripts: print these names, of the cluster that --line selects
    #[arg(long, value_enum, hide = true, requires = "line")]
    pub(crate) names: Option<Kind>,
    /// For the scripts: the command line that is being completed
    #[arg(long, hide = true, requires = "names")]
    pub(crate) line: Option<String>,
}

pub(crate) async fn run(args: CompletionsArgs, format: Output) -> Result<(), Failure> {
    if let Some((kind, line)) = args.names.zip(args.line) {
        return names::print(kind, &line).await;
    }
    let shell = args.shell.expect("clap requires a shell without --names");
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
    clap_complete::generate(shell, &mut known(args::definition(), ""), "kvctl", &mut script);
    let mut script = String::from_utf8_lossy(&script).into_owned();
    for kind in Kind::value_variants() {
        let placeholder = kind.placeholder();
        let name = kind.to_possible_value().expect("no kind is hidden");
        let list = |line| {
            format!("kvctl completions --names {} --line {line} 2>/dev/null", name.get_name())
        };
        script = match shell {
            Shell::Bash => script.replace(placeholder, &format!("$({})", list("\"$COMP_LINE\""))),
            Shell::Zsh => script.replace(
                &format!("({placeholder})"),
                &format!("{{compadd -- ${{(f)\"$({})\"}}}}", list("\"$BUFFER\"")),
            ),
            Shell::Fish => script.replace(
                &format!("{placeholder}\\t''"),
                &format!("({})", list("(commandline -p | string collect)")),
            ),
            _ => script,
        };
    }
    script
}

/// Adds the possible values of custom-parsed arguments, so that they can be completed. `parent` is
/// the name of the command that `command` belongs to.
fn known(command: clap::Command, parent: &str) -> clap::Command {
    let name = command.get_name().to_owned();
    let command = command.mut_args(|arg| {
        let id = arg.get_id().as_str();
        if matches!(id, "read" | "write") {
            return arg.value_parser(PossibleValuesParser::new(LEVELS));
        }
        match kind_of(parent, &name, id) {
            Some(kind) => arg.value_parser(PossibleValuesParser::new([kind.placeholder()])),
            None => arg,
        }
    });
    command.mut_subcommands(|subcommand| known(subcommand, &name))
}

/// What the argument `id` of a command names, if that exists already.
fn kind_of(parent: &str, command: &str, id: &str) -> Option<Kind> {
    match (parent, command, id) {
        (_, "create", "name") | ("context", "add", "name") => None,
        (_, _, "keyspace" | "keyspaces" | "readable" | "writable" | "manageable")
        | ("keyspace", _, "name") => Some(Kind::Keyspaces),
        // These are the flags that ask for a list of names.
        (_, "list" | "completions", "names") => None,
        (_, _, "node" | "nodes") | ("node" | "plan", _, "name" | "names" | "old" | "new") => {
            Some(Kind::Nodes)
        }
        ("user", _, "name") | ("token", _, "user") => Some(Kind::Users),
        (_, _, "context") | ("context", _, "name") => Some(Kind::Contexts),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_complete_levels_formats_and_names() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = script(shell);
            let lists = ["--names keyspaces", "--names nodes", "--names contexts"];
            for word in ["each_quorum", "jsonl"].into_iter().chain(lists) {
                assert!(script.contains(word), "{shell} script does not contain {word}");
            }
        }
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish, Shell::Elvish, Shell::PowerShell] {
            let script = script(shell);
            for kind in Kind::value_variants() {
                assert!(!script.contains(kind.placeholder()), "{shell}");
            }
        }
    }
}
