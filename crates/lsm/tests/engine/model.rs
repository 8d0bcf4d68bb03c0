//! Random operations against a sorted map.

use std::path::Path;
use std::time::Duration;

use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{Batch, Db, Durability, Runner, Snapshot};

use crate::support::{Model, Random, collect, everything, tiny_for};

fn owned(entry: Option<(&Vec<u8>, &Vec<u8>)>) -> Option<(Vec<u8>, Vec<u8>)> {
    entry.map(|(key, value)| (key.clone(), value.clone()))
}

fn compare(db: &Db, model: &Model, random: &mut Random, keys: u64) {
    let key = random.key(keys);
    assert_eq!(db.get(&key).unwrap().map(Vec::from), model.get(&key).cloned());
    assert_eq!(db.contains_key(&key).unwrap(), model.contains_key(&key));
    assert_eq!(db.first().unwrap(), owned(model.first_key_value()));
    assert_eq!(db.last().unwrap(), owned(model.last_key_value()));
    let (a, b) = (random.key(keys), random.key(keys));
    let (from, to) = (a.clone().min(b.clone()), a.max(b));
    let mut range = db.range(from.as_slice()..to.as_slice());
    let mut expected = model.range(from..to);
    for _ in 0..random.below(30) {
        let (found, wanted) = match random.one_in(2) {
            true => (range.next(), expected.next()),
            false => (range.next_back(), expected.next_back()),
        };
        assert_eq!(found.transpose().unwrap(), owned(wanted));
    }
}

fn run(seed: u64, operations: u64, keys: u64) {
    let random = &mut Random::new(seed);
    let disk = SimDisk::new(seed);
    let dir = Path::new("db");
    let open = || Db::open_on(disk.clone(), dir, tiny_for(seed), Runner::Manual).unwrap();
    let mut db = open();
    let mut model = Model::new();
    let mut snapshots: Vec<(Snapshot, Model)> = Vec::new();
    assert_eq!((db.first().unwrap(), db.last().unwrap()), (None, None));
    let mut done = 0;
    while done < operations {
        done += 1;
        match random.below(1000) {
            0..800 => {
                let mut batch = Batch::new();
                for _ in 0..1 + random.below(4) {
                    let key = random.key(keys);
                    if random.one_in(3) {
                        batch.delete(&key).unwrap();
                        model.remove(&key);
                    } else {
                        let value = random.value(200);
                        batch.put(&key, &value).unwrap();
                        model.insert(key, value);
                    }
                    done += 1;
                }
                db.write(batch, Durability::Never).unwrap();
            }
            800..900 => compare(&db, &model, random, keys),
            900..940 => {
                db.advance_time(Duration::from_secs(random.below(4)));
                if random.one_in(4) {
                    db.limit_space(random.below(120_000));
                }
                db.run_one();
            }
            940..960 => snapshots.push((db.snapshot(), model.clone())),
            960..980 if !snapshots.is_empty() => {
                let (snapshot, then) =
                    snapshots.swap_remove(random.below(snapshots.len() as u64) as usize);
                assert_eq!(collect(snapshot.range::<[u8]>(..)).unwrap(), then);
                let key = random.key(keys);
                assert_eq!(snapshot.get(&key).unwrap().map(Vec::from), then.get(&key).cloned());
                assert_eq!(snapshot.contains_key(&key).unwrap(), then.contains_key(&key));
                assert_eq!(snapshot.first().unwrap(), owned(then.first_key_value()));
                assert_eq!(snapshot.last().unwrap(), owned(then.last_key_value()));
            }
            980..985 => db.flush().unwrap(),
            985..987 => db.compact_range::<[u8]>(..).unwrap(),
            987..990 => {
                let from = random.key(keys);
                let to = [&from[..], b"~"].concat();
                db.drop_range(from.as_slice()..to.as_slice()).unwrap();
                model.retain(|key, _| *key < from || *key >= to);
                for (_, then) in &mut snapshots {
                    then.retain(|key, _| *key < from || *key >= to);
                }
            }
            990..994 => {
                let mut ingest = db.ingest().unwrap();
                let entries: Model =
                    (0..random.below(40)).map(|_| (random.key(keys), random.value(200))).collect();
                for (key, value) in &entries {
                    ingest.put(key, value).unwrap();
                }
                ingest.finish().unwrap();
                model.extend(entries);
            }
            994..996 => {
                assert_eq!(everything(&db).unwrap(), model);
                db.verify().unwrap();
            }
            996..998 => {
                snapshots.clear();
                db.close().unwrap();
                db = open();
            }
            998 => db.compact().unwrap(),
            _ => {
                snapshots.clear();
                db.advance_time(Duration::from_secs(60));
                while db.run_one() {}
            }
        }
    }
    assert_eq!(everything(&db).unwrap(), model);
    let backward: Model = db.range::<[u8]>(..).rev().map(Result::unwrap).collect();
    assert_eq!(backward, model);
}

fn seeds(first: u64, last: u64, operations: u64, keys: u64) {
    for seed in first..=last {
        let run = std::panic::catch_unwind(|| run(seed, operations, keys));
        assert!(run.is_ok(), "seed {seed} fails with {operations} operations on {keys} keys");
    }
}

#[test]
fn few_keys_with_many_versions_match_the_model() {
    seeds(1, 10, 4_000, 20);
}

#[test]
fn many_keys_match_the_model() {
    seeds(100, 104, 8_000, 2_000);
}

/// Slow tests: skipped by `cargo test`, run by `cargo xtask acceptance`.
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_million_operations_match_the_model() {
        seeds(1_000, 1_009, 100_000, 5_000);
    }
}
