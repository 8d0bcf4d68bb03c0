//! What a large database needs: backfills, baselines, few descriptors, and cheap size estimates.

use std::ops::Bound::{Excluded, Unbounded};
use std::path::Path;
use std::time::Duration;

use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{Db, Durability, Error, Runner};

use crate::support::{Model, Random, everything, is_table, open, table_reads, tiny, tiny_for};

const KEYS: u64 = 2000;

fn entries(first: u64, count: u64, random: &mut Random) -> Model {
    let keys = (first..first + count).map(|number| format!("key/{number:04}").into_bytes());
    keys.map(|key| (key, random.value(100))).collect()
}

fn slices(entries: &Model) -> Vec<(&[u8], &[u8])> {
    entries.iter().map(|(key, value)| (&key[..], &value[..])).collect()
}

fn churn(db: &Db, model: &mut Model, writes: u64, random: &mut Random) {
    for _ in 0..writes {
        let key = random.key(KEYS);
        if random.one_in(3) {
            db.delete(&key).unwrap();
            model.remove(&key);
        } else {
            let value = random.value(200);
            db.put(&key, &value).unwrap();
            model.insert(key, value);
        }
        if random.one_in(20) {
            db.run_one();
        }
    }
}

#[test]
fn backfills_agree_with_a_model_beside_writes_drops_and_crashes() {
    let mut added = 0;
    for seed in 0..6 {
        let mut random = Random::new(seed);
        let mut disk = SimDisk::new(seed);
        let open = |disk: &SimDisk| Db::open_on(disk.clone(), "db", tiny_for(seed), Runner::Manual);
        let mut db = open(&disk).unwrap();
        let mut model = Model::new();
        for _ in 0..30 {
            let new = entries(random.below(KEYS), 80, &mut random);
            if random.one_in(4) {
                let first = new.keys().next().unwrap();
                db.drop_range(first.clone()..).unwrap();
                model.retain(|key, _| key < first);
            }
            let left_out = db.backfill(&slices(&new)).unwrap();
            for (position, (key, value)) in new.into_iter().enumerate() {
                if !left_out.contains(&position) {
                    assert_eq!(model.insert(key, value), None, "seed {seed}");
                    added += 1;
                }
            }
            churn(&db, &mut model, 60, &mut random);
            if random.one_in(8) {
                disk = disk.crash(seed);
                db = open(&disk).unwrap();
            }
            assert!(everything(&db).unwrap() == model, "seed {seed}");
            for (key, value) in &model {
                assert_eq!(db.get(key).unwrap().as_deref(), Some(&value[..]), "seed {seed}");
            }
        }
    }
    assert!(added > 5000, "{added}");
}

#[test]
fn a_crash_keeps_a_backfill_whole_and_after_the_earlier_writes_or_not_at_all() {
    let new = entries(0, 100, &mut Random::new(1));
    for calls in 0.. {
        let disk = SimDisk::new(calls);
        let options = tiny().durability(Durability::Never);
        let db = Db::open_on(disk.clone(), "db", options, Runner::Manual).unwrap();
        db.put("earlier", "write").unwrap();
        disk.crash_at(disk.calls() + calls);
        let is_done = db.backfill(&slices(&new)).is_ok();
        let found = everything(&open(&disk.crash(calls), Path::new("db")).unwrap()).unwrap();
        assert!(found.len() == 101 || found.len() <= 1 && !is_done, "{}", found.len());
        if is_done {
            break;
        }
    }
}

#[test]
fn backfills_need_sorted_keys_and_no_compaction() {
    let db = open(&SimDisk::new(1), Path::new("db")).unwrap();
    assert!(matches!(db.backfill(&[(b"b", b""), (b"a", b"")]), Err(Error::Invalid(_))));
    for first in (0..KEYS).step_by(100) {
        assert!(
            db.backfill(&slices(&entries(first, 100, &mut Random::new(1)))).unwrap().is_empty()
        );
    }
    while db.run_one() {}
    assert_eq!(db.metrics().compactions, 0);
}

