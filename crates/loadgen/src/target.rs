//! The system under test: its address, the options of requests, and the connections to it.

#[cfg(feature = "cassandra")]
mod cassandra;
pub(crate) mod connections;
mod endpoint;
#[cfg(feature = "etcd")]
mod etcd;
mod foreign_data;
mod http;
mod memcached;
#[cfg(feature = "redis")]
pub(crate) mod queue;
#[cfg(feature = "redis")]
mod redis;
pub(crate) mod store;
pub(crate) mod watcher;

use std::time::Duration;

use kvorum_client::{Consistency, Credentials, Level};

use crate::Error;
pub use connections::Connections;
use endpoint::Endpoint;

/// The system under test. A run refuses the options that its backend does not support.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Target {
    /// The kind of system.
    pub backend: Backend,
    /// At least one `HOST:PORT`. For Redis, memcached and Cassandra, `USER:PASSWORD@` may come
    /// first; reports and messages leave that out.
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
    /// For Cassandra: after this time without a response, a request also goes to another node.
    pub speculate: Option<Duration>,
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
            speculate: None,
            credentials: Credentials::new(),
        }
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        if self.endpoints.is_empty() {
            return Err(Error::Invalid("the target needs at least one endpoint".into()));
        }
        let name = self.backend.name();
        if matches!(self.backend, Backend::Etcd | Backend::Cassandra)
            && self.credentials.is_encrypted()
        {
            return Err(Error::Invalid(format!(
                "--target {name} does not support TLS; omit the --tls flags and KVORUM_TLS_CA"
            )));
        }
        if self.speculate.is_some() && self.backend != Backend::Cassandra {
            return Err(Error::Invalid("--speculate requires --target cassandra".into()));
        }
        if self.backend == Backend::Cassandra && !cfg!(feature = "cassandra") {
            return Err(Error::Invalid(
                "--target cassandra is not part of this build; build kvbench with --features \
                 cassandra"
                    .into(),
            ));
        }
        let takes_passwords =
            !matches!(self.backend, Backend::Kvorum | Backend::Http | Backend::Etcd);
        for endpoint in self.parsed_endpoints() {
            if endpoint.password.is_some() && !takes_passwords {
                return Err(Error::Invalid(format!(
                    "--target {name} takes no password in an endpoint; write {}, and for a token \
                     use --token-file",
                    endpoint.address
                )));
            }
            endpoint.check_password(&self.credentials).map_err(Error::Invalid)?;
        }
        Ok(())
    }

    /// The endpoints without logins, for reports and messages.
    pub(crate) fn addresses(&self) -> Vec<String> {
        if self.backend == Backend::Kvorum {
            // Here, the text before an `@` is a cluster's id.
            return self.endpoints.clone();
        }
        self.parsed_endpoints().into_iter().map(|endpoint| endpoint.address).collect()
    }

    fn parsed_endpoints(&self) -> Vec<Endpoint> {
        self.endpoints.iter().map(|text| Endpoint::parse(text)).collect()
    }
}

/// The kind of system under test, or the port by which it is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Backend {
    /// Nodes of a Kvorum cluster.
    Kvorum,
    /// Independent Redis servers, or Kvorum's Redis port. Needs the feature `redis`.
    Redis,
    /// Members of an etcd cluster. Needs the feature `etcd`.
    Etcd,
    /// Nodes of a Kvorum cluster, through their HTTP API.
    Http,
    /// Independent memcached servers, or Kvorum's memcached port.
    Memcached,
    /// Nodes of a Redis Cluster, or Kvorum's port for its clients. Needs the feature `redis`.
    RedisCluster,
    /// Nodes of a Cassandra or ScyllaDB cluster. Needs the feature `cassandra`.
    Cassandra,
}

impl Backend {
    /// The usual port of such a system.
    pub fn default_port(self) -> u16 {
        match self {
            Backend::Kvorum | Backend::Http => 7400,
            Backend::Redis | Backend::RedisCluster => 6379,
            Backend::Etcd => 2379,
            Backend::Memcached => 11211,
            Backend::Cassandra => 9042,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Backend::Kvorum => "kvorum",
            Backend::Redis => "redis",
            Backend::Etcd => "etcd",
            Backend::Http => "http",
            Backend::Memcached => "memcached",
            Backend::RedisCluster => "redis-cluster",
            Backend::Cassandra => "cassandra",
        }
    }

    /// Whether each endpoint may have data of its own.
    pub(crate) fn has_independent_servers(self) -> bool {
        matches!(self, Backend::Redis | Backend::Memcached)
    }

    pub(crate) fn speaks_redis(self) -> bool {
        matches!(self, Backend::Redis | Backend::RedisCluster)
    }
}
