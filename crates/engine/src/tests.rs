//! Conformance tests that run on every engine.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_node::{LogSeq, ScanSince};
use kvorum_record::{ActorId, KeyRange, KeyspaceId, Record, ShardIndex, StoredKey};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use super::{Batch, Completions, Durability, Engine, EngineKind, Expiry, Opening, Submitted};
use crate::{MIN_MEMORY, Shares, bounds, page_from_scans};

/// Records the engine's callbacks, and lets a test wait for them.
#[derive(Default)]
struct Reports {
    durable: Mutex<BTreeMap<u16, LogSeq>>,
    changed: Condvar,
}

impl Reports {
    fn wait(&self, shard: u16, seq: LogSeq) {
        let durable = self.durable.lock().unwrap();
        let (_durable, timeout) = self
            .changed
            .wait_timeout_while(durable, Duration::from_secs(10), |durable| {
                durable.get(&shard).is_none_or(|at| *at < seq)
            })
            .unwrap();
        assert!(!timeout.timed_out(), "shard {shard} never became durable up to {seq:?}");
    }
}

impl Completions for Reports {
    fn durable(&self, shard: ShardIndex, seq: LogSeq) {
        let before = self.durable.lock().unwrap().insert(shard.0, seq);
        assert!(before.is_none_or(|before| before < seq), "sequences are reported in order");
        self.changed.notify_all();
    }

    fn failed(&self, error: &StoreError) {
        panic!("{error}");
    }
}

fn open(kind: EngineKind, directory: &Path, reports: &Arc<Reports>) -> Arc<dyn Engine> {
    let opening = Opening {
        directory,
        durability: Durability::Always,
        memory: Shares::of(MIN_MEMORY),
        expiry: Expiry { unix_ms: Arc::new(|| 0), grace_ms: 0 },
        completions: Arc::clone(reports) as Arc<dyn Completions>,
        damaged: &[],
    };
    kind.open(opening).unwrap()
}

fn key(partition: u16, name: &str) -> StoredKey {
    StoredKey::new(KeyspaceId(1), PartitionId(partition), name.as_bytes())
}

fn record(time: u64, value: &str) -> Record {
    Record::lww(
        Dot { time: Timestamp::from_bits(time), actor: ActorId(1) },
        Some(value.as_bytes()),
        None,
    )
}

fn store(engine: &dyn Engine, reports: &Reports, seq: u64, records: Vec<(StoredKey, Record)>) {
    let changes = records.into_iter().map(|(key, record)| (key, Some(record))).collect();
    let batch = Batch { shard: ShardIndex(0), seq: LogSeq(seq), changes };
    if engine.submit(batch) == Submitted::Pending {
        reports.wait(0, LogSeq(seq));
    }
}

const KINDS: &[EngineKind] = &[
    EngineKind::Lsm,
    EngineKind::Memory,
    #[cfg(feature = "sled")]
    EngineKind::Sled,
];

fn on_every_engine(test: impl Fn(&dyn Engine, &Reports)) {
    for kind in KINDS {
        let directory = tempfile::tempdir().unwrap();
        let reports = Arc::new(Reports::default());
        let engine = open(*kind, directory.path(), &reports);
        test(&*engine, &reports);
        engine.close().unwrap();
    }
}

#[test]
fn durable_writes_are_readable() {
    on_every_engine(|engine, reports| {
        store(
            engine,
            reports,
            2,
            vec![(key(0, "a"), record(1, "1")), (key(0, "a"), record(2, "2"))],
        );
        assert_eq!(engine.get(&key(0, "a")), Ok(Some(record(2, "2"))));
        assert_eq!(engine.get(&key(0, "b")), Ok(None));
    });
}

#[test]
fn a_scan_pages_through_one_partition_in_key_order() {
    on_every_engine(|engine, reports| {
        let rows = [(1, "b"), (0, "z"), (1, "a"), (1, "c"), (2, "a")]
            .map(|(partition, name)| (key(partition, name), record(1, name)));
        store(engine, reports, 5, rows.to_vec());
        let mut after: Option<Vec<u8>> = None;
        let mut seen = Vec::new();
        loop {
            let range =
                KeyRange::of_partition(KeyspaceId(1), PartitionId(1), b"", after.as_deref());
            let page = engine.scan(&range, 1).unwrap();
            seen.extend(page.rows.iter().map(|(key, _)| key.key().to_vec()));
            after = page.rows.last().map(|(key, _)| key.key().to_vec());
            if !page.more {
                break;
            }
        }
        assert_eq!(seen, [b"a", b"b", b"c"]);
    });
}

