//! The largest and the fastest-growing keys.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_monitor::{BigKey, BigKeys};

use super::Gathered;

/// How many keys are chosen by size, and again by growth.
const KEYS_PER_KEYSPACE: usize = 20;
const MAX_KEYS: usize = 1000;

/// A big key as one replica has it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct VersionedKey {
    pub(crate) big: BigKey,
    /// The timestamp of the last write.
    pub(crate) version: u64,
}

impl From<Gathered<Vec<VersionedKey>>> for BigKeys {
    fn from(gathered: Gathered<Vec<VersionedKey>>) -> Self {
        let mut all = Self::default();
        all.answered_by = gathered.answered_by;
        all.members = gathered.members;
        all.keys = gathered.content.into_iter().map(|key| key.big).collect();
        all
    }
}

/// Chooses among the keys of several shards or members. The largest comes first.
pub(crate) fn choose_big_keys(mut keys: Vec<VersionedKey>) -> Vec<VersionedKey> {
    // The newest replica counts. Among equals, one that has just started has seen no growth yet.
    keys.sort_by(|a, b| {
        let by_change = b.big.bytes_per_second.abs().total_cmp(&a.big.bytes_per_second.abs());
        let by_name = (&a.big.keyspace, &a.big.key).cmp(&(&b.big.keyspace, &b.big.key));
        by_name.then(b.version.cmp(&a.version)).then(by_change)
    });
    keys.dedup_by(|a, b| a.big.keyspace == b.big.keyspace && a.big.key == b.big.key);
    keys.sort_by_key(|key| Reverse(key.big.bytes));

    let mut growing: Vec<_> =
        (0..keys.len()).filter(|index| keys[*index].big.bytes_per_second > 0.0).collect();
    growing.sort_by(|a, b| keys[*b].big.bytes_per_second.total_cmp(&keys[*a].big.bytes_per_second));
    let mut chosen = first_of_each_keyspace(&keys, 0..keys.len());
    chosen.extend(first_of_each_keyspace(&keys, growing.into_iter()));
    chosen.into_iter().map(|index| std::mem::take(&mut keys[index])).collect()
}

fn first_of_each_keyspace(
    keys: &[VersionedKey],
    order: impl Iterator<Item = usize>,
) -> BTreeSet<usize> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    let first = order.filter(|index| {
        let count = counts.entry(&keys[*index].big.keyspace).or_default();
        *count += 1;
        *count <= KEYS_PER_KEYSPACE
    });
    first.take(MAX_KEYS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(keyspace: &str, name: &str, bytes: u64) -> VersionedKey {
        let mut big = BigKey::default();
        big.keyspace = keyspace.into();
        big.key = Some(name.to_owned().into());
        big.bytes = bytes;
        VersionedKey { big, version: 0 }
    }

    #[test]
    fn large_keys_hide_neither_a_growing_key_nor_another_keyspace() {
        let mut keys: Vec<_> =
            (0..50).map(|number| key("db0", &format!("k{number}"), 9000 + number)).collect();
        let mut growing = key("db0", "queue", 3000);
        growing.big.bytes_per_second = 5.0;
        keys.extend([key("db1", "k0", 2000), growing.clone()]);
        let chosen = choose_big_keys(keys);
        assert_eq!(chosen[0], key("db0", "k49", 9049));
        assert_eq!(chosen[KEYS_PER_KEYSPACE..], [growing, key("db1", "k0", 2000)]);
    }

    #[test]
    fn the_newest_replica_gives_the_size() {
        let restarted = VersionedKey { version: 2, ..key("db0", "queue", 2000) };
        let mut newest = restarted.clone();
        newest.big.bytes_per_second = -7.0;
        let stale = VersionedKey { version: 1, ..key("db0", "queue", 9000) };
        assert_eq!(choose_big_keys(vec![stale, restarted, newest.clone()]), [newest]);
    }
}
