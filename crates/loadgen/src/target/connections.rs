//! Opens the connections to the target, and assigns them to clients.

use kvorum_client::{Client, Config, Error as ClientError, Placement, Route};
use serde::{Serialize, Serializer};
use tokio::task::JoinSet;

use super::http::Http;
use super::memcached::Memcached;
use super::store::Store;
use super::{Backend, Target};
use crate::Error;

/// How clients share connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Connections {
    /// All share one connection to each node; a request goes to a replica of its key. For HTTP and
    /// memcached, whose connections carry one request at a time, this means `PerClient`.
    PerNode,
    /// They share this many connections (at least one), each to one of the endpoints.
    Shared(usize),
    /// Each has its own, to one of the endpoints.
    PerClient,
}

impl Connections {
    /// How the clients of `backend` really share their connections.
    pub(crate) fn for_backend(self, backend: Backend) -> Connections {
        match (self, backend) {
            (Connections::PerNode, Backend::Http | Backend::Memcached) => Connections::PerClient,
            _ => self,
        }
    }

    /// A description for the summary, such as "sharing 8 connections".
    pub(crate) fn text(self) -> String {
        match self {
            Connections::PerNode => "sharing one connection to each node".into(),
            Connections::Shared(1) => "sharing one connection".into(),
            Connections::Shared(number) => format!("sharing {number} connections"),
            Connections::PerClient => "each with its own connection".into(),
        }
    }
}

impl Serialize for Connections {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Connections::PerNode => serializer.serialize_str("per-node"),
            Connections::Shared(number) => serializer.serialize_u64(*number as u64),
            Connections::PerClient => serializer.serialize_str("own"),
        }
    }
}

/// Returns one store handle for each of `clients`; see [`open`].
pub(crate) async fn open_stores(
    target: &Target,
    sharing: Connections,
    clients: usize,
    retries: bool,
) -> Result<Vec<Store>, Error> {
    let endpoints = &target.endpoints;
    if target.backend == Backend::Kvorum {
        let opened = open(target, sharing, clients, retries).await?;
        return Ok(opened.into_iter().map(Store::Kvorum).collect());
    }
    let connections = match sharing.for_backend(target.backend) {
        // One such client has a connection to each node.
        Connections::PerNode if target.backend == Backend::RedisCluster => 1,
        Connections::PerNode => endpoints.len().min(clients),
        Connections::Shared(number) => number.min(clients),
        Connections::PerClient => clients,
    };
    #[cfg(feature = "cassandra")]
    if target.backend == Backend::Cassandra {
        // The driver has its own pool of connections.
        let pool = if sharing == Connections::PerNode { 1 } else { connections };
        let pool = pool.try_into().expect("there is a client");
        let opened = super::cassandra::Cassandra::connect(target, pool, retries).await;
        let opened = opened.map_err(|error| connect_failure(target.backend, error))?;
        return Ok(vec![Store::Cassandra(opened); clients]);
    }
    let mut opened = Vec::with_capacity(connections);
    for number in 0..connections {
        let store = connect_other(target, number % endpoints.len()).await;
        opened.push(store.map_err(|error| connect_failure(target.backend, error))?);
    }
    Ok(opened.iter().cycle().take(clients).cloned().collect())
}

/// Opens a client of the endpoint at `index`, other than Kvorum's own.
async fn connect_other(target: &Target, index: usize) -> Result<Store, ClientError> {
    let endpoint = target.parsed_endpoints().swap_remove(index);
    match target.backend {
        Backend::Http => Http::connect(target, index).await.map(Store::Http),
        Backend::Memcached => Memcached::connect(target, &endpoint).await.map(Store::Memcached),
        #[cfg(feature = "redis")]
        Backend::Redis => super::redis::Redis::connect(target, &endpoint).await.map(Store::Redis),
        #[cfg(feature = "redis")]
        Backend::RedisCluster => {
            super::redis::Redis::connect_cluster(target).await.map(Store::Redis)
        }
        #[cfg(feature = "etcd")]
        Backend::Etcd => {
            let opened = super::etcd::Etcd::connect(&endpoint.address, target.timeout).await;
            opened.map(Store::Etcd).map_err(|error| endpoint.no_connection(&error))
        }
        other => {
            let feature = if other.speaks_redis() { "redis" } else { other.name() };
            let message = format!("kvorum-loadgen was built without the feature `{feature}`");
            Err(endpoint.no_connection(&message))
        }
    }
}