#[test]
fn an_inverted_range_is_empty() {
    on_every_engine(|engine, reports| {
        store(engine, reports, 1, vec![(key(0, "a"), record(1, "1"))]);
        let mut range = KeyRange::of_partition(KeyspaceId(1), PartitionId(0), b"", None);
        range.end = Some(vec![0].into());
        assert!(engine.scan(&range, 100).unwrap().rows.is_empty());
    });
}

#[test]
fn dropping_a_keyspace_leaves_its_neighbours_intact() {
    for kind in KINDS {
        let directory = tempfile::tempdir().unwrap();
        let in_keyspace = |id, n: u32| {
            StoredKey::new(KeyspaceId(id), PartitionId(n as u16 % 3), &n.to_be_bytes())
        };
        let last = u32::MAX;
        let whole = |engine: &dyn Engine, id| {
            (0..3000).all(|n| engine.get(&in_keyspace(id, n)).unwrap().is_some())
        };
        let empty = |engine: &dyn Engine, id| {
            (0..3000).all(|n| engine.get(&in_keyspace(id, n)).unwrap().is_none())
        };
        let reports = Arc::new(Reports::default());
        let engine = open(*kind, directory.path(), &reports);
        for (seq, id) in (1..).zip([6, 7, 8, last - 1, last]) {
            let rows = (0..3000).map(|n| (in_keyspace(id, n), record(1, "v"))).collect();
            store(&*engine, &reports, seq, rows);
            // Reading may put the records into a cache.
            assert!(whole(&*engine, id), "{kind}");
        }
        let before = engine.size_bytes();
        let drop_keyspace = |id| engine.drop_ranges(&[KeyRange::of_storage_ids(id..=id)]);
        assert_eq!(drop_keyspace(7), Ok(true), "{kind}");
        assert_eq!(drop_keyspace(7), Ok(false), "a second drop finds nothing");
        assert_eq!(drop_keyspace(5), Ok(false));
        assert_eq!(drop_keyspace(last), Ok(true));
        // A write that was in flight during the drop.
        store(&*engine, &reports, 6, vec![(in_keyspace(7, 1), record(2, "late"))]);
        assert_eq!(drop_keyspace(7), Ok(true));
        for id in [7, last] {
            assert!(empty(&*engine, id), "{kind}");
            for partition in 0..3 {
                let range =
                    KeyRange::of_partition(KeyspaceId(id), PartitionId(partition), b"", None);
                assert!(engine.scan(&range, 100).unwrap().rows.is_empty(), "{kind}");
            }
        }
        for id in [6, 8, last - 1] {
            assert!(whole(&*engine, id), "{kind}");
        }
        if *kind == EngineKind::Memory {
            assert_eq!(engine.size_bytes(), before / 5 * 3);
        }
        engine.close().unwrap();
        drop(engine);
        if *kind != EngineKind::Memory {
            let engine = open(*kind, directory.path(), &Arc::new(Reports::default()));
            assert!(
                empty(&*engine, 7) && empty(&*engine, last),
                "{kind}: dropped data must not reappear"
            );
            assert!([6, 8, last - 1].into_iter().all(|id| whole(&*engine, id)), "{kind}");
            engine.close().unwrap();
        }
    }
}

#[test]
fn data_survives_reopening() {
    for kind in KINDS.iter().filter(|kind| **kind != EngineKind::Memory) {
        let directory = tempfile::tempdir().unwrap();
        for seq in 1..=2 {
            let reports = Arc::new(Reports::default());
            let engine = open(*kind, directory.path(), &reports);
            store(&*engine, &reports, 1, vec![(key(0, &seq.to_string()), record(seq, "v"))]);
            assert_eq!(engine.get(&key(0, "1")), Ok(Some(record(1, "v"))), "{kind}");
            engine.close().unwrap();
        }
    }
}

#[test]
fn batches_of_several_shards_are_each_reported_in_their_order() {
    on_every_engine(|engine, reports| {
        let threads = 4_u16;
        std::thread::scope(|scope| {
            for shard in 0..threads {
                scope.spawn(move || {
                    for seq in 1..=200 {
                        let changes =
                            vec![(key(shard, "counter"), Some(record(seq, &seq.to_string())))];
                        let batch = Batch { shard: ShardIndex(shard), seq: LogSeq(seq), changes };
                        if engine.submit(batch) == Submitted::Pending && seq % 50 == 0 {
                            reports.wait(shard, LogSeq(seq));
                        }
                    }
                });
            }
        });
        for shard in 0..threads {
            assert_eq!(engine.get(&key(shard, "counter")), Ok(Some(record(200, "200"))));
        }
    });
}

