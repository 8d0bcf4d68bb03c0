//! Scans read a run of tombstones once, and still find every row that is written there later.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_journal::{
    Conditions, Config, Effect, Found, Io, Journal, Page, Range, Request, Row, Ticket, Transaction,
};

/// The most registers that one read examines.
const READ_REGISTERS: usize = 500;

enum Call {
    Put(Vec<u32>),
    Delete(core::ops::Range<u32>),
    /// Reads the request's range.
    Page,
    /// Asks for a range while it runs.
    Scan(Range),
}

/// A journal on registers that keep their tombstones.
struct Store {
    journal: Journal<Call>,
    registers: BTreeMap<Bytes, Option<Bytes>>,
    examined: usize,
    /// Whether the rows of a flush wait in `held`, instead of being written.
    holds_flush: bool,
    held: Vec<(Ticket, Io)>,
    page: Page,
}

impl Store {
    /// Has the keys 0, 3000 and 5999, and tombstones for all others between them.
    fn after_deletes() -> Self {
        let mut store = Self {
            journal: Journal::new(Config::default()),
            registers: BTreeMap::new(),
            examined: 0,
            holds_flush: false,
            held: Vec::new(),
            page: Page::default(),
        };
        store.commit(Call::Put((0..6000).collect()));
        store.commit(Call::Delete(1..3000));
        store.commit(Call::Delete(3001..5999));
        store
    }

    /// Runs a call, and flushes its writes.
    fn commit(&mut self, call: Call) {
        self.journal.submit(Request::new(call));
        self.run();
        self.journal.flush(Call::Page);
        self.run();
    }

    /// Reads all pages, and returns their keys in ascending order.
    fn list(&mut self, reverse: bool, limit: Option<u32>, is_aside: bool) -> Vec<u32> {
        self.examined = 0;
        let mut range = Range::default();
        range.reverse = reverse;
        range.limit = limit;
        let mut keys = Vec::new();
        loop {
            let mut request = Request::new(Call::Scan(range.clone()));
            if is_aside {
                request.call = Call::Page;
                request.range = Some(range.clone());
            }
            self.journal.submit(request);
            self.run();
            let page = core::mem::take(&mut self.page);
            let number = |key: &[u8]| u32::from_be_bytes(key.try_into().expect("a key is a u32"));
            keys.extend(page.rows.iter().map(|found| number(&found.key)));
            match page.resume_after {
                Some(last) if reverse => range.end = Some(last),
                Some(last) => range.start = [&last[..], &[0]].concat().into(),
                None => break,
            }
        }
        if reverse {
            keys.reverse();
        }
        keys
    }

    fn run(&mut self) {
        loop {
            let evaluate = |call: &mut Call, rows: &mut Transaction<'_>| {
                match call {
                    Call::Put(keys) => {
                        for key in keys {
                            rows.put(key.to_be_bytes(), Row::new("value"));
                        }
                    }
                    Call::Delete(keys) => {
                        keys.clone().for_each(|key| rows.delete(key.to_be_bytes()));
                    }
                    Call::Page => self.page = rows.page().clone(),
                    Call::Scan(range) => self.page = rows.scan(range)?.clone(),
                }
                Ok(())
            };
            let mut effects = Vec::new();
            self.journal.advance(Conditions::new(Duration::ZERO, 0), evaluate, &mut effects);
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                match effect {
                    Effect::Io(ticket, io @ Io::Write { is_entry: false, .. })
                        if self.holds_flush =>
                    {
                        self.held.push((ticket, io));
                    }
                    Effect::Io(ticket, io) => self.perform(ticket, io),
                    _ => {}
                }
            }
        }
    }

    fn perform(&mut self, ticket: Ticket, io: Io) {
        let mut found = Found::default();
        match io {
            Io::Get(keys) => {
                let stored = |key: Bytes| Some(key.clone()).zip(self.registers.get(&key)?.clone());
                found.records = keys.into_iter().filter_map(stored).collect();
            }
            Io::Scan(range) => found = self.scan(&range),
            Io::Write { records, .. } => self.registers.extend(records),
            _ => {}
        }
        self.journal.complete(ticket, found).expect("the registers are intact");
    }

    fn scan(&mut self, range: &Range) -> Found {
        let end = range.end.clone().expect("a range of registers has an end");
        let mut within = self.registers.range(range.start.clone()..end);
        let mut found = Found::default();
        let mut examined = 0;
        while let Some((key, value)) =
            if range.reverse { within.next_back() } else { within.next() }
        {
            match value {
                Some(value) => found.records.push((key.clone(), value.clone())),
                None => found.tombstones.push(key.clone()),
            }
            examined += 1;
            if examined == READ_REGISTERS || Some(found.records.len() as u32) == range.limit {
                found.resume_after = Some(key.clone());
                break;
            }
        }
        self.examined += examined;
        found
    }
}

#[test]
fn only_the_first_scan_reads_the_tombstones() {
    for first_is_reverse in [false, true] {
        let mut store = Store::after_deletes();
        assert_eq!(store.list(first_is_reverse, None, true), [0, 3000, 5999]);
        assert!(store.examined >= 6000);
        for (reverse, is_aside) in [(false, false), (false, true), (true, false), (true, true)] {
            for limit in [None, Some(1), Some(2)] {
                assert_eq!(store.list(reverse, limit, is_aside), [0, 3000, 5999]);
                assert_eq!(store.examined, 3);
            }
        }
    }
}

#[test]
fn a_row_that_is_written_among_skipped_tombstones_is_found() {
    let mut store = Store::after_deletes();
    store.list(false, None, true);
    store.commit(Call::Put(vec![1, 4000]));
    for reverse in [false, true] {
        assert_eq!(store.list(reverse, None, true), [0, 1, 3000, 4000, 5999]);
        assert_eq!(store.examined, 5);
    }
}

#[test]
fn a_row_that_is_being_flushed_during_the_first_scan_is_found() {
    let mut store = Store::after_deletes();
    store.holds_flush = true;
    store.commit(Call::Put(vec![1700]));
    assert_eq!(store.list(false, None, true), [0, 1700, 3000, 5999]);

    store.holds_flush = false;
    let (ticket, write) = store.held.pop().expect("the flush has begun");
    store.perform(ticket, write);
    store.run();
    assert_eq!(store.list(false, None, true), [0, 1700, 3000, 5999]);
}
