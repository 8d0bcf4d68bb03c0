//! Owns which connections the clients use: those of one client library, or a number of their own.

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Client, Config, Error, Route};
use serde::{Serialize, Serializer};
use tokio::task::JoinSet;

use crate::args::{Cluster, Target};
use crate::store::{Etcd, Kind, Redis, Store};

/// How clients share connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sharing {
    /// All share one connection to each node; a request goes to a replica of its key.
    PerNode,
    /// They share so many, each to one of the endpoints.
    Number(usize),
    /// Each has its own, to one of the endpoints.
    Own,
}

impl Sharing {
    /// "sharing 8 connections".
    pub(crate) fn text(self) -> String {
        match self {
            Sharing::PerNode => "sharing one connection to each node".into(),
            Sharing::Number(1) => "sharing one connection".into(),
            Sharing::Number(number) => format!("sharing {number} connections"),
            Sharing::Own => "each with its own connection".into(),
        }
    }
}

impl Serialize for Sharing {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Sharing::PerNode => serializer.serialize_str("per-node"),
            Sharing::Number(number) => serializer.serialize_u64(*number as u64),
            Sharing::Own => serializer.serialize_str("own"),
        }
    }
}

/// For each of `clients` the store it asks; see [`open`].
pub(crate) async fn open_stores(
    target: &Target,
    sharing: Sharing,
    clients: usize,
    retries: bool,
) -> Result<Vec<Store>, Failure> {
    let (endpoints, timeout) = (&target.cluster.endpoints, target.cluster.timeout);
    if target.kind == Kind::Kvorum {
        let opened = open(&target.cluster, sharing, clients, retries).await?;
        return Ok(opened.into_iter().map(Store::Kvorum).collect());
    }
    let connections = match sharing {
        Sharing::PerNode => endpoints.len().min(clients),
        Sharing::Number(number) => number.min(clients),
        Sharing::Own => clients,
    };
    let mut opened = Vec::with_capacity(connections);
    for endpoint in endpoints.iter().cycle().take(connections) {
        let failed = |error: &dyn std::fmt::Display| {
            let name = target.kind.name();
            let message = format!("cannot connect to {name} at {endpoint}: {error}");
            Failure::new(Exit::Unavailable, message)
        };
        opened.push(match target.kind {
            Kind::Redis => {
                let redis = Redis::connect(endpoint, timeout).await;
                Store::Redis(redis.map_err(|error| failed(&error))?)
            }
            _ => {
                Store::Etcd(Etcd::connect(endpoint, timeout).await.map_err(|error| failed(&error))?)
            }
        });
    }
    Ok(opened.iter().cycle().take(clients).cloned().collect())
}

/// So many connections are opened at a time.
const AT_ONCE: usize = 64;

/// For each of `clients` what it calls. All connections are open when this returns. A client with a
/// connection of its own begins with the first endpoint, the next client with the next, and goes on
/// through another while its own cannot be reached. Without `retries` a request that reached a node
/// is not sent again.
pub(crate) async fn open(
    cluster: &Cluster,
    sharing: Sharing,
    clients: usize,
    retries: bool,
) -> Result<Vec<Client>, Failure> {
    let endpoints = &cluster.endpoints;
    let settings = |config: Config| {
        let config = config.timeout(cluster.timeout).keyspace(cluster.keyspace.clone());
        let config = config.retry_indeterminate(cluster.retry);
        if retries { config } else { config.retry_reserve(0) }
    };
    let failure =
        |error: &Error| Failure::of(&format!("connect to {}", endpoints.join(",")), error);
    let connections = match sharing {
        Sharing::PerNode => {
            let shared = Client::connect(settings(Config::new(endpoints))).await;
            return Ok(vec![shared.map_err(|error| failure(&error))?; clients]);
        }
        Sharing::Number(number) => number.min(clients),
        Sharing::Own => clients,
    };
    let mut opening = JoinSet::new();
    let mut opened = Vec::with_capacity(connections);
    // The first connection decides on the cluster, in case the endpoints belong to several.
    let first = Client::connect(settings(Config::new(endpoints).route(Route::InOrder))).await;
    let first = first.map_err(|error| failure(&error))?;
    opened.push(Ok((0, Ok(first.clone()))));
    for number in 1..connections {
        if opening.len() == AT_ONCE {
            opened.extend(opening.join_next().await);
        }
        let mut in_turn = endpoints.clone();
        in_turn.rotate_left(number % endpoints.len());
        let mut config = settings(Config::new(in_turn).route(Route::InOrder));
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
