//! The settings of the Redis protocol.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use kvorum_gossip::MAX_VALUE_BYTES;
use kvorum_redis_leader::Database;
use kvorum_redis_port::{Redis, RedisPort, SCRIPT_TIMEOUT};
use kvorum_ring::{PartitionId, Placement};

use super::Config;
use super::error::{Result, invalid};
use super::layers::Settings;
use super::validate::{self, address, switch};

/// The request of a script ends after five minutes.
const SCRIPT_TIMEOUTS: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(240);

/// The settings of the Redis protocol. By default it is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RedisSettings {
    /// The listen address for Redis clients.
    pub listen: Option<SocketAddr>,
    /// Whether the commands of a connection take effect in order, even on different keys.
    pub is_ordered: bool,
    /// Whether a transaction that cannot be atomic is refused, instead of running in stages.
    pub has_single_key_transactions: bool,
    /// The placement of new databases, instead of the cluster's default. The partition of a
    /// `single` one is chosen at its creation.
    pub placement: Option<Placement>,
    /// The listen address for Sentinel discovery. It needs `listen`.
    pub sentinel_listen: Option<SocketAddr>,
    /// The listen address for Redis Cluster clients. It needs `listen`.
    pub cluster_listen: Option<SocketAddr>,
    /// How long a script may compute, instead of 20 seconds.
    pub script_timeout: Option<Duration>,
}

impl Default for RedisSettings {
    fn default() -> Self {
        let port = kvorum_redis_port::Settings::default();
        Self {
            listen: None,
            is_ordered: port.is_ordered,
            has_single_key_transactions: port.has_single_key_transactions,
            placement: None,
            sentinel_listen: None,
            cluster_listen: None,
            script_timeout: None,
        }
    }
}

impl RedisSettings {
    fn listen_mut(&mut self, port: RedisPort) -> &mut Option<SocketAddr> {
        match port {
            RedisPort::Standalone => &mut self.listen,
            RedisPort::Sentinel => &mut self.sentinel_listen,
            RedisPort::Cluster => &mut self.cluster_listen,
        }
    }
}

impl Config {
    /// The Redis protocol with these settings.
    pub fn redis_protocol(&self) -> Redis {
        let mut given = self.redis;
        let mut listens = BTreeMap::new();
        for port in RedisPort::ALL {
            if given.listen.is_some()
                && let Some(address) = *given.listen_mut(port)
            {
                listens.insert(port, address);
            }
        }
        let RedisSettings { is_ordered, has_single_key_transactions, placement, .. } = given;
        Redis {
            settings: kvorum_redis_port::Settings {
                is_ordered,
                has_single_key_transactions,
                placement,
                script_timeout: given.script_timeout,
                master_names: self.redis_master_names.clone(),
            },
            listens,
            advertised: self.redis_advertise.clone(),
        }
    }

    /// The placement of new numbered databases, instead of the cluster's default.
    pub fn database_placement(&self) -> Option<Placement> {
        self.redis.placement
    }
}

pub(super) fn parse(settings: &Settings, config: &Config) -> Result<RedisSettings> {
    let placement = settings.origin("redis-placement").map(|_| {
        validate::parse(settings, "redis-placement", |text| {
            Placement::from_name(text, PartitionId(0)).filter(|_| !text.is_empty())
        })
    });
    let mut redis = RedisSettings {
        is_ordered: switch(settings, "redis-ordered")?,
        has_single_key_transactions: switch(settings, "redis-single-key-transactions")?,
        placement: placement.transpose()?,
        ..RedisSettings::default()
    };
    let script_timeout = validate::parse(settings, "redis-script-timeout", |text| {
        humantime::parse_duration(text).ok().filter(|time| SCRIPT_TIMEOUTS.contains(time))
    })?;
    if script_timeout != SCRIPT_TIMEOUT {
        redis.script_timeout = Some(script_timeout);
    }
    let mut taken = vec![
        ("listen", config.listen),
        ("peer-listen", config.peer_listen),
        ("http-listen", config.http_listen),
    ];
    for port in RedisPort::ALL {
        let Some(origin) = settings.origin(port.listen_key()) else { continue };
        let address = address(settings, port.listen_key(), port.usual())?;
        if let Some((key, other)) = taken.iter().find(|(_, other)| overlap(address, *other)) {
            return Err(invalid!(
                "{origin}: `{address}` has the same port as --{key} {other}; give the Redis \
                 protocol a port of its own, such as {}",
                port.usual()
            ));
        }
        taken.push((port.listen_key(), address));
        *redis.listen_mut(port) = Some(address);
        if redis.listen.is_none() {
            return Err(invalid!("{origin}: the Redis protocol is off; set --redis-listen too"));
        }
    }
    Ok(redis)
}

