//! Large commits take many short calls, and have the same effects as if they took one.

use core::cell::Cell;

use kvorum_journal::{Config, Eviction, Io, Journal, Mutant, Reply, Request, Transaction};

use super::{Call, Stored};

const SLICE_ROWS: usize = 10;
const KEYS: u32 = 300;

thread_local! {
    static DISCARDED: Cell<usize> = const { Cell::new(0) };
}

fn config(slice_rows: usize) -> Config {
    let mut config = Config::default();
    config.slice_rows = slice_rows;
    config.entry_bytes = 4000;
    config.discard = |_| DISCARDED.set(DISCARDED.get() + 1);
    config
}

fn yields(stored: &Stored) -> usize {
    stored.done.iter().filter(|io| matches!(io, Io::Yield)).count()
}

/// A new leader on the same registers.
fn successor(stored: &Stored) -> Stored {
    let mut next = Stored::new(config(SLICE_ROWS));
    next.journal = Journal::new(config(SLICE_ROWS));
    next.registers = stored.registers.clone();
    next
}

/// Runs calls under a size limit, and flushes. Returns their replies too.
fn after(slice_rows: usize, calls: &[Call]) -> (Stored, Vec<Reply>) {
    let mut stored = Stored::new(config(slice_rows));
    stored.conditions.capacity.max_bytes = Some(1 << 20);
    stored.conditions.capacity.eviction = Eviction::Lru;
    let replies = calls.iter().flat_map(|call| stored.call(*call));
    let replies = replies.map(|(_, reply)| reply).collect();
    stored.flush();
    (stored, replies)
}

#[test]
fn slices_do_not_change_what_is_stored() {
    let calls = [
        Call::PutExpiring(KEYS, 5000),
        Call::PutPages,
        Call::Put(KEYS / 2, 30),
        Call::Delete(7),
        Call::Put(2 * KEYS, 1),
    ];
    let (whole, _) = after(usize::MAX, &calls);
    let (sliced, replies) = after(SLICE_ROWS, &calls);
    assert_eq!(replies, vec![Reply::Done; calls.len()]);
    assert!(sliced.registers == whole.registers);
}

#[test]
fn prepared_writes_have_the_effects_of_ordinary_ones() {
    let history = |put: fn(u32, usize) -> Call| {
        let too_large = put(KEYS, 64 << 10);
        after(SLICE_ROWS, &[Call::PutExpiring(KEYS, 5000), put(2 * KEYS, 30), too_large])
    };
    let (ordinary, ordinary_replies) = history(Call::Put);
    let (prepared, replies) = history(Call::PutPrepared);
    assert_eq!(replies, [Reply::Done, Reply::Done, Reply::TooLarge]);
    assert_eq!(replies, ordinary_replies);
    assert_eq!(prepared.journal.fill(), ordinary.journal.fill());
    assert!(prepared.registers == ordinary.registers);
}

#[test]
fn prepared_writes_count_towards_the_size_limit() {
    let mut stored = Stored::new(config(SLICE_ROWS));
    stored.conditions.capacity.max_bytes = Some(100_000);
    stored.conditions.capacity.eviction = Eviction::None;
    for (bytes, reply) in [(100, Reply::Done), (100, Reply::Done), (1000, Reply::Full)] {
        let call = Call::PutPrepared(KEYS, bytes);
        assert_eq!(stored.call(call), [(call, reply)]);
    }
}

#[test]
fn every_pass_over_a_large_commit_yields() {
    let slices = KEYS as usize / SLICE_ROWS - 1;
    let mut stored = Stored::new(config(SLICE_ROWS));
    stored.call(Call::Put(SLICE_ROWS as u32, 1));
    assert_eq!(yields(&stored), 0, "a small commit does not yield");
    stored.call(Call::Put(KEYS, 1));
    assert!(yields(&stored) >= 5 * slices, "record, survey, encode, decode and apply");

    let mut next = successor(&stored);
    assert_eq!(next.count_keys(), u64::from(KEYS));
    assert!(yields(&next) >= 2 * slices, "a replay decodes and applies");
}

#[test]
fn the_caller_frees_large_values() {
    let mut stored = Stored::new(config(SLICE_ROWS));
    stored.conditions.limits.cached_bytes = 0;
    stored.call(Call::Put(1, 1));
    stored.flush();
    assert_eq!(DISCARDED.get(), 0);
    stored.call(Call::Put(KEYS, 1));
    let before_flush = DISCARDED.get();
    assert!(before_flush > 0, "the commit as it was before its encoding");
    stored.flush();
    stored.run();
    assert_eq!(DISCARDED.get(), before_flush + 2, "the table, and the decoded commit");
}

#[test]
fn a_table_that_a_snapshot_shares_is_copied_in_slices() {
    let mut stored = Stored::new(config(SLICE_ROWS));
    stored.call(Call::Put(KEYS, 1));
    stored.journal.submit(Request::new(Call::Nothing));
    let mut snapshot = None;
    let mut take_snapshot = |_: &mut Call, rows: &mut Transaction<'_>| {
        snapshot = Some(rows.snapshot());
        Ok(())
    };
    stored.journal.advance(stored.conditions, &mut take_snapshot, &mut stored.waiting);
    stored.call(Call::Delete(0));
    assert!(yields(&stored) >= KEYS as usize / SLICE_ROWS - 1);
    assert!(snapshot.unwrap().get(&[0; 4]).unwrap().is_some());
    stored.call(Call::CheckNotListed(0));
    stored.call(Call::Get(KEYS - 1));
}

/// Closes a journal after each step of a large commit in turn. Returns the distinct outcomes: the
/// reply, and the number of keys that the next leader finds.
fn outcomes_of_closing(mutant: Option<Mutant>) -> Vec<(Reply, u64)> {
    let put = Call::Put(40, 100);
    let mut config = config(SLICE_ROWS);
    config.set_mutant(mutant);
    let mut outcomes = Vec::new();
    for steps in 0.. {
        let mut stored = Stored::new(config);
        stored.journal.submit(Request::new(put));
        stored.journal.submit(Request::new(Call::Nothing));
        stored.max_io = steps;
        if !stored.run().is_empty() {
            break;
        }
        assert!(matches!(stored.keys, 0 | 40), "a read has seen {} keys", stored.keys);
        let keys = successor(&stored).count_keys();
        let (_, reply) = stored
            .journal
            .close()
            .find(|(call, _)| *call == put)
            .expect("the put has had no reply");
        outcomes.push((reply, keys));
    }
    outcomes.dedup();
    outcomes
}

#[test]
fn a_large_commit_takes_effect_whole_or_not_at_all_wherever_its_leader_stops() {
    let expected = [(Reply::NotRun, 0), (Reply::InDoubt, 0), (Reply::InDoubt, 40)];
    assert_eq!(outcomes_of_closing(None), expected);
    assert!(outcomes_of_closing(Some(Mutant::DenyUnappliedCommit)).contains(&(Reply::NotRun, 40)));
}

#[test]
fn many_messages_are_announced_once_and_in_order() {
    let mut stored = Stored::new(config(SLICE_ROWS));
    stored.call(Call::Announce(KEYS));
    let mut next = successor(&stored);
    next.run();
    for leader in [stored, next] {
        let mut announced = Vec::new();
        for io in leader.done {
            if let Io::Announce { notices, .. } = io {
                announced.extend(notices.into_iter().map(|notice| notice.bytes));
            }
        }
        assert_eq!(announced, (0..KEYS).map(|number| number.to_string()).collect::<Vec<_>>());
    }
}
