//! The settings of the Redis protocol.

use std::net::SocketAddr;

use kvorum_ring::{PartitionId, Placement};

use super::Config;
use super::error::{Result, invalid};
use super::layers::Settings;
use super::validate::{self, REDIS_PORT, address, switch};

/// The settings of the Redis protocol. By default it is off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedisSettings {
    /// The listen address for Redis clients.
    pub listen: Option<SocketAddr>,
    /// Whether the commands of a connection take effect in order, even on different keys.
    pub is_ordered: bool,
    /// Whether a transaction over several keys is refused, instead of being atomic per key.
    pub has_single_key_transactions: bool,
    /// The placement of new databases. The partition of a `single` one is chosen at its creation.
    pub placement: Placement,
}

pub(super) fn parse(settings: &Settings, config: &Config) -> Result<RedisSettings> {
    let listen = settings.origin("redis-listen").map(|origin| listen(settings, config, &origin));
    Ok(RedisSettings {
        listen: listen.transpose()?,
        is_ordered: switch(settings, "redis-ordered")?,
        has_single_key_transactions: switch(settings, "redis-single-key-transactions")?,
        placement: validate::parse(settings, "redis-placement", |text| {
            Placement::from_name(text, PartitionId(0)).filter(|_| !text.is_empty())
        })?,
    })
}

fn listen(settings: &Settings, config: &Config, origin: &str) -> Result<SocketAddr> {
    let address = address(settings, "redis-listen", REDIS_PORT)?;
    let others = [
        ("listen", config.listen),
        ("peer-listen", config.peer_listen),
        ("http-listen", config.http_listen),
    ];
    match others.into_iter().find(|(_, other)| overlap(address, *other)) {
        Some((key, other)) => Err(invalid!(
            "{origin}: `{address}` has the same port as --{key} {other}; give the Redis protocol a \
             port of its own, such as {REDIS_PORT}"
        )),
        None => Ok(address),
    }
}

/// Whether the two addresses certainly cannot both be bound.
fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let has_wildcard = a.ip().is_unspecified() || b.ip().is_unspecified();
    let same_host = a.ip() == b.ip() || has_wildcard && a.is_ipv4() == b.is_ipv4();
    a.port() != 0 && a.port() == b.port() && same_host
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::layers::Source;

    fn with(given: &[(&str, &str)]) -> Result<RedisSettings> {
        let mut settings = Settings::default();
        given.iter().for_each(|(key, text)| settings.insert(key, *text, Source::Flag));
        settings.validate().map(|validated| validated.redis)
    }

    #[test]
    fn the_port_is_off_by_default_and_needs_no_advertised_address() {
        assert_eq!(with(&[]).unwrap(), RedisSettings::default());
        let settings = with(&[("redis-listen", "0.0.0.0:6379"), ("redis-ordered", "1")]).unwrap();
        assert_eq!(settings.listen, "0.0.0.0:6379".parse().ok());
        assert!(settings.is_ordered && !settings.has_single_key_transactions);
        let error = with(&[("redis-ordered", "maybe")]).unwrap_err().to_string();
        assert_eq!(error, "flag --redis-ordered: `maybe` is not true or false");
    }

    #[test]
    fn the_port_of_another_listener_is_rejected() {
        for (address, other) in [("127.0.0.1:7400", "--listen"), ("0.0.0.0:7402", "--http-listen")]
        {
            let error = with(&[("redis-listen", address)]).unwrap_err().to_string();
            assert!(error.starts_with("flag --redis-listen: ") && error.contains(other), "{error}");
        }
        with(&[("redis-listen", "127.0.0.2:7400")]).unwrap();
        with(&[("redis-listen", "127.0.0.1:0"), ("listen", "127.0.0.1:0")]).unwrap();
    }

    #[test]
    fn a_placement_is_given_by_name() {
        assert_eq!(with(&[("redis-placement", "single")]).unwrap().placement.name(), "single");
        let error = with(&[("redis-placement", "hash")]).unwrap_err().to_string();
        assert_eq!(error, "flag --redis-placement: `hash` is not one of single, tag, key");
    }

    #[test]
    fn a_switch_is_a_boolean_in_the_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let line = "redis-single-key-transactions = true\n";
        std::fs::write(&file, line).unwrap();
        let mut settings = Settings::from_file(file.path(), "flag --config").unwrap();
        assert!(settings.validate().unwrap().redis.has_single_key_transactions);
        settings.insert("redis-ordered", "0", Source::Variable);
        assert_eq!(settings.to_toml(), format!("redis-ordered = false\n{line}"));
    }
}
