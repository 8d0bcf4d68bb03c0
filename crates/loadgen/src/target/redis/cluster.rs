//! Routes commands to the primaries of a Redis Cluster: by the map of hash slots, and by the
//! redirections `MOVED` and `ASK`. A command that has failed is not sent again.
//!
//! The cluster client of the `redis` crate cannot use our TLS settings, and repeats writes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crc::{CRC_16_XMODEM, Crc};
use kvorum_client::{Credentials, Error};
use redis::{FromRedisValue as _, Value};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::server::{Asking, Call, Server};
use crate::target::Target;
use crate::target::endpoint::Endpoint;

const SLOTS: u16 = 16_384;
const MAX_REDIRECTIONS: usize = 5;
const MAX_SERVERS: usize = 1000;
/// The pause after a refresh of the map, so that a burst of failures causes few.
const REFRESH_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Cluster {
    /// Its login is used for the nodes that are discovered.
    first_endpoint: Endpoint,
    credentials: Credentials,
    timeout: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// All nodes that were named or discovered, by address.
    servers: BTreeMap<String, Arc<Server>>,
    /// The primary of each range of slots, by the range's last slot.
    owners: BTreeMap<u16, Arc<Server>>,
    is_refreshing: bool,
}

/// An entry of the reply to `CLUSTER SLOTS`.
#[derive(Debug, PartialEq, Eq)]
struct SlotRange {
    last: u16,
    primary: String,
}

