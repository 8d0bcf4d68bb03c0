//! Environment variables that start with `KVORUM_` but set nothing. A misspelt setting is an error.
//! The others get a warning, because nodes share their environment with other programs.

use std::ffi::OsString;

use kvorum_wire::internal::variables;

use super::SettingsError;

/// Returns a warning for each `KVORUM_*` environment variable that sets nothing. Values are never
/// shown: they may be secrets.
///
/// # Errors
/// If a variable is probably a misspelt setting. The node would otherwise run without that setting,
/// which may be its key, its seeds or its directory.
pub fn check_variables(
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Vec<String>, SettingsError> {
    let mut warnings = Vec::new();
    for variable in variables::unknown(environment) {
        if let Some(meant) = variable.meant().filter(|meant| variables::is_for_nodes(meant)) {
            return Err(SettingsError::new(variable.misspelling(meant)));
        }
        let suggestion = variable.suggestion();
        let advice = suggestion.as_deref().unwrap_or("`kvnode run --help` lists the variables");
        warnings.push(variable.warning(advice));
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Setting;

    fn warning(name: &str, value: &str) -> Option<String> {
        check_variables([(name.into(), value.into())]).unwrap().pop()
    }

    #[test]
    fn all_programs_know_the_variable_of_every_setting() {
        let full_name = |suffix: &&str| format!("{}{suffix}", variables::PREFIX);
        let listed: Vec<_> = variables::NODE_SETTINGS.iter().map(full_name).collect();
        let settings: Vec<_> = Setting::all().iter().map(Setting::variable).collect();
        assert_eq!(listed, settings);
    }

    #[test]
    fn a_misspelt_setting_is_refused_with_the_closest_variable() {
        for (typo, meant) in [
            ("KVORUM_SEED", "KVORUM_SEEDS"),
            ("kvorum_seeds", "KVORUM_SEEDS"),
            ("KVORUM_DATADIR", "KVORUM_DATA_DIR"),
            ("KVORUM_PEER-LISTEN", "KVORUM_PEER_LISTEN"),
            ("KVORUM_REPLICAS", "KVORUM_REPLICATION"),
            ("KVORUM_INITAL_NODES", "KVORUM_INITIAL_NODES"),
            ("KVORUM_NODE_NAME", "KVORUM_NAME"),
            ("KVORUM_CONFIG_FILE", "KVORUM_CONFIG"),
        ] {
            let error = check_variables([(typo.into(), "secret".into())]).unwrap_err().to_string();
            assert!(error.contains(&format!("{typo}: rename it to {meant},")), "{error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn other_unknown_variables_get_a_warning() {
        for name in ["KVORUM_XYZZY", "KVORUM_VERSION", "KVORUM_HOME", "KVORUM_KEYSPACE"] {
            assert!(warning(name, "").unwrap().contains("kvnode run --help"), "{name}");
        }
        assert!(warning("KVORUM_TOKN", "").unwrap().ends_with("did you mean KVORUM_TOKEN?"));
    }

    #[test]
    fn known_and_injected_variables_get_no_warning() {
        for service in ["KVORUM", "KVORUM_PEER", "KVORUM_SEEDS", "KVORUM_DB_0"] {
            for suffix in [
                "PORT",
                "SERVICE_HOST",
                "SERVICE_PORT",
                "SERVICE_PORT_HTTP_METRICS",
                "PORT_7401_TCP",
                "PORT_7401_UDP_ADDR",
                "ENV_KVORUM_SEEDS",
                "NAME",
            ] {
                assert_eq!(warning(&format!("{service}_{suffix}"), "/web/kvorum"), None);
            }
        }
        for name in [
            "KVORUM_SEEDS",
            "KVORUM_ENDPOINT",
            "KVORUM_NODE",
            "KVORUM_BACKUP_KEEP",
            "PATH",
            "KVORUMS",
        ] {
            assert_eq!(warning(name, "x"), None);
        }
    }
}
