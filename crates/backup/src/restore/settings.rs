//! A restore's rules for each setting of a keyspace: adapting it to the target, comparing it, and
//! requesting it. `format/keyspace.rs` has the stored form.

use std::time::Duration;

use kvorum_client::{CacheSettings, Consistency, Keyspace, KeyspaceAlteration, Level, NewKeyspace};

use super::SettingDifference;
use crate::KeyspaceInfo;

#[cfg(test)]
mod tests;

/// The size limit of a cluster that sets none.
const DEFAULT_PAIR_BYTES: u32 = 10 << 10;

/// The settings that can be altered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) read: Option<Level>,
    pub(super) write: Option<Level>,
    pub(super) min_read: u32,
    pub(super) min_write: u32,
    pub(super) ttl: Option<Duration>,
    pub(super) consistency: Option<Consistency>,
    /// `None` if the cluster is too old to report it.
    pub(super) max_pair_bytes: Option<u32>,
    /// `None` if the keyspace cannot have any, or the cluster is too old to report them.
    pub(super) notifications: Option<String>,
    /// Likewise.
    pub(super) cache: CacheSettings,
}

impl Settings {
    pub(super) fn of_backup(source: &KeyspaceInfo) -> Settings {
        let &KeyspaceInfo {
            read,
            write,
            min_read,
            min_write,
            ttl,
            consistency,
            max_pair_bytes,
            ..
        } = source;
        let notifications = source.notifications.clone();
        Settings {
            read,
            write,
            min_read,
            min_write,
            ttl,
            consistency,
            max_pair_bytes,
            notifications,
            cache: source.cache.clone(),
        }
    }

    pub(super) fn of_target(target: &Keyspace) -> Settings {
        let kvorum_client::Keyspace { read, write, min_read, min_write, ttl, consistency, .. } =
            *target;
        let max_pair_bytes = Some(target.max_pair_bytes);
        let notifications = target.notifications.clone();
        Settings {
            read,
            write,
            min_read,
            min_write,
            ttl,
            consistency,
            max_pair_bytes,
            notifications,
            cache: target.cache.clone(),
        }
    }

    /// The notifications, if any are switched on.
    fn active_notifications(&self) -> Option<&str> {
        self.notifications.as_deref().filter(|flags| !flags.is_empty())
    }

    /// Keeps those of these settings that a strong keyspace can alter. The others are fixed, and so
    /// are taken from `current`.
    pub(super) fn for_existing_strong(self, current: &Settings) -> Settings {
        Settings {
            ttl: self.ttl,
            max_pair_bytes: self.max_pair_bytes,
            notifications: self.notifications,
            cache: self.cache,
            ..current.clone()
        }
    }

    /// Adapts a backup's settings to the target: its `current` settings if it exists, the size of
    /// the largest pair to restore, and the replicas in each data centre.
    pub(super) fn adapted(
        &self,
        current: Option<&Settings>,
        pair_bytes: u32,
        replicas: &[u32],
    ) -> Settings {
        Settings {
            max_pair_bytes: size_limit(self.max_pair_bytes, current, pair_bytes),
            notifications: notifications(self, current),
            cache: cache(self, current),
            ..self.fitted(replicas)
        }
    }

    /// A warning for each of the `saved` settings that [`Self::adapted`] has changed.
    pub(super) fn adaptation_warnings(
        &self,
        saved: &Settings,
        name: &str,
        replicas: &[u32],
    ) -> Vec<String> {
        let replicas: u32 = replicas.iter().sum();
        let mut warnings = Vec::new();
        for difference in self.differences(saved) {
            let reason = match difference.name {
                "max-pair" if saved.max_pair_bytes.is_none() => continue,
                "max-pair" => "the backup holds larger pairs".to_owned(),
                "notifications" if saved.notifications.is_none() => continue,
                "max-size" | "eviction" | "max-value" if saved.cache.eviction.is_none() => continue,
                "notifications" | "max-size" | "eviction" | "max-value" => {
                    "they need a strong keyspace with placement single, range or tag".to_owned()
                }
                _ if replicas == 1 => "the cluster keeps only one replica".to_owned(),
                _ => format!("the cluster's {replicas} replicas cannot meet that"),
            };
            let (setting, new, old) = (difference.name, difference.current, difference.backup);
            warnings.push(format!("keyspace `{name}` gets {setting} {new}, not {old}: {reason}"));
        }
        warnings
    }

    /// Lowers the levels and minimums to what a partition with these replicas in its data centres
    /// can meet.
    fn fitted(&self, replicas: &[u32]) -> Settings {
        let fit = |level: Option<Level>, minimum: u32| {
            let is_possible = responses(level, replicas) <= replicas.iter().sum();
            let level = if is_possible { level } else { Some(Level::All) };
            (level, minimum.min(responses(level, replicas)))
        };
        let (read, min_read) = fit(self.read, self.min_read);
        let (write, min_write) = fit(self.write, self.min_write);
        Settings { read, write, min_read, min_write, ..self.clone() }
    }

    pub(super) fn differences(&self, backup: &Settings) -> Vec<SettingDifference> {
        let pairs = self.texts().into_iter().zip(backup.texts());
        pairs
            .filter(|(current, backup)| current != backup)
            .map(|((name, current), (_, backup))| SettingDifference { name, current, backup })
            .collect()
    }

