//! Tests that space is reclaimed without further writes, at a cost that follows the garbage, and on
//! a nearly full disk.

mod backlog;
mod profiles;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvorum_lsm::disk::Disk;
use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{
    Batch, CompactionFilter, Db, Decision, Durability, Hint, Metrics, Options, Runner,
};

use crate::support::{Random, everything, tiny};

const MEMTABLE: u64 = 128 << 10;
/// The application's tombstone.
const MARKER: &[u8] = b"deleted";

/// Replaces the values of the keys `ttl/...` with a marker at time 100.
#[derive(Clone, Default)]
struct Expiring {
    time: Arc<AtomicU64>,
    hint_id: Option<&'static str>,
}

impl CompactionFilter for Expiring {
    fn decide(&self, key: &[u8], value: &[u8]) -> Decision {
        let is_expired = key.starts_with(b"ttl/") && value != MARKER && self.now() >= 100;
        if is_expired { Decision::Replace(MARKER.to_vec()) } else { Decision::Keep }
    }

    fn hint(&self, key: &[u8], value: &[u8]) -> Hint {
        match key.starts_with(b"ttl/") {
            _ if value == MARKER => Hint::default().deletion_marker(),
            true => Hint::default().expires(100, value.len() as u64),
            false => Hint::default(),
        }
    }

    fn hint_id(&self) -> Option<&str> {
        self.hint_id
    }

    fn now(&self) -> u64 {
        self.time.load(Ordering::Relaxed)
    }
}

struct Store {
    disk: SimDisk,
    db: Db,
    clock: Expiring,
    /// The size of the disk, if its free space is reported.
    capacity: Option<u64>,
}

fn key(prefix: &str, number: u64) -> String {
    format!("{prefix}/{number:06}")
}

fn written(metrics: &Metrics) -> u64 {
    metrics.levels.iter().map(|level| level.written).sum()
}

impl Store {
    fn new() -> Self {
        Self::on(SimDisk::new(1))
    }

    fn on(disk: SimDisk) -> Self {
        Self::with_hint_id(disk, Some("first"))
    }

    fn with_hint_id(disk: SimDisk, hint_id: Option<&'static str>) -> Self {
        let options = Options::default()
            .memtable_bytes(MEMTABLE as usize)
            .target_file_bytes(MEMTABLE)
            .level_base_bytes(4 * MEMTABLE)
            .l0_slow(5)
            .l0_stop(8)
            .durability(Durability::Never);
        let clock = Expiring { hint_id, ..Expiring::default() };
        let db = Db::at("db").disk(disk.clone()).options(options).runner(Runner::Manual);
        let db = db.compaction_filter(clock.clone()).open().unwrap();
        Self { disk, db, clock, capacity: None }
    }

    /// Writes incompressible values in an order that makes every flush span all keys.
    fn fill(&self, prefix: &str, count: u64, bytes: usize) {
        let random = &mut Random::new(count);
        for number in 0..count {
            let value: Vec<u8> = (0..bytes / 8).flat_map(|_| random.next().to_le_bytes()).collect();
            self.db.put(key(prefix, number * 7919 % count), value).unwrap();
            if number % 16 == 0 {
                self.work();
            }
        }
    }

    fn work(&self) {
        loop {
            if let Some(capacity) = self.capacity {
                self.db.limit_space(capacity - self.used());
            }
            if !self.db.run_one() {
                return;
            }
        }
    }

    fn idle(&self, seconds: u64) {
        for _ in 0..seconds {
            self.db.advance_time(Duration::from_secs(1));
            self.work();
        }
    }

    /// Leaves only this much free space, and reports it from now on.
    fn limit(&mut self, free: u64) {
        self.work();
        self.capacity = Some(self.used() + free);
        self.disk.fill_after(free);
        self.work();
    }

    fn used(&self) -> u64 {
        // The simulated disk keeps a deleted file until its directory is synced.
        self.disk.sync_dir(Path::new("db")).unwrap();
        self.disk.used()
    }

    fn entries(&self) -> u64 {
        self.db.metrics().levels.iter().map(|level| level.entries).sum()
    }

    fn assert_at_rest(&self) {
        let calls = self.disk.calls();
        self.idle(200);
        assert_eq!(self.disk.calls(), calls, "an idle database used the disk");
    }
}

#[test]
fn deletes_leave_nothing_behind_without_further_writes() {
    let store = Store::new();
    store.fill("a", 20_000, 16);
    (0..20_000).for_each(|number| store.db.delete(key("a", number)).unwrap());
    store.db.sync().unwrap();
    store.idle(20);
    assert_eq!(store.entries(), 0);
    assert!(store.used() < 2 * MEMTABLE, "only one WAL segment and the manifest remain");
    assert!(store.db.metrics().reclaimed_bytes > 20_000 * 16);
    store.assert_at_rest();
}

#[test]
fn a_small_database_reclaims_even_a_few_deletes() {
    let store = Store::new();
    store.fill("a", 5_000, 64);
    (0..50).for_each(|number| store.db.delete(key("a", number * 100)).unwrap());
    store.idle(20);
    assert_eq!(store.entries(), 4_950);
    store.assert_at_rest();
}

