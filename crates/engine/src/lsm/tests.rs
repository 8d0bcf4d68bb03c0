//! Tests specific to this engine: hot-record cache coherence, expiry and failures.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Condvar, Mutex};

use kvorum_node::LogSeq;
use kvorum_record::{ActorId, KeyspaceId, ShardIndex};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use super::*;
use crate::Expiry;
use crate::MIN_MEMORY;

/// Records the engine's callbacks.
#[derive(Default)]
struct Journal {
    durable: Mutex<u64>,
    changed: Condvar,
    failures: Mutex<Vec<StoreError>>,
    damaged: Mutex<Vec<Damage>>,
}

impl Journal {
    fn wait(&self, seq: u64) {
        let wait = self.changed.wait_timeout_while(
            self.durable.lock().unwrap(),
            Duration::from_secs(20),
            |at| *at < seq,
        );
        assert!(!wait.unwrap().1.timed_out(), "{seq} never became durable");
    }

    fn durable(&self) -> u64 {
        *self.durable.lock().unwrap()
    }
}

impl Completions for Journal {
    fn durable(&self, _: ShardIndex, seq: LogSeq) {
        *self.durable.lock().unwrap() = seq.0;
        self.changed.notify_all();
    }

    fn failed(&self, error: &StoreError) {
        self.failures.lock().unwrap().push(error.clone());
        self.changed.notify_all();
    }

    fn damaged(&self, damage: &Damage) {
        self.damaged.lock().unwrap().push(damage.clone());
    }
}

fn key(name: &str) -> StoredKey {
    StoredKey::new(KeyspaceId(1), PartitionId(7), name.as_bytes())
}

fn record(time: u64, value: &[u8], expires_at_ms: Option<u64>) -> Record {
    Record::lww(
        Dot { time: Timestamp::from_bits(time), actor: ActorId(1) },
        Some(value),
        expires_at_ms,
    )
}

fn try_open(
    directory: &Path,
    clock: &Arc<AtomicU64>,
) -> Result<(LsmEngine, Arc<Journal>), StoreError> {
    open_with(directory, Durability::Always, clock)
}

fn open_with(
    directory: &Path,
    durability: Durability,
    clock: &Arc<AtomicU64>,
) -> Result<(LsmEngine, Arc<Journal>), StoreError> {
    let journal = Arc::new(Journal::default());
    let clock = Arc::clone(clock);
    let opening = Opening {
        directory,
        durability,
        memory: Shares::of(MIN_MEMORY),
        expiry: Expiry {
            unix_ms: Arc::new(move || clock.load(Ordering::Relaxed)),
            grace_ms: 60_000,
        },
        completions: Arc::clone(&journal) as Arc<dyn Completions>,
        damaged: &[],
    };
    LsmEngine::open(opening, LsmOptions::default()).map(|engine| (engine, journal))
}

fn open(directory: &Path) -> (LsmEngine, Arc<Journal>) {
    try_open(directory, &Arc::default()).unwrap()
}

fn submit(engine: &LsmEngine, seq: u64, records: Vec<(StoredKey, Record)>) {
    let changes = records.into_iter().map(|(key, record)| (key, Some(record))).collect();
    engine.submit(Batch { shard: ShardIndex(0), seq: LogSeq(seq), changes });
}

/// The engine's files with this suffix.
fn files(directory: &Path, end: &str) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.to_str().unwrap().ends_with(end)).collect()
}

#[test]
fn the_hot_cache_saves_disk_reads_and_never_hides_a_write() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, journal) = open(directory.path());
    submit(&engine, 1, vec![(key("a"), record(1, b"old", None))]);
    journal.wait(1);
    assert!(
        matches!(engine.try_get(&key("a")), TryGet::Hit(found) if found == record(1, b"old", None)),
        "the record is in a memtable"
    );
    assert!(matches!(engine.try_get(&key("b")), TryGet::Absent));
    // After reopening, no table data is cached.
    engine.db.flush().unwrap();
    engine.close().unwrap();
    let (engine, journal) = open(directory.path());
    let found = engine.try_get(&key("a"));
    assert!(matches!(found, TryGet::WouldBlock), "expected a disk read, got {found:?}");
    assert_eq!(engine.get(&key("a")), Ok(Some(record(1, b"old", None))));
    assert_eq!(engine.hot.get(&key("a")), Some(record(1, b"old", None)));
    submit(&engine, 1, vec![(key("a"), record(2, b"new", None))]);
    journal.wait(1);
    assert_eq!(engine.hot.get(&key("a")), None, "a write invalidates the entry");
    assert!(
        matches!(engine.try_get(&key("a")), TryGet::Hit(found) if found == record(2, b"new", None))
    );
    engine.db.flush().unwrap();
    assert_eq!(engine.get(&key("a")), Ok(Some(record(2, b"new", None))));
}

