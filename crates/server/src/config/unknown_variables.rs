//! Environment variables that start with `KVORUM_` but set nothing. Most are typos. They get a
//! warning and not an error, because container platforms inject such variables too.

use std::ffi::OsString;

use kvorum_wire::internal::variables;

/// A warning for each `KVORUM_*` environment variable that sets nothing. Values are never shown:
/// they may be secrets.
pub fn unknown_variable_warnings(
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Vec<String> {
    let warning = |variable: &variables::Unknown| match variable.suggestion() {
        Some(suggestion) => variable.warning(&suggestion),
        None => variable.warning("`kvnode run --help` lists the variables"),
    };
    variables::unknown(variables).iter().map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Setting;

    fn warning(name: &str, value: &str) -> Option<String> {
        unknown_variable_warnings([(name.into(), value.into())]).pop()
    }

    #[test]
    fn all_programs_know_the_variable_of_every_setting() {
        let full_name = |suffix: &&str| format!("{}{suffix}", variables::PREFIX);
        let listed: Vec<_> = variables::NODE_SETTINGS.iter().map(full_name).collect();
        let settings: Vec<_> = Setting::all().iter().map(Setting::variable).collect();
        assert_eq!(listed, settings);
    }

    #[test]
    fn a_typo_gets_the_closest_variable() {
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
            let warning = warning(typo, "secret").unwrap();
            assert!(warning.ends_with(&format!("did you mean {meant}?")), "{warning}");
            assert!(warning.contains(typo) && !warning.contains("secret"), "{warning}");
        }
        assert!(warning("KVORUM_XYZZY", "").unwrap().contains("kvnode run --help"));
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
