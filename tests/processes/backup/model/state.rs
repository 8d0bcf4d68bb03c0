//! The model: what a cluster holds, as plain maps. It is never read from a cluster or a backup.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_client::ValueType;
use kvorum_redis::collections::Collection;

use crate::backup::harness::{Content, Stored};

/// A keyspace that a history may have.
#[derive(Clone, Copy)]
pub(super) struct Keyspace {
    pub(super) name: &'static str,
    pub(super) mode: &'static str,
    /// The default TTL. Every write overrides it, and so must a restore.
    pub(super) ttl: Option<Duration>,
}

const DAY: Option<Duration> = Some(Duration::from_secs(86_400));
/// The keyspace of the Redis port's first database.
pub(super) const REDIS_KEYSPACE: &str = "db0";
pub(super) const KEYSPACES: [Keyspace; 4] = [
    Keyspace { name: "default", mode: "lww", ttl: None },
    Keyspace { name: "sessions", mode: "lww", ttl: DAY },
    Keyspace { name: "carts", mode: "causal", ttl: DAY },
    Keyspace { name: REDIS_KEYSPACE, mode: "strong", ttl: None },
];

/// An expiry time in Unix milliseconds, or `None` for never.
pub(super) type Expiry = Option<u64>;

/// What a key holds.
#[derive(Clone)]
pub(super) enum Item {
    /// One value, or siblings.
    Strings(Vec<(Vec<u8>, Expiry)>),
    Collection(Collection, Expiry),
}

pub(super) type Keys = BTreeMap<Vec<u8>, Item>;

/// The keys of each keyspace that exists. Expired values stay, and are left out of comparisons.
#[derive(Clone)]
pub(super) struct State(pub(super) BTreeMap<&'static str, Keys>);

impl State {
    /// The state of a new cluster.
    pub(super) fn new() -> Self {
        Self(BTreeMap::from([("default", Keys::new())]))
    }

    pub(super) fn has(&self, keyspace: &str) -> bool {
        self.0.contains_key(keyspace)
    }

    pub(super) fn keys(&mut self, keyspace: &str) -> &mut Keys {
        self.0.get_mut(keyspace).unwrap()
    }

    /// The effect of `restore --replace`, which leaves alone the keyspaces that the backup lacks.
    pub(super) fn replace(&mut self, backup: &State) {
        self.0.extend(backup.0.clone());
    }

    /// The effect of `restore -k KEYSPACE --prefix PREFIX --replace`.
    pub(super) fn replace_prefix(&mut self, keyspace: &str, prefix: &[u8], backup: &State) {
        let keys = self.keys(keyspace);
        keys.retain(|key, _| !key.starts_with(prefix));
        let saved = backup.0[keyspace].clone();
        keys.extend(saved.into_iter().filter(|(key, _)| key.starts_with(prefix)));
    }

    pub(super) fn content(&self, keyspace: &str) -> Content {
        self.0[keyspace].iter().map(|(key, item)| (key.clone(), item.stored())).collect()
    }
}

impl Item {
    fn stored(&self) -> Stored {
        match self {
            Item::Strings(values) => {
                let mut values = values.clone();
                values.sort();
                Stored { value_type: ValueType::STRING, values }
            }
            Item::Collection(collection, expiry) => {
                let value_type = match collection {
                    Collection::Hash(_) => ValueType::HASH,
                    Collection::List(_) => ValueType::LIST,
                    Collection::Set(_) => ValueType::SET,
                    _ => ValueType::SORTED_SET,
                };
                Stored { value_type, values: vec![(collection.encode().unwrap().into(), *expiry)] }
            }
        }
    }
}

/// The content without the values that have expired by `now_ms`.
pub(super) fn alive_at(mut content: Content, now_ms: u64) -> Content {
    content.retain(|_, stored| {
        stored.values.retain(|(_, expiry)| expiry.is_none_or(|at_ms| at_ms > now_ms));
        !stored.values.is_empty()
    });
    content
}