#[test]
fn an_idle_database_reclaims_overwritten_values() {
    let store = Store::new();
    store.fill("a", 1_200, 8000);
    store.db.compact().unwrap();
    (0..1_200).for_each(|number| store.db.put(key("a", number), "a link").unwrap());
    store.idle(20);
    assert!(store.db.metrics().table_bytes() < 100_000);
    store.assert_at_rest();
}

#[test]
fn a_queue_does_not_keep_stepping_over_its_deleted_items() {
    const ITEMS: u64 = 3_000;
    let options = Options::default().durability(Durability::Never);
    let db = Db::open_on(SimDisk::new(1), "db", options, Runner::Manual).unwrap();
    (0..ITEMS).for_each(|number| db.put(number.to_be_bytes(), "item").unwrap());
    for number in 0..ITEMS {
        let (key, _) = db.first().unwrap().unwrap();
        assert_eq!(key, number.to_be_bytes());
        db.delete(key).unwrap();
        while db.run_one() {}
    }
    // No time has passed, so only the skipping can have caused this.
    let metrics = db.metrics();
    assert!(metrics.hidden > ITEMS * 3 / 4 && metrics.flushes < 20, "{metrics:?}");
}

#[test]
fn frequent_flushes_leave_few_tables() {
    let options = Options::default().memtable_bytes(16 << 10).min_separated_bytes(Some(64));
    let db = Db::open_on(SimDisk::new(1), "db", options, Runner::Manual).unwrap();
    for number in 0..400_u64 {
        db.put(number.to_be_bytes(), [7; 100]).unwrap();
        db.flush().unwrap();
        while db.run_one() {}
    }
    let metrics = db.metrics();
    assert!(metrics.levels[6].tables <= 64 && metrics.value_tables.tables <= 64, "{metrics:?}");
    assert_eq!(db.iter().map(Result::unwrap).count(), 400);
}

#[test]
fn the_cost_follows_the_garbage() {
    let store = Store::new();
    store.fill("a", 10_000, 1000);
    store.fill("b", 100, 8000);
    store.db.compact_range::<str>(..).unwrap();
    store.idle(20);
    let before = store.db.metrics();
    // Each round causes a flush that spans all keys.
    for round in 0..10 {
        (0..5).for_each(|at| store.db.delete(key("a", at * 2400 + round)).unwrap());
        store.idle(20);
    }
    assert!(written(&store.db.metrics()) - written(&before) < MEMTABLE);
    // These markers share their table with the scattered deletes.
    (0..100).for_each(|number| store.db.put(key("b", number), MARKER).unwrap());
    store.idle(20);
    let after = store.db.metrics();
    assert!(before.table_bytes() - after.table_bytes() > 750_000);
    assert!(written(&after) - written(&before) < 2 * MEMTABLE);
    assert!((1..200_000).contains(&after.reclaimable_bytes), "{}", after.reclaimable_bytes);
    assert_eq!(store.db.prefix("a").count(), 9_950);
    store.assert_at_rest();

    store.db.compact().unwrap();
    assert_eq!(store.entries(), 10_050);
    let compacted = written(&store.db.metrics());
    store.db.compact().unwrap();
    assert_eq!(written(&store.db.metrics()), compacted, "no table can shrink any more");
}

#[test]
fn expired_values_are_reclaimed_also_after_a_restart() {
    for restarts in [false, true] {
        let mut store = Store::new();
        store.fill("ttl", 2_000, 1000);
        if restarts {
            store.db.close().unwrap();
            store = Store::on(store.disk);
        }
        store.idle(20);
        store.assert_at_rest();
        assert!(store.db.metrics().table_bytes() > 1_800_000);
        store.clock.time.store(100, Ordering::Relaxed);
        store.idle(20);
        assert!(store.db.metrics().table_bytes() < 100_000);
        assert!(everything(&store.db).unwrap().values().all(|value| value == MARKER));
        store.assert_at_rest();
    }
}

#[test]
fn deletes_from_an_earlier_run_are_reclaimed() {
    let store = Store::new();
    store.fill("a", 200, 8000);
    store.db.compact_range::<str>(..).unwrap();
    // Too few for a regular compaction, but they free whole tables.
    (0..40).chain([199]).for_each(|number| store.db.put(key("a", number), MARKER).unwrap());
    store.db.flush().unwrap();
    store.db.close().unwrap();
    let store = Store::on(store.disk);
    store.idle(20);
    assert_eq!(store.entries(), 200);
}

#[test]
fn a_snapshot_keeps_its_data_through_a_compaction() {
    let store = Store::new();
    store.fill("a", 500, 1000);
    let snapshot = store.db.snapshot();
    (0..500).for_each(|number| store.db.delete(key("a", number)).unwrap());
    store.db.compact().unwrap();
    store.idle(20);
    store.assert_at_rest();
    assert_eq!(snapshot.prefix("a").count(), 500);
    drop(snapshot);
    store.idle(20);
    assert_eq!(store.entries(), 0);
}