#[test]
fn a_snapshot_read_ignores_later_batches_and_leaves_no_stale_hot_record() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, journal) = open(directory.path());
    let old = record(1, b"old", None);
    let new = record(2, b"new", None);
    submit(&engine, 1, vec![(key("a"), old.clone())]);
    journal.wait(1);
    let [early, late, absent] =
        ["a", "a", "b"].map(|name| engine.snapshot_get(&key(name)).unwrap());
    assert_eq!(early(), Ok(Some(old.clone())));
    assert_eq!(engine.hot.get(&key("a")), Some(old.clone()));

    submit(&engine, 2, vec![(key("a"), new.clone()), (key("b"), new.clone())]);
    journal.wait(2);
    engine.db.flush().unwrap();
    engine.compact().unwrap();
    assert_eq!(late(), Ok(Some(old)));
    assert_eq!(absent(), Ok(None));
    assert_eq!(engine.hot.get(&key("a")), None);
    assert_eq!(engine.get(&key("a")), Ok(Some(new)));
}

#[test]
fn page_cache_hits_are_read_inline_and_periodically_cached() {
    use kvorum_lsm::disk::{Disk, RealDisk};

    let directory = tempfile::tempdir().unwrap();
    let probe = RealDisk.create(&directory.path().join("probe")).unwrap();
    probe.write_all_at(&[b"x"], 0).unwrap();
    if !probe.read_exact_at_once(&mut [0], 0) {
        return report_skip(
            "this file system does not support non-blocking reads from the page cache",
        );
    }
    let (engine, journal) = open(&directory.path().join("store"));
    // One block per record.
    let stored = record(1, &[7; 5000], None);
    submit(&engine, 1, ["a", "b", "c"].map(|it| (key(it), stored.clone())).into());
    journal.wait(1);
    engine.db.flush().unwrap();
    // Opens the table.
    engine.get(&key("a")).unwrap();
    let is_cached_after_a_read = |name| {
        assert!(matches!(engine.try_get(&key(name)), TryGet::Hit(it) if it == stored));
        let has_block = engine.db.try_get(key(name).as_bytes()).unwrap() != Found::WouldRead;
        assert_eq!(engine.hot.get(&key(name)).is_some(), has_block);
        has_block
    };
    assert!(is_cached_after_a_read("b"), "the caches are still warming up");
    let warm = engine.first_fills.next_multiple_of(MISSES_PER_FILL) + 1;
    engine.misses.store(warm, Ordering::Relaxed);
    assert!((1..MISSES_PER_FILL).all(|_| !is_cached_after_a_read("c")));
    assert!(is_cached_after_a_read("c"));
}

#[test]
fn scans_count_towards_cache_warm_up() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, journal) = open(directory.path());
    let stored = record(1, &[7; BLOCK_BYTES as usize], None);
    let pair = |number: u64| (key(&number.to_string()), stored.clone());
    submit(&engine, 1, (0..2 * engine.first_fills).map(pair).collect());
    journal.wait(1);
    engine.db.flush().unwrap();
    let is_filling = || {
        engine.get(&key("0")).unwrap();
        engine.misses.load(Ordering::Relaxed) < engine.first_fills
    };
    assert!(is_filling());
    assert_eq!(engine.db.range::<[u8]>(..).count() as u64, 2 * engine.first_fills);
    assert!(!is_filling());
}

