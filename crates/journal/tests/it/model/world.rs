//! The scheduler, the leaders' I/O and the faults. Times are in milliseconds.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_journal::{
    Conditions, Config, Effect, Found, Io, Journal, Mutant, Reply, Row, Ticket, Usage,
};
use prost::Message;

use super::backup::Backup;
use super::client::{Call, Client, Role};
use super::oracle::{Oracle, State, TERM_SHIFT, apply};
use super::pages::Hidden;
use super::replicas::{ENTRY, HEAD, PAGE, ROW, Replica, get, read};
use super::{Bug, Random, Verdict, check};

const FAULTS_END: u64 = 1000;
const RUN_ENDS: u64 = 4000;
const MAX_SKEW: u64 = 150;

enum Event {
    Tick,
    Elect,
    /// A client's timer, which is void once its serial number has changed.
    Wake {
        client: usize,
        serial: u64,
    },
    Submit {
        term: usize,
        call: Box<Call>,
    },
    Reply(Box<Call>, Reply),
    Arrive {
        operation: usize,
        place: usize,
    },
    Complete {
        operation: usize,
        found: Found,
    },
}

/// A deposed leader keeps running until it is closed by chance.
struct Leader {
    journal: Option<Journal<Call>>,
    place: usize,
    skew: u64,
    /// Whether it has caught up, and reads only its own replica.
    reads_locally: bool,
    /// When its own replica has stored all of its writes, which it does in order.
    stored_at: u64,
    last_slot: u8,
}

struct Operation {
    term: usize,
    ticket: Ticket,
    io: Io,
    agreed: Vec<usize>,
    is_complete: bool,
}

/// Chances are in percent.
struct Faults {
    slow: u64,
    /// The chance of an election at a tick, and at a write to each kind of register.
    election: u64,
    aimed: [u64; 4],
    think_ms: u64,
}

pub(super) struct World {
    random: Random,
    bug: Option<Bug>,
    config: Config,
    limits: Usage,
    /// Whether leaders flush lazily and log splices.
    takes_shortcuts: bool,
    faults: Faults,
    now: u64,
    events: BTreeMap<u64, Vec<Event>>,
    replicas: [Replica; 3],
    /// By term.
    leaders: Vec<Leader>,
    operations: Vec<Operation>,
    clients: [Client; 5],
    oracle: Oracle,
}

impl World {
    pub(super) fn new(seed: u64, bug: Option<Bug>) -> Self {
        let mut random = Random::new(seed);
        let mut config = Config::default();
        config.entry_bytes = random.pick(&[120, 300, 2000]);
        config.slots = if config.entry_bytes < 300 { 16 } else { random.pick(&[10, 40]) };
        config.bulk_bytes = if seed % 4 == 3 { 2 * config.entry_bytes } else { 0 };
        if seed % 7 == 3 {
            config.slice_rows = 1 + (seed % 2) as usize;
        }
        if seed % 3 == 1 {
            config.min_gap_tombstones = (seed % 2) as usize;
        }
        config.load_keys = random.pick(&[1, 2]);
        config.flush_interval = Duration::from_millis(random.pick(&[5, 40, 200]));
        config.retention = Duration::from_millis(random.pick(&[0, 60, 500]));
        if let Some(Bug::Journal(mutant)) = bug {
            config.set_mutant(Some(mutant));
        }
        let mut limits = Usage::default();
        limits.unflushed_bytes = random.pick(&[0, 4000, 1 << 20, 1 << 20]);
        limits.cached_bytes = random.pick(&[0, 1000, 1 << 20]);
        limits.retained_bytes = random.pick(&[300, 1 << 20]);
        let faults = Faults {
            slow: random.pick(&[2, 8, 20]),
            election: random.pick(&[3, 10, 30]),
            aimed: [30, 10, 15, 40].map(|chance| random.pick(&[0, chance])),
            think_ms: random.pick(&[10, 40, 150]),
        };
        let backup = Role::Backup(Backup::default());
        let third = if seed % 3 == 2 { Role::Editor } else { Role::Worker };
        let roles = [Role::Worker, Role::Worker, third, Role::Watcher(None), backup];
        Self {
            random,
            bug,
            config,
            limits,
            takes_shortcuts: !seed.is_multiple_of(5),
            faults,
            now: 0,
            events: BTreeMap::new(),
            replicas: Default::default(),
            leaders: Vec::new(),
            operations: Vec::new(),
            clients: roles.map(Client::new),
            oracle: Oracle::default(),
        }
    }

