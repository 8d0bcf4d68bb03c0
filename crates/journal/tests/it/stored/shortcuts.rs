//! What lazy flushes, splices, steps and the lookahead save, and what they must keep.

use core::time::Duration;

use kvorum_journal::{Config, Cursor, Event, Io, Journal, Mutant, Reply, Request, Watch};

use super::{Call, Stored, edited_page};

fn with_shortcuts() -> Stored {
    let mut stored = Stored::new(Config::default());
    // An entry from time 0 would not be retained.
    stored.conditions.unix_ms = 1;
    stored.conditions.flushes_lazily = true;
    stored.conditions.logs_splices = true;
    stored
}

fn has_flushed(stored: &Stored) -> bool {
    stored.done.iter().any(|io| matches!(io, Io::Write { is_entry: false, .. }))
}

/// The size of the entry of an edit.
fn edit(stored: &mut Stored, byte: u8) -> usize {
    stored.call(Call::EditPage(byte));
    let Some(Io::Write { records, is_entry: true, .. }) = stored.done.last() else {
        panic!("no entry")
    };
    records[0].1.as_ref().expect("an entry has a value").len()
}

fn all_events(stored: &mut Stored) -> Vec<Event> {
    let mut watch = Watch::default();
    watch.from = Some(Cursor::new(2, 0));
    watch.pages = Some("".into());
    stored.journal.watch(Call::Nothing, watch);
    let Some((_, Reply::Changes(changes))) = stored.run().pop() else { panic!("no changes") };
    changes.events
}

#[test]
fn a_busy_journal_flushes_every_ten_seconds_and_a_quiet_one_each_second() {
    let mut stored = with_shortcuts();
    stored.conditions.limits.cached_bytes = 0;
    for second in 1..=10 {
        for _ in 0..3 {
            stored.call(Call::Put(10, 20_000));
            assert!(!has_flushed(&stored));
        }
        let Some(Io::Write { progress, .. }) = stored.done.last() else { panic!("no entry") };
        assert!(progress.position >= 3 * (second - 1), "the stamps keep up");
        assert!(stored.journal.usage().unflushed_bytes < 210_000);
        stored.tick(0);
        assert_eq!(has_flushed(&stored), second == 10);
    }
    stored.call(Call::Put(1, 1));
    stored.tick(0);
    assert!(has_flushed(&stored));
}

#[test]
fn a_new_leader_replays_within_its_limits() {
    let mut stored = with_shortcuts();
    for _ in 0..250 {
        stored.call(Call::Put(1, 10_000));
    }
    stored.conditions.limits.cached_bytes = 50_000;
    stored.journal = Journal::new(Config::default());
    // The recovery ends with a write that waits for the disk.
    stored.is_disk_hung = true;
    stored.run();
    let usage = stored.journal.usage();
    assert!((10_000..60_000).contains(&(usage.unflushed_bytes + usage.cached_bytes)), "{usage:?}");
}

#[test]
fn a_page_is_logged_whole_once_for_each_flush_and_watched_whole() {
    let mut stored = with_shortcuts();
    assert!(edit(&mut stored, 1) > 2000);
    assert!(edit(&mut stored, 2) < 200);
    stored.flush();
    assert!(edit(&mut stored, 3) > 2000);
    assert!(edit(&mut stored, 4) < 200);

    let pages = all_events(&mut stored).into_iter().filter(|event| event.is_page);
    assert!(pages.map(|event| event.row.unwrap().value).eq([1, 2, 3, 4].map(edited_page)));
    assert!(edit(&mut stored, 5) > 2000, "a watcher is spared further replays");
}

/// The first leader's head is on a minority. The second misses it, and the third finds it.
#[test]
fn a_splice_survives_the_return_of_an_earlier_leaders_head() {
    let recovers = |mutant| {
        let mut stored = with_shortcuts();
        edit(&mut stored, 1);
        stored.flush();
        let head = stored.registers.remove_entry(&[3][..]).unwrap();
        let mut config = Config::default();
        config.set_mutant(mutant);
        stored.journal = Journal::new(config);
        edit(&mut stored, 2);
        stored.registers.extend([head]);
        stored.journal = Journal::new(config);
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| stored.count_keys())).is_ok()
    };
    assert!(recovers(None));
    assert!(!recovers(Some(Mutant::SpliceReplayedPage)));
}

#[test]
fn a_feed_shows_each_step_and_the_rows_only_the_last() {
    let mut stored = with_shortcuts();
    stored.call(Call::Steps);
    let events = all_events(&mut stored);
    assert!(events.is_sorted_by(|earlier, later| earlier.version < later.version));
    let values: Vec<_> = events.into_iter().map(|event| event.row.map(|row| row.value)).collect();
    assert_eq!(values, [Some("first".into()), Some("second".into()), None]);
    stored.flush();
    assert_eq!(stored.count_keys(), 0);
    assert!(!stored.registers.contains_key(&[0; 5][..]));
}

#[test]
fn the_next_batch_is_evaluated_unless_the_quorum_is_stuck() {
    let mut stored = with_shortcuts();
    stored.call(Call::Put(1, 1));
    for (bytes, delay_ms) in [(2, 0), (3, 0), (4, 100)] {
        stored.conditions.now += Duration::from_millis(delay_ms);
        stored.journal.submit(Request::new(Call::Put(1, bytes)));
        stored.journal.advance(
            stored.conditions,
            |call, rows| super::evaluate(*call, rows),
            &mut stored.waiting,
        );
    }
    assert_eq!(stored.waiting.len(), 1, "one entry is in flight");
    assert!(!stored.journal.withdraw(|call| *call == Call::Put(1, 3)));
    assert!(stored.journal.withdraw(|call| *call == Call::Put(1, 4)));
    let replies: Vec<_> = stored.journal.close().collect();
    assert_eq!(replies, [(Call::Put(1, 2), Reply::InDoubt), (Call::Put(1, 3), Reply::NotRun)]);
}

#[test]
fn a_paged_value_that_lasts_for_one_step_leaves_its_delete() {
    let mut stored = with_shortcuts();
    stored.call(Call::PagedSteps);
    assert!(
        matches!(&all_events(&mut stored)[..], [Event { key, row: None, .. }] if key == "edited")
    );
}

#[test]
fn a_flush_does_not_wait_until_it_would_trim_all_entries() {
    for (slots, retained_bytes) in [(32, u64::MAX), (1 << 20, 1 << 20)] {
        let mut config = Config::default();
        config.slots = slots;
        let mut stored = Stored::new(config);
        stored.conditions.flushes_lazily = true;
        stored.conditions.limits.retained_bytes = retained_bytes;
        for _ in 0..3 {
            stored.call(Call::Put(10, 20_000));
        }
        stored.tick(0);
        assert!(has_flushed(&stored));
    }
}
