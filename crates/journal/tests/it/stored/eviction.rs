//! A journal with a size limit.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use kvorum_journal::{Config, Eviction, Journal, Mutant, Quota, Reply, Request, Row};
use prost::Message;

use super::{Call, Stored};

/// What a row with a value of 100 bytes counts.
pub(super) const ROW_BYTES: u64 = 4 + 100 + 64;
const FAR_MS: u64 = 1 << 50;

fn random(seed: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(seed)
}

fn set(key: u32, bytes: usize, expires_at_ms: Option<u64>) -> Call {
    Call::Set { key, bytes, expires_at_ms }
}

fn sabotaged(mutant: Option<Mutant>) -> Config {
    let mut config = Config::default();
    config.set_mutant(mutant);
    config
}

impl Stored {
    pub(super) fn with_limit(rows: u64, eviction: Eviction) -> Self {
        let mut stored = Self::new(Config::default());
        stored.limit(rows * ROW_BYTES, eviction);
        stored
    }

    pub(super) fn limit(&mut self, max_bytes: u64, eviction: Eviction) {
        let capacity = &mut self.conditions.capacity;
        capacity.max_bytes = Some(max_bytes);
        capacity.eviction = eviction;
        capacity.version += 1;
        self.run();
    }

    pub(super) fn fail_over(&mut self, config: Config) {
        self.journal = Journal::new(config);
        self.waiting.clear();
        self.call(Call::Nothing);
    }

    fn counted_bytes(&self) -> u64 {
        self.journal.fill().expect("it has a limit").bytes
    }

    pub(super) fn rows(&mut self) -> BTreeMap<u32, Row> {
        self.flush();
        let mut rows = BTreeMap::new();
        for (register, value) in &self.registers {
            if let [0, key @ ..] = &register[..] {
                let key = u32::from_be_bytes(key.try_into().expect("keys are numbers"));
                rows.insert(key, Row::decode(&value[..]).expect("the registers are intact"));
            }
        }
        rows
    }
}

#[test]
fn keys_that_are_read_outlast_newer_ones() {
    let mut stored = Stored::with_limit(200, Eviction::Lru);
    for key in 10..1010 {
        stored.call(Call::Fetch(key));
        stored.call(Call::Fetch(key % 10));
        assert!(stored.counted_bytes() <= 200 * ROW_BYTES);
    }
    let activity = stored.journal.take_activity();
    assert_eq!(activity.hits, 990);
    assert!((195..=200).contains(&stored.count_keys()));
    assert_eq!(activity.evictions, 1010 - stored.count_keys());
}

#[test]
fn a_full_journal_refuses_only_growth() {
    for eviction in [Eviction::None, Eviction::VolatileLru] {
        let mut stored = Stored::with_limit(10, eviction);
        stored.call(Call::Put(10, 100));
        for (call, reply) in [
            (Call::Fetch(10), Reply::Full),
            (set(0, 101, None), Reply::Full),
            (set(0, 100, None), Reply::Done),
            (Call::Get(9), Reply::Done),
            (Call::Delete(1), Reply::Done),
            (Call::Fetch(10), Reply::Done),
        ] {
            assert_eq!(stored.call(call), [(call, reply)]);
        }
    }
}

#[test]
fn a_value_above_the_limit_evicts_nothing() {
    let mut stored = Stored::with_limit(10, Eviction::Lru);
    stored.call(Call::Put(10, 100));
    assert_eq!(stored.call(set(10, 2000, None))[0].1, Reply::Full);
    assert_eq!(stored.count_keys(), 10);
}

#[test]
fn writers_wait_for_eviction_after_the_limit_is_lowered() {
    let mut stored = Stored::with_limit(5000, Eviction::Lru);
    stored.call(Call::Put(5000, 100));
    for key in 5000..7000 {
        stored.journal.submit(Request::new(Call::Fetch(key)));
    }
    stored.conditions.capacity.max_bytes = Some(100 * ROW_BYTES);
    let replies = stored.run();
    assert_eq!(replies.iter().filter(|(_, reply)| *reply == Reply::Done).count(), 2000);
    assert!(stored.count_keys() <= 100);
}

#[test]
fn the_queue_does_not_grow_with_keys_that_are_gone() {
    let mut stored = Stored::with_limit(1000, Eviction::Lru);
    for key in 0..1000 {
        stored.call(Call::Fetch(key));
        stored.call(Call::Delete(key));
    }
    stored.flush();
    assert!(stored.registers.keys().filter(|register| register[0] == 6).count() < 100);
}

#[test]
fn journals_share_a_limit_in_proportion_and_ignore_a_repeated_quota() {
    let mut journals = [900, 300].map(|keys| {
        let mut stored = Stored::with_limit(1000, Eviction::Lru);
        stored.call(Call::Put(keys, 100));
        stored
    });
    let fills = journals.each_ref().map(|stored| stored.journal.fill().expect("it has a limit"));
    for _ in 0..2 {
        for (stored, quota) in journals.iter_mut().zip(Quota::divide(1000 * ROW_BYTES, &fills, 0)) {
            stored.journal.set_quota(quota, stored.conditions.now);
            stored.run();
        }
        assert_eq!(journals.each_mut().map(Stored::count_keys), [750, 250]);
    }
}

#[test]
fn a_leader_with_outdated_settings_evicts_nothing() {
    let keys_left = |mutant| {
        let mut stored = Stored::with_limit(10, Eviction::Lru);
        let outdated = stored.conditions.capacity;
        stored.limit(100 * ROW_BYTES, Eviction::None);
        stored.call(Call::Put(100, 100));
        stored.conditions.capacity = outdated;
        stored.fail_over(sabotaged(mutant));
        stored.count_keys()
    };
    assert_eq!(keys_left(None), 100);
    assert!(keys_left(Some(Mutant::RevertPolicy)) <= 10);
}

