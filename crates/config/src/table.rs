//! The table of settings: each one's key, description, allowed values and default. Flags, help,
//! errors and the output of `kvnode config` are generated from it. `layers.rs` merges values, and
//! `validate.rs` parses them.

use super::{default_memory, default_shards};

/// An entry in the table of settings.
#[derive(Debug)]
pub struct Setting {
    /// The key in the file. The flag is `--key`, and the environment variable is `KVORUM_KEY`.
    pub(super) key: &'static str,
    pub(super) kind: Kind,
    /// The name of the value in help.
    pub(super) placeholder: &'static str,
    pub(super) meaning: &'static str,
    /// The allowed values, worded to complete "`x` is not ...".
    pub(super) allowed: &'static str,
    pub(super) fallback: Fallback,
}

/// The TOML type of a setting.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Text,
    Number,
    /// Rendered as a string, but also accepted as a number.
    TextOrNumber,
    List,
    /// On or off. Its flag needs no value.
    Switch,
}

/// The default of a setting.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fallback {
    /// A fixed value.
    Value(&'static str),
    /// A machine-dependent value: its description, and the function that detects it.
    Machine(&'static str, fn() -> Option<String>),
    /// No value: a description of the resulting behaviour.
    Open(&'static str),
}

const ADDRESS: &str = "HOST:PORT, such as 127.0.0.1:7400";
const BOOLEAN: &str = "true or false";
const PEM_FILE: &str = "the path of a PEM file";
const WORD: &str = "a word of at most 255 bytes, without spaces, commas or equals signs";

pub(super) static SETTINGS: [Setting; 56] = [
    Setting {
        key: "name",
        kind: Kind::Text,
        placeholder: "NAME",
        meaning: "The node's name, unique in the cluster",
        allowed: WORD,
        fallback: Fallback::Machine("the host name", host_name),
    },
    Setting {
        key: "data-dir",
        kind: Kind::Text,
        placeholder: "DIR",
        meaning: "Data directory",
        allowed: "a path",
        fallback: Fallback::Value("./kvorum-data"),
    },
    Setting {
        key: "listen",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Listen address for gRPC, the HTTP API and kvctl; port 0 picks a free port; \
                  with seeds on other machines, defaults to the local address that routes to them \
                  unless a peer address is set",
        allowed: ADDRESS,
        fallback: Fallback::Value("127.0.0.1:7400"),
    },
    Setting {
        key: "peer-listen",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Listen address for other nodes; port 0 picks a free port; with seeds on other \
             machines, defaults to the local address that routes to them",
        allowed: ADDRESS,
        fallback: Fallback::Value("127.0.0.1:7401"),
    },
    Setting {
        key: "http-listen",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Listen address for the console, /livez, /readyz and /metrics; port 0 picks a \
                  free port",
        allowed: ADDRESS,
        fallback: Fallback::Value("127.0.0.1:7402"),
    },
    Setting {
        key: "console",
        kind: Kind::Text,
        placeholder: "MODE",
        meaning: "What the web console shows without a token; status shows no keys or values, data \
                  also those that the user anonymous may read",
        allowed: "one of status, data, off",
        fallback: Fallback::Value("status"),
    },
    Setting {
        key: "http-hosts",
        kind: Kind::List,
        placeholder: "NAMES",
        meaning: "Host names that the console and the HTTP API answer to, besides IP addresses, \
                  localhost and the node's own and advertised names",
        allowed: "a list of host names, such as kvorum.example.com",
        fallback: Fallback::Open("none"),
    },
    Setting {
        key: "redis-listen",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Listen address for Redis clients, whose databases 0 to 15 are the strong \
                  keyspaces db0 to db15; port 0 picks a free port",
        allowed: "HOST:PORT, such as 127.0.0.1:6379",
        fallback: Fallback::Open("none: the Redis protocol is off"),
    },
    Setting {
        key: "redis-sentinel-listen",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Listen address for Sentinel discovery; the masters db0 and mymaster are \
                  database 0, and --redis-sentinel-masters adds others",
        allowed: "HOST:PORT, such as 127.0.0.1:26379",
        fallback: Fallback::Open("off"),
    },
    Setting {
        key: "redis-cluster-listen",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Listen address for Redis Cluster clients, which get db0",
        allowed: "HOST:PORT, such as 127.0.0.1:7000",
        fallback: Fallback::Open("off"),
    },
    Setting {
        key: "redis-advertise",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Address of the Redis port that discovery gives to clients",
        allowed: "HOST:PORT, such as db1.example:6379",
        fallback: Fallback::Open("its port at the host of --advertise"),
    },
    Setting {
        key: "redis-sentinel-advertise",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Address of the Sentinel port that discovery gives to clients",
        allowed: "HOST:PORT, such as db1.example:26379",
        fallback: Fallback::Open("its port at the host of --advertise"),
    },
    Setting {
        key: "redis-cluster-advertise",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Address of the Cluster port that discovery gives to clients",
        allowed: "HOST:PORT, such as db1.example:7000",
        fallback: Fallback::Open("its port at the host of --advertise"),
    },
    Setting {
        key: "redis-sentinel-masters",
        kind: Kind::Text,
        placeholder: "NAMES",
        meaning: "Master names for Sentinel clients, besides db0 and mymaster",
        allowed: "names with an optional database, such as jobs,cache=db1",
        fallback: Fallback::Open("none"),
    },
    Setting {
        key: "redis-script-timeout",
        kind: Kind::Text,
        placeholder: "DURATION",
        meaning: "How long a Redis script may compute before it is undone; its database waits \
                  meanwhile",
        allowed: "a duration from 100ms to 4m",
        fallback: Fallback::Value("20s"),
    },
    Setting {
        key: "redis-placement",
        kind: Kind::Text,
        placeholder: "PLACEMENT",
        meaning: "Placement of new Redis databases; commands are atomic over all keys with single \
                  or range, per hash slot with tag, and per key with key",
        allowed: "one of single, range, tag, key",
        fallback: Fallback::Open("single"),
    },
    Setting {
        key: "redis-ordered",
        kind: Kind::Switch,
        placeholder: "BOOL",
        meaning: "Apply the pipelined commands of a Redis connection in order; if false, \
                  placements tag and key run similar commands on different keys concurrently",
        allowed: BOOLEAN,
        fallback: Fallback::Value("true"),
    },
    Setting {
        key: "redis-single-key-transactions",
        kind: Kind::Switch,
        placeholder: "BOOL",
        meaning: "Refuse Redis transactions that cannot be atomic, such as those over two \
                  databases; if false, they run in stages, and so does a transaction with a flush",
        allowed: BOOLEAN,
        fallback: Fallback::Value("true"),
    },
    Setting {
        key: "memcached-listen",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Listen address for memcached clients, with the text, meta and binary protocols",
        allowed: "HOST:PORT, such as 127.0.0.1:11211",
        fallback: Fallback::Open("off"),
    },
    Setting {
        key: "memcached-keyspace",
        kind: Kind::Text,
        placeholder: "NAME",
        meaning: "Keyspace of the memcached port; the first write creates it with --max-size 1GiB \
                  and --eviction lru, unless it is a Redis database",
        allowed: "the name of a strong keyspace, such as cache or db0",
        fallback: Fallback::Value(kvorum_memcached::DEFAULT_KEYSPACE),
    },
    Setting {
        key: "advertise",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Address advertised to clients",
        allowed: ADDRESS,
        fallback: Fallback::Open("the listen address"),
    },
    Setting {
        key: "peer-advertise",
        kind: Kind::Text,
        placeholder: "HOST:PORT",
        meaning: "Address advertised to other nodes",
        allowed: ADDRESS,
        fallback: Fallback::Open("the peer-listen address"),
    },
    Setting {
        key: "seeds",
        kind: Kind::List,
        placeholder: "HOST:PORT,...",
        meaning: "Peer addresses of some cluster members; an empty node without seeds bootstraps a \
                  new cluster (see --initial-nodes)",
        allowed: "a list of HOST:PORT, such as 10.0.0.1:7401,10.0.0.2:7401",
        fallback: Fallback::Open("none"),
    },
    Setting {
        key: "open",
        kind: Kind::Switch,
        placeholder: "BOOL",
        meaning: "Turn protected mode off, so that clients and nodes on other machines need no \
                  credential until the cluster is secured; a new cluster then starts open even \
                  with a key and a certificate",
        allowed: BOOLEAN,
        fallback: Fallback::Value("false"),
    },
    Setting {
        key: "cluster-key-file",
        kind: Kind::Text,
        placeholder: "FILE",
        meaning: "File with the shared key that authenticates nodes to each other",
        allowed: "the path of a file with 64 hexadecimal digits, such as the output of `openssl \
                  rand -hex 32`",
        fallback: Fallback::Open("none: a peer port beyond loopback needs --open"),
    },
    Setting {
        key: "tls-dir",
        kind: Kind::Text,
        placeholder: "DIR",
        meaning: "Directory with the certificate for all ports for clients: tls.crt \
                  and tls.key, or fullchain.pem and privkey.pem",
        allowed: "the path of a directory",
        fallback: Fallback::Open("none: clients cannot use TLS"),
    },
    Setting {
        key: "tls-cert",
        kind: Kind::Text,
        placeholder: "FILE",
        meaning: "Certificate chain for all ports for clients, instead of --tls-dir",
        allowed: PEM_FILE,
        fallback: Fallback::Open("none"),
    },
    Setting {
        key: "tls-key",
        kind: Kind::Text,
        placeholder: "FILE",
        meaning: "Private key of --tls-cert",
        allowed: PEM_FILE,
        fallback: Fallback::Open("none"),
    },
    Setting {
        key: "tls-client-ca",
        kind: Kind::Text,
        placeholder: "FILE",
        meaning: "CA for client certificates, whose common name identifies a user",
        allowed: PEM_FILE,
        fallback: Fallback::Open("none: clients are not asked for a certificate"),
    },
    Setting {
        key: "peer-tls-cert",
        kind: Kind::Text,
        placeholder: "FILE",
        meaning: "Certificate chain for mutual TLS between nodes, from your own CA",
        allowed: PEM_FILE,
        fallback: Fallback::Open("none: derived from the cluster key, if there is one"),
    },
    Setting {
        key: "peer-tls-key",
        kind: Kind::Text,
        placeholder: "FILE",
        meaning: "Private key of --peer-tls-cert",
        allowed: PEM_FILE,
        fallback: Fallback::Open("none"),
    },
    Setting {
        key: "peer-tls-ca",
        kind: Kind::Text,
        placeholder: "FILE",
        meaning: "CA that issues the certificates of nodes",
        allowed: PEM_FILE,
        fallback: Fallback::Open("none"),
    },
    Setting {
        key: "compress-over-tls",
        kind: Kind::Switch,
        placeholder: "BOOL",
        meaning: "Compress the data for other data centres even if it is encrypted; someone who \
                  can write values and watch the link can then test guesses about other values",
        allowed: BOOLEAN,
        fallback: Fallback::Value("false"),
    },
    Setting {
        key: "audit-log",
        kind: Kind::Text,
        placeholder: "FILE",
        meaning: "File to which audit records are appended, as JSON lines",
        allowed: "a path",
        fallback: Fallback::Open("none"),
    },
    Setting {
        key: "dc",
        kind: Kind::Text,
        placeholder: "NAME",
        meaning: "Data centre of this node",
        allowed: WORD,
        fallback: Fallback::Value("dc1"),
    },
    Setting {
        key: "rack",
        kind: Kind::Text,
        placeholder: "NAME",
        meaning: "Rack of this node",
        allowed: WORD,
        fallback: Fallback::Value("rack1"),
    },
    Setting {
        key: "weight",
        kind: Kind::Number,
        placeholder: "0..1000",
        meaning: "Share of the data, relative to other nodes; 0 stores no data",
        allowed: "a whole number from 0 to 1000",
        fallback: Fallback::Value("1"),
    },
    Setting {
        key: "join",
        kind: Kind::Text,
        placeholder: "HOW",
        meaning: "How a new node gets its share of the data; auto joins immediately, manual waits \
                  for `kvctl node add`",
        allowed: "one of auto, manual",
        fallback: Fallback::Value("auto"),
    },
    Setting {
        key: "engine",
        kind: Kind::Text,
        placeholder: "ENGINE",
        meaning: "Storage engine; memory loses all data on restart",
        allowed: "one of lsm, sled, memory",
        fallback: Fallback::Value("lsm"),
    },
    Setting {
        key: "durability",
        kind: Kind::Text,
        placeholder: "WHEN",
        meaning: "When writes are synced to disk; always syncs before acknowledging, the others \
                  can lose the latest writes",
        allowed: "one of always, interval, never",
        fallback: Fallback::Value("always"),
    },
    Setting {
        key: "partitions",
        kind: Kind::Number,
        placeholder: "Q",
        meaning: "Number of partitions; used only at bootstrap",
        allowed: "a power of two from 1 to 65536",
        fallback: Fallback::Value("256"),
    },
    Setting {
        key: "replication",
        kind: Kind::TextOrNumber,
        placeholder: "N|DC=N,...",
        meaning: "Replication factor per data centre; used only at bootstrap",
        allowed: "a number of replicas, such as 3, or one for each data centre, such as \
                  dc1=3,dc2=2",
        fallback: Fallback::Value("3"),
    },
    Setting {
        key: "initial-nodes",
        kind: Kind::Number,
        placeholder: "N",
        meaning: "Number of nodes to wait for before creating the first layout; used only at \
                  bootstrap",
        allowed: "a whole number, at least 1",
        fallback: Fallback::Open(
            "1, or the replication factor if the peer port is beyond loopback and the seeds name \
             no other node",
        ),
    },
    Setting {
        key: "max-pair",
        kind: Kind::TextOrNumber,
        placeholder: "SIZE",
        meaning: "Maximum entry size (key plus value); used only at bootstrap",
        allowed: "a size from 1KiB to 1MiB",
        fallback: Fallback::Value("10KiB"),
    },
    Setting {
        key: "memory",
        kind: Kind::TextOrNumber,
        placeholder: "SIZE",
        meaning: "Memory budget for the whole process",
        allowed: "a size of at least 64MiB, such as 512MiB",
        fallback: Fallback::Machine(
            "a quarter of the machine's memory, or of the container's limit",
            || Some(format_size(default_memory())),
        ),
    },
    Setting {
        key: "hint-bytes",
        kind: Kind::TextOrNumber,
        placeholder: "SIZE",
        meaning: "Disk space for hints, which hold writes for nodes that are down",
        allowed: "a size, such as 256MiB",
        fallback: Fallback::Value("1GiB"),
    },
    Setting {
        key: "hint-age",
        kind: Kind::Text,
        placeholder: "DURATION",
        meaning: "Maximum age of a hint; hints stored as a fallback in a sloppy quorum do not \
                  expire",
        allowed: "a duration, such as 30m or 3h",
        fallback: Fallback::Value("3h"),
    },
    Setting {
        key: "gc-grace",
        kind: Kind::Text,
        placeholder: "DURATION",
        meaning: "Minimum age of a tombstone or an expired value before it is purged; use the same \
                  value on all nodes",
        allowed: "a duration from 10s to 365d, such as 10m",
        fallback: Fallback::Value("10m"),
    },
    Setting {
        key: "repair-rate",
        kind: Kind::TextOrNumber,
        placeholder: "SIZE",
        meaning: "Limit on bytes read and fetched per second for anti-entropy repair",
        allowed: "a size of at least 1KiB, such as 16MiB",
        fallback: Fallback::Open("the capacity that client requests leave free"),
    },
    Setting {
        key: "transfer-rate",
        kind: Kind::TextOrNumber,
        placeholder: "SIZE",
        meaning: "Limit on bytes per second streamed to this node during rebalancing",
        allowed: "a size of at least 1KiB, such as 16MiB",
        fallback: Fallback::Open("the capacity that client requests leave free"),
    },
    Setting {
        key: "verify-rate",
        kind: Kind::TextOrNumber,
        placeholder: "SIZE",
        meaning: "Limit on bytes read per second for background verification",
        allowed: "a size of at least 1KiB, such as 16MiB, or 0 for no verification",
        fallback: Fallback::Value("4MiB"),
    },
    Setting {
        key: "verify-interval",
        kind: Kind::Text,
        placeholder: "DURATION",
        meaning: "Time after which a partition is due for background verification again",
        allowed: "a duration from 1s to 365d, such as 30d",
        fallback: Fallback::Value("7d"),
    },
    Setting {
        key: "shards",
        kind: Kind::Number,
        placeholder: "K",
        meaning: "Number of data shards, each running on its own thread",
        allowed: "a whole number from 1 to 256",
        fallback: Fallback::Machine("half the cores, at least 1", || {
            Some(default_shards().to_string())
        }),
    },
    Setting {
        key: "slow-request",
        kind: Kind::Text,
        placeholder: "DURATION",
        meaning: "Log the client requests that take at least this long, without keys or values",
        allowed: "a duration such as 100ms, or off",
        fallback: Fallback::Value("500ms"),
    },
    Setting {
        key: "log",
        kind: Kind::Text,
        placeholder: "FILTER",
        meaning: "Log level or filter for messages on stderr",
        allowed: "a level (error, warn, info, debug, trace, off) or a filter such as \
                  info,kvorum_server=debug",
        fallback: Fallback::Value("info"),
    },
    Setting {
        key: "log-format",
        kind: Kind::Text,
        placeholder: "FORMAT",
        meaning: "Log format",
        allowed: "one of text, json",
        fallback: Fallback::Value("text"),
    },
];

impl Setting {
    /// Every setting, in the order in which help and `kvnode config` list them.
    #[must_use]
    pub fn all() -> &'static [Setting] {
        &SETTINGS
    }

    /// The key in a settings file, and the flag without its dashes.
    #[must_use]
    pub fn key(&self) -> &'static str {
        self.key
    }

    /// The name of the value in help, such as `HOST:PORT`.
    #[must_use]
    pub fn placeholder(&self) -> &'static str {
        self.placeholder
    }

    /// One line of help: meaning, allowed values, default and environment variable.
    #[must_use]
    pub fn help(&self) -> String {
        let Self { meaning, allowed, fallback, .. } = self;
        format!("{meaning}: {allowed} [default: {}] [env: {}]", fallback.words(), self.variable())
    }

    /// Whether the value is a list, so that the flag may be repeated.
    #[must_use]
    pub fn is_list(&self) -> bool {
        self.kind == Kind::List
    }

    /// Whether the value is `true` or `false`, so that the flag alone means `true`.
    #[must_use]
    pub fn is_switch(&self) -> bool {
        self.kind == Kind::Switch
    }

    pub(super) fn find(key: &str) -> Option<&'static Setting> {
        SETTINGS.iter().find(|setting| setting.key == key)
    }

    /// The name of this setting's environment variable.
    pub(super) fn variable(&self) -> String {
        format!("KVORUM_{}", self.key.to_uppercase().replace('-', "_"))
    }
}

