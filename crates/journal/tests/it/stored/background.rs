//! No work waits for one disk or one round trip at each step, or holds up commands for long.

use kvorum_journal::{Config, Cursor, Io, Reply, Wait, Watch};

use super::{Call, Stored, awaits_own_disk};

fn entries(stored: &Stored) -> usize {
    stored.done.iter().filter(|io| matches!(io, Io::Write { is_entry: true, .. })).count()
}

#[test]
fn a_flush_waits_for_the_leaders_disk_once() {
    let mut stored = Stored::new(Config::default());
    stored.call(Call::Put(200, 10_000));
    stored.flush();
    assert!(stored.done.len() > 5, "it has several steps");
    assert_eq!(stored.done.iter().filter(|io| awaits_own_disk(io)).count(), 1);
}

#[test]
fn reads_overtake_writes_that_wait_for_room() {
    let mut stored = Stored::new(Config::default());
    stored.conditions.limits.unflushed_bytes = 1000;
    stored.is_disk_hung = true;
    assert_eq!(stored.call(Call::Put(1, 2000)).len(), 1);
    assert_eq!(stored.call(Call::Delete(0)), []);
    assert_eq!(stored.call(Call::Get(0)), [(Call::Get(0), Reply::Done)]);
    assert_eq!(stored.journal.waits_for(), Wait::Flush);
    stored.is_disk_hung = false;
    assert_eq!(stored.run(), [(Call::Delete(0), Reply::Done)]);
}

#[test]
fn a_large_commit_and_its_flush_take_few_round_trips() {
    let mut config = Config::default();
    config.bulk_bytes = 2 << 20;
    let mut stored = Stored::new(config);
    stored.call(Call::Put(150, 100_000));
    assert_eq!(entries(&stored), 8);
    assert_eq!(stored.journal.usage().unflushed_bytes, 0);
    assert!(stored.done.len() <= 20, "{}", stored.done.len());
}

#[test]
fn the_pages_of_a_large_value_are_read_in_growing_batches() {
    let mut stored = Stored::new(Config::default());
    stored.call(Call::PutPages);
    stored.flush();
    assert_eq!(stored.call(Call::GetPages), [(Call::GetPages, Reply::Done)]);
    assert!(stored.done.len() <= 20, "{}", stored.done.len());
}

#[test]
fn a_backlog_of_expired_rows_goes_in_small_sweeps_and_waits_for_its_turn() {
    let mut stored = Stored::new(Config::default());
    stored.call(Call::PutExpiring(1000, 500));
    stored.conditions.may_sweep_backlog = false;
    for unix_ms in [1000, 2000, 3000] {
        stored.tick(unix_ms);
    }
    assert!(stored.journal.has_backlog());
    assert!((950..1000).contains(&stored.count_keys()), "{}", stored.keys);

    stored.conditions.may_sweep_backlog = true;
    stored.run();
    assert!(entries(&stored) >= 20, "{}", entries(&stored));
    assert_eq!(stored.count_keys(), 0);
    assert!(!stored.journal.has_backlog());
}

#[test]
fn expiry_goes_on_after_the_clocks_were_a_day_ahead() {
    const DAY_MS: u64 = 86_400_000;
    let mut stored = Stored::new(Config::default());
    stored.call(Call::PutExpiring(1, DAY_MS));
    stored.tick(DAY_MS + 1);
    assert_eq!(stored.count_keys(), 0);

    stored.tick(2000);
    stored.call(Call::PutExpiring(5, 2500));
    assert_eq!(stored.count_keys(), 5);
    stored.tick(3000);
    assert_eq!(stored.count_keys(), 0);
}

fn watch(stored: &mut Stored, from: Option<Cursor>) -> Option<(usize, Cursor)> {
    let mut watch = Watch::default();
    watch.from = from;
    stored.journal.watch(Call::Nothing, watch);
    match stored.run().remove(0) {
        (_, Reply::Changes(changes)) => Some((changes.events.len(), changes.next)),
        _ => None,
    }
}

#[test]
fn a_cursor_expires_only_if_it_would_miss_a_change() {
    let mut stored = Stored::new(Config::default());
    let (_, before) = watch(&mut stored, None).unwrap();
    stored.call(Call::Put(1, 1));
    let (_, after) = watch(&mut stored, None).unwrap();
    // Each leader commits an entry, and all are trimmed.
    for hour in 1..5 {
        stored.journal = kvorum_journal::Journal::new(Config::default());
        stored.call(Call::Nothing);
        for _ in 0..3 {
            stored.tick(hour * 3_600_000);
        }
    }
    stored.call(Call::Delete(0));
    assert_eq!(watch(&mut stored, Some(before)), None);
    assert_eq!(watch(&mut stored, Some(after)).map(|(events, _)| events), Some(1));
}
