//! Checks the environment of a client for `KVORUM_*` variables that no program reads.

use std::ffi::OsString;

use clap::ArgMatches;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use kvorum_wire::internal::variables::{self, KEYSPACE, Unknown};

use crate::Program;

impl Program {
    /// Warns of `KVORUM_*` environment variables that no program reads.
    ///
    /// # Errors
    /// If one is probably a misspelling of a variable that clients read, or is `KVORUM_KEYSPACE`
    /// while the argument `keyspace` has its default. The command would otherwise run against
    /// another cluster or keyspace than its user meant, or without a key.
    pub fn check_variables(self, matches: &ArgMatches) -> Result<(), clap::Error> {
        let warnings = self
            .review(std::env::vars_os(), uses_default_keyspace(matches))
            .map_err(|message| clap::Error::raw(ErrorKind::InvalidValue, message))?;
        for warning in warnings {
            self.complain(&format!("warning: {warning}"));
        }
        Ok(())
    }

    /// Returns the warnings, or the first refusal.
    fn review(
        self,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
        uses_default_keyspace: bool,
    ) -> Result<Vec<String>, String> {
        let mut warnings = Vec::new();
        for variable in variables::unknown(environment) {
            match variable.meant() {
                Some(KEYSPACE) if uses_default_keyspace => {
                    return Err(variable.refusal("name the keyspace with --keyspace, or unset it"));
                }
                // The flag has selected the keyspace, perhaps from this very variable.
                Some(KEYSPACE) => {}
                Some(meant) if !variables::is_for_nodes(meant) => {
                    return Err(variable.misspelling(meant));
                }
                _ => warnings.push(variable.warning(&self.advice(&variable))),
            }
        }
        Ok(warnings)
    }

    fn advice(self, variable: &Unknown) -> String {
        match variable.suffix.as_str() {
            // Users guess these from the other common flags, which do have a variable.
            "OUTPUT" | "TIMEOUT" => format!("use --{}", variable.suffix.to_lowercase()),
            _ => variable.suggestion().unwrap_or_else(|| format!("see {} --help", self.0)),
        }
    }
}

fn uses_default_keyspace(matches: &ArgMatches) -> bool {
    if matches.ids().any(|id| id == "keyspace") {
        return matches.value_source("keyspace") == Some(ValueSource::DefaultValue);
    }
    matches.subcommand().is_some_and(|(_, subcommand)| uses_default_keyspace(subcommand))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn review(name: &str, uses_default_keyspace: bool) -> Result<Vec<String>, String> {
        Program("kvctl").review([(name.into(), "secret".into())], uses_default_keyspace)
    }

    #[test]
    fn a_misspelt_variable_of_clients_is_refused() {
        for (typo, meant) in [
            ("KVORUM_BACKUP_KEYFILE", "KVORUM_BACKUP_KEY_FILE"),
            ("KVORUM_BACKUP_KEY_PATH", "KVORUM_BACKUP_KEY_FILE"),
            ("KVORUM_ENDPOINTS", "KVORUM_ENDPOINT"),
            ("KVORUM_TLS_CA_FILE", "KVORUM_TLS_CA"),
            ("kvorum_token", "KVORUM_TOKEN"),
        ] {
            let message = review(typo, false).unwrap_err();
            assert!(message.contains(&format!("{typo}: rename it to {meant},")), "{message}");
            assert!(!message.contains("secret"), "{message}");
        }
    }

    #[test]
    fn a_variable_for_the_keyspace_is_refused_unless_the_flag_is_given() {
        for name in ["KVORUM_KEYSPACE", "KVORUM_KEY_SPACE"] {
            assert!(review(name, true).unwrap_err().contains("--keyspace"));
            assert_eq!(review(name, false), Ok(Vec::new()));
        }
    }

    #[test]
    fn other_variables_are_harmless() {
        for name in ["KVORUM_SEEDS", "KVORUM_BACKUP_SERVICE_HOST", "KVORUM_TEST_TOKEN"] {
            assert_eq!(review(name, true), Ok(Vec::new()), "{name}");
        }
        for name in ["KVORUM_SEED", "KVORUM_VERSION", "KVORUM_HOME", "KVORUM_TIMEOUT"] {
            assert_eq!(review(name, true).map(|warnings| warnings.len()), Ok(1), "{name}");
        }
    }
}