/// With a writer, blocking and non-blocking readers, flushes and compactions on one key, a read
/// that starts after a version was reported durable never sees an older one.
#[test]
fn threads_that_hammer_one_key_see_every_write_that_was_reported() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, journal) = open(directory.path());
    submit(&engine, 1, vec![(key("k"), record(1, b"value", None))]);
    journal.wait(1);
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for reader in 0..3 {
            let (engine, journal, done) = (&engine, &journal, &done);
            scope.spawn(move || {
                while !done.load(Ordering::Relaxed) {
                    let lower_bound = journal.durable();
                    let seen = match engine.try_get(&key("k")) {
                        TryGet::Hit(record) if reader > 0 => record,
                        // One reader goes to the disk and fills the cache each time.
                        TryGet::Hit(_) | TryGet::WouldBlock => {
                            engine.get(&key("k")).unwrap().unwrap()
                        }
                        other => panic!("{other:?}"),
                    };
                    assert!(
                        seen.time().to_bits() >= lower_bound,
                        "{seen:?} after {lower_bound} was reported"
                    );
                    if let Some(hot) = engine.hot.get(&key("k")) {
                        assert!(
                            hot.time().to_bits() >= lower_bound,
                            "{hot:?} is hot after {lower_bound} was reported"
                        );
                    }
                }
            });
        }
        for version in 2..=500 {
            submit(&engine, version, vec![(key("k"), record(version, b"value", None))]);
            journal.wait(version);
            if version % 20 == 0 {
                engine.db.flush().unwrap();
            }
        }
        done.store(true, Ordering::Relaxed);
    });
    assert!(engine.hot.figures().hits > 0, "the cache had no hits, so the test proved nothing");
}

#[test]
fn compaction_drops_expired_values_but_keeps_versions() {
    let directory = tempfile::tempdir().unwrap();
    let clock = Arc::new(AtomicU64::new(1_000));
    let (engine, journal) = try_open(directory.path(), &clock).unwrap();
    // BLAKE3 output is incompressible.
    let mut large = vec![0; 10_000];
    blake3::Hasher::new().finalize_xof().fill(&mut large);
    let names: Vec<String> = (0..100).map(|n| format!("k{n:03}")).collect();
    let expires_at = |n: usize| n.is_multiple_of(2).then_some(2_000);
    let rows =
        names.iter().enumerate().map(|(n, name)| (key(name), record(1, &large, expires_at(n))));
    submit(&engine, 1, rows.collect());
    journal.wait(1);
    engine.db.flush().unwrap();
    engine.db.compact_range::<[u8]>(..).unwrap();
    assert_eq!(engine.db.metrics().replaced, 0, "nothing has expired");
    let before = engine.size_bytes();

    clock.store(2_000 + 60_000, Ordering::Relaxed);
    // Write new data, so that compaction has work to do.
    submit(
        &engine,
        2,
        vec![(key("k050"), record(2, &large, Some(2_000))), (key("new"), record(2, b"v", None))],
    );
    journal.wait(2);
    engine.db.flush().unwrap();
    engine.db.compact_range::<[u8]>(..).unwrap();
    assert!(engine.db.metrics().replaced >= 50, "{}", engine.db.metrics().replaced);
    assert!(
        engine.size_bytes() < before * 2 / 3,
        "{} of {before} bytes are left",
        engine.size_bytes()
    );
    let figure = engine
        .figures()
        .into_iter()
        .find(|figure| figure.name == "kvorum_lsm_expired_cells")
        .unwrap();
    assert_eq!(figure.numbers, [(None, crate::Number::Whole(engine.db.metrics().replaced))]);

    for (n, name) in names.iter().enumerate() {
        let stored = engine.get(&key(name)).unwrap().unwrap();
        assert_eq!(
            stored.time().to_bits(),
            if name == "k050" { 2 } else { 1 },
            "the version is still there"
        );
        let version = stored.versions().next().unwrap();
        assert_eq!(version.expires_at_ms, expires_at(n));
        assert_eq!(version.is_live(2_000), n % 2 == 1, "{name}");
        assert_eq!(version.value.is_some(), n % 2 == 1, "{name}");
    }
    let range = KeyRange::of_partition(KeyspaceId(1), PartitionId(7), b"k", None);
    let page = engine.scan(&range, u32::MAX).unwrap();
    assert_eq!(page.rows.len(), 100);
    assert_eq!(page.rows.iter().filter(|(_, record)| record.is_live(2_000)).count(), 50);
}

