//! The protocols that every node has besides gRPC. Only this file of the layer knows them.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use kvorum_config::Config;
use kvorum_frontend::{PortSettings, Protocol};
use kvorum_http::HttpProtocol;
use kvorum_redis_port::RedisPort;

use super::server::Ready;
use crate::frontend::http::console::Hosts;

pub(super) fn protocols(settings: &Config) -> Vec<Arc<dyn Protocol>> {
    let hosts = Hosts::of(settings, &settings.console);
    let http = HttpProtocol::new(move |name| hosts.contains(name));
    vec![
        Arc::new(settings.redis_protocol()),
        Arc::new(http),
        Arc::new(settings.memcached_protocol()),
    ]
}

/// [`Ready`] with the addresses of optional ports. `Display` formats it as `kvnode run` prints it.
#[derive(Clone, Debug)]
pub struct Serving {
    /// The node's identity, and the addresses that every node has.
    pub ready: Ready,
    /// The bound address for Redis clients.
    pub redis: Option<SocketAddr>,
    /// The bound address for Sentinel discovery.
    pub redis_sentinel: Option<SocketAddr>,
    /// The bound address for Redis Cluster clients.
    pub redis_cluster: Option<SocketAddr>,
    /// The name and the bound address of each port of further protocols.
    #[doc(hidden)]
    pub further: Vec<(&'static str, SocketAddr)>,
}

impl Serving {
    pub(super) fn new(ready: Ready, protocols: &[PortSettings]) -> Self {
        let listens = protocols.iter().flat_map(|settings| &settings.listens);
        let mut further: Vec<_> = listens.map(|listen| (listen.name, listen.address)).collect();
        let [redis, redis_sentinel, redis_cluster] = RedisPort::ALL.map(|port| {
            let index = further.iter().position(|(name, _)| *name == port.name())?;
            Some(further.remove(index).1)
        });
        Self { ready, redis, redis_sentinel, redis_cluster, further }
    }
}

impl fmt::Display for Serving {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Ready { name, id, client, peer, http } = &self.ready;
        write!(f, "ready name={name} id={id} client={client} peer={peer} http={http}")?;
        let addresses = [self.redis, self.redis_sentinel, self.redis_cluster];
        for (port, address) in RedisPort::ALL.into_iter().zip(addresses) {
            if let Some(address) = address {
                write!(f, " {}={address}", port.name())?;
            }
        }
        for (name, address) in &self.further {
            write!(f, " {name}={address}")?;
        }
        Ok(())
    }
}