    /// After the faults, all calls must end, and the rows alone must come to hold the state.
    pub(super) fn run(mut self) -> Verdict {
        self.elect();
        self.after(0, Event::Tick);
        (0..self.clients.len()).for_each(|client| self.wake(client, 0));
        while let Some((now, events)) = self.events.pop_first() {
            self.now = now;
            check(now < RUN_ENDS, "no progress")?;
            events.into_iter().try_for_each(|event| self.handle(event))?;
        }
        self.oracle.check_all_announced()?;
        let expected = self.oracle.state();
        for place in 0..3 {
            let quorum = [&self.replicas[place], &self.replicas[(place + 1) % 3]];
            let mut rows = State::new();
            let mut pages = Hidden::new();
            for key in quorum.iter().flat_map(|replica| replica.records.keys()) {
                match (key[0], get(quorum, key)) {
                    (ROW, Some(row)) => {
                        apply(&mut rows, &key.slice(1..), Row::decode(row).ok().as_ref());
                    }
                    (PAGE, Some(page)) => {
                        pages.extend(Row::decode(page).map(|page| (key.clone(), page)));
                    }
                    // A minority may keep an entry that was never committed.
                    (HEAD | ENTRY, _) | (_, None) => {}
                    _ => return Err("the sweep has left something"),
                }
            }
            check(rows == *expected, "the rows differ from the history")?;
            check(pages == self.oracle.hidden, "the pages differ from the history")?;
        }
        check(expected.values().all(|value| value.expires_at_ms.is_none()), "a row never expires")
    }

    fn handle(&mut self, event: Event) -> Verdict {
        match event {
            Event::Tick => self.tick(),
            Event::Elect => self.elect(),
            Event::Wake { client, serial } if serial == self.clients[client].serial => {
                self.send(client);
            }
            Event::Submit { term, call } => {
                if let Some(journal) = &mut self.leaders[term].journal {
                    call.submit(journal);
                    self.advance(term);
                }
            }
            Event::Reply(call, reply)
                if self.clients[call.client].awaits(&call, &reply, self.bug) =>
            {
                let client = call.client;
                self.clients[client].on_reply(*call, reply, &mut self.oracle, self.bug)?;
                let think_ms = self.random.below(self.faults.think_ms);
                self.wake(client, if self.clients[client].call.is_some() { 0 } else { think_ms });
            }
            Event::Arrive { operation, place } => self.arrive(operation, place)?,
            Event::Complete { operation, found } => {
                let Operation { term, ticket, .. } = self.operations[operation];
                let journal = self.leaders[term].journal.as_mut();
                if journal.is_some_and(|journal| journal.complete(ticket, found).is_err()) {
                    // A deposed leader can join its predecessor's parts to its successor's.
                    check(term < self.term(), "a corrupt journal")?;
                    self.close(term);
                }
                self.advance(term);
            }
            Event::Wake { .. } | Event::Reply(..) => {}
        }
        Ok(())
    }

    fn term(&self) -> usize {
        self.leaders.len() - 1
    }

    fn fault(&mut self, chance: u64) -> bool {
        self.now < FAULTS_END && self.random.percent(chance)
    }

    fn delay(&mut self) -> u64 {
        let bound = if self.fault(self.faults.slow) { 100 } else { 4 };
        1 + self.random.below(bound)
    }

    fn after(&mut self, delay: u64, event: Event) {
        self.events.entry(self.now + delay).or_default().push(event);
    }

    fn soon(&mut self, event: Event) {
        let delay = self.delay();
        self.after(delay, event);
    }

    fn wake(&mut self, client: usize, delay: u64) {
        self.after(delay, Event::Wake { client, serial: self.clients[client].serial });
    }

    fn other_than(&mut self, place: usize) -> usize {
        (place + self.random.pick(&[1, 2])) % 3
    }

