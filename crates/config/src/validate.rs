//! Parses settings into a valid configuration. Each value is parsed once, here. An error gives the
//! value's origin and the allowed values.

use std::fmt::Display;
use std::net::{SocketAddr, ToSocketAddrs};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use bytesize::ByteSize;
use kvorum_engine::{Durability, EngineKind, MIN_MEMORY};
use kvorum_ring::{MAX_WEIGHT, Partitions, Replication};
use tracing_subscriber::EnvFilter;

use super::address::{self, Advice, number};
use super::console::{self};
use super::error::{Result, invalid};
use super::layers::{Settings, Source, Value, parse_switch};
use super::memcached::{self, MemcachedSettings};
use super::redis::{self, RedisSettings};
use super::security::{self};
use super::table::Setting;
use super::{Config, PAIR_BYTES_RANGE, PEER_PROTOCOLS, Plan, VerifySettings, is_loopback, is_name};

/// The default ports.
pub(super) const CLIENT_PORT: u16 = 7400;
pub(super) const PEER_PORT: u16 = 7401;
const HTTP_PORT: u16 = 7402;
/// The allowed form of a seed, for error messages.
const SEED: &str = "HOST:PORT, such as 10.0.0.1:7401";

/// Below this range, a write that is still within its deadline could fall behind the horizon.
const GC_GRACE_RANGE: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(365 * 24 * 60 * 60);
const VERIFY_INTERVAL_RANGE: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(365 * 24 * 60 * 60);

impl Settings {
    /// Parses every setting, and resolves the listen addresses.
    ///
    /// # Errors
    /// The first value that is not allowed, with its origin.
    pub fn validate(&self) -> Result<Config> {
        refuse_months(self)?;
        let mut config = without_protocols(self)?;
        // The ports of the protocols have defaults that depend on the other addresses.
        config.redis = redis::parse(self, &config)?;
        config.memcached = memcached::parse(self, &config)?;
        Ok(config)
    }
}

/// Refuses durations with the unit `M`, which humantime reads as months, and a user as minutes.
fn refuse_months(settings: &Settings) -> Result<()> {
    let durations = Setting::all().iter().filter(|setting| setting.placeholder() == "DURATION");
    for value in durations.filter_map(|setting| settings.given(setting)) {
        if value.text.contains('M') && humantime::parse_duration(&value.text).is_ok() {
            let location = value.location();
            return Err(invalid!("{location}: M is ambiguous; write m for minutes, or months"));
        }
    }
    Ok(())
}

fn without_protocols(settings: &Settings) -> Result<Config> {
    let formats = [("text", false), ("json", true)];
    let rate = |text: &str| size(text).filter(|bytes| *bytes >= 1 << 10);
    let engines =
        [("lsm", EngineKind::Lsm), ("sled", EngineKind::Sled), ("memory", EngineKind::Memory)];
    let durabilities = [
        ("always", Durability::Always),
        ("interval", Durability::Interval),
        ("never", Durability::Never),
    ];
    let advertise = advertised(settings, "advertise", CLIENT_PORT)?;
    let peer_advertise = advertised(settings, "peer-advertise", PEER_PORT)?;
    let initial_nodes =
        parse_given(settings, "initial-nodes", |text| number(text).filter(|nodes| *nodes > 0))?;
    let peer_listen =
        listen(settings, ("peer-listen", PEER_PORT), "peer-advertise", peer_advertise.as_ref())?;
    Ok(Config {
        name: parse(settings, "name", word)?,
        data_dir: parse(settings, "data-dir", |text| (!text.is_empty()).then(|| text.into()))?,
        listen: listen(settings, ("listen", CLIENT_PORT), "advertise", advertise.as_ref())?,
        peer_listen,
        http_listen: address(settings, "http-listen", HTTP_PORT)?,
        advertise,
        peer_advertise,
        cluster_key_file: path(settings, "cluster-key-file")?,
        seeds: seeds(settings)?,
        dc: parse(settings, "dc", word)?,
        rack: parse(settings, "rack", word)?,
        weight: parse(settings, "weight", |text| {
            number(text).filter(|weight| *weight <= MAX_WEIGHT)
        })?,
        engine: parse(settings, "engine", |text| one_of(&engines, text))?,
        durability: parse(settings, "durability", |text| one_of(&durabilities, text))?,
        founding: Plan {
            nodes: initial_nodes.unwrap_or(1),
            partitions: parse(settings, "partitions", |text| Partitions::new(number(text)?).ok())?,
            replication: parse(settings, "replication", |text| text.parse::<Replication>().ok())?,
            pair_bytes: parse(settings, "max-pair", |text| {
                size(text)
                    .and_then(|bytes| u32::try_from(bytes).ok())
                    .filter(|bytes| PAIR_BYTES_RANGE.contains(bytes))
            })?,
        },
        memory: parse(settings, "memory", |text| size(text).filter(|bytes| *bytes >= MIN_MEMORY))?,
        hint_bytes: parse(settings, "hint-bytes", size)?,
        hint_age: parse(settings, "hint-age", |text| humantime::parse_duration(text).ok())?,
        shards: parse(settings, "shards", |text| {
            number(text).filter(|shards| (1..=256).contains(shards))
        })?,
        repair_rate: parse_given(settings, "repair-rate", rate)?,
        transfer_rate: parse_given(settings, "transfer-rate", rate)?,
        joins: parse(settings, "join", |text| one_of(&[("auto", true), ("manual", false)], text))?,
        peer_protocols: PEER_PROTOCOLS,
        gc_grace: parse(settings, "gc-grace", |text| {
            humantime::parse_duration(text).ok().filter(|grace| GC_GRACE_RANGE.contains(grace))
        })?,
        security: security::parse(settings)?,
        redis: RedisSettings::default(),
        memcached: MemcachedSettings::default(),
        console: console::parse(settings)?,
        slow_request: parse(settings, "slow-request", |text| match text {
            "off" => Some(None),
            _ => humantime::parse_duration(text).ok().map(Some),
        })?,
        log_filter: parse(settings, "log", filter)?,
        log_json: parse(settings, "log-format", |text| one_of(&formats, text))?,
        verify: verify(settings)?,
        redis_advertise: redis::advertised(settings)?,
        redis_master_names: redis::master_names(settings)?,
        redacted: settings.to_redacted_toml(),
        is_listen_detected: value(settings, "listen")?.source == Source::Seeds,
        may_bootstrap_alone: is_loopback(peer_listen) || initial_nodes.is_some(),
    })
}

