//! Converts the settings of a keyspace to and from protobuf.

use kvorum_cluster::{CacheSettings, Consistency, KeyspaceChange, KeyspaceOptions, Mode, Settings};
use kvorum_journal::Eviction;
use kvorum_quorum::Level;
use kvorum_redis::Notifications;
use kvorum_wire::v1;

use super::BadCatalog;
use crate::codec::client::{
    consistency_from_wire, consistency_to_wire, level_from_wire, level_to_wire,
};

/// Copies one setting.
type Alter = fn(from: &KeyspaceOptions, to: &mut KeyspaceOptions);

/// The fields of `v1::Keyspace` that an alteration can name.
const ALTERABLE: [(&str, Alter); 13] = [
    ("read", |from, to| to.read = from.read),
    ("write", |from, to| to.write = from.write),
    ("min_read", |from, to| to.min_read = from.min_read),
    ("min_write", |from, to| to.min_write = from.min_write),
    ("ttl_ms", |from, to| to.ttl_ms = from.ttl_ms),
    ("consistency", |from, to| to.consistency = from.consistency),
    ("max_pair_bytes", |from, to| to.pair_bytes = from.pair_bytes),
    ("notify_keyspace_events", |from, to| to.notifications = from.notifications.or(Some(0))),
    ("split_size_bytes", |from, to| to.split_bytes = from.split_bytes.or(Some(0))),
    ("max_size_bytes", |from, to| to.cache.max_size_bytes = from.cache.max_size_bytes.or(Some(0))),
    ("eviction", |from, to| to.cache.eviction = Some(from.cache.eviction.unwrap_or_default())),
    ("max_value_bytes", |from, to| {
        to.cache.max_value_bytes = from.cache.max_value_bytes.or(Some(0));
    }),
    ("is_protected", |from, to| to.is_protected = from.is_protected.or(Some(false))),
];

/// The names of those fields, for a message.
pub(super) fn alterable_fields() -> String {
    let [others @ .., last] = ALTERABLE.map(|(name, _)| format!("`{name}`"));
    format!("{} and {last}", others.join(", "))
}

pub(super) fn settings_to_wire(name: &str, settings: &Settings) -> v1::Keyspace {
    v1::Keyspace {
        name: name.to_owned(),
        read: settings.read.map(level_to_wire),
        write: settings.write.map(level_to_wire),
        min_read: settings.min_read.into(),
        min_write: settings.min_write.into(),
        ttl_ms: settings.ttl_ms,
        consistency: consistency_to_wire(settings.consistency),
        is_sloppy_chosen: settings.consistency == Some(Consistency::Sloppy),
        ..v1::Keyspace::default()
    }
}

pub(super) fn settings_from_wire(keyspace: &v1::Keyspace) -> Result<Settings, BadCatalog> {
    let level =
        |level| level_from_wire(level).map_err(|failure| BadCatalog::Level(failure.message));
    let consistency = consistency_from_wire(keyspace.consistency);
    let consistency = consistency.map_err(|failure| BadCatalog::Level(failure.message))?;
    let minimum = |kind, minimum: u32| {
        u8::try_from(minimum).map_err(|_| BadCatalog::Minimum { kind, minimum })
    };
    Ok(Settings {
        read: level(keyspace.read)?,
        write: level(keyspace.write)?,
        min_read: minimum("r", keyspace.min_read)?,
        min_write: minimum("w", keyspace.min_write)?,
        ttl_ms: keyspace.ttl_ms,
        consistency,
    })
}

/// Decodes the mode and the settings of a new keyspace. An empty mode selects the default.
pub(crate) fn creation_from_wire(
    keyspace: &v1::Keyspace,
) -> Result<(Mode, KeyspaceOptions), BadCatalog> {
    let mode = if keyspace.mode.is_empty() { Mode::default() } else { keyspace.mode.parse()? };
    let settings = settings_from_wire(keyspace)?;
    let request_options = match mode {
        Mode::Lww | Mode::Causal => settings.into(),
        Mode::Strong => strong_options(settings)?,
    };
    Ok((mode, options_from_wire(keyspace, request_options)?))
}

/// Adds the other settings to those of requests.
fn options_from_wire(
    keyspace: &v1::Keyspace,
    request_options: KeyspaceOptions,
) -> Result<KeyspaceOptions, BadCatalog> {
    let letters = keyspace.notify_keyspace_events.as_deref();
    Ok(KeyspaceOptions {
        pair_bytes: Some(keyspace.max_pair_bytes),
        notifications: letters.map(notifications_from_wire).transpose()?,
        split_bytes: keyspace.split_size_bytes,
        cache: cache_from_wire(keyspace)?,
        is_protected: keyspace.is_protected.then_some(true),
        ..request_options
    })
}

/// Accepts the settings that a strong keyspace has anyway, so that a listed one can be recreated.
fn strong_options(settings: Settings) -> Result<KeyspaceOptions, BadCatalog> {
    let Settings { read, write, min_read, min_write, ttl_ms, consistency } = settings;
    let has_level = [read, write].into_iter().flatten().any(|level| level != Level::Quorum);
    let is_sloppy = consistency == Some(Consistency::Sloppy);
    if has_level || is_sloppy || min_read.max(min_write) > 1 {
        return Err(BadCatalog::StrongSettings);
    }
    Ok(KeyspaceOptions { ttl_ms: Some(ttl_ms), ..KeyspaceOptions::default() })
}

/// Decodes a request to alter the given fields of a keyspace.
pub(crate) fn alteration_from_wire(
    keyspace: v1::Keyspace,
    fields: &[String],
) -> Result<KeyspaceChange, BadCatalog> {
    let given = options_from_wire(&keyspace, settings_from_wire(&keyspace)?.into())?;
    let mut options = KeyspaceOptions::default();
    for field in fields {
        let Some((_, alter)) = ALTERABLE.iter().find(|(name, _)| name == field) else {
            return Err(BadCatalog::Field(field.chars().take(64).collect()));
        };
        alter(&given, &mut options);
    }
    Ok(KeyspaceChange::Alter { name: keyspace.name.into(), options })
}

pub(super) fn cache_from_wire(keyspace: &v1::Keyspace) -> Result<CacheSettings, BadCatalog> {
    let mut settings = CacheSettings {
        max_size_bytes: keyspace.max_size_bytes,
        max_value_bytes: keyspace.max_value_bytes,
        ..CacheSettings::default()
    };
    if let Some(name) = &keyspace.eviction {
        let unknown = || BadCatalog::Eviction(name.chars().take(64).collect());
        settings.eviction = Some(Eviction::from_name(name).ok_or_else(unknown)?);
    }
    Ok(settings)
}

pub(crate) fn cache_to_wire(settings: CacheSettings, keyspace: v1::Keyspace) -> v1::Keyspace {
    v1::Keyspace {
        max_size_bytes: settings.max_size_bytes,
        eviction: settings.eviction.map(|eviction| eviction.name().to_owned()),
        max_value_bytes: settings.max_value_bytes,
        ..keyspace
    }
}

fn notifications_from_wire(letters: &str) -> Result<u32, BadCatalog> {
    let notifications = Notifications::parse(letters.as_bytes())
        .map_err(|_| BadCatalog::Notifications(letters.chars().take(64).collect()))?;
    Ok(notifications.bits())
}