#[test]
fn an_opening_is_one_write_and_extends_the_stored_list() {
    let directory = tempfile::tempdir().unwrap();
    let mut stored = None;
    for sequence in 0..3 {
        let engine = open(directory.path()).0;
        let expected = Openings::new(stored.as_ref(), 70 + sequence, sequence).record();
        assert_eq!(engine.record_opening(70 + sequence).unwrap().unwrap().record(), expected);
        stored = engine.get(&Openings::key()).unwrap();
        assert_eq!(stored, Some(expected));
        engine.close().unwrap();
        assert_eq!(engine.sequence(), Some(sequence + 1));
    }
}

#[test]
fn a_scan_since_selects_later_writes_and_reports_a_corrupt_table() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, journal) = open(directory.path());
    let rows = ["a", "b"].map(|name| (key(name), record(1, b"value", None)));
    submit(&engine, 1, rows.to_vec());
    journal.wait(1);
    engine.db.flush().unwrap();
    let range = KeyRange::of_partition(KeyspaceId(1), PartitionId(7), b"", None);
    let mut scan = ScanSince::new(range, 1, 1);
    let page = engine.scan_since(&scan).unwrap();
    assert!(page.rows.is_empty() && page.examined_bytes > 0);
    assert_eq!(page.resume_after, Some(key("a")));

    let table = files(directory.path(), ".table").pop().unwrap();
    let mut bytes = std::fs::read(&table).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&table, &bytes).unwrap();
    scan.limit_bytes = u32::MAX;
    assert_eq!(engine.scan_since(&scan).unwrap().rows, rows[1..]);
    scan.verify = true;
    assert!(matches!(engine.scan_since(&scan), Err(StoreError::Corruption(_))));
    let reported = journal.damaged.lock().unwrap()[0].clone();
    assert_eq!(reported.table.as_deref(), table.file_name().unwrap().to_str());
}

#[test]
fn a_background_compaction_reports_a_corrupt_table() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, journal) = open(directory.path());
    let add_table = |seq| {
        let rows = (0..200).map(|n| (key(&format!("k{n}")), record(seq, &[7; 200], None)));
        submit(&engine, seq, rows.collect());
        journal.wait(seq);
        engine.db.flush()
    };
    add_table(1).unwrap();
    let table = files(directory.path(), ".table").pop().unwrap();
    let mut bytes = std::fs::read(&table).unwrap();
    bytes[100] ^= 1;
    std::fs::write(&table, &bytes).unwrap();

    // Nothing reports the table until the last one starts a compaction, which may fail its flush.
    (2..=super::L0_COMPACT as u64).for_each(|seq| drop(add_table(seq)));
    let start = std::time::Instant::now();
    while journal.damaged.lock().unwrap().is_empty() {
        assert!(start.elapsed() < Duration::from_secs(60), "the corruption is not reported");
        std::thread::sleep(Duration::from_millis(5));
    }
    let reported = journal.damaged.lock().unwrap()[0].clone();
    assert_eq!(reported.table.as_deref(), table.file_name().unwrap().to_str());
}

#[test]
fn corruption_is_reported_with_file_offset_and_remedy() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, journal) = open(directory.path());
    let rows = (0..2000).map(|n| (key(&format!("k{n}")), record(1, &[7; 200], None)));
    submit(&engine, 1, rows.collect());
    journal.wait(1);
    engine.db.flush().unwrap();
    engine.close().unwrap();
    drop(engine);

    // Corruption in a table fails only the reads that touch it.
    let table = files(directory.path(), ".table").pop().unwrap();
    let whole = std::fs::read(&table).unwrap();
    let mut damaged = whole.clone();
    damaged[100] ^= 1;
    std::fs::write(&table, &damaged).unwrap();
    let (engine, journal) = open(directory.path());
    let checked = engine.check(&mut |_| true).unwrap();
    assert_eq!(checked.damage.len(), 1);
    assert_eq!(
        *journal.damaged.lock().unwrap(),
        [],
        "a check returns corruption instead of reporting it"
    );
    let errors: Vec<_> =
        (0..2000).filter_map(|n| engine.get(&key(&format!("k{n}"))).err()).collect();
    assert!(!errors.is_empty() && errors.len() < 100, "{} errors", errors.len());
    let StoreError::Corruption(what) = &errors[0] else { panic!("{:?}", errors[0]) };
    assert!(what.contains(table.to_str().unwrap()) && what.contains(" at byte "), "{what}");
    let range = KeyRange::of_partition(KeyspaceId(1), PartitionId(7), b"", None);
    assert!(matches!(engine.scan(&range, u32::MAX), Err(StoreError::Corruption(_))));
    let reported = journal.damaged.lock().unwrap().clone();
    assert_eq!(reported.len(), errors.len() + 1, "each read and the scan");
    assert!(reported.iter().all(|damage| *damage == checked.damage[0]), "{reported:?}");
    assert_eq!(reported[0].table.as_deref(), table.file_name().unwrap().to_str());
    engine.close().unwrap();
    drop(engine);
    std::fs::write(&table, &whole).unwrap();

    // Corruption in the manifest prevents opening the store.
    let current = std::fs::read_to_string(directory.path().join("CURRENT")).unwrap();
    let manifest = directory.path().join(current.split_whitespace().next().unwrap());
    let mut bytes = std::fs::read(&manifest).unwrap();
    bytes[20] ^= 1;
    std::fs::write(&manifest, &bytes).unwrap();
    let Err(StoreError::Corruption(what)) = try_open(directory.path(), &Arc::default()) else {
        panic!("the corrupt store was opened")
    };
    for words in [manifest.to_str().unwrap(), " at byte ", "kvctl restore"] {
        assert!(what.contains(words), "{what}");
    }
}

