//! Which servers hold the source's keys: one, or the primaries of a Redis Cluster with their slots.

use std::ops::RangeInclusive;
use std::time::Duration;

use kvorum_client::{Bytes, Client, Placement};
use kvorum_tls::ClientTls;

use super::connection::Reply;
use super::error::MAX_KEY_BYTES;
use super::{RedisError, RedisSource, RedisUrl};
use crate::Retries;
use crate::keyspace::database_number;

const SLOT_BITS: u32 = 14;
const LAST_SLOT: u16 = (1 << SLOT_BITS) - 1;
const MAX_NODES_BYTES: usize = 4 << 20;
/// The keys in which a running `follow_redis` keeps its state. They are never copied or compared.
pub(super) const STATE_PREFIX: &str = "kvorum:follow:";

/// How to reach a Redis server, for procedures that open several connections.
#[derive(Debug, Clone)]
pub struct RedisAddress {
    url: RedisUrl,
    tls: Option<ClientTls>,
    pub(super) patience: Duration,
}

/// The databases of a source that a procedure covers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RedisDatabases {
    /// Every database. Database N belongs to the keyspace `dbN`.
    #[default]
    All,
    /// The database with this number, which belongs to the client's keyspace.
    One(u32),
}

/// The servers of a source.
pub(super) struct Topology {
    /// In the order of their slots.
    pub(super) primaries: Vec<Primary>,
    /// All nodes of a Redis Cluster, with its replicas. Empty for a single server.
    nodes: Vec<RedisAddress>,
}

/// A server, and the slots whose keys it holds.
pub(super) struct Primary {
    pub(super) address: RedisAddress,
    pub(super) slots: Slots,
}

/// Ranges of Redis Cluster's hash slots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Slots(Vec<RangeInclusive<u16>>);

/// The keys that are copied from one server.
#[derive(Debug, Clone)]
pub(super) struct Scope {
    pub(super) prefix: Bytes,
    pub(super) slots: Slots,
}

impl RedisAddress {
    /// The arguments are those of [`RedisSource::connect`].
    #[must_use]
    pub fn new(url: RedisUrl, tls: Option<ClientTls>, patience: Duration) -> RedisAddress {
        RedisAddress { url, tls, patience }
    }

    pub(super) async fn connect(&self, database: u32) -> Result<RedisSource, RedisError> {
        let url = self.url.with_database(database);
        RedisSource::connect(&url, self.tls.as_ref(), self.patience).await
    }
}

impl RedisDatabases {
    pub(super) fn covers(self, database: u32) -> bool {
        self == RedisDatabases::All || self == RedisDatabases::One(database)
    }

    /// The client of the keyspace to which a database belongs.
    pub(super) fn client_of(self, database: u32, client: &Client) -> Client {
        match self {
            RedisDatabases::All => client.in_keyspace(format!("db{database}")),
            RedisDatabases::One(_) => client.clone(),
        }
    }

    /// The covered databases whose keyspaces exist.
    pub(super) async fn existing(self, client: &Client) -> Result<Vec<u32>, kvorum_client::Error> {
        let retries = Retries::within(client.timeout());
        let all = retries.run(|| client.admin().keyspaces()).await?;
        let mut names = all.keyspaces.iter().map(|keyspace| keyspace.name.as_str());
        Ok(match self {
            RedisDatabases::All => {
                names.filter_map(|name| database_number(name).map(u32::from)).collect()
            }
            RedisDatabases::One(number) if names.any(|name| name == client.keyspace_name()) => {
                vec![number]
            }
            RedisDatabases::One(_) => Vec::new(),
        })
    }
}

impl Topology {
    /// Asks the server at `address`. Fails if that server is giving or taking a slot.
    pub(super) async fn discover(address: &RedisAddress) -> Result<Topology, RedisError> {
        let mut source = address.connect(0).await?;
        if !source.info().is_cluster_node {
            let only = Primary { address: address.clone(), slots: Slots::all() };
            return Ok(Topology { primaries: vec![only], nodes: Vec::new() });
        }
        match source.connection.call(&[b"CLUSTER", b"NODES"], MAX_NODES_BYTES).await? {
            Reply::String(text) => Topology::parse(&String::from_utf8_lossy(&text), address),
            other => Err(other.unexpected("CLUSTER NODES")),
        }
    }

