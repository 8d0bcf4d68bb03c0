//! The `KVORUM_*` environment variables of all programs. Nodes and clients often share an
//! environment, so each program must know the others' variables to tell them from typos.

use std::ffi::OsString;

/// The start of every name. The lists below omit it.
pub const PREFIX: &str = "KVORUM_";
/// The settings of a node. A test in `kvorum-server` compares them with its table.
pub const NODE_SETTINGS: &[&str] = &[
    "NAME",
    "DATA_DIR",
    "LISTEN",
    "PEER_LISTEN",
    "HTTP_LISTEN",
    "CONSOLE",
    "HTTP_HOSTS",
    "REDIS_LISTEN",
    "REDIS_SENTINEL_LISTEN",
    "REDIS_CLUSTER_LISTEN",
    "REDIS_ADVERTISE",
    "REDIS_SENTINEL_ADVERTISE",
    "REDIS_CLUSTER_ADVERTISE",
    "REDIS_SENTINEL_MASTERS",
    "REDIS_SCRIPT_TIMEOUT",
    "REDIS_PLACEMENT",
    "REDIS_ORDERED",
    "REDIS_SINGLE_KEY_TRANSACTIONS",
    "MEMCACHED_LISTEN",
    "MEMCACHED_KEYSPACE",
    "ADVERTISE",
    "PEER_ADVERTISE",
    "SEEDS",
    "OPEN",
    "CLUSTER_KEY_FILE",
    "TLS_DIR",
    "TLS_CERT",
    "TLS_KEY",
    "TLS_CLIENT_CA",
    "PEER_TLS_CERT",
    "PEER_TLS_KEY",
    "PEER_TLS_CA",
    "COMPRESS_OVER_TLS",
    "AUDIT_LOG",
    "DC",
    "RACK",
    "WEIGHT",
    "JOIN",
    "ENGINE",
    "DURABILITY",
    "PARTITIONS",
    "REPLICATION",
    "INITIAL_NODES",
    "MAX_PAIR",
    "MEMORY",
    "HINT_BYTES",
    "HINT_AGE",
    "GC_GRACE",
    "REPAIR_RATE",
    "TRANSFER_RATE",
    "VERIFY_RATE",
    "VERIFY_INTERVAL",
    "SHARDS",
    "SLOW_REQUEST",
    "LOG",
    "LOG_FORMAT",
];
/// The other variables that users set.
const OPTIONS: &[&str] = &[
    "CONFIG",
    "CONTEXT",
    "ENDPOINT",
    "TLS_CA",
    "TOKEN",
    "TOKEN_WITHOUT_TLS",
    "REDIS_PASSWORD",
    "BACKUP_LOCATION",
    "BACKUP_KEY_FILE",
    "BACKUP_S3_ENDPOINT",
    "BACKUP_S3_REGION",
    "BACKUP_S3_CA",
    "BACKUP_CREDENTIALS",
    "BACKUP_RATE",
    "BACKUP_KEEP",
    "BACKUP_KEEP_WITHIN",
    "BACKUP_KEEP_DAILY",
];
/// The variables that programs set for their children, and that are never suggested.
const SET_BY_PROGRAMS: &[&str] = &["KEYSPACES", "NODE", "FENCING_TOKEN"];
/// No program reads this variable, but users guess it from the flag.
pub const KEYSPACE: &str = "KEYSPACE";
/// The Jaro-Winkler similarity from which a known variable is suggested.
const SIMILAR: f64 = 0.8;

/// A variable that no program reads. Its value is left out, because it may be a secret.
#[derive(Debug)]
pub struct Unknown {
    name: String,
    /// The name without [`PREFIX`], in capitals and with underscores.
    pub suffix: String,
}

impl Unknown {
    /// The known variable that was probably meant, without [`PREFIX`]. It may be [`KEYSPACE`].
    pub fn meant(&self) -> Option<&'static str> {
        let similarity = |known: &str| {
            // KVORUM_NODE_NAME means KVORUM_NAME.
            let floor = if self.suffix.ends_with(&format!("_{known}")) { SIMILAR } else { 0.0 };
            strsim::jaro_winkler(&self.suffix, known).max(floor)
        };
        let candidates = NODE_SETTINGS.iter().chain(OPTIONS).chain(&[KEYSPACE]);
        // Whole words count first: BACKUP_KEY_PATH means BACKUP_KEY_FILE, and not BACKUP_KEEP.
        let shared_words = |known: &str| {
            let pairs = self.suffix.split('_').zip(known.split('_'));
            pairs.take_while(|(given, known)| given == known).count()
        };
        candidates.copied().filter(|known| similarity(known) >= SIMILAR).max_by(|a, b| {
            shared_words(a).cmp(&shared_words(b)).then(similarity(a).total_cmp(&similarity(b)))
        })
    }

    /// Advice that names the known variable which was probably meant.
    pub fn suggestion(&self) -> Option<String> {
        let meant = self.meant().filter(|meant| *meant != KEYSPACE)?;
        Some(format!("did you mean {PREFIX}{meant}?"))
    }

    /// The error for this variable, which ends with `advice`.
    pub fn refusal(&self, advice: &str) -> String {
        format!("unknown environment variable {}: {advice}", self.name.escape_debug())
    }

    /// The error for a misspelling of the variable `meant`.
    pub fn misspelling(&self, meant: &str) -> String {
        self.refusal(&format!("rename it to {PREFIX}{meant}, or unset it"))
    }

    /// The warning for this variable, which ends with `advice`.
    pub fn warning(&self, advice: &str) -> String {
        format!("unknown environment variable {} is ignored; {advice}", self.name.escape_debug())
    }
}

/// Whether `kvnode` reads the known variable `suffix`. Clients read the others.
pub fn is_for_nodes(suffix: &str) -> bool {
    suffix == "CONFIG" || NODE_SETTINGS.contains(&suffix)
}

/// Finds the variables that look like ours but set nothing, and sorts them by name.
pub fn unknown(variables: impl IntoIterator<Item = (OsString, OsString)>) -> Vec<Unknown> {
    let mut found = Vec::new();
    for (name, value) in variables {
        let name = name.to_string_lossy().into_owned();
        let normalized = name.to_uppercase().replace('-', "_");
        let Some(suffix) = normalized.strip_prefix(PREFIX) else { continue };
        let lists = [NODE_SETTINGS, OPTIONS, SET_BY_PROGRAMS];
        let is_known = name == normalized && lists.iter().any(|list| list.contains(&suffix));
        if is_known || suffix.starts_with("TEST_") || is_injected(suffix, &value.to_string_lossy())
        {
            continue;
        }
        found.push(Unknown { name, suffix: suffix.to_owned() });
    }
    found.sort_by(|a, b| a.name.cmp(&b.name));
    found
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