#[test]
fn each_durability_syncs_as_documented_and_close_syncs_all() {
    for durability in [Durability::Always, Durability::Interval, Durability::Never] {
        let directory = tempfile::tempdir().unwrap();
        let (engine, journal) = open_with(directory.path(), durability, &Arc::default()).unwrap();
        for seq in 1..=10 {
            submit(&engine, seq, vec![(key("k"), record(seq, b"v", None))]);
            journal.wait(seq);
        }
        let syncs = engine.db.metrics().log_syncs;
        assert_eq!(syncs >= 10, durability == Durability::Always, "{durability:?}: {syncs} syncs");
        engine.close().unwrap();
        drop(engine);
        let (engine, _) = open(directory.path());
        assert_eq!(engine.get(&key("k")), Ok(Some(record(10, b"v", None))), "{durability:?}");
    }
}

#[test]
fn a_store_in_use_cannot_be_opened() {
    let directory = tempfile::tempdir().unwrap();
    let (_engine, _) = open(directory.path());
    let Err(StoreError::Io(what)) = try_open(directory.path(), &Arc::default()) else {
        panic!("the store was opened twice")
    };
    assert!(what.contains("in use") && what.contains("--data-dir"), "{what}");
}

#[test]
fn submitting_after_close_reports_one_failure() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, journal) = open(directory.path());
    engine.close().unwrap();
    for seq in 1..=3 {
        submit(&engine, seq, vec![(key("a"), record(1, b"v", None))]);
    }
    assert_eq!(journal.durable(), 0);
    assert_eq!(journal.failures.lock().unwrap().len(), 1);
}

#[test]
fn options_are_valid_for_any_memory_budget() {
    for budget in [0, MIN_MEMORY, 256 << 20, 8 << 30, 1 << 40] {
        options(&Shares::of(budget)).validate().unwrap();
    }
}

#[test]
fn small_ranges_are_deleted_without_a_flush_and_large_ones_with_one() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, journal) = open(directory.path());
    let stored = |partition, number: u32| {
        StoredKey::new(KeyspaceId(1), PartitionId(partition), &number.to_be_bytes())
    };
    let range =
        |partition| KeyRange::of_partition(KeyspaceId(1), PartitionId(partition), b"", None);
    let keys = [(0, 10), (1, 10), (2, 9000), (4, 10)].into_iter().flat_map(|(partition, count)| {
        (0..count).map(move |number| (stored(partition, number), record(1, b"value", None)))
    });
    submit(&engine, 1, keys.collect());
    journal.wait(1);
    for partition in [0, 2] {
        assert!(engine.get(&stored(partition, 0)).unwrap().is_some());
    }

    assert_eq!(engine.drop_ranges(&[range(0), range(3)]), Ok(true));
    assert_eq!((engine.db.metrics().operations, engine.db.metrics().dropped_ranges), (9040, 0));
    assert_eq!(engine.hot.get(&stored(0, 0)), None);
    assert_eq!(engine.drop_ranges(&[range(0), range(3)]), Ok(false));

    assert_eq!(engine.drop_ranges(&[range(2), range(4)]), Ok(true));
    assert_eq!((engine.db.metrics().operations, engine.db.metrics().flushes), (9040, 1));
    assert_eq!(engine.hot.get(&stored(2, 0)), None);
    assert_eq!(engine.db.range::<[u8]>(..).count(), 10);
    engine.compact().unwrap();
    assert_eq!(engine.db.metrics().levels.iter().map(|level| level.entries).sum::<u64>(), 10);
}

