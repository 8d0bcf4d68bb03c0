//! Lists the names that a completion script offers, from the cluster that the unfinished command
//! line selects.

use std::ffi::OsString;

use kvorum_cli::context::{self, ContextFile};
use kvorum_cli::{Exit, Failure};
use kvorum_client::Retry;

use crate::args;
use crate::output;
use crate::target::Target;

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum Kind {
    Keyspaces,
    Nodes,
    Users,
    Contexts,
}

impl Kind {
    /// Stands for the names in clap's script, until a command substitution replaces it.
    pub(super) fn placeholder(self) -> &'static str {
        match self {
            Kind::Keyspaces => "NAMES_OF_KEYSPACES",
            Kind::Nodes => "NAMES_OF_NODES",
            Kind::Users => "NAMES_OF_USERS",
            Kind::Contexts => "NAMES_OF_CONTEXTS",
        }
    }
}

pub(super) async fn print(kind: Kind, line: &str) -> Result<(), Failure> {
    let failure = |error| Failure::of("list the names", &error);
    let names: Vec<String> = match kind {
        Kind::Keyspaces => {
            let listed = connect(line).await?.client.admin().keyspaces().await.map_err(failure)?;
            listed.keyspaces.into_iter().map(|keyspace| keyspace.name).collect()
        }
        Kind::Nodes => {
            let report = connect(line).await?.client.admin().status().await.map_err(failure)?;
            report.status.members.into_iter().map(|member| member.name).collect()
        }
        Kind::Users => {
            let users = connect(line).await?.client.users().await.map_err(failure)?;
            users.into_iter().map(|user| user.name).collect()
        }
        Kind::Contexts => {
            ContextFile::read(&ContextFile::location()?)?.contexts().keys().cloned().collect()
        }
    };
    let mut text = String::new();
    for name in names.iter().filter(|name| is_plain(name)) {
        text.extend([name.as_str(), "\n"]);
    }
    output::print(text)
}

/// Bash expands the words that it is offered, and would run a node's name such as `$(reboot)`.
fn is_plain(name: &str) -> bool {
    name.chars().all(|c| c.is_alphanumeric() || matches!(c, '-' | '_' | '.' | '@'))
}

async fn connect(line: &str) -> Result<Target, Failure> {
    let mut words = vec!["kvctl".to_owned(), "--timeout=1s".to_owned()];
    words.extend(connection_flags(line, std::env::var("HOME").ok().as_deref()));
    words.push("status".to_owned());
    let parsed = args::parse(words.into_iter().map(OsString::from));
    let parsed = parsed.map_err(|error| Failure::new(Exit::Usage, error.to_string()))?;
    Target::new(parsed.global, Retry::OnceAround, false).await
}

/// Picks the flags that select a cluster and a user. The line may be incomplete, and the shell has
/// not expanded it.
fn connection_flags(line: &str, home: Option<&str>) -> Vec<String> {
    let kvctl = args::definition();
    let mut words = line.split_whitespace();
    let mut flags = Vec::new();
    while let Some(word) = words.next() {
        let (flag, attached) = match word.split_once('=') {
            Some((flag, value)) => (flag, Some(value)),
            None => (word, None),
        };
        let long = if flag == "-e" { Some("endpoint") } else { flag.strip_prefix("--") };
        let Some(long) = long.filter(|long| !["keyspace", "output", "timeout"].contains(long))
        else {
            continue;
        };
        let Some(argument) = kvctl.get_arguments().find(|it| it.get_long() == Some(long)) else {
            continue;
        };
        if !argument.get_action().takes_values() {
            flags.push(format!("--{long}"));
            continue;
        }
        let Some(value) = attached.or_else(|| words.next()) else { break };
        let value = value.trim_matches(['"', '\'']);
        if long == context::FLAG && context::check_name(value).is_err() {
            continue;
        }
        flags.push(match value.strip_prefix("~/").zip(home) {
            Some((rest, home)) => format!("--{long}={home}/{rest}"),
            None => format!("--{long}={value}"),
        });
    }
    flags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flags_that_select_a_cluster_are_taken_from_an_unfinished_line() {
        for (line, expected) in [
            ("kvctl -e db1:7410 -o json get -k", "--endpoint=db1:7410"),
            ("kvctl node leave --endpoint='db1' --tls --wait n", "--endpoint=db1 --tls"),
            ("kvctl --token-file ~/t user show", "--token-file=/home/ada/t"),
            ("kvctl --context prod put k v --context AQAA -k", "--context=prod"),
            ("kvctl status -e", ""),
        ] {
            assert_eq!(connection_flags(line, Some("/home/ada")).join(" "), expected, "{line}");
        }
    }

    #[test]
    fn a_name_that_a_shell_would_expand_is_not_offered() {
        assert!(is_plain("db-1.eu") && is_plain("ada@example.org"));
        assert!(!is_plain("$(id)") && !is_plain("`id`") && !is_plain("n*"));
    }
}