#[test]
fn the_changes_since_a_baseline_survive_compactions_and_a_crash() {
    let mut random = Random::new(1);
    let disk = SimDisk::new(1);
    let db = open(&disk, Path::new("db")).unwrap();
    let mut model = Model::new();
    churn(&db, &mut model, 1500, &mut random);
    let saved_at = db.add_baseline();
    let mut saved = model.clone();
    churn(&db, &mut model, 1500, &mut random);

    let builder = Db::at("db").disk(disk.crash(1)).options(tiny()).runner(Runner::Manual);
    let db = builder.baselines([saved_at]).open().unwrap();
    let between = saved_at..db.add_baseline();
    churn(&db, &mut Model::new(), 500, &mut random);
    db.compact().unwrap();
    let mut next = Some(Unbounded);
    while let Some(start) = next {
        let apply = |key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>| {
            assert_eq!(saved.remove(key).as_deref(), old);
            saved.extend(new.map(|value| (key.to_vec(), value.to_vec())));
        };
        let page = db.visit_changes::<Vec<u8>>((start, Unbounded), between.clone(), 4096, apply);
        next = page.unwrap().resume_after.map(Excluded);
    }
    assert!(saved == model);
    db.retain_baselines(&[between.end]);
    assert!(db.visit_changes::<[u8]>(.., between, 1, |_, _, _| {}).is_err());
}

#[test]
fn what_a_baseline_has_kept_is_reclaimed_after_its_release_and_not_tried_before() {
    let db = open(&SimDisk::new(1), Path::new("db")).unwrap();
    let idle = || {
        for _ in 0..20 {
            db.advance_time(Duration::from_secs(1));
            assert!((0..1000).any(|_| !db.run_one()), "the work does not end");
        }
        db.metrics()
    };
    let mut random = Random::new(1);
    let value: Vec<u8> = (0..10_000).map(|_| random.next() as u8).collect();
    db.put("key", value).unwrap();
    db.add_baseline();
    db.put("key", "short").unwrap();
    db.flush().unwrap();
    assert_eq!(idle().compactions, 0);
    db.retain_baselines(&[]);
    assert!(idle().table_bytes() < 1000);
}

#[cfg(target_os = "linux")]
#[test]
fn only_some_tables_keep_their_descriptor() {
    let directory = tempfile::tempdir().unwrap();
    let db = Db::open(directory.path(), tiny().cache_bytes(0).open_tables(Some(4))).unwrap();
    let all = entries(0, 12, &mut Random::new(1));
    for entry in slices(&all) {
        db.backfill(&[entry]).unwrap();
    }
    for _ in 0..2 {
        assert!(everything(&db).unwrap() == all);
    }
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
    let files = descriptors.flat_map(|descriptor| descriptor.path().read_link());
    let tables = files.filter(|file| file.starts_with(directory.path()) && is_table(file)).count();
    assert!((1..=4).contains(&tables), "{tables}");
}

#[test]
fn the_size_of_a_range_is_read_once() {
    let disk = SimDisk::new(1);
    let db = Db::open_on(disk.clone(), "db", tiny().cache_bytes(0), Runner::Manual).unwrap();
    db.backfill(&slices(&entries(0, 500, &mut Random::new(1)))).unwrap();
    let sizes = || db.approximate_sizes(&[("key/01", "key/02"), ("key/02", "key/04")]).unwrap();
    let first = sizes();
    assert!(0 < first[0] && first[0] < first[1], "{first:?}");
    assert!(table_reads(&disk, || assert_eq!(sizes(), first)).is_empty());
}

#[test]
fn a_lookup_far_beyond_the_cache_reads_little_of_the_index() {
    let disk = SimDisk::new(1);
    let options = tiny().cache_bytes(16 << 10).block_bytes(256).target_file_bytes(1 << 20);
    let db = Db::open_on(disk.clone(), "db", options, Runner::Manual).unwrap();
    let mut random = Random::new(1);
    for first in [0, 5000] {
        let mut new = entries(first, 5000, &mut random);
        for value in new.values_mut() {
            value.resize_with(100, || random.next() as u8);
        }
        db.backfill(&slices(&new)).unwrap();
    }
    // This opens the second table.
    assert!(db.get("key/5000").unwrap().is_some());
    let reads = table_reads(&disk, || assert!(db.get("key/7500").unwrap().is_some()));
    let bytes: u64 = reads.iter().sum();
    assert!(bytes < 2 << 10, "{reads:?}");
}