#[test]
fn a_scrub_of_intact_data_finds_nothing_and_can_be_cancelled() {
    on_every_engine(|engine, reports| {
        let rows = (0..500).map(|n| (key(0, &format!("k{n}")), record(1, &"v".repeat(5000))));
        store(engine, reports, 1, rows.collect());
        for continues in [true, false] {
            let checked = engine.check(&mut |_| continues).unwrap();
            assert_eq!(checked.damage, []);
        }
    });
}

#[test]
fn dropping_ranges_deletes_exactly_their_keys() {
    on_every_engine(|engine, reports| {
        let keys = [key(1, "a"), key(1, "b"), key(2, "a"), key(3, "a")];
        store(engine, reports, 1, keys.iter().map(|key| (key.clone(), record(1, "v"))).collect());
        let range = |partition, after| {
            KeyRange::of_partition(KeyspaceId(1), PartitionId(partition), b"", after)
        };
        let inverted = KeyRange { start: range(3, None).start, ..range(1, None) };
        assert_eq!(engine.drop_ranges(&[range(4, None), inverted]), Ok(false));
        assert_eq!(engine.drop_ranges(&[range(1, Some(b"a")), range(3, None)]), Ok(true));
        engine.compact().unwrap();
        assert_eq!(keys.map(|key| engine.get(&key).unwrap().is_some()), [true, false, true, false]);
    });
}

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u32) -> u32 {
        self.0 = self.0.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (self.0 >> 33) as u32 % limit
    }

    fn key(&mut self) -> StoredKey {
        let bytes: Vec<u8> =
            (0..=self.below(4)).map(|_| [0, 1, 255][self.below(3) as usize]).collect();
        StoredKey::new(KeyspaceId(1), PartitionId(0), &bytes)
    }
}

#[test]
fn range_pages_match_a_sorted_map() {
    on_every_engine(|engine, reports| {
        let mut model: BTreeMap<StoredKey, Option<Record>> = BTreeMap::new();
        for seed in 1..=200 {
            let mut random = Random(seed);
            let dot = Dot { time: Timestamp::from_bits(seed), actor: ActorId(1) };
            let mut changes = Vec::new();
            for _ in 0..20 {
                let record = match random.below(4) {
                    0 => None,
                    1 => Some(Record::lww(dot, None, None)),
                    _ => Some(Record::lww(dot, Some(b"v"), Some(u64::from(1 + random.below(9))))),
                };
                changes.push((random.key(), record));
            }
            model.extend(changes.clone());
            let batch = Batch { shard: ShardIndex(0), seq: LogSeq(seed), changes };
            if engine.submit(batch) == Submitted::Pending {
                reports.wait(0, LogSeq(seed));
            }
            if seed.is_multiple_of(70) {
                engine.compact().unwrap();
            }

            let range = KeyRange {
                start: random.key().as_bytes().clone(),
                after_start: random.below(2) == 0,
                end: (random.below(3) > 0).then(|| random.key().as_bytes().clone()),
            };
            let mut expected: Vec<_> = model
                .iter()
                .filter_map(|(key, record)| Some((key.clone(), record.clone()?)))
                .collect();
            expected.retain(|(key, _)| {
                bounds(&range)
                    .is_some_and(|ends| RangeBounds::<[u8]>::contains(&ends, &key.as_bytes()[..]))
            });
            let mut scan = ScanSince::new(range, 0, random.below(1000));
            scan.reverse = random.below(2) == 0;
            scan.limit_rows = 1 + random.below(8);
            scan.as_of_ms = 3;
            let mut rows = Vec::new();
            loop {
                let page = match random.below(4) {
                    0 => page_from_scans(engine, &scan).unwrap(),
                    _ => engine.scan_since(&scan).unwrap(),
                };
                let live = page.rows.iter().filter(|(_, record)| record.is_live(3)).count() as u32;
                assert!(live <= scan.limit_rows, "seed {seed}");
                rows.extend(page.rows);
                let Some(last) = page.resume_after else { break };
                if scan.reverse {
                    scan.range.end = Some(last.as_bytes().clone());
                } else {
                    let is_full = page.examined_bytes >= u64::from(scan.limit_bytes);
                    assert!(is_full || live == scan.limit_rows, "seed {seed}");
                    scan.range.start = last.as_bytes().clone();
                    scan.range.after_start = true;
                }
            }
            if scan.reverse {
                rows.reverse();
            }
            assert_eq!(rows, expected, "seed {seed}");
        }
    });
}
