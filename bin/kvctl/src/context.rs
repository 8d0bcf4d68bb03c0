//! `kvctl context`: named clusters. It contacts no node.

use clap::Subcommand;
use kvorum_cli::Failure;
use kvorum_cli::context::{Connection, ContextFile};
use serde_json::json;

use crate::KVCTL;
use crate::args::{Global, Output};
use crate::output::{print, print_json};

/// The variables that win over a context.
const VARIABLES: [&str; 4] = ["KVORUM_CONTEXT", "KVORUM_ENDPOINT", "KVORUM_TLS_CA", "KVORUM_TOKEN"];

#[derive(Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// Save the endpoints, security options and keyspace of this command line
    #[command(after_help = "Examples:
  kvctl context add dev -e 127.0.0.1:7400
  kvctl context add prod -e db1,db2 --tls-ca ca.crt --token-file my.token -k carts

-e is required. Only flags are saved, and no variables. Files are saved by their
full paths, and never by their content. The context does not become current.")]
    Add {
        /// Up to 64 letters, digits, `-`, `_` or `.`, starting with a lower-case letter or digit
        name: String,
    },
    /// Choose the context of all later commands, in every shell
    #[command(after_help = "Examples:
  kvctl context use prod
  kvctl context use --none                     back to 127.0.0.1:7400
  export KVORUM_CONTEXT=prod                   only for this shell")]
    Use {
        /// Name of the context
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no context
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List the contexts, and mark the current one
    #[command(after_help = "Examples:
  kvctl context list
  kvctl context list -o json | jq -r .current")]
    List,
    /// Forget a context; its cluster and its files stay
    #[command(after_help = "Examples:
  kvctl context remove dev")]
    Remove {
        /// Name of the context
        name: String,
    },
}

pub(crate) fn run(mut global: Global, command: ContextCommand) -> Result<(), Failure> {
    let path = ContextFile::location()?;
    let (document, text) = match command {
        ContextCommand::Add { name } => {
            let context = global.context.to_context(&Connection {
                endpoints: &mut global.endpoints,
                keyspace: &mut global.keyspace,
                credentials: &mut global.credentials,
            })?;
            ContextFile::update(&path, |file| file.add(&name, context))?;
            note_variables(&["KVORUM_TLS_CA", "KVORUM_TOKEN"], "is not saved");
            let text = format!("added {name}; select it with kvctl context use {name}\n");
            (json!({ "added": name }), text)
        }
        ContextCommand::Use { name, .. } => {
            ContextFile::update(&path, |file| file.set_current(name.as_deref()))?;
            note_variables(&VARIABLES, "overrides the current context");
            let text = match &name {
                Some(name) => format!("using context {name}\n"),
                None => "using no context\n".to_owned(),
            };
            (json!({ "current": name }), text)
        }
        ContextCommand::List => {
            let file = ContextFile::read(&path)?;
            if let Some(current) = file.current() {
                if !file.contexts().contains_key(current) {
                    KVCTL.complain(&format!(
                        "warning: `current` in {} names no context, so commands fail; run kvctl \
                         context use",
                        path.display()
                    ));
                }
                note_variables(&VARIABLES, "overrides the current context");
            }
            let mut contexts = Vec::new();
            for (name, context) in file.contexts() {
                let mut entry = json!(context);
                entry["name"] = name.as_str().into();
                contexts.push(entry);
            }
            let text = if contexts.is_empty() {
                "there are no contexts; see kvctl context add --help\n".to_owned()
            } else {
                file.table()
            };
            let location = path.to_string_lossy();
            (json!({ "current": file.current(), "contexts": contexts, "file": location }), text)
        }
        ContextCommand::Remove { name } => {
            if ContextFile::update(&path, |file| file.remove(&name))? {
                KVCTL.complain("note: no context is current now, so commands go to the local node");
            }
            (json!({ "removed": name }), format!("removed {name}\n"))
        }
    };
    match global.output {
        Output::Json => print_json(&document),
        Output::Text => print(text),
    }
}

fn note_variables(variables: &[&str], effect: &str) {
    for variable in variables {
        if std::env::var_os(variable).is_some_and(|value| !value.is_empty()) {
            KVCTL.complain(&format!("note: {variable} is set in this shell, and {effect}"));
        }
    }
}
