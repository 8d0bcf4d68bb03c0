//! Random ranges agree with a sorted map.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kvorum_client::{Client, DeleteOptions, Level, PutOptions, RangeOptions};

use super::{MIXED, run};
use crate::backup::model::random::Random;
use crate::harness::{Cluster, WAIT_TIMEOUT, block_on, client};

const ALPHABET: [u8; 4] = [0, 1, b'k', 0xff];

#[test]
fn ranges_of_a_tag_with_siblings_agree_with_a_sorted_map() {
    check(&MIXED.get(), 1, "tag", "causal");
}

#[test]
fn ranges_of_a_whole_keyspace_agree_with_a_sorted_map() {
    check(&MIXED.get(), 2, "single", "lww");
}

pub(crate) fn check(cluster: &Cluster, seed: u64, placement: &str, mode: &str) {
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(seed, |seed| seed.parse().unwrap());
    println!("seed {seed}");
    let keyspace = format!("model-{placement}");
    run(cluster, &format!("keyspace create {keyspace} --placement {placement} --mode {mode}"));
    block_on(async {
        let mut model = Model {
            client: client(cluster, &["n1", "n2", "n3"]).in_keyspace(keyspace),
            random: Random::new(seed),
            group: if placement == "tag" { "{t}" } else { "" },
            has_siblings: mode == "causal",
            levels: if mode == "strong" {
                &[Level::Quorum]
            } else {
                &[Level::All, Level::Quorum, Level::One]
            },
            values: BTreeMap::new(),
        };
        // These share the group's partition, on either side of it.
        model.put(b"a{t}".to_vec()).await;
        model.put(b"~{t}".to_vec()).await;
        for _ in 0..3 {
            // The `lsm` engine then has to merge tables with its memtable.
            run(cluster, "compact n1");
            for _ in 0..80 {
                model.write().await;
            }
            for _ in 0..80 {
                model.check_range().await;
            }
        }
    });
}

struct Model {
    client: Client,
    random: Random,
    /// The prefix of all ranges.
    group: &'static str,
    has_siblings: bool,
    /// The levels of reads. Writes use the first.
    levels: &'static [Level],
    /// The sorted live values of each key.
    values: BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
}

impl Model {
    fn key_of_length(&mut self, lengths: &[usize]) -> Vec<u8> {
        let length = self.random.pick(lengths);
        self.group.bytes().chain((0..length).map(|_| self.random.pick(&ALPHABET))).collect()
    }

    fn key(&mut self) -> Vec<u8> {
        self.key_of_length(&[1, 2, 2, 3, 3, 3, 3, 3, 3, 3, 3, 4])
    }

    async fn put(&mut self, key: Vec<u8>) {
        // The large values fill more than one page.
        let value = self.random.number().to_be_bytes().repeat(self.random.pick(&[1, 1200, 1200]));
        let ttl = self.random.one_in(4).then_some(Duration::from_secs(3600));
        let options = PutOptions::new().level(self.levels[0]).ttl(ttl);
        self.client.put_with(key.clone(), value.clone(), &options).await.unwrap();
        let values = self.values.entry(key).or_default();
        if !self.has_siblings {
            values.clear();
        }
        values.push(value);
        values.sort();
    }

    async fn write(&mut self) {
        let key = self.key();
        match self.random.below(7) {
            0 => {
                self.values.remove(&key);
                let options = DeleteOptions::new().level(self.levels[0]);
                self.client.delete_with(key, &options).await.unwrap();
            }
            1 => {
                let options = PutOptions::new().level(self.levels[0]).ttl(Duration::from_millis(1));
                self.client.put_with(key.clone(), "expired", &options).await.unwrap();
                if !self.has_siblings {
                    self.values.remove(&key);
                }
                let live = self.values.get(&key).map_or(0, Vec::len);
                let began = Instant::now();
                while self.client.get(key.clone()).await.unwrap().versions.len() != live {
                    assert!(began.elapsed() < WAIT_TIMEOUT, "{key:?} does not expire");
                }
            }
            _ => self.put(key).await,
        }
    }

    async fn check_range(&mut self) {
        let prefix = self.key_of_length(&[0, 0, 0, 1, 2]);
        let [start, end, after] = [(); 3].map(|()| self.random.one_in(3).then(|| self.key()));
        let limit = self.random.pick(&[None, None, Some(1_u64), Some(5), Some(50)]);
        let level = self.random.pick(self.levels);
        let is_reverse = self.random.one_in(2);

        let mut expected: Vec<_> = self.values.clone().into_iter().collect();
        expected.retain(|(key, _)| key.starts_with(&prefix));
        let mut options = RangeOptions::new().prefix(prefix).limit(limit).level(level);
        if let Some(start) = start {
            expected.retain(|(key, _)| *key >= start);
            options = options.start(start);
        }
        if let Some(end) = end {
            expected.retain(|(key, _)| *key < end);
            options = options.end(end);
        }
        if let Some(after) = after {
            expected.retain(|(key, _)| if is_reverse { *key < after } else { *key > after });
            options = options.after(bytes::Bytes::from(after));
        }
        if is_reverse {
            expected.reverse();
            options = options.reverse();
        }
        expected.truncate(limit.map_or(usize::MAX, |limit| limit as usize));

        let rows = self.client.range_rows(options.clone()).await.unwrap();
        let keys: Vec<&[u8]> = rows.iter().map(|row| &row.key[..]).collect();
        let expected_keys: Vec<&[u8]> = expected.iter().map(|(key, _)| &key[..]).collect();
        assert_eq!(keys, expected_keys, "{options:?}");
        for (row, (key, values)) in rows.iter().zip(expected) {
            let mut found: Vec<_> =
                row.versions.iter().map(|version| version.value.to_vec()).collect();
            found.sort();
            assert!(found == values, "{key:?} has other values in {options:?}");
        }
    }
}
