//! The limits on transactions, pages and tombstones, and what the model does not observe.

use core::time::Duration;

use bytes::Bytes;
use kvorum_journal::{
    Conditions, Config, Effect, Extent, Found, Io, Journal, Miss, Mutant, Range, Reply, Request,
    Row, Transaction,
};
use prost::Message;

#[test]
fn a_transaction_is_too_large_only_by_its_own_rows() {
    let mut config = Config::default();
    config.transaction_bytes = 500;
    config.load_keys = 4;
    let mut journal = Journal::new(config);
    // Each letter is a key with 100 bytes. The first transaction does not declare its keys.
    journal.submit(Request::new("abcd"));
    let mut large = Request::new("efghijklmnopqrstuvwxyz");
    large.keys = large.call.as_bytes().chunks(1).map(Bytes::from).collect();
    journal.submit(large);

    let row = Bytes::from(Row::new(vec![0; 100]).encode_to_vec());
    let mut effects = Vec::new();
    let mut replies = Vec::new();
    while replies.len() < 2 {
        journal.advance(
            Conditions::new(Duration::ZERO, 0),
            |keys, rows| keys.bytes().try_for_each(|key| rows.get(&[key]).map(drop)),
            &mut effects,
        );
        match effects.remove(0) {
            Effect::Io(ticket, io) => {
                let mut found = Found::default();
                if let Io::Get(mut keys) = io {
                    keys.retain(|key| key.starts_with(&Row::register(b"")));
                    found.records.extend(keys.into_iter().map(|key| (key, row.clone())));
                }
                journal.complete(ticket, found).unwrap();
            }
            Effect::Reply(_, reply) => replies.push(reply),
            other => unreachable!("{other:?}"),
        }
    }
    assert_eq!(replies, [Reply::Done, Reply::TooLarge]);
}

