//! Client configuration and its validation. Per-call options are in `data/options.rs`.

use core::time::Duration;

use crate::{Credentials, Error};

/// Default capacity of the retry budget.
const DEFAULT_RETRY_RESERVE: u16 = 64;
/// Default timeout of a call.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeouts are sent in milliseconds.
pub(crate) const MIN_TIMEOUT: Duration = Duration::from_millis(1);

/// The configuration of a client. Create it with [`Config::new`], and adjust it with the builder
/// methods.
///
/// ```
/// use std::time::Duration;
/// use kvorum_client::{Config, Route};
///
/// let config = Config::new(["127.0.0.1:7400", "127.0.0.1:7410"])
///     .route(Route::Endpoints)
///     .timeout(Duration::from_millis(500));
/// # let _ = config;
/// ```
#[derive(Debug, Clone)]
pub struct Config {
    pub(crate) endpoints: Vec<String>,
    pub(crate) route: Route,
    pub(crate) member_failover: bool,
    pub(crate) retry: Retry,
    pub(crate) retry_indeterminate: bool,
    pub(crate) retry_reserve: u16,
    pub(crate) timeout: Duration,
    pub(crate) connections: usize,
    pub(crate) keyspace: String,
    pub(crate) dc: Option<String>,
    pub(crate) cluster: Option<String>,
    pub(crate) credentials: Credentials,
}

/// Which nodes a request may be sent to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Route {
    /// Token-aware routing: to a live replica of the key, so that no node has to forward the
    /// request. If the replicas fail, the client falls back to other nodes and to the endpoints.
    ///
    /// The client fetches the topology from any endpoint, and refreshes it when partitions move,
    /// when a session breaks, and every 30 seconds. It keeps one extra connection, to one node, to
    /// be notified of moves.
    #[default]
    Replicas,
    /// Only to the given endpoints, round-robin: each call starts at the next endpoint.
    Endpoints,
    /// Only to the given endpoints, in order: every call starts at the first, and fails over to the
    /// next if that one is unreachable or unresponsive.
    InOrder,
}

/// How long a call keeps retrying failures that are safe to retry.
///
/// All calls of a client share a retry budget of 64 retries plus 10% of the number of calls, so
/// that retries do not prolong an overload. Once it is exhausted, a call returns its last error
/// immediately. Failed connection attempts are not counted. Neither are requests over the user's
/// rate limit: under both policies they are repeated after the time that the node names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Retry {
    /// Retry until the timeout, with exponential backoff and jitter. Survives a cluster restart.
    #[default]
    UntilTimeout,
    /// Try each node once, for interactive use. The only repeated attempts are to an overloaded
    /// node, after a delay, and for an indeterminate write under [`Config::retry_indeterminate`].
    OnceAround,
}

impl Config {
    /// Creates a configuration for the cluster that these nodes belong to. Requires at least one
    /// endpoint, each as `HOST:PORT`. The methods document the defaults of the other settings.
    pub fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Config {
        Config {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            route: Route::default(),
            member_failover: false,
            retry: Retry::default(),
            retry_indeterminate: false,
            retry_reserve: DEFAULT_RETRY_RESERVE,
            timeout: DEFAULT_TIMEOUT,
            connections: 1,
            keyspace: String::new(),
            dc: None,
            cluster: None,
            credentials: Credentials::new(),
        }
    }

    /// Sets the routing policy. The default is [`Route::Replicas`].
    #[must_use]
    pub fn route(mut self, route: Route) -> Config {
        self.route = route;
        self
    }

    /// Lets [`Route::Endpoints`] and [`Route::InOrder`] try the other members when all endpoints
    /// fail. The client follows the topology in the background to know them. Off by default.
    #[must_use]
    pub fn member_failover(mut self, member_failover: bool) -> Config {
        self.member_failover = member_failover;
        self
    }

    /// Sets the retry policy. The default is [`Retry::UntilTimeout`].
    #[must_use]
    pub fn retry(mut self, retry: Retry) -> Config {
        self.retry = retry;
        self
    }

    /// Sets whether to retry an indeterminate put or delete: one that the node reports as
    /// indeterminate, that gets no response, or whose connection breaks. Off by default, in which
    /// case the call fails with [`Error::Indeterminate`].
    ///
    /// When enabled, every attempt of a write carries the same random id. The nodes use it to apply
    /// the write at most once, and never on top of a later write that it did not know about. If
    /// they cannot determine the outcome, the call still fails with [`Error::Indeterminate`], at
    /// its timeout at the latest. That includes the case where the first coordinator is down and
    /// its peers do not have the write.
    ///
    /// Each write costs its coordinator an extra read. Nodes that predate these ids ignore them, so
    /// leave this off with such nodes.
    ///
    /// In a `strong` keyspace, a retry needs neither the first coordinator nor an extra read.
    /// Compare-and-set and increment are always retried, regardless of this setting.
    #[must_use]
    pub fn retry_indeterminate(mut self, retry_indeterminate: bool) -> Config {
        self.retry_indeterminate = retry_indeterminate;
        self
    }

