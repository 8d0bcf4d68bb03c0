//! Eviction by the time of the last use: across journals, after a census, and after a move.

use core::ops::Range;
use core::time::Duration;

use kvorum_journal::{Config, Eviction, Mutant, Quota};

use super::eviction::ROW_BYTES;
use super::{Call, Stored};

const START_MS: u64 = 1_000_000;
/// The low bits of a version, which count the transactions within a millisecond.
const COUNTER_BITS: u32 = 16;

pub(super) fn timed_config(mutant: Option<Mutant>) -> Config {
    let mut config = Config::default();
    config.set_mutant(mutant);
    config.time_of_version = |version| version >> COUNTER_BITS;
    config
}

impl Stored {
    pub(super) fn set_time(&mut self, seconds: u64) {
        self.conditions.now = self.conditions.now.max(Duration::from_secs(seconds));
        self.conditions.unix_ms = START_MS + 1000 * seconds;
        self.conditions.min_version = self.conditions.unix_ms << COUNTER_BITS;
        self.run();
    }

    pub(super) fn fetch(&mut self, keys: Range<u32>) {
        for key in keys {
            self.call(Call::Fetch(key));
        }
    }

    pub(super) fn count_within(&mut self, keys: Range<u32>) -> usize {
        self.rows().range(keys).count()
    }
}

fn total_bytes(journals: &[Stored]) -> u64 {
    journals.iter().map(|stored| stored.journal.fill().expect("it has a limit").bytes).sum()
}

fn divide_excess(journals: &mut [Stored], max_bytes: u64, seed: u64) {
    let fills = journals.iter().map(|stored| stored.journal.fill().expect("it has a limit"));
    let quotas = Quota::divide(max_bytes, &Vec::from_iter(fills), seed);
    for (stored, quota) in journals.iter_mut().zip(quotas) {
        stored.journal.set_quota(quota, stored.conditions.now);
        stored.run();
    }
}

#[test]
fn journals_that_share_a_limit_lose_the_unused_keys_wherever_they_are() {
    const LIMIT: u64 = 300;
    let mut journals = [(); 3].map(|()| Stored::with_limit(LIMIT, Eviction::Lru));
    for second in 0..40 {
        for stored in &mut journals {
            stored.set_time(second.into());
        }
        let [hot, abandoned, stream] = &mut journals;
        hot.fetch(0..100);
        if second == 0 {
            abandoned.fetch(0..100);
        }
        stream.fetch(20 * second..20 * (second + 1));
        divide_excess(&mut journals, LIMIT * ROW_BYTES, second.into());
        assert!(total_bytes(&journals) <= (LIMIT + 60) * ROW_BYTES, "second {second}");
    }
    let [hot, abandoned, stream] = &mut journals;
    assert_eq!(hot.journal.take_activity().evictions, 0);
    assert_eq!(abandoned.count_keys(), 0);
    assert_eq!(stream.count_within(650..800), 150);
}

/// A journal whose keys were written at second 0 and read at second 10, and one whose keys were
/// written at second 2. Together they are a quarter above the limit.
fn hot_and_cold_journals() -> ([Stored; 2], u64) {
    const LIMIT: u64 = 160;
    let mut journals = [(); 2].map(|()| Stored::with_limit(LIMIT, Eviction::Lru));
    let [hot, cold] = &mut journals;
    hot.set_time(0);
    hot.fetch(0..100);
    cold.set_time(2);
    cold.fetch(0..100);
    cold.set_time(10);
    hot.set_time(10);
    hot.fetch(0..100);
    (journals, LIMIT * ROW_BYTES)
}

#[test]
fn a_journal_that_was_slow_to_report_keeps_its_hot_keys() {
    let ([mut hot, cold], max_bytes) = hot_and_cold_journals();
    let mut fills = [&hot, &cold].map(|stored| stored.journal.fill().expect("it has a limit"));
    fills[0].oldest_age_ms = None;
    let quota = Quota::divide(max_bytes, &fills, 0)[0].expect("it counts as an average journal");
    hot.journal.set_quota(Some(quota), hot.conditions.now);
    hot.run();
    assert_eq!(hot.count_keys(), 100);
}

#[test]
fn a_late_quota_evicts_no_key_that_was_in_use_when_it_was_computed() {
    let ([mut hot, cold], max_bytes) = hot_and_cold_journals();
    let fills = [&hot, &cold].map(|stored| stored.journal.fill().expect("it has a limit"));
    let quota = Quota::divide(max_bytes, &fills, 0)[0].expect("its keys seem to be the oldest");
    for second in [10, 30] {
        hot.set_time(second);
        hot.journal.set_quota(Some(quota), hot.conditions.now);
        hot.run();
        assert_eq!(hot.count_keys(), 100, "second {second}");
    }
}

#[test]
fn journals_get_below_their_limit_although_all_keys_are_in_use() {
    const LIMIT: u64 = 150;
    let mut journals = [(); 2].map(|()| Stored::with_limit(LIMIT, Eviction::Lru));
    for stored in &mut journals {
        stored.set_time(0);
        stored.fetch(0..100);
    }
    for second in 1..5 {
        for stored in &mut journals {
            stored.set_time(second);
            for key in stored.rows().into_keys() {
                stored.call(Call::Fetch(key));
            }
        }
        // Quotas come more often than the keys are read.
        for round in 0..4 {
            for stored in &mut journals {
                stored.conditions.unix_ms += 200;
                stored.run();
            }
            divide_excess(&mut journals, LIMIT * ROW_BYTES, round);
        }
    }
    assert!(total_bytes(&journals) <= LIMIT * ROW_BYTES);
}

#[test]
fn a_first_limit_evicts_the_oldest_keys_whatever_their_names() {
    let new_keys_left = |mutant| {
        let mut stored = Stored::new(timed_config(mutant));
        stored.set_time(0);
        stored.fetch(100..300);
        stored.set_time(60);
        stored.fetch(0..100);
        stored.limit(200 * ROW_BYTES, Eviction::Lru);
        assert!(stored.count_keys() <= 200);
        stored.count_within(0..100)
    };
    assert_eq!(new_keys_left(None), 100);
    assert_eq!(new_keys_left(Some(Mutant::EvictYoungKeys)), 0);
}
