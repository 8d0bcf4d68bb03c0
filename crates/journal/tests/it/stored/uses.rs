//! The uses of keys outlast their leader, and count from before a first limit.

use kvorum_journal::{Eviction, Io, Journal, Mutant};

use super::ages::timed_config;
use super::eviction::ROW_BYTES;
use super::{Call, Stored};

/// The first byte of the registers that hold the saved uses.
const USES: u8 = 8;

impl Stored {
    /// A full cache, in which the oldest tenth of the keys has just been read.
    fn with_hot_keys(keys: u32) -> Self {
        let mut stored = Self::new(timed_config(None));
        stored.set_time(0);
        stored.limit(u64::from(keys) * ROW_BYTES, Eviction::Lru);
        stored.fetch(0..keys);
        stored.set_time(10);
        stored.fetch(0..keys / 10);
        stored
    }

    fn stored_parts(&mut self) -> usize {
        self.flush();
        self.registers.keys().filter(|register| register[0] == USES).count()
    }
}

#[test]
fn a_new_leader_keeps_the_keys_that_were_read_before() {
    let hot_keys_left = |mutant| {
        let mut stored = Stored::with_hot_keys(2000);
        stored.set_time(11);
        stored.fail_over(timed_config(mutant));
        stored.fetch(2000..2500);
        stored.count_within(0..200)
    };
    assert_eq!(hot_keys_left(None), 200);
    assert_eq!(hot_keys_left(Some(Mutant::ForgetUses)), 0);
}

#[test]
fn a_new_leader_evicts_nothing_before_it_has_the_uses() {
    let mut stored = Stored::with_hot_keys(2000);
    stored.set_time(11);
    stored.flush();
    // The parts then take several reads.
    let mut config = timed_config(None);
    config.entry_bytes = 2 << 10;
    stored.conditions.capacity.max_bytes = Some(1500 * ROW_BYTES);
    stored.fail_over(config);
    assert!(stored.count_keys() <= 1500);
    assert_eq!(stored.count_within(0..200), 200);
}

#[test]
fn uses_outlast_a_leader_with_less_memory_and_its_successor() {
    let mut stored = Stored::with_hot_keys(4000);
    stored.set_time(11);
    assert_eq!(stored.stored_parts(), 4);
    stored.conditions.limits.sketch_bytes = 6000;
    stored.fail_over(timed_config(None));
    stored.set_time(12);
    assert_eq!(stored.stored_parts(), 2);
    stored.fail_over(timed_config(None));
    stored.fetch(4000..5000);
    assert_eq!(stored.count_within(0..400), 400);
}

#[test]
fn a_journal_saves_its_uses_before_it_sleeps() {
    let mut stored = Stored::with_hot_keys(200);
    stored.flush();
    assert_eq!(stored.journal.sleep(), None);
    stored.set_time(11);
    stored.flush();
    let sleep = stored.journal.sleep().expect("all is saved");
    stored.journal = Journal::wake(timed_config(None), sleep);
    stored.set_time(3600);
    stored.fetch(200..250);
    assert_eq!(stored.count_within(0..20), 20);
}

#[test]
fn reads_of_the_same_keys_are_saved_only_once() {
    let mut stored = Stored::with_hot_keys(200);
    let writes_entry = |stored: &mut Stored, seconds| {
        stored.fetch(0..20);
        stored.set_time(seconds);
        stored.done.iter().any(|io| matches!(io, Io::Write { is_entry: true, .. }))
    };
    assert!(writes_entry(&mut stored, 11));
    assert!(!writes_entry(&mut stored, 13));
}

#[test]
fn no_uses_are_saved_beside_older_peers_or_on_a_full_disk() {
    for (peers_are_current, may_save_uses) in [(false, true), (true, false)] {
        let mut stored = Stored::new(timed_config(None));
        stored.conditions.peers_are_current = peers_are_current;
        stored.conditions.may_save_uses = may_save_uses;
        stored.set_time(0);
        stored.limit(100 * ROW_BYTES, Eviction::Lru);
        stored.fetch(0..10);
        stored.fetch(0..10);
        stored.set_time(10);
        assert_eq!(stored.stored_parts(), 0);
        assert!(stored.journal.sleep().is_some());
    }
}

#[test]
fn the_saved_uses_are_deleted_when_eviction_ends() {
    let mut stored = Stored::with_hot_keys(200);
    stored.set_time(11);
    assert_eq!(stored.stored_parts(), 1);
    stored.limit(200 * ROW_BYTES, Eviction::None);
    stored.set_time(12);
    assert_eq!(stored.stored_parts(), 0);
}

#[test]
fn a_first_limit_keeps_the_old_keys_that_were_read_before_it() {
    let mut stored = Stored::new(timed_config(None));
    stored.set_time(0);
    stored.call(Call::Put(2000, 100));
    stored.set_time(600);
    stored.fetch(0..200);
    stored.set_time(700);
    assert_eq!(stored.stored_parts(), 0, "only a cache stores its uses");
    stored.limit(1500 * ROW_BYTES, Eviction::Lru);
    assert!(stored.count_keys() <= 1500);
    assert_eq!(stored.count_within(0..200), 200);
}