#[test]
fn deletes_free_a_disk_that_has_no_room_for_a_table() {
    let mut store = Store::new();
    store.fill("a", 400, 8000);
    store.db.compact().unwrap();
    let before = store.used();
    store.limit(MEMTABLE * 3 / 2);
    (0..400).for_each(|number| store.db.put(key("a", number), MARKER).unwrap());
    store.idle(20);
    assert!(store.used() < before / 8, "{} of {before} bytes remain", store.used());
}

#[test]
fn compactions_are_split_to_fit_the_disk() {
    let mut store = Store::new();
    store.fill("a", 1_500, 1000);
    store.db.compact_range::<str>(..).unwrap();
    store.limit(store.db.scratch_bytes() + 4 * MEMTABLE);
    // A merge of L0 with the last level would need more than is free.
    for _ in 0..3 {
        store.fill("a", 1_500, 1000);
    }
    assert!(store.db.metrics().levels[0].tables < 4);
    assert_eq!(store.db.prefix("a").count(), 1_500);
}

#[test]
fn a_compaction_that_fills_the_disk_backs_off() {
    let store = Store::new();
    store.fill("a", 1_500, 1000);
    store.db.compact_range::<str>(..).unwrap();
    store.work();
    for round in 0..4 {
        (0..60).for_each(|at| store.db.put(key("a", at * 25), [round; 1000]).unwrap());
        store.db.flush().unwrap();
    }
    let used = store.used();
    store.disk.fill_after(3 * MEMTABLE);
    store.work();
    assert_eq!((store.db.metrics().levels[0].tables, store.used()), (4, used));
    store.db.delete(key("a", 0)).unwrap();
    store.disk.make_room();
    store.idle(2);
    assert!(store.db.metrics().levels[0].tables < 4);
    assert_eq!(store.db.prefix("a").count(), 1_499);
}

#[test]
fn writes_do_not_wait_for_a_compaction_that_has_no_room() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options::default().l0_compact(2).l0_slow(2).l0_stop(3);
    let db = Db::open(directory.path(), options.memtable_bytes(64 << 10)).unwrap();
    db.limit_space(0);
    for round in 0..8 {
        let mut batch = Batch::new();
        batch.put(b"a", &[round]).unwrap();
        batch.delete(b"z").unwrap();
        db.write(batch, Durability::Never).unwrap();
        db.flush().unwrap();
    }
    assert_eq!(db.metrics().compactions, 0);
}

#[test]
fn only_the_first_write_after_opening_passes_a_full_l0() {
    let disk = SimDisk::new(1);
    let open = |l0_stop: usize| {
        let options = tiny().l0_compact(l0_stop - 1).l0_slow(l0_stop - 1).l0_stop(l0_stop);
        Db::open_on(disk.clone(), Path::new("/db"), options, Runner::Manual).unwrap()
    };
    let write = |db: &Db| {
        let mut batch = Batch::new();
        batch.put(b"a", b"1").unwrap();
        db.write(batch, Durability::Always).unwrap();
    };
    let db = open(10);
    for _ in 0..4 {
        write(&db);
        db.flush().unwrap();
    }
    drop(db);
    let db = open(3);
    write(&db);
    assert_eq!(db.metrics().stops, 0);
    write(&db);
    assert_eq!(db.metrics().stops, 1);
}

#[test]
fn many_ranges_are_dropped_together_and_their_list_is_bounded() {
    let store = Store::new();
    store.fill("a", 4_000, 16);
    let ranges = |from: u64, to: u64| (from..to).map(|at| key("a", 2 * at)..key("a", 2 * at + 1));
    let before = store.db.metrics();
    store.db.drop_ranges::<String>(ranges(0, 500)).unwrap();
    let after = store.db.metrics();
    assert_eq!((after.flushes - before.flushes, after.edits - before.edits), (1, 2));
    store.db.drop_ranges::<String>(ranges(500, 2_000)).unwrap();
    assert!(store.db.metrics().dropped_ranges <= 512);
    assert_eq!(store.db.prefix("a").count(), 2_000);
    store.work();
    assert_eq!((store.entries(), store.db.metrics().dropped_ranges), (2_000, 0));
}

#[test]
fn writes_that_overlap_a_range_delete_are_kept() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options::default().memtable_bytes(16 << 10).durability(Durability::Never);
    let db = Db::open(directory.path(), options).unwrap();
    let mut count = 0;
    std::thread::scope(|scope| {
        let dropping = scope.spawn(|| (0..20).for_each(|_| db.drop_range("b".."c").unwrap()));
        while !dropping.is_finished() {
            for prefix in ["a", "b", "c"] {
                db.put(key(prefix, count), "value").unwrap();
            }
            count += 1;
        }
    });
    db.compact().unwrap();
    assert_eq!([db.prefix("a").count(), db.prefix("c").count()], [count as usize; 2]);
    // Each drop removes a prefix of the writes.
    let left: Vec<_> = db.prefix("b").map(|row| row.unwrap().0).collect();
    let last = (count - left.len() as u64..count).map(|at| key("b", at).into_bytes());
    assert_eq!(left, last.collect::<Vec<_>>());
}
