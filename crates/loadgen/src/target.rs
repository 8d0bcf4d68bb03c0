//! The system under test: its address, the options of requests, and the connections to it.

pub(crate) mod connections;
#[cfg(feature = "etcd")]
mod etcd;
mod foreign_data;
#[cfg(feature = "redis")]
mod redis;
pub(crate) mod store;
pub(crate) mod watcher;

use std::time::Duration;

use kvorum_client::{Consistency, Credentials, Level};

use crate::Error;
pub use connections::Connections;

/// The system under test. Options other than the endpoints and the timeout apply to Kvorum only.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Target {
    /// The kind of system.
    pub backend: Backend,
    /// At least one `HOST:PORT`.
    pub endpoints: Vec<String>,
    /// The keyspace to use.
    pub keyspace: String,
    /// Time limit of each operation, including retries.
    pub timeout: Duration,
    /// Consistency level of reads; `None` uses the keyspace's.
    pub read_level: Option<Level>,
    /// Consistency level of writes; `None` uses the keyspace's.
    pub write_level: Option<Level>,
    /// Strict or sloppy quorums. `None` uses the keyspace's in loads and runs, and strict quorums
    /// in a verification.
    pub consistency: Option<Consistency>,
    /// Whether to retry writes whose outcome is unknown.
    pub retry_indeterminate: bool,
    /// The TLS settings and the token. Reports do not include them.
    pub credentials: Credentials,
}

impl Target {
    /// A Kvorum cluster, with the keyspace `default` and a timeout of five seconds.
    pub fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Target {
        Target {
            backend: Backend::Kvorum,
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            keyspace: "default".into(),
            timeout: Duration::from_secs(5),
            read_level: None,
            write_level: None,
            consistency: None,
            retry_indeterminate: false,
            credentials: Credentials::new(),
        }
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        if self.endpoints.is_empty() {
            return Err(Error::Invalid("the target needs at least one endpoint".into()));
        }
        if self.backend != Backend::Kvorum && self.credentials.is_encrypted() {
            return Err(Error::Invalid(format!(
                "--target {} does not support TLS; omit the --tls flags and KVORUM_TLS_CA",
                self.backend.name()
            )));
        }
        #[cfg(feature = "redis")]
        if self.backend == Backend::Redis {
            for endpoint in &self.endpoints {
                redis::check_password(endpoint, &self.credentials).map_err(Error::Invalid)?;
            }
        }
        Ok(())
    }
}

/// The kind of system under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Backend {
    /// Nodes of a Kvorum cluster.
    Kvorum,
    /// Independent Redis servers. Needs the feature `redis`.
    Redis,
    /// Members of an etcd cluster. Needs the feature `etcd`.
    Etcd,
}

impl Backend {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Backend::Kvorum => "kvorum",
            Backend::Redis => "redis",
            Backend::Etcd => "etcd",
        }
    }
}