    /// Sets the capacity of the retry budget that all calls share; 64 by default. Once it is spent,
    /// ten calls earn one retry. Moving a rejected request to the next node is free. With 0, no
    /// request that a node has answered is sent again.
    #[must_use]
    pub fn retry_reserve(mut self, retry_reserve: u16) -> Config {
        self.retry_reserve = retry_reserve;
        self
    }

    /// Sets the default timeout of a call, including retries: from 1 ms to 2^32 - 1 ms. The default
    /// is 5 seconds.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Config {
        self.timeout = timeout;
        self
    }

    /// Sets the number of connections to each node; 1 by default. Each carries one session. More
    /// connections help only if the node's thread for one connection is the bottleneck.
    #[must_use]
    pub fn connections_per_node(mut self, connections: usize) -> Config {
        self.connections = connections;
        self
    }

    /// Sets the keyspace of all calls. The default is the keyspace `default`.
    #[must_use]
    pub fn keyspace(mut self, keyspace: impl Into<String>) -> Config {
        self.keyspace = keyspace.into();
        self
    }

    /// Sets the client's data centre. The default is that of its endpoints, or all of theirs.
    ///
    /// With [`Route::Replicas`], a request goes to another data centre only if the key's replicas
    /// in this one cannot serve it, or if it needs the leader of a `strong` keyspace.
    #[must_use]
    pub fn dc(mut self, dc: impl Into<String>) -> Config {
        self.dc = Some(dc.into());
        self
    }

    /// Pins the client to a cluster id, as shown by `kvctl status`, or to at least its first four
    /// digits. Nodes of other clusters count as unreachable. By default the client is pinned to the
    /// cluster of the first node that responds.
    #[must_use]
    pub fn cluster(mut self, id: impl Into<String>) -> Config {
        self.cluster = Some(id.into().to_ascii_lowercase());
        self
    }

    /// Sets the TLS settings and the token. By default the client is unencrypted and anonymous.
    #[must_use]
    pub fn credentials(mut self, credentials: Credentials) -> Config {
        self.credentials = credentials;
        self
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        if let Some(id) = &self.cluster
            && (id.len() < 4 || !id.bytes().all(|digit| digit.is_ascii_hexdigit()))
        {
            let why = format!("`{id}` is not a cluster id: give at least four hexadecimal digits");
            return Err(Error::Config(why));
        }
        if self.endpoints.is_empty() {
            return Err(Error::Config("no endpoint is configured".into()));
        }
        if self.connections == 0 {
            return Err(Error::Config("a node needs at least one connection".into()));
        }
        check_timeout(self.timeout)?;
        self.endpoints.iter().try_for_each(|one| check_endpoint(one))
    }
}

/// Checks that a timeout can be encoded on the wire, in whole milliseconds.
pub(crate) fn check_timeout(timeout: Duration) -> Result<(), Error> {
    if (1..=u128::from(u32::MAX)).contains(&timeout.as_millis()) {
        Ok(())
    } else {
        Err(Error::Config(format!(
            "the timeout must be from 1 ms to {} ms, not {timeout:?}",
            u32::MAX
        )))
    }
}

fn check_endpoint(endpoint: &str) -> Result<(), Error> {
    let well_formed = endpoint.rsplit_once(':').is_some_and(|(host, port)| {
        let bracketed = host.starts_with('[') && host.ends_with(']');
        !host.is_empty()
            && (bracketed || !host.contains(':'))
            && !host.contains(|c: char| c == '/' || c == '@' || c.is_whitespace())
            && port.bytes().all(|byte| byte.is_ascii_digit())
            && port.parse::<u16>().is_ok_and(|port| port > 0)
    });
    if well_formed {
        Ok(())
    } else {
        Err(Error::Config(format!("`{endpoint}` is not HOST:PORT, such as 127.0.0.1:7400")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_host_and_a_port() {
        for good in ["127.0.0.1:7400", "localhost:1", "[::1]:7400", "n1.example.org:65535"] {
            assert!(Config::new([good]).check().is_ok(), "{good}");
        }
        for bad in [
            "",
            ":",
            ":7400",
            "host",
            "host:",
            "host:0",
            "host:65536",
            "host:+1",
            "host:x",
            "http://host:1",
            "::1:7400",
            "a b:1",
            "user@host:1",
        ] {
            assert!(matches!(Config::new([bad]).check(), Err(Error::Config(_))), "{bad}");
        }
        assert!(Config::new(Vec::<String>::new()).check().is_err());
    }

    #[test]
    fn a_timeout_outside_the_wire_range_is_rejected() {
        let with = |timeout| Config::new(["h:1"]).timeout(timeout).check();
        assert!(with(Duration::ZERO).is_err());
        assert!(with(Duration::from_micros(999)).is_err());
        assert!(with(Duration::from_millis(1)).is_ok());
        assert!(with(Duration::from_millis(u64::from(u32::MAX))).is_ok());
        assert!(with(Duration::from_millis(u64::from(u32::MAX) + 1)).is_err());
    }
}
