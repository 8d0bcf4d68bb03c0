//! Reclamation under a writer that is always faster than compaction.

use std::time::Duration;

use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{Db, Durability, Options, Runner};

use super::{Expiring, MARKER, key};
use crate::support::Random;

const MEMTABLE: u64 = 32 << 10;
const LIVE_ROWS: u64 = 3000;
const ROW_BYTES: u64 = 1000;
const ROWS_PER_ENTRY: u64 = 4;
const LAPS: u64 = 10;

/// A cache with scattered keys, beside a log of its writes that is half as large.
#[test]
#[ignore = "cargo xtask ci runs it"]
fn deleted_values_do_not_pile_up_behind_a_backlog() {
    let options = Options::default()
        .memtable_bytes(MEMTABLE as usize)
        .target_file_bytes(MEMTABLE)
        .level_base_bytes(4 * MEMTABLE)
        .durability(Durability::Never);
    // With this runner, only a write that would stall does background work.
    let db = Db::at("db").disk(SimDisk::new(1)).options(options).runner(Runner::Manual);
    let db = db.compaction_filter(Expiring::default()).open().unwrap();
    let mut random = Random::new(1);
    let mut noise = |bytes: u64| -> Vec<u8> {
        (0..bytes / 8).flat_map(|_| random.next().to_le_bytes()).collect()
    };
    let row = |number: u64| key("row", number * 618_031 % 1_000_000);

    let mut sizes = Vec::new();
    for number in 0..LAPS * LIVE_ROWS {
        db.put(row(number), noise(ROW_BYTES)).unwrap();
        if let Some(oldest) = number.checked_sub(LIVE_ROWS) {
            db.put(row(oldest), MARKER).unwrap();
        }
        if number % ROWS_PER_ENTRY == 0 {
            db.put(key("log", number), noise(ROWS_PER_ENTRY * ROW_BYTES)).unwrap();
            if let Some(oldest) = number.checked_sub(LIVE_ROWS / 2) {
                db.put(key("log", oldest), MARKER).unwrap();
            }
        }
        db.advance_time(Duration::from_millis(30));
        if number % LIVE_ROWS == LIVE_ROWS - 1 {
            sizes.push(db.metrics().levels.iter().map(|level| level.bytes).sum::<u64>());
        }
    }
    let live_bytes = LIVE_ROWS * ROW_BYTES * 3 / 2;
    assert!(sizes.iter().all(|bytes| *bytes < 3 * live_bytes), "{sizes:?}");
}