fn connect_failure(backend: Backend, error: ClientError) -> Error {
    let name = backend.name();
    match error {
        ClientError::Rejected { endpoint, message }
        | ClientError::TimedOut { endpoint, message } => {
            Error::Unavailable(format!("cannot connect to {name} at {endpoint}: {message}"))
        }
        refusal => Error::client(&format!("connect to {name}"), &refusal),
    }
}

/// The mode of a keyspace. `None` if the keyspaces cannot be listed, in which case a wrong mode
/// shows up in the results.
pub(crate) async fn keyspace_mode(client: &Client, name: &str) -> Result<Option<String>, Error> {
    let Ok(listed) = client.admin().keyspaces().await else { return Ok(None) };
    let mut keyspaces = listed.keyspaces.into_iter();
    match keyspaces.find(|keyspace| keyspace.name == name) {
        Some(keyspace) => Ok(Some(keyspace.mode)),
        None => Err(Error::Invalid(format!("unknown keyspace {name}; see kvctl keyspace list"))),
    }
}

/// Fails if the keyspace is known to have no transactions and watches, which `purpose` needs.
pub(crate) async fn require_journals(
    client: &Client,
    name: &str,
    purpose: &str,
) -> Result<(), Error> {
    let Ok(listed) = client.admin().keyspaces().await else { return Ok(()) };
    let found = listed.keyspaces.iter().find(|described| described.name == name);
    if found.is_none_or(|found| found.mode == "strong" && found.placement != Placement::Key) {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "{purpose} needs a strong keyspace with placement single, range or tag, which {name} is \
         not; create one with kvctl keyspace create NAME --mode strong --placement single, and \
         select it with -k"
    )))
}

/// The maximum number of connections being opened concurrently.
const MAX_CONCURRENT_CONNECTS: usize = 64;

/// Returns one handle for each of `clients`, once all connections are open. Unless `sharing` is
/// `PerNode`, connections are assigned to the endpoints round-robin, and each fails over to another
/// endpoint while its own is unreachable. Without `retries`, a request that reached a node is not
/// sent again.
pub(crate) async fn open(
    target: &Target,
    sharing: Connections,
    clients: usize,
    retries: bool,
) -> Result<Vec<Client>, Error> {
    let endpoints = &target.endpoints;
    let settings = |config: Config| {
        let config = config.timeout(target.timeout).keyspace(target.keyspace.clone());
        let config = config.retry_indeterminate(target.retry_indeterminate);
        let config = config.credentials(target.credentials.clone());
        if retries { config } else { config.retry_reserve(0) }
    };
    let failure = |error: &kvorum_client::Error| {
        Error::client(&format!("connect to {}", endpoints.join(",")), error)
    };
    let connections = match sharing {
        Connections::PerNode => {
            let shared = Client::connect(settings(Config::new(endpoints))).await;
            return Ok(vec![shared.map_err(|error| failure(&error))?; clients]);
        }
        Connections::Shared(number) => number.min(clients),
        Connections::PerClient => clients,
    };
    let mut opening = JoinSet::new();
    let mut opened = Vec::with_capacity(connections);
    // The first connection pins the cluster id, in case the endpoints belong to different clusters.
    let first = Client::connect(settings(Config::new(endpoints).route(Route::InOrder))).await;
    let first = first.map_err(|error| failure(&error))?;
    opened.push(Ok((0, Ok(first.clone()))));
    for number in 1..connections {
        if opening.len() == MAX_CONCURRENT_CONNECTS {
            opened.extend(opening.join_next().await);
        }
        let mut rotated = endpoints.clone();
        rotated.rotate_left(number % endpoints.len());
        let mut config = settings(Config::new(rotated).route(Route::InOrder));
        if let Some(id) = first.cluster_id() {
            config = config.cluster(id);
        }
        let connecting = Client::connect(config);
        opening.spawn(async move { (number, connecting.await) });
    }
    while let Some(connected) = opening.join_next().await {
        opened.push(connected);
    }
    let mut opened: Vec<_> =
        opened.into_iter().map(|connected| connected.expect("connecting does not panic")).collect();
    opened.sort_by_key(|(number, _)| *number);
    let opened = opened.into_iter().map(|(_, connected)| connected);
    let opened: Vec<Client> = opened.collect::<Result<_, _>>().map_err(|error| failure(&error))?;
    Ok(opened.iter().cycle().take(clients).cloned().collect())
}
