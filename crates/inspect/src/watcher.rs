//! Polls a cluster's health, statistics and hot keys through one node, and fails over to another.

use core::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kvorum_client::{BigKeys, Client, Credentials, Error, Health, HotKeys, Latencies, Stats};
use serde::Serialize;

use crate::connector::{Connector, is_known};

/// How long a node may take before the next one is asked too. A node itself waits up to a second
/// for unresponsive members.
const HEDGE_DELAY: Duration = Duration::from_millis(2500);

/// The state of a cluster at one moment, as one node sees it. It serialises as `kvctl top -o json`
/// prints it.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Snapshot {
    /// `None` if only this call failed.
    pub health: Option<Health>,
    /// The statistics, without a history.
    #[serde(flatten)]
    pub stats: Stats,
    /// `None` if only this call failed.
    pub hot_keys: Option<HotKeys>,
    /// `None` if only this call failed.
    pub big_keys: Option<BigKeys>,
    /// Without a history. `None` if only this call failed, as it does on an older node.
    pub latency: Option<Latencies>,
}

/// Takes snapshots of a cluster for as long as any endpoint or known member responds.
#[derive(Debug)]
pub struct Watcher {
    connector: Connector,
    endpoints: Vec<String>,
    /// The address that responded last.
    current: Option<String>,
    /// The members' client addresses, those that are up first.
    members: Vec<String>,
}

/// A snapshot, and the members' client addresses if the node reported them.
type Polled = (Client, Snapshot, Option<Vec<String>>);

impl Watcher {
    /// Creates a watcher that tries `endpoints` in order. `client` provides the timeout and, if it
    /// has one, the cluster id.
    pub fn new(
        client: &Client,
        credentials: &Credentials,
        endpoints: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        Self {
            connector: Connector::new(client, credentials),
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            current: None,
            members: Vec::new(),
        }
    }

    /// Takes a snapshot through the node that responded last. If that node fails or is slow, the
    /// other endpoints and the members are tried in turn.
    ///
    /// # Errors
    /// The error of the first node that refuses the user, or else that of the first to fail.
    pub async fn poll(&mut self) -> Result<Snapshot, Error> {
        let mut candidates = self.candidates().into_iter();
        let mut asked = FuturesUnordered::new();
        let mut first_error = None;
        loop {
            if let Some(address) = candidates.next() {
                let client = self.connector.client(&address);
                asked.push(async move { (address, poll_node(client).await) });
            }
            match tokio::time::timeout(HEDGE_DELAY, asked.next()).await {
                Ok(Some((address, Ok((client, snapshot, members))))) => {
                    self.connector.pin(&client);
                    self.current = Some(address);
                    if let Some(members) = members {
                        self.members = members;
                    }
                    return Ok(snapshot);
                }
                Ok(Some((_, Err(error)))) if error.is_denied() => return Err(error),
                Ok(Some((_, Err(error)))) => first_error = first_error.or(Some(error)),
                Ok(None) => {
                    let no_endpoint = || Error::Config("no endpoint was given".into());
                    return Err(first_error.unwrap_or_else(no_endpoint));
                }
                Err(_) => {}
            }
        }
    }

    fn candidates(&self) -> Vec<String> {
        let mut candidates = Vec::new();
        for address in self.current.iter().chain(&self.endpoints).chain(&self.members) {
            if !candidates.contains(address) {
                candidates.push(address.clone());
            }
        }
        candidates
    }
}

async fn poll_node(client: Result<Client, Error>) -> Result<Polled, Error> {
    let client = client?;
    let (stats, health, hot_keys, big_keys, latency, status) = tokio::join!(
        client.stats(Duration::ZERO),
        client.admin().health(),
        client.hot_keys(),
        client.big_keys(None),
        client.latencies(Duration::ZERO, None, None),
        client.admin().status(),
    );
    let snapshot = Snapshot {
        health: health.ok(),
        stats: stats?,
        hot_keys: hot_keys.ok(),
        big_keys: big_keys.ok(),
        latency: latency.ok(),
    };
    let addresses = status.ok().map(|report| {
        let mut members = report.status.members;
        members.retain(|member| member.state != "left" && is_known(&member.client));
        members.sort_by_key(|member| member.state != "up");
        members.into_iter().map(|member| member.client).collect()
    });
    Ok((client, snapshot, addresses))
}
