//! Environment variables that start with `KVORUM_` but set nothing. Most are typos. They get a
//! warning and not an error, because container platforms inject such variables too.

use std::ffi::OsString;

use super::table::{SETTINGS, Setting};

const PREFIX: &str = "KVORUM_";
/// Variables that are not settings of a node, but that a Kvorum program reads or sets.
const OTHERS: [&str; 8] = [
    "KVORUM_CONFIG",
    "KVORUM_ENDPOINT",
    "KVORUM_TLS_CA",
    "KVORUM_TOKEN",
    "KVORUM_REDIS_PASSWORD",
    "KVORUM_KEYSPACES",
    "KVORUM_NODE",
    "KVORUM_FENCING_TOKEN",
];
/// What follows `KVORUM_BACKUP_` in the variables of `kvctl backup`.
const BACKUP: [&str; 10] = [
    "LOCATION",
    "KEY_FILE",
    "S3_ENDPOINT",
    "S3_REGION",
    "S3_CA",
    "CREDENTIALS",
    "RATE",
    "KEEP",
    "KEEP_WITHIN",
    "KEEP_DAILY",
];
/// The Jaro-Winkler similarity from which a known variable is suggested.
const SIMILAR: f64 = 0.8;

/// A warning for each `KVORUM_*` environment variable that sets nothing. Values are never shown:
/// they may be secrets.
pub fn unknown_variable_warnings(
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Vec<String> {
    let known: Vec<String> =
        SETTINGS.iter().map(Setting::variable).chain(OTHERS.map(String::from)).collect();
    let warning = |(name, value): (OsString, OsString)| {
        let name = name.to_string_lossy();
        let normalized = name.to_uppercase().replace('-', "_");
        let rest = normalized.strip_prefix(PREFIX)?;
        if known.iter().any(|known| *known == name)
            || name.strip_prefix("KVORUM_BACKUP_").is_some_and(|it| BACKUP.contains(&it))
            || rest.starts_with("TEST_")
            || is_injected(rest, &value.to_string_lossy())
        {
            return None;
        }
        let advice = match closest(rest, &known) {
            Some(known) => format!("did you mean {known}?"),
            None => "`kvnode run --help` lists the variables".to_owned(),
        };
        Some(format!("unknown environment variable {} is ignored; {advice}", name.escape_debug()))
    };
    let mut warnings: Vec<String> = variables.into_iter().filter_map(warning).collect();
    warnings.sort();
    warnings
}

/// Whether Kubernetes or a Docker link sets `KVORUM_{rest}` for a service named `kvorum` or
/// `kvorum-*`.
fn is_injected(rest: &str, value: &str) -> bool {
    let words: Vec<&str> = rest.split('_').collect();
    let is_number = |word: &str| word.parse::<u16>().is_ok();
    (0..words.len()).any(|start| match words[start..] {
        ["PORT"] | ["SERVICE", "HOST"] | ["SERVICE", "PORT", ..] | ["ENV", _, ..] => true,
        ["PORT", port, "TCP" | "UDP" | "SCTP", ..] => is_number(port),
        // A link's name has the form /container/alias.
        ["NAME"] => value.starts_with('/'),
        _ => false,
    })
}

/// The known variable that `KVORUM_{rest}` was probably meant to be.
fn closest<'a>(rest: &str, known: &'a [String]) -> Option<&'a str> {
    let similarity = |known: &str| {
        let known = &known[PREFIX.len()..];
        // KVORUM_NODE_NAME means KVORUM_NAME.
        let floor = if rest.ends_with(&format!("_{known}")) { SIMILAR } else { 0.0 };
        strsim::jaro_winkler(rest, known).max(floor)
    };
    // KVORUM_NODE and KVORUM_KEYSPACES are set by programs, never by an operator.
    let candidates = known.iter().filter(|it| !OTHERS[4..].contains(&it.as_str()));
    let scored = candidates.map(|known| (similarity(known), known.as_str()));
    let best = scored.max_by(|a, b| a.0.total_cmp(&b.0));
    best.filter(|(similarity, _)| *similarity >= SIMILAR).map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning(name: &str, value: &str) -> Option<String> {
        unknown_variable_warnings([(name.into(), value.into())]).pop()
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
