use super::*;
use crate::random::Purpose;
use kvorum_node::Page;
use kvorum_record::{ActorId, KeyRange, KeyspaceId};
use kvorum_ring::PartitionId;
use kvorum_vclock::Dot;

fn key(name: &str) -> StoredKey {
    StoredKey::new(KeyspaceId(1), PartitionId(0), name.as_bytes())
}

fn record(time: u64) -> Record {
    Record::lww(Dot { time: Timestamp::from_bits(time), actor: ActorId(1) }, Some(&[7; 400]), None)
}

/// An open disk with two shards.
fn disk(seed: u64, sabotage: Option<Sabotage>) -> Disk {
    let config = SimConfig::from_seed(seed);
    let config = SimConfig { shards: 2, syncs_late: false, sabotage, ..config };
    let mut disk = Disk::new(DirectoryId(1), &config, 0);
    disk.store.open().unwrap();
    disk
}

/// Appends records whose keys are `SHARD.SEQUENCE`.
fn append(disk: &mut Disk, shard: usize, seqs: core::ops::RangeInclusive<u64>) {
    for seq in seqs {
        disk.append(shard, LogSeq(seq), key(&format!("{shard}.{seq}")), Some(record(seq)));
    }
}

fn flush(disk: &mut Disk) -> Result<BTreeMap<usize, LogSeq>, StoreError> {
    assert!(disk.begin_flush());
    disk.end_flush(Duration::ZERO)
}

fn holds(disk: &mut Disk, name: &str) -> bool {
    disk.store.load(&key(name)).unwrap().is_some()
}

#[test]
fn appends_during_a_group_commit_wait_for_the_next() {
    let mut disk = disk(1, None);
    append(&mut disk, 0, 1..=2);
    append(&mut disk, 1, 1..=1);
    assert!(disk.begin_flush());
    append(&mut disk, 0, 3..=3);
    assert!(!disk.begin_flush(), "one group at a time");
    assert!(!holds(&mut disk, "0.1"), "not durable yet");
    assert_eq!(
        disk.end_flush(Duration::ZERO),
        Ok(BTreeMap::from([(0, LogSeq(2)), (1, LogSeq(1))]))
    );
    assert!(holds(&mut disk, "0.2") && holds(&mut disk, "1.1") && !holds(&mut disk, "0.3"));
    assert_eq!(flush(&mut disk), Ok(BTreeMap::from([(0, LogSeq(3))])));
    assert!(!disk.begin_flush());
}

#[test]
fn a_crash_keeps_durable_data_and_a_prefix_of_the_current_group() {
    for death in [CrashKind::Killed, CrashKind::PowerLost] {
        let mut survivors = Vec::new();
        for seed in 0..200 {
            let mut disk = disk(seed, None);
            append(&mut disk, 0, 1..=1);
            flush(&mut disk).unwrap();
            append(&mut disk, 0, 2..=2);
            append(&mut disk, 1, 1..=1);
            append(&mut disk, 0, 3..=3);
            assert!(disk.begin_flush());
            append(&mut disk, 0, 4..=4);
            assert_eq!(disk.crash(death, &mut Random::stream(seed, Purpose::Disk)), 4);
            disk.store.open().unwrap();
            let held = ["0.1", "0.2", "1.1", "0.3", "0.4"].map(|name| holds(&mut disk, name));
            let count = held.iter().filter(|held| **held).count();
            assert!(
                held[0] && !held[4] && held[..count].iter().all(|held| *held),
                "seed {seed}: {held:?}"
            );
            survivors.push(count);
            append(&mut disk, 0, 1..=1);
            flush(&mut disk).unwrap();
        }
        let some = survivors.contains(&2) || survivors.contains(&3);
        assert!(
            some && survivors.contains(&1) && survivors.contains(&4),
            "{death:?}: {survivors:?}"
        );
    }
}

#[test]
fn a_power_loss_discards_unsynced_acknowledged_writes() {
    let is_lost = |seed, death| {
        let mut disk = disk(seed, Some(Sabotage::DurableTooEarly));
        append(&mut disk, 0, 1..=1);
        assert!(disk.begin_flush());
        disk.end_flush(SYNC_EVERY).unwrap();
        append(&mut disk, 0, 2..=2);
        assert!(disk.begin_flush());
        disk.end_flush(SYNC_EVERY).unwrap();
        assert!(holds(&mut disk, "0.2"));
        disk.crash(death, &mut Random::stream(seed, Purpose::Disk));
        disk.store.open().unwrap();
        assert!(holds(&mut disk, "0.1"), "synced data must survive");
        !holds(&mut disk, "0.2")
    };
    assert!((0..20).any(|seed| is_lost(seed, CrashKind::PowerLost)));
}

