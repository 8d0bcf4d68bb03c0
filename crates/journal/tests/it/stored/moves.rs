//! Moves between two journals, with one disturbance after each possible number of steps.

mod oversight;
mod unnoticed;
mod watches;

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{Config, Effect, Io, Journal, PeerRequest, Range, RangeMap, Reply, Request};

use super::salvage::salvage;
use super::{Call, Stored};

const KEYS: u32 = 100;
/// Enough steps for a move, and for the deletion of its leftovers.
const STEPS: usize = 200;

/// At first, journal 0 owns all keys. It keeps its leftovers until a test lets it sweep.
struct Pair {
    sides: [Stored; 2],
    /// The calls of clients that have ended.
    replies: Vec<(Call, Reply)>,
}

fn open(number: u32) -> Journal<Call> {
    open_with(number, Config::default())
}

fn open_with(number: u32, mut config: Config) -> Journal<Call> {
    config.load_keys = 5;
    let mut journal = Journal::new(config);
    let whole = RangeMap::new(vec![(Bytes::new(), 0)]).expect("one range has all keys");
    journal.share_keys(number, Arc::new(whole));
    journal
}

fn between(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Range {
    let mut range = Range::default();
    range.start = Bytes::copy_from_slice(start.as_ref());
    range.end = Some(Bytes::copy_from_slice(end.as_ref()));
    range
}

fn numbered(start: u32, end: u32) -> Range {
    between(start.to_be_bytes(), end.to_be_bytes())
}

impl Pair {
    fn new() -> Self {
        let mut sides = [0, 1].map(|number| Stored::of(open(number)));
        sides[0].call(Call::Put(KEYS, 1));
        sides[0].conditions.may_sweep_backlog = false;
        sides[1].conditions.may_sweep_backlog = true;
        Self { sides, replies: Vec::new() }
    }

    fn pull(&mut self, target: usize, range: &Range) {
        let request = PeerRequest::pull(range, 1 - target as u32);
        self.sides[target].journal.receive(Call::Nothing, request);
    }

    /// In each step, each journal completes one read or write, and its messages are delivered.
    fn run(&mut self, steps: usize) {
        for own in [0, 1].repeat(steps) {
            self.step(own);
        }
    }

    fn step(&mut self, own: usize) {
        let side = &mut self.sides[own];
        side.conditions.now += Duration::from_millis(10);
        side.max_io = 1;
        let replies = side.run();
        side.max_io = usize::MAX;
        let is_send = |effect: &mut _| matches!(effect, Effect::Io(_, Io::Send { .. }));
        let sends: Vec<_> = side.waiting.extract_if(.., is_send).collect();
        let peer = &mut self.sides[1 - own].journal;
        for effect in sends {
            if let Effect::Io(ticket, Io::Send { request, .. }) = effect {
                peer.receive(Call::Peer(ticket), request);
            }
        }
        for (call, reply) in replies {
            match call {
                Call::Peer(ticket) => drop(peer.complete_send(ticket, reply.into_response())),
                _ => self.replies.push((call, reply)),
            }
        }
    }

    /// Gives journal 0 a new leader. Journal 1 first answers what the old one has asked.
    fn change_leader(&mut self) {
        self.sides[1].run();
        self.sides[0].journal = open(0);
        self.sides[0].waiting.clear();
    }

    /// Runs a call that asserts something, in a journal that must own its key.
    fn check(&mut self, owner: usize, call: Call) {
        self.sides[owner].journal.submit(Request::new(call));
        self.run(10);
        assert_eq!(self.replies.pop(), Some((call, Reply::Done)));
    }

    /// Commits a call in journal 0, before journal 1 takes its next step.
    fn commit(&mut self, call: Call) {
        for (call, reply) in self.sides[0].call(call) {
            if let Call::Peer(ticket) = call {
                self.sides[1].journal.complete_send(ticket, reply.into_response());
            }
        }
    }
}

#[test]
fn a_new_leader_does_not_take_the_copy_of_a_returning_range_for_leftovers() {
    for steps in 0..40 {
        let mut pair = Pair::new();
        pair.pull(1, &numbered(0, KEYS));
        pair.run(STEPS);
        pair.pull(0, &numbered(10, 20));
        pair.run(3);
        pair.sides[0].conditions.may_sweep_backlog = true;
        // The target has to delete its leftovers up to the range, and then goes on beside the move.
        pair.run(steps);
        pair.change_leader();
        pair.run(STEPS);
        for key in 10..20 {
            pair.check(0, Call::Get(key));
        }
    }
}

#[test]
fn a_value_that_changes_under_a_key_outside_the_range_is_read_again() {
    for steps in 0.. {
        let mut pair = Pair::new();
        pair.pull(1, &between("a", "f"));
        pair.run(steps);
        pair.commit(Call::Nothing);
        if pair.sides[0].journal.intents().next().is_some() {
            assert!(steps > 3, "the range was locked at once");
            return;
        }
        for call in [
            Call::EditPage(1),
            Call::Rename("edited", "z"),
            Call::EditPageOf("z", 2),
            Call::Rename("z", "edited"),
        ] {
            pair.commit(call);
        }
        pair.run(STEPS);
        pair.check(1, Call::CheckPage(2));
    }
}

#[test]
fn a_recent_delete_is_noticed_after_a_move() {
    let mut pair = Pair::new();
    // The target stores the first deletes in entries before that of the handover.
    let mut config = Config::default();
    config.entry_bytes = 100;
    pair.sides[1].journal = open_with(1, config);
    // The source's clock, and so its versions, are ahead of the target's.
    pair.sides[0].conditions.unix_ms = 1_001_000;
    pair.sides[1].conditions.unix_ms = 1_000_000;
    for key in 10..50 {
        pair.commit(Call::Delete(key));
    }
    pair.pull(1, &numbered(10, 50));
    // The deletes come with the rows, and again with the lock.
    pair.run(2 * STEPS);
    for key in 10..50 {
        pair.check(1, Call::CheckDeleted(key));
    }
}

#[test]
fn a_range_read_waits_for_the_shared_lock_on_an_expired_row() {
    let mut pair = Pair::new();
    pair.pull(1, &numbered(10, 50));
    pair.run(STEPS);
    pair.commit(Call::Set { key: 5, bytes: 1, expires_at_ms: Some(1000) });
    pair.sides[1].journal.submit(Request::new(Call::Count));
    pair.step(1);
    pair.step(0);
    assert_eq!(pair.sides[0].journal.intents().count(), 1);

    pair.sides[0].conditions.expired_ms = Some(2000);
    assert_eq!(pair.sides[0].call(Call::CheckNotListed(5)), []);
    pair.run(STEPS);
    assert!(pair.replies.contains(&(Call::CheckNotListed(5), Reply::Done)), "{:?}", pair.replies);
}

#[test]
fn a_salvage_has_only_the_ranges_that_the_journal_owns() {
    let mut pair = Pair::new();
    pair.pull(1, &numbered(10, 40));
    while pair.sides[0].journal.intents().next().is_none() {
        assert_eq!(salvage(&pair.sides[1]).value_bytes.len(), 0);
        pair.run(1);
    }
    pair.run(STEPS);
    assert_eq!(pair.sides.each_ref().map(|side| salvage(side).value_bytes.len()), [70, 30]);
}