fn verify(settings: &Settings) -> Result<VerifySettings> {
    Ok(VerifySettings {
        bytes_per_second: parse(settings, "verify-rate", |text| {
            size(text).filter(|bytes| *bytes == 0 || *bytes >= 1 << 10)
        })?,
        interval: parse(settings, "verify-interval", |text| {
            humantime::parse_duration(text).ok().filter(|span| VERIFY_INTERVAL_RANGE.contains(span))
        })?,
    })
}

/// Parses the effective value.
pub(super) fn parse<T>(
    settings: &Settings,
    key: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<T> {
    let value = value(settings, key)?;
    parse(&value.text).ok_or_else(|| value.invalid_value())
}

/// Parses the explicitly set value, if any.
fn parse_given<T>(
    settings: &Settings,
    key: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>> {
    let Some(value) = settings.given(setting(key)) else { return Ok(None) };
    parse(&value.text).map(Some).ok_or_else(|| value.invalid_value())
}

/// Parses the explicitly set path, if any.
pub(super) fn path(settings: &Settings, key: &str) -> Result<Option<PathBuf>> {
    parse_given(settings, key, |text| (!text.is_empty()).then(|| text.into()))
}

pub(super) fn switch(settings: &Settings, key: &str) -> Result<bool> {
    parse(settings, key, parse_switch)
}

fn value<'a>(settings: &'a Settings, key: &str) -> Result<Value<'a>> {
    let setting = setting(key);
    let value = settings.value(setting);
    value.ok_or_else(|| {
        invalid!(
            "{key} has no default, because {} cannot be determined; specify --{key}",
            setting.fallback.words()
        )
    })
}

pub(super) fn setting(key: &str) -> &'static Setting {
    Setting::find(key).expect("the key is in the settings table")
}

/// Parses a listen address. A wildcard address requires an advertised address too.
fn listen(
    settings: &Settings,
    (key, port): (&str, u16),
    advertise: &str,
    advertised: Option<&String>,
) -> Result<SocketAddr> {
    let address = address(settings, key, port)?;
    if address.ip().is_unspecified() && advertised.is_none() {
        let location = value(settings, key)?.location();
        return Err(invalid!(
            "{location}: `{address}` is a wildcard address: set --{advertise} HOST:PORT to the \
             address that others should use"
        ));
    }
    Ok(address)
}

pub(super) fn address(settings: &Settings, key: &str, port: u16) -> Result<SocketAddr> {
    let value = value(settings, key)?;
    // Try this first, because only it accepts the scope of a link-local address:
    // `[fe80::1%2]:7400`.
    if let Ok(address) = value.text.parse() {
        return Ok(address);
    }
    let text = address::parse(&value.text, port)
        .map_err(|Advice(advice)| invalid!("{}{advice}", value.invalid_value()))?;
    let unknown = |why: &dyn Display| {
        invalid!(
            "{}: `{text}` cannot be resolved: {why}; use an address of this machine",
            value.location()
        )
    };
    let mut found = text.to_socket_addrs().map_err(|error| unknown(&error))?;
    found.next().ok_or_else(|| unknown(&"the name has no address records"))
}

/// Parses an advertised address.
pub(super) fn advertised(settings: &Settings, key: &str, port: u16) -> Result<Option<String>> {
    let Some(value) = settings.given(setting(key)) else { return Ok(None) };
    let address = address::parse_reachable(&value.text, port);
    address.map(Some).map_err(|Advice(advice)| invalid!("{}{advice}", value.invalid_value()))
}

fn seeds(settings: &Settings) -> Result<Vec<String>> {
    let Some(value) = settings.given(setting("seeds")) else { return Ok(Vec::new()) };
    let seed = |text: &str| {
        let invalid_value =
            |Advice(advice)| invalid!("{}: `{text}` is not {SEED}{advice}", value.location());
        address::parse_seed(text, PEER_PORT).map_err(invalid_value)
    };
    value.elements().map(seed).collect()
}

fn word(text: &str) -> Option<String> {
    is_name(text).then(|| text.to_owned())
}

fn size(text: &str) -> Option<u64> {
    text.parse::<ByteSize>().ok().map(|size| size.0)
}

fn one_of<T: Copy>(choices: &[(&str, T)], text: &str) -> Option<T> {
    choices.iter().find(|(word, _)| *word == text).map(|(_, choice)| *choice)
}

/// Rejects a bare word that is not a level. `EnvFilter` would treat it as a module name and
/// suppress all other logs, but it is more likely a misspelt level.
fn filter(text: &str) -> Option<String> {
    const LEVELS: [&str; 6] = ["error", "warn", "info", "debug", "trace", "off"];
    let is_level = |part: &str| LEVELS.contains(&part.trim().to_lowercase().as_str());
    let is_directive = |part: &str| is_level(part) || part.contains(['=', '[', ']', '{', '}']);
    (text.split(',').all(is_directive) && EnvFilter::try_new(text).is_ok()).then(|| text.to_owned())
}

#[cfg(test)]
mod tests;