#[test]
fn a_page_ends_at_its_limit_and_reports_more() {
    let mut disk = disk(1, None);
    append(&mut disk, 0, 1..=3);
    flush(&mut disk).unwrap();
    let range = KeyRange::of_partition(KeyspaceId(1), PartitionId(0), b"", None);
    let names = |page: &Page| page.rows.iter().map(|(key, _)| key.clone()).collect::<Vec<_>>();
    let page = disk.store.scan(&range, 1).unwrap();
    assert_eq!((names(&page), page.more), (vec![key("0.1")], true));
    let page = disk.store.scan(&range, 10_000).unwrap();
    assert_eq!((names(&page), page.more), (vec![key("0.1"), key("0.2"), key("0.3")], false));
    let range = KeyRange::of_partition(KeyspaceId(1), PartitionId(0), b"0.", Some(b"0.2"));
    assert_eq!(names(&disk.store.scan(&range, 1000).unwrap()), [key("0.3")]);
}

#[test]
fn state_files_are_written_in_order_and_a_failed_one_changes_nothing() {
    let mut disk = disk(1, None);
    let ceiling = Timestamp::from_parts(5, 0);
    assert!(disk.begin_file(File::Ceiling(ceiling, PeerCeilings::new())));
    assert!(!disk.begin_file(File::State { version: 1, state: SavedState::default() }));
    assert!(matches!(disk.end_file(SaveOutcome::Failed), (ControlInput::SaveFailed { .. }, true)));
    assert_eq!(disk.ceiling, Timestamp::MIN);
    assert!(matches!(
        disk.end_file(SaveOutcome::Done),
        (ControlInput::Saved { version: 1 }, false)
    ));
}

#[test]
fn a_state_file_may_be_saved_despite_a_reported_failure() {
    let mut disk = disk(1, None);
    let ceiling = Timestamp::from_parts(5, 0);
    disk.begin_file(File::Ceiling(ceiling, PeerCeilings::new()));
    assert!(matches!(
        disk.end_file(SaveOutcome::DoneButReportedFailed),
        (ControlInput::SaveFailed { .. }, false)
    ));
    assert_eq!(disk.ceiling, ceiling);
}

#[test]
fn a_log_failure_is_permanent_until_restart() {
    for is_sync in [true, false] {
        let mut held = Vec::new();
        for seed in 0..50 {
            let mut disk = disk(seed, None);
            if is_sync {
                disk.store.fail_sync();
            } else {
                disk.store.fail_write();
            }
            let failed = (1..=10).find(|seq| {
                append(&mut disk, 0, *seq..=*seq);
                flush(&mut disk).is_err()
            });
            // Directory syncs may be too rare to hit the scheduled failure.
            let Some(last) = failed else { continue };
            assert!(!disk.begin_flush());
            assert_eq!(disk.work(), Ok(false));
            disk.clear_faults();
            disk.crash(CrashKind::Killed, &mut Random::stream(seed, Purpose::Disk));
            disk.store.open().unwrap();
            assert!(
                (1..last).all(|seq| holds(&mut disk, &format!("0.{seq}"))),
                "durable data must survive"
            );
            held.push(holds(&mut disk, &format!("0.{last}")));
            append(&mut disk, 0, 1..=1);
            assert_eq!(
                flush(&mut disk),
                Ok(BTreeMap::from([(0, LogSeq(1))])),
                "the next process writes again"
            );
        }
        // The write that fails may be the record of a successful sync.
        assert!(held.contains(&false) && held.contains(&true), "{held:?}");
    }
}

#[test]
fn a_lost_disk_is_empty_and_a_restored_one_matches_its_backup() {
    let mut disk = disk(1, None);
    let crash =
        |disk: &mut Disk| disk.crash(CrashKind::PowerLost, &mut Random::stream(1, Purpose::Disk));
    append(&mut disk, 0, 1..=1);
    flush(&mut disk).unwrap();
    disk.back_up(7);
    append(&mut disk, 0, 2..=2);
    flush(&mut disk).unwrap();
    crash(&mut disk);
    disk.restore(7);
    disk.store.open().unwrap();
    assert!(holds(&mut disk, "0.1") && !holds(&mut disk, "0.2"));
    crash(&mut disk);
    disk.lose();
    disk.store.open().unwrap();
    assert!(!holds(&mut disk, "0.1"));
}

#[test]
fn the_newest_record_of_a_key_is_the_one_appended_last() {
    let mut disk = disk(1, None);
    assert_eq!(disk.newest(&key("k")), None);
    disk.append(0, LogSeq(1), key("k"), Some(record(1)));
    disk.append(0, LogSeq(2), key("k"), Some(record(2)));
    assert_eq!(disk.newest(&key("k")), Some(record(2)));
    flush(&mut disk).unwrap();
    assert_eq!(disk.newest(&key("k")), Some(record(2)));
}

#[test]
fn a_restored_disk_counts_as_data_loss_until_resynced() {
    let mut disk = disk(1, None);
    disk.back_up(7);
    assert_eq!(disk.data_loss(), None);
    disk.crash(CrashKind::PowerLost, &mut Random::stream(1, Purpose::Disk));
    disk.restore(7);
    disk.lose();
    assert_eq!(
        disk.data_loss(),
        Some(DataLoss::Restored),
        "a node without a layout has no data to lose"
    );
    disk.mark_resynced();
    assert_eq!(disk.data_loss(), None);
}