    fn send(&mut self, client: usize) {
        if self.now < FAULTS_END || self.clients[client].call.is_some() {
            let call =
                self.clients[client].attempt(client, &mut self.random, &mut self.oracle, self.now);
            let term = self.term().saturating_sub(self.fault(15).into());
            self.soon(Event::Submit { term, call: Box::new(call) });
            let timeout = if self.fault(100) { self.random.pick(&[20, 80]) } else { 300 };
            self.wake(client, timeout);
        }
    }

    fn tick(&mut self) {
        if self.fault(self.faults.election) {
            self.elect();
        }
        // Copies ignore promises.
        if self.fault(10) {
            let from = self.random.pick(&[0, 1, 2]);
            let to = self.other_than(from);
            self.copy(from, to, 50);
        }
        let term = self.term();
        let Leader { place, reads_locally, .. } = self.leaders[term];
        if !reads_locally && self.random.percent(30) {
            let from = self.other_than(place);
            self.replicas[from].promise(term);
            self.copy(from, place, 100);
            self.leaders[term].reads_locally = true;
        }
        (term.saturating_sub(2)..=term).for_each(|term| self.advance(term));
        if !self.events.is_empty() || !self.leaders[term].journal.iter().all(Journal::is_idle) {
            self.after(20, Event::Tick);
        }
    }

    fn copy(&mut self, from: usize, to: usize, chance: u64) {
        for (key, (ballot, value)) in self.replicas[from].records.clone().iter() {
            if self.random.percent(chance) {
                self.replicas[to].store(key, *ballot, value.as_ref());
            }
        }
    }

    fn elect(&mut self) {
        let term = self.leaders.len();
        for old in term.saturating_sub(3)..term {
            if old + 3 == term || self.random.percent(30) {
                self.close(old);
            }
        }
        let place = self.random.pick(&[0, 1, 2]);
        for voter in [place, self.other_than(place)] {
            self.replicas[voter].promise(term);
        }
        self.leaders.push(Leader {
            journal: Some(Journal::new(self.config)),
            place,
            skew: self.random.pick(&[0, MAX_SKEW]),
            reads_locally: self.config.mutant() == Some(Mutant::ReadBeforeCatchUp),
            stored_at: 0,
            last_slot: 0,
        });
        self.advance(term);
    }

    fn close(&mut self, term: usize) {
        for (call, reply) in self.leaders[term].journal.take().into_iter().flat_map(Journal::close)
        {
            self.soon(Event::Reply(Box::new(call), reply));
        }
    }

    fn advance(&mut self, term: usize) {
        let unix_ms = self.now + self.leaders[term].skew;
        let mut conditions = Conditions::new(Duration::from_millis(self.now), unix_ms);
        conditions.expired_ms.take_if(|_| self.fault(5));
        conditions.min_version = (term as u64) << TERM_SHIFT;
        conditions.limits = self.limits;
        conditions.announces_expiry = true;
        conditions.flushes_lazily = self.takes_shortcuts;
        conditions.logs_splices = self.takes_shortcuts;
        let Leader { journal: Some(journal), place, reads_locally, .. } = &mut self.leaders[term]
        else {
            return;
        };
        if *reads_locally && term.is_multiple_of(2) {
            *journal.cache() = Some(Box::new(self.replicas[*place].clone()));
        }
        let mut effects = Vec::new();
        journal.advance(
            conditions,
            |call, rows| call.evaluate(rows, conditions.expired_ms),
            &mut effects,
        );
        *journal.cache() = None;
        for effect in effects {
            match effect {
                Effect::Io(ticket, io) => self.start(term, ticket, io),
                Effect::Reply(call, reply) => {
                    if reply == Reply::Done {
                        self.oracle.answered_term = self.oracle.answered_term.max(term);
                    }
                    self.soon(Event::Reply(Box::new(call), reply));
                }
                other => unreachable!("{other:?}"),
            }
        }
    }