    fn texts(&self) -> [(&'static str, String); 11] {
        let level = |level: Option<Level>| level.map_or("default".into(), |it| it.to_string());
        let limit =
            |bytes: Option<u64>| bytes.filter(|bytes| *bytes > 0).map_or("none".into(), size);
        let ttl = |ttl| humantime::format_duration(ttl).to_string();
        [
            ("read", level(self.read)),
            ("write", level(self.write)),
            ("min-r", self.min_read.to_string()),
            ("min-w", self.min_write.to_string()),
            ("ttl", self.ttl.map_or("none".into(), ttl)),
            ("consistency", self.consistency.map_or("default".into(), |kind| kind.to_string())),
            ("max-pair", self.max_pair_bytes.map_or("default".into(), size)),
            ("notifications", self.active_notifications().unwrap_or("none").to_owned()),
            ("max-size", limit(self.cache.max_size_bytes)),
            ("eviction", self.cache.eviction.as_deref().unwrap_or("none").to_owned()),
            ("max-value", limit(self.cache.max_value_bytes.map(u64::from))),
        ]
    }

    /// A new keyspace with these settings. Those that a restore never alters come from `source`.
    pub(super) fn creation(&self, name: &str, source: &KeyspaceInfo) -> NewKeyspace {
        let mut new = NewKeyspace::new(name)
            .mode(&source.mode)
            .placement(source.placement.name())
            .read(self.read)
            .write(self.write)
            .min_read(self.min_read)
            .min_write(self.min_write)
            .ttl(self.ttl)
            .consistency(self.consistency)
            .cache(self.cache.clone())
            .protect(source.is_protected)
            .max_pair_bytes(self.max_pair_bytes);
        for boundary in &source.boundaries {
            new = new.split_at(boundary.clone());
        }
        if let Some(bytes) = source.split_size_bytes {
            new = new.split_size_bytes(bytes);
        }
        match self.active_notifications() {
            Some(flags) => new.notifications(flags),
            None => new,
        }
    }

    /// The changes that turn `current` into these settings.
    pub(super) fn alteration(&self, current: &Settings) -> KeyspaceAlteration {
        let mut change = KeyspaceAlteration::new();
        if (self.read, self.min_read) != (current.read, current.min_read) {
            change = change.read(self.read).min_read(self.min_read);
        }
        if (self.write, self.min_write) != (current.write, current.min_write) {
            change = change.write(self.write).min_write(self.min_write);
        }
        if self.ttl != current.ttl {
            change = change.ttl(self.ttl);
        }
        if self.consistency != current.consistency {
            change = change.consistency(self.consistency);
        }
        if self.max_pair_bytes != current.max_pair_bytes {
            change = change.max_pair_bytes(self.max_pair_bytes);
        }
        if self.cache != current.cache {
            change = change.cache(self.cache.clone());
        }
        if self.notifications != current.notifications {
            change = change.notifications(self.active_notifications().unwrap_or_default());
        }
        change
    }
}

/// The level of a restore's requests: a quorum, or the keyspace's level if that is higher. Its
/// applications may rely on the higher one, and its minimum may demand it.
pub(super) fn at_least_quorum(level: Option<Level>, replicas: &[u32]) -> Level {
    let quorum = responses(Some(Level::Quorum), replicas);
    let is_higher = |level: &Level| responses(Some(*level), replicas) > quorum;
    level.filter(is_higher).unwrap_or(Level::Quorum)
}

/// The size limit to give a keyspace: the backup's, unless that is unknown or below the `needed`
/// one. An existing keyspace then keeps its own, which has been checked.
fn size_limit(saved: Option<u32>, current: Option<&Settings>, needed: u32) -> Option<u32> {
    match (saved, current) {
        (Some(limit), _) if limit >= needed => Some(limit),
        (_, Some(current)) => current.max_pair_bytes,
        (Some(_), None) => Some(needed.next_multiple_of(1024)),
        (None, None) => Some(needed.max(DEFAULT_PAIR_BYTES).next_multiple_of(1024)),
    }
}

/// The notifications to give a keyspace: the backup's, unless the backup or an existing keyspace
/// has no such setting.
fn notifications(saved: &Settings, current: Option<&Settings>) -> Option<String> {
    match current {
        Some(current) if saved.notifications.is_none() || current.notifications.is_none() => {
            current.notifications.clone()
        }
        _ => saved.notifications.clone(),
    }
}

/// The same for its cache settings.
fn cache(saved: &Settings, current: Option<&Settings>) -> CacheSettings {
    match current {
        Some(current) if saved.cache.eviction.is_none() || current.cache.eviction.is_none() => {
            current.cache.clone()
        }
        _ => saved.cache.clone(),
    }
}

/// A size as `--max-pair` accepts it.
fn size(bytes: impl Into<u64>) -> String {
    let bytes = bytes.into();
    match bytes {
        _ if bytes.is_multiple_of(1 << 20) => format!("{}MiB", bytes >> 20),
        _ if bytes.is_multiple_of(1 << 10) => format!("{}KiB", bytes >> 10),
        _ => format!("{bytes}B"),
    }
}

/// The fewest responses that satisfy a level.
fn responses(level: Option<Level>, replicas: &[u32]) -> u32 {
    let majority = |count: &u32| count / 2 + 1;
    let total: u32 = replicas.iter().sum();
    match level {
        Some(Level::One) => 1,
        Some(Level::Two) => 2,
        Some(Level::Three) => 3,
        Some(Level::Number(number)) => number.get().into(),
        Some(Level::Quorum) => majority(&total),
        Some(Level::All) => total,
        Some(Level::EachQuorum) => replicas.iter().map(majority).sum(),
        // With one data centre, the default is the same as a quorum.
        Some(Level::LocalQuorum) | None => replicas.iter().map(majority).min().unwrap_or(1),
    }
}