#[test]
fn a_leader_that_has_not_heard_of_a_higher_limit_evicts_nothing() {
    let mut stored = Stored::with_limit(10, Eviction::Lru);
    let outdated = stored.conditions.capacity;
    stored.limit(100 * ROW_BYTES, Eviction::Lru);
    stored.call(Call::Put(100, 100));
    stored.conditions.capacity = outdated;
    stored.fail_over(Config::default());
    assert_eq!(stored.count_keys(), 100);
}

/// Writes, expiries and failovers, which begin while the rows are being counted.
fn run_randomly(seed: u64, mutant: Option<Mutant>) -> Result<(), &'static str> {
    const KEYS: u32 = 600;
    let mut stored = Stored::new(sabotaged(mutant));
    stored.call(Call::PutExpiring(KEYS, FAR_MS));
    stored.flush();
    stored.conditions.may_sweep_backlog = false;
    stored.limit(30_000, Eviction::VolatileLru);
    let mut permanent = BTreeSet::new();
    for step in 0..200 {
        let draw = |purpose: &str, bound: u64| random((seed, step, purpose)) % bound;
        let key = draw("key", KEYS.into()) as u32;
        let expiry = [None, Some(step + 20), Some(FAR_MS)][draw("expiry", 3) as usize];
        match draw("action", 20) {
            0 => {
                stored.max_io = draw("io", 4) as usize;
                stored.call(set(KEYS + key, 100, Some(FAR_MS)));
                stored.max_io = usize::MAX;
                stored.fail_over(sabotaged(mutant));
            }
            1 => stored.tick(step),
            2 => {
                stored.max_io = 0;
                stored.conditions.may_sweep_backlog = true;
                stored.run();
                stored.max_io = usize::MAX;
                stored.conditions.may_sweep_backlog = false;
            }
            action => {
                let is_delete = action < 6;
                let bytes = draw("size", 200) as usize;
                let call = if is_delete { Call::Delete(key) } else { set(key, bytes, expiry) };
                assert_eq!(stored.call(call), [(call, Reply::Done)]);
                permanent.remove(&key);
                if !is_delete && expiry.is_none() {
                    permanent.insert(key);
                }
            }
        }
    }
    stored.conditions.may_sweep_backlog = true;
    stored.limit(1, Eviction::VolatileLru);
    let rows = stored.rows();
    if !rows.keys().eq(&permanent) {
        return Err("keys");
    }
    let bytes: usize = rows.values().map(|row| 4 + row.value.len() + 64).sum();
    if stored.counted_bytes() == bytes as u64 { Ok(()) } else { Err("size") }
}

#[test]
fn the_size_stays_exact_and_only_keys_with_an_expiry_go() {
    for seed in 0..20 {
        assert_eq!(run_randomly(seed, None), Ok(()), "seed {seed}");
    }
    for (mutant, wrong) in [
        (Mutant::CountAheadOfCensus, "size"),
        (Mutant::ForgetCensusKey, "size"),
        (Mutant::UncountedExpiry, "size"),
        (Mutant::CensusQueuesNothing, "keys"),
        (Mutant::EvictByOldItem, "keys"),
    ] {
        assert!((0..20).any(|seed| run_randomly(seed, Some(mutant)) == Err(wrong)), "{mutant:?}");
    }
}

mod acceptance {
    use super::*;

    const KEYS: u32 = 100_000;
    const CACHED: usize = 10_000;
    const REQUESTS: usize = 600_000;
    const WARM_UP: usize = 200_000;

    fn zipfian(exponent: f64) -> Vec<u32> {
        let mut total = 0.0;
        let mut sums = Vec::new();
        for rank in 1..=KEYS {
            total += f64::from(rank).powf(-exponent);
            sums.push(total);
        }
        let point = |request| random(request) as f64 / u64::MAX as f64 * total;
        let rank = |point: f64| sums.partition_point(|sum| *sum < point) as u32;
        (0..REQUESTS).map(point).map(rank).collect()
    }

    fn exact_hits(keys: &[u32]) -> u64 {
        let mut times = BTreeMap::new();
        let mut by_time = BTreeMap::new();
        let mut hits = 0;
        for (time, key) in keys.iter().enumerate() {
            by_time.insert(time, key);
            if let Some(last) = times.insert(key, time) {
                by_time.remove(&last);
                hits += u64::from(time >= WARM_UP);
            } else if times.len() > CACHED
                && let Some((_, oldest)) = by_time.pop_first()
            {
                times.remove(oldest);
            }
        }
        hits
    }

    fn journal_hits(keys: &[u32], cells: usize) -> u64 {
        let mut stored = Stored::with_limit(CACHED as u64, Eviction::Lru);
        stored.conditions.limits.sketch_bytes = cells as u64;
        for (time, key) in keys.iter().enumerate() {
            if time == WARM_UP {
                stored.journal.take_activity();
            }
            stored.call(Call::Fetch(*key));
        }
        stored.journal.take_activity().hits
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_hit_ratio_is_close_to_that_of_exact_lru() {
        let percent = |hits: u64| 100.0 * hits as f64 / (REQUESTS - WARM_UP) as f64;
        for exponent in [0.8, 0.99] {
            let keys = zipfian(exponent);
            let exact = percent(exact_hits(&keys));
            for cells in [4 * CACHED, CACHED, CACHED / 4, CACHED / 20] {
                let ours = percent(journal_hits(&keys, cells));
                println!("Zipf {exponent}, {cells} cells: {ours:.1}%, exact LRU {exact:.1}%");
                assert!(cells < CACHED || ours > exact - 2.0);
            }
        }
    }
}