    fn start(&mut self, term: usize, ticket: Ticket, io: Io) {
        let operation = self.operations.len();
        if matches!(io, Io::Yield) {
            // Most turns are far shorter than a round trip.
            let delay = if self.fault(10) { self.delay() } else { 0 };
            self.after(delay, Event::Complete { operation, found: Found::default() });
            self.operations.push(Operation {
                term,
                ticket,
                io,
                agreed: vec![],
                is_complete: false,
            });
            return;
        }
        let own = self.leaders[term].place;
        let other = self.other_than(own);
        let mut delay = self.delay();
        if matches!(io, Io::ScanEntries(_)) {
            delay += self.leaders[term].stored_at.saturating_sub(self.now);
        }
        self.after(delay, Event::Arrive { operation, place: other });
        if let Io::Write { records, .. } = &io {
            if let [(key, Some(head)), ..] = &records[..]
                && key[0] == HEAD
            {
                self.oracle.proposed_head(head.clone());
            }
            let stored_at = self.leaders[term].stored_at.max(self.now + self.delay());
            self.leaders[term].stored_at = stored_at;
            self.after(stored_at - self.now, Event::Arrive { operation, place: own });
            if !self.fault(40) {
                self.soon(Event::Arrive { operation, place: 3 - own - other });
            }
            let kind =
                records.first().map_or(ROW, |(key, _)| if key[0] < PAGE { key[0] } else { ROW });
            if term == self.term() && self.fault(self.faults.aimed[usize::from(kind)]) {
                self.after(2, Event::Elect);
            }
        }
        self.operations.push(Operation {
            term,
            ticket,
            io,
            agreed: Vec::new(),
            is_complete: false,
        });
    }

    fn arrive(&mut self, operation: usize, place: usize) -> Verdict {
        let Operation { term, ref io, .. } = self.operations[operation];
        let Leader { place: own, reads_locally, last_slot, .. } = self.leaders[term];
        let is_current = self.replicas[place].promise(term);
        let found = match io.clone() {
            Io::Write { records, must_be_readable, .. } if is_current => {
                self.accept(operation, place, &records)?;
                let Operation { agreed, is_complete, .. } = &mut self.operations[operation];
                let is_enough = agreed.len() >= 2 && (agreed.contains(&own) || !must_be_readable);
                (is_enough && !core::mem::replace(is_complete, true)).then(Found::default)
            }
            // Some records of a refused write still arrive, as late copies.
            Io::Write { records, .. } => {
                let forwards = self.config.mutant() == Some(Mutant::ForwardWrite);
                let ballot =
                    if forwards { (self.term(), self.operations.len()) } else { (term, operation) };
                for (key, value) in records.iter().filter(|_| self.random.percent(25)) {
                    self.replicas[place].store(key, ballot, value.as_ref());
                }
                None
            }
            Io::Confirm if self.bug == Some(Bug::CheckByVotes) && term < self.term() => {
                let next = [ENTRY, !0, !0, !0, !((last_slot + 1) % self.config.slots as u8)];
                get([&self.replicas[own], &self.replicas[place]], &next)
                    .is_none()
                    .then(Found::default)
            }
            Io::Confirm => (is_current && self.replicas[own].promise(term)).then(Found::default),
            // Its own replica may have refused an entry, and then never has all completed writes.
            Io::ScanEntries(_) if self.replicas[own].promised > term => None,
            Io::Announce { .. } if self.leaders[term].journal.is_none() => None,
            Io::Announce { number, notices, .. } => {
                self.oracle.announced(number, notices)?;
                Some(Found::default())
            }
            io => {
                let other = if reads_locally { own } else { place };
                Some(read(
                    [&self.replicas[own], &self.replicas[other]],
                    &io,
                    self.random.pick(&[1, 3, 20]),
                ))
            }
        };
        if let Some(found) = found {
            self.soon(Event::Complete { operation, found });
        }
        Ok(())
    }

    fn accept(
        &mut self,
        operation: usize,
        place: usize,
        records: &[(Bytes, Option<Bytes>)],
    ) -> Verdict {
        let Operation { term, agreed, .. } = &mut self.operations[operation];
        agreed.push(place);
        for (key, value) in records {
            self.replicas[place].store(key, (*term, operation), value.as_ref());
            if let (&[ENTRY, .., slot], Some(entry), 2) = (&key[..], value, agreed.len()) {
                self.leaders[*term].last_slot = !slot;
                self.oracle.chosen(entry.clone(), self.now + MAX_SKEW)?;
            }
        }
        Ok(())
    }
}
