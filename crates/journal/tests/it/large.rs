//! The costs of large transactions across two journals. The model has their faults.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{
    Conditions, Config, Detail, Effect, Extent, Found, Guesses, Io, Journal, Miss, Range, RangeMap,
    Reply, Request, Row, Ticket, Transaction,
};
use prost::Message;

const ENTRY_BYTES: usize = 8 << 10;
const LIMIT_BYTES: usize = 256 << 10;

type Script = Box<dyn Fn(&mut Transaction<'_>) -> Result<(), Miss>>;

enum Call {
    Client(Script),
    /// The number of the journal that has sent it, and its ticket, unless it has timed out.
    Peer(Option<(usize, Ticket)>),
}

/// The journal 0 has the keys below `m`, and gets all transactions.
struct Pair {
    journals: [Journal<Call>; 2],
    registers: [BTreeMap<Bytes, Bytes>; 2],
    step: u64,
    /// Whether each request of more than half an entry times out, and arrives nevertheless.
    is_slow: bool,
    costs: Costs,
}

/// What the last transaction has caused.
#[derive(Debug, Default)]
struct Costs {
    evaluations: usize,
    sent_bytes: usize,
    largest_message: usize,
    participant_yields: usize,
}

impl Pair {
    fn new() -> Self {
        let mut config = Config::default();
        config.entry_bytes = ENTRY_BYTES;
        config.transaction_bytes = LIMIT_BYTES;
        config.load_keys = 16;
        config.slice_rows = 32;
        let ranges =
            RangeMap::new(vec![(Bytes::new(), 0), ("m".into(), 1)]).expect("the boundaries rise");
        let journals = [0, 1].map(|number| {
            let mut journal = Journal::new(config);
            journal.share_keys(number, Arc::new(ranges.clone()));
            journal
        });
        let registers = Default::default();
        Self { journals, registers, step: 0, is_slow: false, costs: Costs::default() }
    }

    /// Runs a transaction until it has succeeded, and released its locks.
    fn run(&mut self, script: impl Fn(&mut Transaction<'_>) -> Result<(), Miss> + 'static) {
        self.costs = Costs::default();
        self.journals[0].submit(Request::new(Call::Client(Box::new(script))));
        let mut replies = Vec::new();
        let deadline = self.step + 20_000;
        while replies.is_empty() || self.journals[1].intents().next().is_some() {
            self.step += 1;
            assert!(self.step < deadline, "the transaction never ends: {:?}", self.costs);
            for number in [0, 1] {
                self.advance(number, &mut replies);
            }
        }
        assert_eq!(replies, [Reply::Done]);
    }

    fn advance(&mut self, number: usize, replies: &mut Vec<Reply>) {
        let mut conditions = Conditions::new(Duration::from_millis(self.step), self.step);
        conditions.peers_are_current = true;
        conditions.limits.unflushed_bytes = LIMIT_BYTES as u64;
        let evaluate = |call: &mut Call, rows: &mut Transaction<'_>| {
            let Call::Client(script) = call else { return Ok(()) };
            self.costs.evaluations += 1;
            script(rows)
        };
        let mut effects = Vec::new();
        self.journals[number].advance(conditions, evaluate, &mut effects);
        for effect in effects {
            match effect {
                Effect::Io(ticket, Io::Send { journal, request, .. }) => {
                    let bytes = request.encoded_len();
                    self.count_message(bytes);
                    let mut ticket = Some(ticket);
                    if self.is_slow && bytes > ENTRY_BYTES / 2 {
                        self.journals[number]
                            .complete_send(ticket.take().expect("it was just set"), None);
                    }
                    let sender = ticket.map(|ticket| (number, ticket));
                    self.journals[journal as usize].receive(Call::Peer(sender), request);
                }
                Effect::Io(ticket, io) => {
                    if matches!(io, Io::Yield) && number == 1 {
                        self.costs.participant_yields += 1;
                    }
                    let found = perform(&mut self.registers[number], io);
                    self.journals[number]
                        .complete(ticket, found)
                        .expect("the registers are intact");
                }
                Effect::Reply(Call::Client(_), reply) => replies.push(reply),
                Effect::Reply(Call::Peer(Some((sender, ticket))), reply) => {
                    let response = reply.into_response();
                    self.count_message(response.as_ref().map_or(0, Bytes::len));
                    assert!(self.journals[sender].complete_send(ticket, response).is_none());
                }
                _ => {}
            }
        }
    }

    fn count_message(&mut self, bytes: usize) {
        self.costs.sent_bytes += bytes;
        self.costs.largest_message = self.costs.largest_message.max(bytes);
    }

    /// Stores the keys of these numbers in the journal 1, with values of this size.
    fn fill(&mut self, numbers: core::ops::Range<usize>, value_bytes: usize) {
        for first in numbers.clone().step_by(50) {
            let part = first..numbers.end.min(first + 50);
            self.run(move |rows| {
                part.clone()
                    .for_each(|number| rows.put(key(number), Row::new(vec![7; value_bytes])));
                Ok(())
            });
        }
    }

    fn assert_keys(&mut self, expected: u64) {
        self.run(move |rows| {
            assert_eq!(rows.count_keys()?, expected);
            Ok(())
        });
    }
}

fn perform(registers: &mut BTreeMap<Bytes, Bytes>, io: Io) -> Found {
    let mut found = Found::default();
    match io {
        Io::Get(keys) => {
            let stored = |key: Bytes| Some((key.clone(), registers.get(&key)?.clone()));
            found.records = keys.into_iter().filter_map(stored).collect();
        }
        Io::Scan(range) | Io::ScanEntries(range) => {
            let later = registers.range(range.start.clone()..);
            let within = later.take_while(|(key, _)| range.contains(key));
            found.records.extend(within.map(|(key, value)| (key.clone(), value.clone())));
            if range.reverse {
                found.records.reverse();
            }
            if found.records.len() > 32 {
                found.records.truncate(32);
                found.resume_after = Some(found.records[31].0.clone());
            }
        }
        Io::Write { records, .. } => {
            for (key, value) in records {
                registers.remove(&key);
                registers.extend(Some(key).zip(value));
            }
        }
        _ => {}
    }
    found
}

fn key(number: usize) -> Bytes {
    format!("page:{number:05}").into()
}

#[test]
fn a_resolution_arrives_once_although_each_of_its_parts_times_out() {
    let mut pair = Pair::new();
    pair.is_slow = true;
    pair.run(|rows| {
        (0..20).for_each(|number| rows.put(key(number), Row::new(vec![7; 10_000])));
        Ok(())
    });
    let Costs { sent_bytes, largest_message, .. } = pair.costs;
    assert!(largest_message < ENTRY_BYTES + 100 && sent_bytes < 220_000, "{:?}", pair.costs);
    pair.is_slow = false;
    pair.assert_keys(20);
}

#[test]
fn a_value_far_above_the_limit_of_a_transaction_is_renamed_to_another_journal_and_back() {
    const PAGES: u32 = 1000;
    let page = |number: u32| Bytes::from(format!("{number:1000}"));
    let mut pair = Pair::new();
    for first in (0..PAGES).step_by(100) {
        pair.run(move |rows| {
            (first..first + 100).for_each(|number| rows.put_page(1, number, page(number)));
            let mut root = Row::new("root");
            root.extent = Some(Extent::new(1, first + 100));
            rows.put("draft", root);
            Ok(())
        });
    }
    for (from, to) in [("draft", "published"), ("published", "archived")] {
        pair.run(move |rows| {
            let mut root = rows.get(from.as_bytes())?.unwrap().clone();
            root.version = 0;
            rows.delete(from);
            rows.put(to, root);
            Ok(())
        });
        assert!(pair.costs.largest_message < 2 * ENTRY_BYTES, "{:?}", pair.costs);
        for first in (0..PAGES).step_by(100) {
            pair.run(move |rows| {
                let id = rows.get(to.as_bytes())?.unwrap().extent.unwrap().id();
                rows.load_pages(id, first..first + 100)?;
                for number in first..first + 100 {
                    assert_eq!(rows.get_page(id, number)?, Some(page(number)));
                }
                Ok(())
            });
        }
        pair.assert_keys(1);
    }
}

#[test]
fn keys_that_a_transaction_finds_as_it_runs_are_fetched_in_few_rounds() {
    let mut pair = Pair::new();
    pair.fill(0..600, 100);
    pair.run(|rows| {
        let mut guesses = Guesses::default();
        // Like most scripts, this one cannot go on with a key that is absent.
        let mut read = || {
            for number in 0..600 {
                let Some(row) = rows.get_or_guess(&key(number), Detail::Value, &mut guesses)?
                else {
                    return Ok(false);
                };
                assert_eq!(row.value.len(), 100);
            }
            Ok(true)
        };
        let result = read();
        if let Some(miss) = guesses.into_miss() {
            return Err(miss);
        }
        assert!(result?);
        Ok(())
    });
    assert!(pair.costs.evaluations <= 8, "{:?}", pair.costs);
    assert!(pair.costs.largest_message < 2 * ENTRY_BYTES, "{:?}", pair.costs);
}

#[test]
fn keys_are_listed_and_deleted_without_their_values_and_in_slices() {
    let mut pair = Pair::new();
    pair.fill(0..600, 2000);
    pair.run(|rows| {
        let mut rest = Range::of_prefix("page:".into());
        loop {
            let page = rows.list(&rest)?;
            page.rows.iter().for_each(|found| rows.delete(&found.key));
            let Some(last) = page.resume_after else { return Ok(()) };
            rest.start = [&last[..], &[0]].concat().into();
        }
    });
    let Costs { evaluations, sent_bytes, participant_yields, .. } = pair.costs;
    assert!(evaluations < 30 && sent_bytes < 600 * 2000 / 2, "{:?}", pair.costs);
    assert!(participant_yields > 600 / 32, "{:?}", pair.costs);
    pair.assert_keys(0);
}