#[test]
fn expired_and_deleted_values_are_reclaimed_in_the_background() {
    let directory = tempfile::tempdir().unwrap();
    let clock = Arc::new(AtomicU64::new(0));
    let (engine, journal) = try_open(directory.path(), &clock).unwrap();
    let keys = || (0..100).map(|number: u32| (number, key(&number.to_string())));
    let value = |(number, key)| (key, record(1, &[7; 8000], (number < 50).then_some(1000)));
    submit(&engine, 1, keys().map(value).collect());
    journal.wait(1);
    engine.db.flush().unwrap();
    let dot = Dot { time: Timestamp::from_bits(2), actor: ActorId(1) };
    let tombstone = |(_, key)| (key, Record::lww(dot, None, None));
    submit(&engine, 2, keys().skip(50).map(tombstone).collect());
    journal.wait(2);
    engine.db.flush().unwrap();
    clock.store(100_000, Ordering::Relaxed);
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    while engine.db.metrics().table_bytes() > 8000 {
        assert!(std::time::Instant::now() < deadline, "{:?}", engine.db.metrics());
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(engine.db.range::<[u8]>(..).count(), 100);
}

/// Reports a skipped test. CI counts the lines in the file that `TESTS_SKIP_LOG` names.
fn report_skip(reason: &str) {
    use std::io::Write as _;

    let line = format!("skipped {}: {reason}\n", std::thread::current().name().unwrap());
    // `eprint!` would be captured, and shown only for a failed test.
    std::io::stderr().write_all(line.as_bytes()).unwrap();
    if let Some(path) = std::env::var_os("TESTS_SKIP_LOG") {
        let mut log = std::fs::File::options().append(true).create(true).open(path).unwrap();
        log.write_all(line.as_bytes()).unwrap();
    }
}

#[test]
fn only_readers_that_ask_get_the_summary_of_a_large_row() {
    const VALUE_BYTES: usize = 100_000;

    // The header of a strong record: a ballot, a type tag and an empty lineage.
    let header = [5, 0, 0, 0, 10, 1, 1, 0, 1, 0, 0, 0, 0, 0, 0];
    // A row has its value in field 1, and here the tag 3 in field 2.
    let row = [&[0x0a, 0xa0, 0x8d, 0x06][..], &[7; VALUE_BYTES], &[0x10, 3]].concat();
    let encoded = [&header[..], record(1, &row, None).as_bytes()].concat();
    let whole = Record::parse(encoded.into()).unwrap();
    let summary = Record::parse(Record::summary_of_row(whole.as_bytes()).unwrap().into()).unwrap();
    assert!(summary.as_bytes().len() < 100 && summary.ballot() == whole.ballot());

    let directory = tempfile::tempdir().unwrap();
    let (engine, journal) = open(directory.path());
    engine.enable_value_tables();
    let (row_key, page_key) = (key("\0row"), key("\x04page"));
    submit(&engine, 1, vec![(row_key.clone(), whole.clone()), (page_key.clone(), whole.clone())]);
    journal.wait(1);
    for _place in ["memtable", "value table"] {
        let mut scan = ScanSince::new(KeyRange::of_storage_ids(1..=1), 0, 1 << 20);
        assert!(engine.scan_since(&scan).unwrap().rows.iter().all(|(_, found)| *found == whole));
        scan.allows_summaries = true;
        let expected = [(row_key.clone(), summary.clone()), (page_key.clone(), whole.clone())];
        assert!(engine.scan_since(&scan).unwrap().rows == expected);
        assert!(engine.get(&row_key).unwrap().unwrap() == whole);
        assert!(matches!(engine.try_get_summary(&row_key), TryGet::Hit(found) if found == summary));
        assert!(matches!(engine.try_get(&row_key), TryGet::Hit(found) if found == whole));
        engine.db.flush().unwrap();
    }
}
