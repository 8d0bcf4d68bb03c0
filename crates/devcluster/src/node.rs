//! One node of a local cluster: its name, addresses and files.

use std::fmt;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use crate::Error;

/// The size limit of a settings file.
const MAX_SETTINGS_BYTES: u64 = 1 << 20;

pub(crate) const DISCOVERY: [&str; 2] = ["redis-sentinel-listen", "redis-cluster-listen"];

/// The name, addresses and files of a node, running or not. `Display` formats them on one line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub(crate) name: String,
    pub(crate) data_dir: String,
    pub(crate) client: String,
    pub(crate) peer: String,
    pub(crate) http: String,
    pub(crate) redis: Option<String>,
    /// The settings of its discovery ports.
    pub(crate) discovery: Vec<(&'static str, String)>,
    pub(crate) memcached: Option<String>,
    pub(crate) settings_file: PathBuf,
}

impl Node {
    /// The settings that depend on the local cluster, and that a user cannot set for all nodes.
    pub const RESERVED_SETTINGS: &[&str] = &[
        "name",
        "data-dir",
        "listen",
        "peer-listen",
        "http-listen",
        "redis-listen",
        "seeds",
        "advertise",
        "peer-advertise",
        "redis-sentinel-listen",
        "redis-cluster-listen",
        "redis-advertise",
        "redis-sentinel-advertise",
        "redis-cluster-advertise",
        "memcached-listen",
    ];

    /// `n1`, `n2` and so on.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The address for clients.
    pub fn client_address(&self) -> &str {
        &self.client
    }

    /// The address for other nodes.
    pub fn peer_address(&self) -> &str {
        &self.peer
    }

    /// The address of the console, the probes and the metrics.
    pub fn http_address(&self) -> &str {
        &self.http
    }

    /// The address for Redis clients, if the node has one.
    pub fn redis_address(&self) -> Option<&str> {
        self.redis.as_deref()
    }

    /// The address for memcached clients, if the node has one.
    pub fn memcached_address(&self) -> Option<&str> {
        self.memcached.as_deref()
    }

    /// Checks that the client, peer and HTTP ports can be bound now.
    ///
    /// # Errors
    /// One is in use, or not allowed.
    pub fn ensure_ports_are_free(&self) -> Result<(), Error> {
        for address in [&self.client, &self.peer, &self.http] {
            if let Err(error) = TcpListener::bind(address) {
                return Err(Error::State(format!(
                    "{} cannot listen on {address}: {error}; stop the process that is using it, or \
                     start the cluster with another --base-port",
                    self.name
                )));
            }
        }
        Ok(())
    }

    /// Removes the Redis address if it cannot be bound now, and then returns it. The node does not
    /// need that port, and would fail to start with it.
    pub fn drop_taken_redis_address(&mut self) -> Option<String> {
        self.redis.take_if(|address| is_taken(address)).inspect(|_| self.discovery.clear())
    }

    /// Does the same for the Sentinel and Cluster ports, and returns their settings.
    pub fn drop_taken_discovery_addresses(&mut self) -> Vec<(&'static str, String)> {
        self.discovery.extract_if(.., |(_, address)| is_taken(address)).collect()
    }

    /// Does the same for the memcached port.
    pub fn drop_taken_memcached_address(&mut self) -> Option<String> {
        self.memcached.take_if(|address| is_taken(address))
    }

    /// The file that receives the node's standard error.
    pub(crate) fn log_file(&self) -> PathBuf {
        self.settings_file.with_extension("log")
    }

    /// The node's process id, while a [`Cluster`](crate::Cluster) runs it.
    pub fn process_id(&self) -> Option<u32> {
        std::fs::read_to_string(self.pid_file()).ok()?.trim().parse().ok()
    }

    /// The file that holds the node's process id while the supervisor runs it.
    pub(crate) fn pid_file(&self) -> PathBuf {
        self.settings_file.with_extension("pid")
    }

    /// The keys and values that the node's settings file must contain.
    pub fn settings(&self) -> impl Iterator<Item = (&'static str, &str)> {
        [
            ("name", &self.name),
            ("data-dir", &self.data_dir),
            ("listen", &self.client),
            ("peer-listen", &self.peer),
            ("http-listen", &self.http),
        ]
        .into_iter()
        .chain(self.redis.iter().map(|address| ("redis-listen", address)))
        .chain(self.discovery.iter().map(|(key, address)| (*key, address)))
        .chain(self.memcached.iter().map(|address| ("memcached-listen", address)))
        .map(|(key, value)| (key, value.as_str()))
    }

    /// Replaces the node's settings file. `toml` must include [`Node::settings`].
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write_settings(&self, toml: &str) -> Result<(), Error> {
        let path = &self.settings_file;
        std::fs::write(path, toml).map_err(Error::io(format!("cannot write {}", path.display())))
    }

    /// Whether a process uses its data directory, however that was started.
    pub(crate) fn has_locked_directory(&self) -> bool {
        let Ok(lock) = std::fs::File::open(Path::new(&self.data_dir).join("LOCK")) else {
            return false;
        };
        matches!(lock.try_lock_shared(), Err(std::fs::TryLockError::WouldBlock))
    }

    pub(crate) fn read(path: &Path) -> Result<Node, Error> {
        let name = path.display();
        let unreadable =
            |error: &dyn fmt::Display| Error::Invalid(format!("cannot read {name}: {error}"));
        let text = kvorum_textfile::read_to_string(path, MAX_SETTINGS_BYTES)
            .map_err(|error| unreadable(&error))?;
        // As `kvnode run` does, accept any line ending.
        let table = text.replace('\r', "\n").parse::<toml::Table>();
        let table = table.map_err(|error| unreadable(&error.message()))?;
        let value = |key: &str| match table.get(key).and_then(toml::Value::as_str) {
            Some(value) => Ok(value.to_owned()),
            None => Err(Error::Invalid(format!("{name} has no {key}"))),
        };
        Ok(Node {
            name: value("name")?,
            data_dir: value("data-dir")?,
            client: value("listen")?,
            peer: value("peer-listen")?,
            http: value("http-listen")?,
            redis: value("redis-listen").ok(),
            memcached: value("memcached-listen").ok(),
            discovery: DISCOVERY
                .into_iter()
                .filter_map(|key| Some((key, value(key).ok()?)))
                .collect(),
            settings_file: path.to_owned(),
        })
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Node { name, client, peer, http, .. } = self;
        write!(f, "{name}  client {client}  peer {peer}  http {http}")?;
        if let Some(redis) = &self.redis {
            write!(f, "  redis {redis}")?;
        }
        write!(f, "  log {}", self.log_file().display())
    }
}

/// The file whose existence asks the supervisor to start the node with these settings.
pub(crate) fn start_request(settings_file: &Path) -> PathBuf {
    settings_file.with_extension("start")
}

fn is_taken(address: &str) -> bool {
    TcpListener::bind(address).is_err()
}