impl Fallback {
    pub(super) fn words(self) -> &'static str {
        match self {
            Fallback::Value(words) | Fallback::Machine(words, _) | Fallback::Open(words) => words,
        }
    }

    pub(super) fn value(self) -> Option<String> {
        match self {
            Fallback::Value(text) => Some(text.to_owned()),
            Fallback::Machine(_, find) => find(),
            Fallback::Open(_) => None,
        }
    }
}

impl Kind {
    /// The type, worded to complete "`x` is not ...".
    pub(super) fn words(self) -> &'static str {
        match self {
            Kind::Text => "a quoted string",
            Kind::Number => "a number without quotes",
            Kind::TextOrNumber => "a quoted string or a number",
            Kind::Switch => "a boolean without quotes",
            Kind::List => "a list of quoted strings, such as [\"10.0.0.1:7401\"]",
        }
    }
}

fn host_name() -> Option<String> {
    let system = rustix::system::uname();
    system.nodename().to_str().ok().filter(|name| !name.is_empty()).map(str::to_owned)
}

/// Formats a size for a setting, in the largest binary unit that is exact: `512MiB`, `1025B`.
#[must_use]
pub fn format_size(bytes: u64) -> String {
    let units = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    let unit = units.iter().find(|(_, unit)| bytes.is_multiple_of(*unit));
    unit.map_or_else(|| format!("{bytes}B"), |(name, unit)| format!("{}{name}", bytes / unit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_unique_and_map_to_environment_variables() {
        for (index, setting) in SETTINGS.iter().enumerate() {
            assert!(
                SETTINGS[..index].iter().all(|earlier| earlier.key != setting.key),
                "{}",
                setting.key
            );
        }
        assert_eq!(Setting::find("peer-listen").unwrap().variable(), "KVORUM_PEER_LISTEN");
        assert!(Setting::find("config").is_none(), "`config` names the file and is not a setting");
    }

    #[test]
    fn a_size_is_exact() {
        assert_eq!(
            [0, 1 << 30, 3 << 20, 5 << 10, 1025].map(format_size),
            ["0GiB", "1GiB", "3MiB", "5KiB", "1025B"]
        );
    }
}