    pub(super) fn is_cluster(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// Asks the known servers again, until one responds.
    pub(super) async fn refresh(&self) -> Result<Topology, RedisError> {
        let mut result = Topology::discover(&self.primaries[0].address).await;
        for node in &self.nodes {
            if matches!(result, Ok(_) | Err(RedisError::Resharding)) {
                break;
            }
            result = Topology::discover(node).await;
        }
        result
    }

    /// The current address of the primary with this index, which a failover changes. Fails if any
    /// slot has moved, or one of this primary is moving.
    pub(super) async fn locate(&self, index: usize) -> Result<RedisAddress, RedisError> {
        if !self.is_cluster() {
            return Ok(self.primaries[index].address.clone());
        }
        let mut current = self.refresh().await?;
        if !current.slots().eq(self.slots()) {
            return Err(RedisError::Resharding);
        }
        let address = current.primaries.swap_remove(index).address;
        // Only the two nodes between which a slot is moving report that.
        Topology::discover(&address).await?;
        Ok(address)
    }

    fn slots(&self) -> impl Iterator<Item = &Slots> {
        self.primaries.iter().map(|primary| &primary.slots)
    }

    /// Reads the reply of the node at `asked` to `CLUSTER NODES`.
    fn parse(text: &str, asked: &RedisAddress) -> Result<Topology, RedisError> {
        let mut topology = Topology { primaries: Vec::new(), nodes: Vec::new() };
        for line in text.lines() {
            let words: Vec<_> = line.split(' ').collect();
            let [_id, endpoint, flags, _primary, _ping, _pong, _epoch, _link, slots @ ..] =
                &words[..]
            else {
                return Err(RedisError::Protocol);
            };
            let mut address = asked.clone();
            if !flags.split(',').any(|flag| flag == "myself") {
                let (host, port) = parse_endpoint(endpoint).ok_or(RedisError::Protocol)?;
                address.url.host = host.to_owned();
                address.url.port = port;
            }
            if slots.iter().any(|slot| slot.starts_with('[')) {
                return Err(RedisError::Resharding);
            }
            if !slots.is_empty() {
                let slots = Slots::parse(slots).ok_or(RedisError::Protocol)?;
                topology.primaries.push(Primary { address: address.clone(), slots });
            }
            topology.nodes.push(address);
        }
        if topology.primaries.is_empty() {
            return Err(RedisError::Resharding);
        }
        topology.primaries.sort_by_key(|primary| *primary.slots.0[0].start());
        Ok(topology)
    }
}

/// Parses `ip:port@bus-port[,hostname]`. The host name is preferred, because a certificate has it.
fn parse_endpoint(endpoint: &str) -> Option<(&str, u16)> {
    let mut parts = endpoint.split(',');
    let (ip, port) = parts.next()?.split('@').next()?.rsplit_once(':')?;
    let hostname = parts.next().filter(|name| !name.is_empty());
    Some((hostname.unwrap_or(ip), port.parse().ok()?))
}

impl Slots {
    pub(super) fn all() -> Slots {
        Slots(vec![RangeInclusive::new(0, LAST_SLOT)])
    }

    fn parse(words: &[&str]) -> Option<Slots> {
        let range = |word: &str| {
            let (first, last) = word.split_once('-').unwrap_or((word, word));
            Some(first.parse().ok()?..=last.parse().ok()?)
        };
        words.iter().copied().map(range).collect::<Option<_>>().map(Slots)
    }

    /// A checksum that is the same in every run.
    pub(super) fn digest(&self) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        for range in &self.0 {
            hasher.update(&range.start().to_be_bytes());
            hasher.update(&range.end().to_be_bytes());
        }
        hasher.finalize()
    }

    fn contains(&self, key: &[u8]) -> bool {
        let token = Placement::Tag.token_of(key).expect("placement `tag` hashes every key");
        let slot = (token.0 >> (u64::BITS - SLOT_BITS)) as u16;
        self.0.iter().any(|range| range.contains(&slot))
    }
}

impl Scope {
    /// Like [`Scope::contains`], for a key of the source that may have been cut off because it is
    /// too long. Its slot is then unknown.
    pub(super) fn may_contain(&self, key: &[u8]) -> bool {
        self.contains(key) || (key.len() >= MAX_KEY_BYTES && key.starts_with(&self.prefix))
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
            && !key.starts_with(STATE_PREFIX.as_bytes())
            && self.slots.contains(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Topology, RedisError> {
        let url = "redis://seed:1".parse().unwrap();
        Topology::parse(text, &RedisAddress::new(url, None, Duration::ZERO))
    }

    #[test]
    fn primaries_are_found_with_their_slots() {
        let topology = parsed(
            "a 10.0.0.1:7001@17001,one.example master - 0 0 1 connected 12182 12183-16383\n\
             b :7002@17002 myself,master - 0 0 2 connected 0-12181\n\
             c 10.0.0.3:7003@17003,,shard-id=x slave a 0 0 1 connected\n",
        )
        .unwrap();
        let servers: Vec<_> = topology.nodes.iter().map(|node| node.url.server()).collect();
        assert_eq!(
            servers,
            ["redis://one.example:7001", "redis://seed:1", "redis://10.0.0.3:7003"]
        );
        // The slot of `foo` is 12182.
        let owners: Vec<_> = topology.slots().map(|slots| slots.contains(b"{foo}:1")).collect();
        assert_eq!(owners, [false, true]);
    }

    #[test]
    fn a_moving_slot_is_an_error() {
        let moving = parsed("b :7002@17002 myself,master - 0 0 2 connected 0-16383 [5->-a]");
        assert!(matches!(moving, Err(RedisError::Resharding)));
    }
}