/// Runs a journal on empty registers, and returns its I/O. Scans of rows never finish.
fn io_of<C>(
    journal: &mut Journal<C>,
    evaluate: fn(&mut C, &mut Transaction<'_>) -> Result<(), Miss>,
) -> Vec<Io> {
    io_at(0, journal, evaluate)
}

fn io_at<C>(
    unix_ms: u64,
    journal: &mut Journal<C>,
    evaluate: fn(&mut C, &mut Transaction<'_>) -> Result<(), Miss>,
) -> Vec<Io> {
    let mut effects = Vec::new();
    let mut all = Vec::new();
    loop {
        journal.advance(Conditions::new(Duration::ZERO, unix_ms), evaluate, &mut effects);
        let Some(effect) = effects.pop() else { return all };
        if let Effect::Io(ticket, io) = effect {
            if !is_page(&io) {
                journal.complete(ticket, Found::default()).expect("nothing is stored");
            }
            all.push(io);
        }
    }
}

fn is_page(io: &Io) -> bool {
    matches!(io, Io::Scan(range) if range.start == Row::register(b""))
}

#[test]
fn ranges_take_turns() {
    let mut journal = Journal::new(Config::default());
    for _ in 0..100 {
        let mut request = Request::new(());
        request.range = Some(Range::default());
        journal.submit(request);
    }
    assert_eq!(io_of(&mut journal, |(), _| Ok(())).into_iter().filter(is_page).count(), 32);
    assert_eq!(journal.close().count(), 100);
}

#[test]
fn a_short_lived_lock_leaves_no_tombstone_in_the_expiry_index() {
    let mut journal = Journal::new(Config::default());
    (1..=100).for_each(|time_ms| journal.submit(Request::new(time_ms)));
    io_of(&mut journal, |time_ms, rows| {
        let mut row = Row::new("holder");
        row.expires_at_ms = Some(*time_ms);
        if *time_ms % 2 == 1 {
            rows.put("lock", row);
        } else {
            rows.delete("lock");
        }
        Ok(())
    });
    journal.flush(0);
    let written = io_of(&mut journal, |_, _| Ok(()))
        .into_iter()
        .flat_map(|io| if let Io::Write { records, .. } = io { records } else { Vec::new() });
    assert_eq!(written.filter(|(key, _)| key.ends_with(b"lock")).count(), 1);
}

#[test]
fn a_flushed_journal_sleeps_until_its_next_trim_or_sweep() {
    let mut journal = Journal::new(Config::default());
    for (expires_at_ms, until_ms) in [(None, 301_000), (Some(5000), 5000)] {
        journal.submit(Request::new(expires_at_ms));
        assert_eq!(journal.sleep(), None);
        io_at(1000, &mut journal, |expires_at_ms, rows| {
            let mut row = Row::new("value");
            row.expires_at_ms = *expires_at_ms;
            rows.put("key", row);
            Ok(())
        });
        assert_eq!(journal.sleep(), None);
        journal.flush(None);
        io_at(1000, &mut journal, |_, _| Ok(()));
        assert_eq!(journal.sleep().unwrap().until_ms(), until_ms);
    }
}

#[test]
fn counts_and_deletes_include_earlier_commits_and_the_batch() {
    let mut journal = Journal::new(Config::default());
    for batch in [&["+a", "+b", "+c", "+d", "-a", "-b"][..], &["-c", "+e", "?"]] {
        batch.iter().for_each(|command| journal.submit(Request::new(*command)));
        io_of(&mut journal, |command, rows| {
            match command.split_at(1) {
                ("+", key) => rows.put(key, Row::new("")),
                ("-", key) => rows.delete(key),
                _ => {
                    assert_eq!(rows.counts().keys, 2);
                    assert!(
                        rows.deleted_since(rows.last_version() - 3)
                            .map(|(key, _)| key)
                            .eq([b"b", b"c"])
                    );
                }
            }
            Ok(())
        });
    }
    assert_eq!(journal.close().count(), 0);
}

#[test]
fn staging_can_be_repeated_and_only_one_row_adopts_all_pages() {
    let mut journal = Journal::new(Config::default());
    journal.submit(Request::new(()));
    io_of(&mut journal, |(), rows| {
        let pages = [Bytes::new(), Bytes::new()];
        for (before, succeeds) in [(2, false), (0, true), (2, true), (0, true), (5, false)] {
            assert_eq!(rows.stage(Extent::new(7, before), &pages, 1)?, succeeds);
        }
        let mut root = Row::default();
        for (key, count, succeeds) in
            [(b"a", 2, false), (b"a", 4, true), (b"a", 4, true), (b"b", 4, false)]
        {
            root.extent = Some(Extent::new(7, count));
            assert_eq!(rows.adopt(key, root.clone())?, succeeds);
        }
        root.extent = Some(Extent::new(8, 0));
        assert!(rows.adopt(b"b", root)?);
        Ok(())
    });
    assert_eq!(journal.close().count(), 0);
}

#[test]
fn a_busy_transaction_gets_a_new_turn_when_expiry_resumes() {
    for mutant in [None, Some(Mutant::KeepTurn)] {
        let mut config = Config::default();
        config.set_mutant(mutant);
        let mut journal = Journal::new(config);
        journal.submit(Request::new(()));
        io_of(&mut journal, |(), _| Ok(()));
        journal.submit(Request::new(()));
        let mut turns = Vec::new();
        for expired_ms in [None, None, Some(1), Some(2)] {
            let mut conditions = Conditions::new(Duration::ZERO, 2);
            conditions.expired_ms = expired_ms;
            let evaluate = |(): &mut (), rows: &mut Transaction<'_>| {
                turns.push(rows.turn());
                Err(Miss::BUSY)
            };
            journal.advance(conditions, evaluate, &mut Vec::new());
        }
        turns.dedup();
        assert_eq!(turns.len() == 2, mutant.is_none());
    }
}
