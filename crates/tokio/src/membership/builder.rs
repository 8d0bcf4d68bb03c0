//! The settings of a member, and its start.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use kvorum_gossip::{ClusterTag, Config, Envelope, Gossip, Incarnation, Setup};
use tokio::net::{UdpSocket, lookup_host};
use tokio::task::JoinSet;

use super::node::{Advertised, Node};
use super::{Membership, MembershipError, names};

/// The settings of a [`Membership`]. Each address is a `SocketAddr`, or text of the form
/// `HOST:PORT`.
#[derive(Clone, Debug)]
#[must_use = "nothing happens until `join`"]
pub struct MembershipBuilder {
    name: String,
    envelope: Envelope,
    bind: String,
    advertise: Option<String>,
    seeds: BTreeSet<String>,
    config: Config,
}

impl MembershipBuilder {
    pub(super) fn new(name: String, key: [u8; 32]) -> Self {
        Self {
            name,
            // The key alone tells clusters apart.
            envelope: Envelope::new(ClusterTag::from(0)).with_key(key),
            bind: "127.0.0.1:0".to_owned(),
            advertise: None,
            seeds: BTreeSet::new(),
            config: Config::default(),
        }
    }

    /// Sets the address of the UDP socket, such as `0.0.0.0:7946`. The default, `127.0.0.1:0`, is a
    /// free port that only this machine can reach. All members must use the same version of IP.
    pub fn bind(self, address: impl ToString) -> Self {
        Self { bind: address.to_string(), ..self }
    }

    /// Sets the address to which the others send, for example a port that a container's host
    /// forwards. A name is looked up once. Port 0 stands for the socket's port.
    ///
    /// The default is the socket's address. If that is a wildcard, the default is this machine's
    /// address on the route to the first peer beyond loopback.
    pub fn advertise(self, address: impl ToString) -> Self {
        Self { advertise: Some(address.to_string()), ..self }
    }

    /// Adds a member through which this one finds the cluster. It may be this member itself, so all
    /// can have the same seeds. A name need not resolve yet, and may have several addresses: it is
    /// looked up every second while this member is alone, and otherwise every 30 seconds.
    pub fn seed(mut self, address: impl ToString) -> Self {
        self.seeds.insert(address.to_string());
        self
    }

    /// Adds several [seeds](Self::seed).
    pub fn seeds(self, addresses: impl IntoIterator<Item = impl ToString>) -> Self {
        addresses.into_iter().fold(self, Self::seed)
    }

    /// Sets the periods and limits of gossip.
    pub fn config(self, config: Config) -> Self {
        Self { config, ..self }
    }

    /// Opens the socket, and starts to look for the cluster. It does not wait for the seeds;
    /// [`Membership::wait_until`] does.
    ///
    /// # Errors
    /// Fails if an address cannot be used, the name is too long, or the configuration is invalid.
    pub async fn join(self) -> Result<Membership, MembershipError> {
        for seed in &self.seeds {
            names::check(seed).map_err(|error| MembershipError::Address(seed.clone(), error))?;
        }
        let (socket, local) = bind(&self.bind).await?;
        let (address, advertised) = match &self.advertise {
            Some(text) => {
                let address = advertised_address(text, local).await;
                let address =
                    address.map_err(|error| MembershipError::Address(text.clone(), error));
                (address?, Advertised::Final)
            }
            None if local.ip().is_unspecified() => (on_loopback(local), Advertised::Provisional),
            None => (local, Advertised::Final),
        };
        let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let setup = Setup {
            // If the clock has gone back, the member hears of its old record and supersedes it.
            incarnation: Incarnation(since_epoch.as_millis() as u64),
            random_seed: RandomState::new().hash_one(&self.name),
            ..Setup::new(self.name, address)
        };
        let gossip = Gossip::new(self.config, setup, Duration::ZERO)?;
        let (node, events) = Node::new(gossip, advertised, self.envelope, socket);
        let node = Arc::new(node);

        let mut tasks = JoinSet::new();
        // Each seed has a task, so that a slow name server delays neither gossip nor other seeds.
        for seed in self.seeds {
            tasks.spawn(names::follow(Arc::clone(&node), seed, local));
        }
        tasks.spawn(Arc::clone(&node).run());
        Ok(Membership { node, events, tasks: Arc::new(Mutex::new(tasks)) })
    }
}

/// Opens the socket, and returns it with its address.
async fn bind(text: &str) -> Result<(UdpSocket, SocketAddr), MembershipError> {
    let unusable = |error| MembershipError::Address(text.to_owned(), error);
    let mut found = lookup_host(text).await.map_err(unusable)?;
    let address = found.next().ok_or_else(|| unusable(io::ErrorKind::NotFound.into()))?;
    let cannot_bind = |error| MembershipError::Bind(address, error);
    let socket = UdpSocket::bind(address).await.map_err(cannot_bind)?;
    let local = socket.local_addr().map_err(cannot_bind)?;
    Ok((socket, local))
}

async fn advertised_address(text: &str, local: SocketAddr) -> io::Result<SocketAddr> {
    let mut address = names::look_up(text, local).await?[0];
    if address.ip().is_unspecified() {
        return Err(io::Error::other("other members cannot send to a wildcard"));
    }
    if address.port() == 0 {
        address.set_port(local.port());
    }
    Ok(address)
}

fn on_loopback(wildcard: SocketAddr) -> SocketAddr {
    match wildcard {
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, wildcard.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, wildcard.port()).into(),
    }
}
