//! The settings of the memcached port.

use std::net::SocketAddr;

use kvorum_cluster::{Catalog, CatalogError, KeyspaceChange, Mode};
use kvorum_memcached::{DEFAULT_KEYSPACE, LISTEN_KEY, Memcached};
use kvorum_ring::Placement;

use super::Config;
use super::error::{Result, invalid};
use super::layers::Settings;
use super::redis::{self, overlap};
use super::validate::{self, address};

const USUAL_PORT: u16 = 11211;

/// The settings of the memcached port. By default it is off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemcachedSettings {
    /// The listen address.
    pub listen: Option<SocketAddr>,
    /// The keyspace of the items, instead of `memcached`.
    pub keyspace: Option<String>,
}

impl Config {
    /// The memcached protocol with these settings.
    pub fn memcached_protocol(&self) -> Memcached {
        Memcached::new(self.memcached.listen, self.memcached.keyspace.clone())
    }
}

pub(super) fn parse(settings: &Settings, config: &Config) -> Result<MemcachedSettings> {
    let keyspace = validate::parse(settings, "memcached-keyspace", |name| {
        let create = KeyspaceChange::create(name, Mode::Strong, Placement::Key);
        match Catalog::default().apply(&create) {
            // The default keyspace is never strong.
            Err(CatalogError::BadName { .. } | CatalogError::Exists { .. }) => None,
            _ => Some(name.to_owned()),
        }
    })?;
    let keyspace = Some(keyspace).filter(|name| name != DEFAULT_KEYSPACE);
    let Some(origin) = settings.origin(LISTEN_KEY) else {
        return Ok(MemcachedSettings { listen: None, keyspace });
    };
    let address = address(settings, LISTEN_KEY, USUAL_PORT)?;
    let redis = redis::parse(settings, config)?;
    let optional =
        [redis.listen, redis.sentinel_listen, redis.cluster_listen].into_iter().flatten();
    let mut taken = optional.chain([config.listen, config.peer_listen, config.http_listen]);
    if taken.any(|other| overlap(address, other)) {
        return Err(invalid!(
            "{origin}: this node uses the port of `{address}` already; give memcached a port of \
             its own, such as {USUAL_PORT}"
        ));
    }
    Ok(MemcachedSettings { listen: Some(address), keyspace })
}