/// Parses a list such as `cache=db1,gitlab-redis`.
pub(super) fn master_names(settings: &Settings) -> Result<BTreeMap<String, u8>> {
    const KEY: &str = "redis-sentinel-masters";
    if settings.origin(KEY).is_none() {
        return Ok(BTreeMap::new());
    }
    validate::parse(settings, KEY, |text| {
        let mut names = BTreeMap::new();
        for item in text.split(',').map(str::trim) {
            let (name, keyspace) = item.split_once('=').unwrap_or((item, "db0"));
            let database = Database::all().find(|database| database.keyspace() == keyspace)?;
            // Events separate their fields by spaces.
            let is_word = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic());
            if !is_word || names.insert(name.to_owned(), database.number()).is_some() {
                return None;
            }
        }
        Some(names)
    })
}

/// The advertised addresses that are set.
pub(super) fn advertised(settings: &Settings) -> Result<BTreeMap<RedisPort, String>> {
    let mut addresses = BTreeMap::new();
    for port in RedisPort::ALL {
        let key = format!("{}-advertise", port.name());
        if let Some(address) = validate::advertised(settings, &key, port.usual())? {
            validate::parse(settings, &key, |text| (text.len() <= MAX_VALUE_BYTES).then_some(()))?;
            addresses.insert(port, address);
        }
    }
    Ok(addresses)
}

/// Whether the two addresses certainly cannot both be bound.
pub(super) fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let has_wildcard = a.ip().is_unspecified() || b.ip().is_unspecified();
    let same_host = a.ip() == b.ip() || has_wildcard && a.is_ipv4() == b.is_ipv4();
    a.port() != 0 && a.port() == b.port() && same_host
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layers::Source;

    fn with(given: &[(&str, &str)]) -> Result<RedisSettings> {
        let mut settings = Settings::default();
        given.iter().for_each(|(key, text)| settings.insert(key, *text, Source::Flag));
        settings.validate().map(|validated| validated.redis)
    }

    #[test]
    fn the_port_is_off_by_default_and_needs_no_advertised_address() {
        assert_eq!(with(&[]).unwrap(), RedisSettings::default());
        let settings = with(&[("redis-listen", "0.0.0.0:6379"), ("redis-ordered", "0")]).unwrap();
        assert_eq!(settings.listen, "0.0.0.0:6379".parse().ok());
        assert!(!settings.is_ordered && settings.has_single_key_transactions);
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
    fn a_discovery_port_needs_the_redis_port_and_another_number() {
        let sentinel = ("redis-sentinel-listen", "127.0.0.1:6379");
        assert!(with(&[sentinel]).unwrap_err().to_string().ends_with("set --redis-listen too"));
        let error = with(&[sentinel, ("redis-listen", "0.0.0.0:6379")]).unwrap_err().to_string();
        assert!(
            error.contains("same port as --redis-listen") && error.ends_with("26379"),
            "{error}"
        );
    }

    #[test]
    fn master_names_are_words_with_a_database() {
        let parse = |text: &str| {
            let mut settings = Settings::default();
            settings.insert("redis-sentinel-masters", text, Source::Flag);
            master_names(&settings).ok()
        };
        assert_eq!(
            parse("jobs, cache=db3"),
            Some([("jobs".into(), 0), ("cache".into(), 3)].into())
        );
        for text in ["a b", "a=3", "a=db16", "=db1", "a,a=db1"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_placement_is_given_by_name() {
        assert_eq!(
            with(&[("redis-placement", "single")]).unwrap().placement.unwrap().name(),
            "single"
        );
        let error = with(&[("redis-placement", "hash")]).unwrap_err().to_string();
        assert_eq!(error, "flag --redis-placement: `hash` is not one of single, range, tag, key");
    }

    #[test]
    fn a_switch_is_a_boolean_in_the_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let line = "redis-single-key-transactions = false\n";
        std::fs::write(&file, line).unwrap();
        let mut settings = Settings::from_file(file.path(), "flag --config").unwrap();
        assert!(!settings.validate().unwrap().redis.has_single_key_transactions);
        settings.insert("redis-ordered", "0", Source::Variable);
        assert_eq!(settings.to_toml(), format!("redis-ordered = false\n{line}"));
    }
}