impl Cluster {
    /// Reads the map of slots, and connects to the primaries that can be reached.
    pub(super) async fn connect(target: &Target) -> Result<Arc<Cluster>, Error> {
        let endpoints = target.parsed_endpoints();
        let cluster = Arc::new(Cluster {
            first_endpoint: endpoints[0].clone(),
            credentials: target.credentials.clone(),
            timeout: target.timeout,
            state: Mutex::default(),
        });
        for endpoint in endpoints {
            let address = endpoint.address.clone();
            let server = Server::new(endpoint, target.credentials.clone(), target.timeout);
            cluster.state().servers.insert(address, Arc::new(server));
        }
        cluster.refresh().await?;
        for primary in cluster.primaries() {
            match primary.connect().await {
                // The commands for a node that is down fail, and are counted.
                Ok(()) | Err(Error::Rejected { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(cluster)
    }

    pub(super) fn primaries(&self) -> Vec<Arc<Server>> {
        let state = self.state();
        let by_address: BTreeMap<_, _> =
            state.owners.values().map(|server| (&server.endpoint.address, server)).collect();
        by_address.into_values().cloned().collect()
    }

    /// Returns the reply, which may be an error, and the server that sent it.
    pub(super) async fn send(
        self: &Arc<Self>,
        key: &[u8],
        call: Call<'_>,
    ) -> Result<(Arc<Server>, Value), Error> {
        let mut server = self.owner(slot(key));
        let mut asking = Asking::No;
        for _ in 0..=MAX_REDIRECTIONS {
            let reply = server.send(call, asking).await.inspect_err(|_| self.refresh_soon())?;
            let Value::ServerError(error) = &reply else { return Ok((server, reply)) };
            match error.code() {
                "ASK" => asking = Asking::Yes,
                "MOVED" => {
                    asking = Asking::No;
                    self.refresh_soon();
                }
                "CLUSTERDOWN" => {
                    self.refresh_soon();
                    return Ok((server, reply));
                }
                _ => return Ok((server, reply)),
            }
            // A redirection names the slot and `HOST:PORT`.
            let named = error.details().and_then(|details| details.split(' ').nth(1));
            let Some((host, port)) = named.and_then(|address| address.rsplit_once(':')) else {
                return Ok((server, reply));
            };
            server = self.server(&address(host, port, &server.endpoint))?;
        }
        let message = format!("the command was redirected more than {MAX_REDIRECTIONS} times");
        Err(Error::Rejected { endpoint: server.endpoint.address.clone(), message })
    }

    /// For a slot without an owner, any primary responds with a redirection or an error.
    fn owner(&self, slot: u16) -> Arc<Server> {
        let state = self.state();
        let owner = state.owners.range(slot..).next().or(state.owners.first_key_value());
        Arc::clone(owner.expect("a map of slots is never empty").1)
    }

    fn server(&self, address: &str) -> Result<Arc<Server>, Error> {
        let mut state = self.state();
        if let Some(server) = state.servers.get(address) {
            return Ok(Arc::clone(server));
        }
        if state.servers.len() >= MAX_SERVERS {
            let message = format!("the cluster has named more than {MAX_SERVERS} nodes");
            return Err(Error::Rejected { endpoint: address.to_owned(), message });
        }
        let endpoint = Endpoint { address: address.to_owned(), ..self.first_endpoint.clone() };
        let server = Arc::new(Server::new(endpoint, self.credentials.clone(), self.timeout));
        state.servers.insert(address.to_owned(), Arc::clone(&server));
        Ok(server)
    }

    fn refresh_soon(self: &Arc<Self>) {
        if std::mem::replace(&mut self.state().is_refreshing, true) {
            return;
        }
        let cluster = Arc::clone(self);
        tokio::spawn(async move {
            // If this fails, the next command that fails tries again.
            let _ = cluster.refresh().await;
            sleep(REFRESH_PAUSE).await;
            cluster.state().is_refreshing = false;
        });
    }

    /// Asks all known nodes at once, so that a frozen one delays nothing. The first map counts.
    async fn refresh(&self) -> Result<(), Error> {
        let servers: Vec<Arc<Server>> = self.state().servers.values().cloned().collect();
        let mut asked: JoinSet<_> = servers.into_iter().map(read_slots).collect();
        let mut failure = None;
        while let Some(result) = asked.join_next().await {
            match result.expect("reading the slots does not panic") {
                Ok(ranges) => {
                    let mut owners = BTreeMap::new();
                    for SlotRange { last, primary } in ranges {
                        owners.insert(last, self.server(&primary)?);
                    }
                    self.state().owners = owners;
                    return Ok(());
                }
                Err(error) => failure = Some(error),
            }
        }
        Err(failure.expect("a target has an endpoint"))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns at least one range.
async fn read_slots(server: Arc<Server>) -> Result<Vec<SlotRange>, Error> {
    let mut command = redis::cmd("CLUSTER");
    command.arg("SLOTS");
    let call = Call { command: &command, is_write: false, blocks_for: Duration::ZERO };
    let entries: Vec<Value> = server.decode(server.send(call, Asking::No).await?, call)?;
    let ranges: Option<Vec<_>> =
        entries.iter().map(|entry| slot_range(entry, &server.endpoint)).collect();
    let ranges = ranges.filter(|ranges| !ranges.is_empty());
    ranges.ok_or_else(|| server.endpoint.no_connection(&"CLUSTER SLOTS names no primary"))
}

/// An entry has the first and the last slot, and then the primary's host and port.
fn slot_range(entry: &Value, asked: &Endpoint) -> Option<SlotRange> {
    let [_, last, primary, ..] = entry.as_sequence()? else { return None };
    let [host, port, ..] = primary.as_sequence()? else { return None };
    let host = Option::<String>::from_redis_value_ref(host).ok()?.unwrap_or_default();
    let port = u16::from_redis_value_ref(port).ok()?.to_string();
    let last = u16::from_redis_value_ref(last).ok()?;
    Some(SlotRange { last, primary: address(&host, &port, asked) })
}

/// An empty host stands for that of the node that was `asked`.
fn address(host: &str, port: &str, asked: &Endpoint) -> String {
    if host.is_empty() {
        format!("{}:{port}", asked.host())
    } else if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// If the key has text between its first `{` and the next `}`, only that is hashed.
fn slot(key: &[u8]) -> u16 {
    static HASH: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);
    let mut hashed = key;
    if let Some(open) = key.iter().position(|byte| *byte == b'{')
        && let Some(length @ 1..) = key[open + 1..].iter().position(|byte| *byte == b'}')
    {
        hashed = &key[open + 1..][..length];
    }
    HASH.checksum(hashed) % SLOTS
}

#[cfg(test)]
mod tests;
