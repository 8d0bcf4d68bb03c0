use kvorum_record::ActorId;
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use super::*;

fn stored(name: &str) -> StoredKey {
    StoredKey::new(Catalog::default().keyspaces()[0].id, PartitionId(0), name.as_bytes())
}

fn record(bytes: usize, expires_at_ms: Option<u64>) -> Record {
    let dot = Dot { time: Timestamp::from_bits(1), actor: ActorId(1) };
    Record::lww(dot, Some(&vec![0; bytes]), expires_at_ms)
}

impl Tracker {
    fn write(&mut self, name: &str, bytes: usize) {
        self.on_write(&stored(name), Some(&record(bytes, None)), &Catalog::default());
    }

    fn tick_at(&mut self, seconds: u64) {
        self.tick(Now { elapsed: Duration::from_secs(seconds), unix_ms: seconds * 1000 }, |_| true);
    }

    fn find(&self, name: &str) -> Option<BigKey> {
        let keys = self.report(&Catalog::default());
        keys.into_iter().map(|key| key.big).find(|key| key.key.as_deref() == Some(name.as_bytes()))
    }
}

#[test]
fn a_small_key_that_grows_is_followed_beside_many_large_ones() {
    let mut tracker = Tracker::default();
    for number in 0..2000 {
        tracker.write(&format!("large{number}"), 20_000 + number);
        assert!(tracker.keys.len() <= KEYS_PER_KEYSPACE + MAX_ADDED);
    }
    for second in 60..=130 {
        tracker.write("queue", 100 * second as usize);
        tracker.tick_at(second);
    }
    assert_eq!(tracker.find("large1999").unwrap().bytes, 21_999);
    assert_eq!(tracker.find("queue").unwrap().bytes_per_second as u64, 100);

    tracker.tick_at(200);
    assert_eq!(tracker.find("queue"), None);
}

#[test]
fn a_key_that_shrinks_expires_or_is_erased_disappears() {
    let catalog = Catalog::default();
    let mut tracker = Tracker::default();
    for name in ["shrunk", "erased", "in range", "kept"] {
        tracker.write(name, 5000);
    }
    tracker.on_write(&stored("expired"), Some(&record(5000, Some(900))), &catalog);
    tracker.write("shrunk", 10);
    tracker.on_write(&stored("erased"), None, &catalog);
    let keyspace = stored("any").keyspace();
    tracker.on_deleted(&[KeyRange::of_partition(keyspace, PartitionId(0), b"in", None)]);
    tracker.tick_at(1);
    assert_eq!(tracker.names(), [stored("kept").as_bytes().clone()]);
}

#[test]
fn a_restored_key_is_shown_once_it_is_read_unless_a_write_came_first() {
    let catalog = Catalog::default();
    let mut tracker = Tracker::default();
    for name in ["resting", "rewritten", "erased"] {
        tracker.restore(stored(name));
    }
    tracker.tick_at(1);
    assert_eq!(tracker.report(&catalog), []);

    let due = tracker.unchecked(10);
    tracker.write("rewritten", 7000);
    tracker.on_write(&stored("erased"), None, &catalog);
    for key in due {
        tracker.on_checked(&key, Some(&record(5000, None)), &catalog);
    }
    let sizes = ["resting", "rewritten", "erased"].map(|name| Some(tracker.find(name)?.bytes));
    assert_eq!(sizes, [Some(5000), Some(7000), None]);
    assert_eq!(tracker.find("resting").unwrap().bytes_per_second as u64, 0);
}
