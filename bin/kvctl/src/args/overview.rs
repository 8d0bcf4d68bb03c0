//! The help of `kvctl` itself, which lists the commands in groups. clap has only one flat list.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::Command;
use clap::error::ErrorKind;

/// Each group's title, and its commands.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Key", &["put", "get", "del", "scan", "range", "count"]),
    ("Strong keyspace", &["cas", "incr", "lock", "txn", "watch"]),
    ("Transfer", &["import", "export", "backup", "restore"]),
    ("Cluster", &["keyspace", "node", "layout", "cluster", "autoscale"]),
    (
        "Monitoring",
        &["status", "health", "events", "top", "hotkeys", "bigkeys", "clients", "disk", "version"],
    ),
    (
        "Maintenance",
        &[
            "ring",
            "why",
            "trace",
            "hints",
            "repair",
            "verify",
            "compact",
            "history",
            "debug-bundle",
        ],
    ),
    ("Security", &["cert", "user", "token", "security", "whoami"]),
    ("Setup", &["context", "completions"]),
];

const COMMON_OPTIONS: &str = "\
Common options:
      --context <NAME>        Cluster to use, from kvctl context add
  -e, --endpoint <HOST:PORT>  Nodes to try in order [default: 127.0.0.1:7400]
  -k, --keyspace <NAME>       Keyspace to use [default: default]
  -o, --output <text|json>    Output format [default: text]
      --timeout <DURATION>    Timeout for each request [default: 5s]
      --tls-ca <FILE>         Use TLS, and trust these certificates
      --token-file <FILE>     Read the token from this file

kvctl --help describes all commands and options, and kvctl help COMMAND one.
";

/// Gives `kvctl` the help of `-h`, which fits a screen.
pub(super) fn with_short_help(kvctl: Command) -> Command {
    let mut help = head(&kvctl) + "Commands:\n";
    for (title, names) in GROUPS {
        for (index, line) in names.chunks(7).enumerate() {
            let title = if index == 0 { title } else { "" };
            let _ = writeln!(help, "  {title:<17}{}", line.join(", "));
        }
    }
    let examples = kvctl.get_after_help().map_or_default(ToString::to_string);
    kvctl.override_help(format!("{help}\n{COMMON_OPTIONS}\n{examples}"))
}

/// Whether `error` is the short help, and the user has asked with `--help` or `help`.
pub(super) fn wants_long_help(error: &clap::Error, line: &[OsString]) -> bool {
    error.kind() == ErrorKind::DisplayHelp
        && error.to_string().contains(COMMON_OPTIONS)
        && line.iter().all(|word| word != "-h")
}

/// Gives `kvctl` the help of `--help`, which describes each command and option.
pub(super) fn with_long_help(kvctl: Command) -> Command {
    let mut help = head(&kvctl);
    for (title, names) in GROUPS {
        let _ = writeln!(help, "{title} commands:");
        for name in names {
            let command = kvctl.find_subcommand(name).expect("the groups list commands");
            let about = command.get_about().map_or_default(ToString::to_string);
            let _ = writeln!(help, "  {name:<14}{about}");
        }
        help.push('\n');
    }
    // Hidden commands still work, and are only left out of clap's own list.
    let options = kvctl.mut_subcommands(|command| command.hide(true));
    options.help_template(help + "{all-args}{after-help}")
}

fn head(kvctl: &Command) -> String {
    let about = kvctl.get_about().map_or_default(ToString::to_string);
    format!("{about}\n\nUsage: kvctl [OPTIONS] <COMMAND>\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{definition, parse};

    fn help(line: &str) -> String {
        parse(line.split(' ').map(OsString::from)).unwrap_err().to_string()
    }

    #[test]
    fn every_command_is_in_one_group() {
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|group| group.1).copied().collect();
        let kvctl = definition();
        let mut defined: Vec<&str> = kvctl.get_subcommands().map(Command::get_name).collect();
        grouped.sort_unstable();
        defined.sort_unstable();
        assert_eq!(grouped, defined);
    }

    #[test]
    fn the_short_help_fits_a_screen() {
        for line in ["kvctl", "kvctl -h"] {
            let help = help(line);
            assert!(help.lines().count() <= 50, "{help}");
            assert!(help.lines().all(|line| line.len() <= 80), "{help}");
            assert!(help.contains("debug-bundle"), "{help}");
        }
    }

    #[test]
    fn the_common_options_exist() {
        let kvctl = definition();
        let flags = COMMON_OPTIONS.split_whitespace().filter_map(|word| word.strip_prefix("--"));
        for flag in flags.filter(|flag| *flag != "help") {
            assert!(kvctl.get_arguments().any(|arg| arg.get_long() == Some(flag)), "{flag}");
        }
    }

    #[test]
    fn the_long_help_describes_each_command_once() {
        for line in ["kvctl --help", "kvctl help", "kvctl -e db1 --help"] {
            let help = help(line);
            assert_eq!(help.matches("Write a key").count(), 1, "{help}");
            assert!(help.contains("Monitoring commands:") && help.contains("--tls-client-key"));
        }
        assert!(help("kvctl help put").starts_with("Write a key"));
    }
}
