//! Redis as a [`Protocol`] of a node.

mod metrics;
#[cfg(test)]
mod one_shard;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kvorum_frontend::{
    Accepted, Activity, Figure, Host, Listen, PortSettings, PortStatus, Protocol, Service,
    ShardAccess, Shortfall, memory,
};
use kvorum_node::ShardConfig;
use kvorum_node::strong::InterpreterId;

use crate::server::{MAX_CONNECTIONS, Server};
use crate::settings::{RedisPort, SCRIPT_TIMEOUT, Settings};
use crate::shared::Shared;
use crate::shared::leading::Leading;
use crate::{connection, discovery};

pub const NAME: &str = "redis";

/// The error by which Redis clients recognise a full server.
const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";

#[derive(Clone, Debug, Default)]
pub struct Redis {
    pub settings: Settings,
    /// The other ports need the standalone one.
    pub listens: BTreeMap<RedisPort, SocketAddr>,
    pub advertised: BTreeMap<RedisPort, String>,
}

impl Protocol for Redis {
    fn ports(&self) -> PortSettings {
        let listen = |(port, address): (&RedisPort, &SocketAddr)| Listen {
            name: port.name(),
            flag: port.listen_key(),
            address: *address,
            advertised: self.advertised.get(port).cloned(),
        };
        PortSettings {
            listens: self.listens.iter().map(listen).collect(),
            max_connections: MAX_CONNECTIONS,
            rejection: TOO_MANY_CLIENTS,
            drains_itself: true,
            ..PortSettings::new(NAME)
        }
    }

    fn reserved_memory(&self, budget: u64) -> u64 {
        if self.listens.is_empty() { 0 } else { memory::reserved_bytes(budget) }
    }

    fn uses_journals(&self) -> bool {
        !self.listens.is_empty() && self.settings.placement != Some(kvorum_ring::Placement::Key)
    }

    fn start(&self, host: Arc<dyn Host>, bound: &[SocketAddr]) -> Arc<dyn Service> {
        let leading =
            Leading::new(host.facts(), self.settings.script_timeout.unwrap_or(SCRIPT_TIMEOUT));
        let mut servers = Vec::new();
        if let Some(standalone) = bound.first() {
            servers = Server::for_shards(Shared::new(
                host,
                self.settings.clone(),
                *standalone,
                Arc::clone(&leading),
            ));
        }
        Arc::new(RedisService { leading, ports: self.listens.keys().copied().collect(), servers })
    }
}

struct RedisService {
    leading: Arc<Leading>,
    ports: Vec<RedisPort>,
    /// By shard. Empty on a node without a Redis port.
    servers: Vec<Arc<Server>>,
}

impl Service for RedisService {
    fn serve(&self, accepted: Accepted) -> BoxFuture<'static, ()> {
        let server = Arc::clone(&self.servers[accepted.shard]);
        let port = accepted.listen.map_or(RedisPort::Standalone, |index| self.ports[index]);
        Box::pin(connection::serve(accepted, server, port))
    }

    fn equip(&self, options: &mut ShardConfig, shard: Arc<dyn ShardAccess>) {
        options.evaluator = Some(kvorum_redis_leader::evaluator::evaluate);
        options
            .interpreters
            .insert(InterpreterId::REDIS, Arc::new(self.leading.interpreter(shard)));
        options.paged_bytes = kvorum_redis_leader::paged_bytes;
        options.audience = Some(Arc::new(self.leading.audience()));
    }

    fn background(&self) -> BoxFuture<'static, ()> {
        let server = self.servers.first().cloned();
        let has_discovery_port = self.ports.len() > 1;
        Box::pin(async move {
            let Some(server) = server else { return };
            let close = || server.close_connections();
            let channels = &server.shared.leading.channels;
            let discovery = discovery::follow(
                &server.discovery,
                channels,
                &*server.host,
                has_discovery_port,
                close,
            );
            tokio::join!(discovery, server.shared.usage.measure_rate(server.host.stopped()));
        })
    }

    fn figures(&self) -> Vec<Figure> {
        self.servers.first().map_or_default(|server| metrics::figures(server))
    }

    fn activities(&self) -> Vec<(SocketAddr, Activity)> {
        self.servers.first().map_or_default(|server| server.activities())
    }

    fn status(&self) -> Option<PortStatus> {
        let usage = &self.servers.first()?.shared.usage;
        let seen = usage.incompatibilities().filter(|(_, count)| *count > 0);
        let shortfalls = seen.map(|(found, count)| Shortfall {
            kind: found.kind,
            count,
            description: found.description,
            remedy: found.remedy,
        });
        Some(PortStatus {
            address: usage.address(),
            connections: usage.open_connections(),
            unsupported: usage.unsupported(),
            shortfalls: shortfalls.collect(),
        })
    }
}
