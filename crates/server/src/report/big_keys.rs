//! The largest and the fastest-growing keys. `monitor.proto` describes the fields.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

/// How many keys are chosen by size, and again by growth.
const KEYS_PER_KEYSPACE: usize = 20;
const MAX_KEYS: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct BigKey {
    pub(crate) keyspace: String,
    pub(crate) key: Option<Bytes>,
    pub(crate) value_type: String,
    pub(crate) length: Option<u64>,
    pub(crate) bytes: u64,
    pub(crate) elements_per_second: f64,
    pub(crate) bytes_per_second: f64,
    pub(crate) version: u64,
    pub(crate) stream: Option<StreamGroups>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StreamGroups {
    pub(crate) groups: Vec<StreamGroup>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StreamGroup {
    pub(crate) name: Bytes,
    pub(crate) consumers: u64,
    pub(crate) pending: u64,
    pub(crate) lag: Option<u64>,
}

/// Chooses among the keys of several shards or members. The largest comes first.
pub(crate) fn choose_big_keys(mut keys: Vec<BigKey>) -> Vec<BigKey> {
    // The newest replica counts. Among equals, one that has just started has seen no growth yet.
    keys.sort_by(|a, b| {
        let by_change = b.bytes_per_second.abs().total_cmp(&a.bytes_per_second.abs());
        (&a.keyspace, &a.key, b.version).cmp(&(&b.keyspace, &b.key, a.version)).then(by_change)
    });
    keys.dedup_by(|a, b| a.keyspace == b.keyspace && a.key == b.key);
    keys.sort_by_key(|key| Reverse(key.bytes));

    let mut growing: Vec<_> =
        (0..keys.len()).filter(|index| keys[*index].bytes_per_second > 0.0).collect();
    growing.sort_by(|a, b| keys[*b].bytes_per_second.total_cmp(&keys[*a].bytes_per_second));
    let mut chosen = first_of_each_keyspace(&keys, 0..keys.len());
    chosen.extend(first_of_each_keyspace(&keys, growing.into_iter()));
    chosen.into_iter().map(|index| std::mem::take(&mut keys[index])).collect()
}

fn first_of_each_keyspace(keys: &[BigKey], order: impl Iterator<Item = usize>) -> BTreeSet<usize> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    let first = order.filter(|index| {
        let count = counts.entry(&keys[*index].keyspace).or_default();
        *count += 1;
        *count <= KEYS_PER_KEYSPACE
    });
    first.take(MAX_KEYS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(keyspace: &str, name: &str, bytes: u64) -> BigKey {
        let key = Some(name.to_owned().into());
        BigKey { keyspace: keyspace.into(), key, bytes, ..BigKey::default() }
    }

    #[test]
    fn large_keys_hide_neither_a_growing_key_nor_another_keyspace() {
        let mut keys: Vec<_> =
            (0..50).map(|number| key("db0", &format!("k{number}"), 9000 + number)).collect();
        let growing = BigKey { bytes_per_second: 5.0, ..key("db0", "queue", 3000) };
        keys.extend([key("db1", "k0", 2000), growing.clone()]);
        let chosen = choose_big_keys(keys);
        assert_eq!(chosen[0], key("db0", "k49", 9049));
        assert_eq!(chosen[KEYS_PER_KEYSPACE..], [growing, key("db1", "k0", 2000)]);
    }

    #[test]
    fn the_newest_replica_gives_the_size() {
        let newest = BigKey { version: 2, bytes_per_second: -7.0, ..key("db0", "queue", 2000) };
        let restarted = BigKey { bytes_per_second: 0.0, ..newest.clone() };
        let stale = BigKey { version: 1, ..key("db0", "queue", 9000) };
        assert_eq!(choose_big_keys(vec![stale, restarted, newest.clone()]), [newest]);
    }
}
