//! The journals, the network between them, and their clients.

mod contention;
mod following;
mod moves;
mod rollbacks;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{
    Attempt, Conditions, Config, Cursor, Effect, Found, Io, Journal, Mutant, Notice, PeerRequest,
    Range, RangeMap, Reply, Request, Ticket, Transaction, Watch,
};
use prost::Message;

use super::super::{Random, Verdict, check};
use super::operation::{Counted, LEASE, Observed, Operation, RANGES, counter};
use super::order::{Finished, Places, check_cuts, serialize};
use following::Following;
use moves::Moves;
use rollbacks::Rollbacks;

const JOURNALS: u32 = 3;
const CLIENTS: usize = 5;
/// A step takes a millisecond. After the faulty ones, all must end within the calm ones.
const FAULTY_STEPS: u64 = 2500;
const CALM_STEPS: u64 = 20_000;
const FALSE_ALARM: &str = "a loss is reported without a rollback";

#[derive(Clone, Debug)]
enum Call {
    Client {
        client: usize,
        id: u64,
        attempt: u32,
        operation: Operation,
        observed: Observed,
    },
    Peer(Sender),
    Watch,
    /// A request for the number of keys in this journal.
    Count(u32),
    /// From the operator of moves, and from its watcher of a journal.
    Report,
    Follow(u32),
    /// From the watcher with this index, which follows its keys across moves.
    Follower {
        index: usize,
        journal: u32,
        is_question: bool,
    },
}

#[derive(Clone, Copy, Debug)]
struct Sender {
    journal: u32,
    term: u32,
    ticket: Ticket,
}

enum Packet {
    Request { to: u32, sender: Sender, request: PeerRequest },
    Response { sender: Sender, response: Option<Bytes> },
}

/// A journal's leader, and the registers that its quorum has.
struct Site {
    journal: Journal<Call>,
    term: u32,
    registers: BTreeMap<Bytes, Bytes>,
    io: VecDeque<(Ticket, Io)>,
    announcements: VecDeque<(Ticket, Vec<Notice>)>,
    /// Until this step, its quorum does not respond.
    stalled_until: u64,
    /// Before this step, it sends only what the last release understands.
    upgrade_step: u64,
}

struct Running {
    id: u64,
    operation: Operation,
    began: u64,
    attempt: u32,
    anchor: u64,
    is_sent: bool,
    route: Route,
    /// Whether the lease was announced as expired when it began.
    follows_expiry: bool,
}

/// Where a client sends its next attempt.
#[derive(Clone, Copy)]
enum Route {
    ByMap,
    Redirected(u32),
    /// Its outcome is unknown after a move, so it asks each journal for the receipt.
    Searching(u32),
}

pub(super) struct Cluster {
    random: Random,
    config: Config,
    ranges: Arc<RangeMap>,
    step: u64,
    /// In percent of the requests, and in leaders per 10,000 steps.
    loss: u64,
    crashes: u64,
    stresses_parts: bool,
    sites: Vec<Site>,
    /// Each with the step at which it arrives.
    network: Vec<(u64, Packet)>,
    clients: Vec<Option<Running>>,
    /// The responses to [`Call::Count`].
    counts: Vec<(u32, Reply)>,
    last_id: u64,
    history: Vec<Finished>,
    announced: Vec<u64>,
    is_lease_expired: bool,
    changes: Option<kvorum_journal::Changes>,
    moves: Option<Moves>,
    rollbacks: Option<Rollbacks>,
    following: Vec<Following>,
}

impl Cluster {
    pub(super) fn new(seed: u64, mutant: Option<Mutant>) -> Self {
        let mut random = Random::new(seed);
        let mut config = Config::default();
        config.set_mutant(mutant);
        config.entry_bytes = random.pick(&[96, 4096]);
        config.copy_lifetime = Duration::from_secs(1);
        config.flush_interval = Duration::from_millis(random.pick(&[30, 1000]));
        if seed % 4 == 1 {
            config.slice_rows = 2;
        }
        let start = |range| if range == 0 { Bytes::new() } else { counter(range) };
        let ranges = (0..RANGES).map(|range| (start(range), range % JOURNALS)).collect();
        let mut cluster = Self {
            config,
            ranges: Arc::new(RangeMap::new(ranges).expect("the boundaries rise")),
            step: 0,
            loss: random.pick(&[0, 2, 8]),
            crashes: random.pick(&[0, 20, 80]),
            stresses_parts: false,
            random,
            sites: Vec::new(),
            network: Vec::new(),
            clients: (0..CLIENTS).map(|_| None).collect(),
            counts: Vec::new(),
            last_id: 0,
            history: Vec::new(),
            announced: vec![0; RANGES as usize],
            is_lease_expired: false,
            changes: None,
            moves: None,
            rollbacks: None,
            following: Vec::new(),
        };
        for number in 0..JOURNALS {
            cluster.sites.push(Site {
                journal: cluster.open(number),
                term: 0,
                registers: BTreeMap::new(),
                io: VecDeque::new(),
                announcements: VecDeque::new(),
                stalled_until: 0,
                upgrade_step: [0, 0, 300, u64::MAX, 300][(seed % 5) as usize],
            });
        }
        cluster
    }

    fn upgrade_at(&mut self, step: u64) {
        for site in &mut self.sites {
            site.upgrade_step = step;
        }
    }

    /// The clients use only the value with pages, which is larger than an entry. Its copies and
    /// resolutions lose many parts, and some packets are delayed for longer than a copy is kept.
    pub(super) fn stressing_parts(mut self) -> Self {
        self.stresses_parts = true;
        self.upgrade_at(300);
        self.loss = 0;
        self.config.entry_bytes = 96;
        self.config.copy_lifetime = Duration::from_millis(150);
        for number in 0..JOURNALS {
            self.sites[number as usize].journal = self.open(number);
        }
        self
    }

    pub(super) fn run(mut self) -> Verdict {
        self.begin(0, Operation::Create);
        self.settle()?;
        // A move from before the upgrade is not traced, and ends its watches.
        if self.moves.is_some() && self.sites.iter().all(|site| site.upgrade_step == 0) {
            self.start_following();
        }
        for _ in 0..FAULTY_STEPS {
            let client = self.random.below(CLIENTS as u64) as usize;
            if self.stresses_parts {
                if client < 2 && self.clients[client].is_none() {
                    let operation = Operation::on_large_value(&mut self.random);
                    self.begin(client, operation);
                }
            } else if self.clients[client].is_none() {
                let operation = Operation::random(&mut self.random);
                self.begin(client, operation);
            }
            self.inject_fault()?;
            self.operate_moves();
            self.follow(5)?;
            self.advance(true)?;
        }
        self.settle()?;
        let ranges = (0..RANGES).collect();
        self.begin(0, Operation::Update { ranges, writes: 0, declares_keys: true });
        self.begin(1, Operation::Move { to: 0, edit: None });
        self.settle()?;
        let counters = serialize(&self.history)?;
        check(counters == self.announced, "a message is lost")?;
        if self.moves.is_some() {
            self.check_following(&counters)?;
            return self.check_moves();
        }
        let places = self.read_feeds()?;
        check_cuts(&self.history, &places)
    }

    fn open(&self, number: u32) -> Journal<Call> {
        let mut journal = Journal::new(self.config);
        journal.share_keys(number, Arc::clone(&self.ranges));
        journal
    }

    fn begin(&mut self, client: usize, operation: Operation) {
        self.last_id += 1;
        // An anchor may be ahead of all clocks.
        let anchor = if self.random.percent(50) { (self.step + 1100) << 8 } else { 0 };
        self.clients[client] = Some(Running {
            id: self.last_id,
            operation,
            began: self.step,
            attempt: 0,
            anchor,
            is_sent: false,
            route: Route::ByMap,
            follows_expiry: self.is_lease_expired,
        });
    }

    /// Runs without faults, until all clients are served and all keys are free.
    fn settle(&mut self) -> Verdict {
        for _ in 0..CALM_STEPS {
            self.advance(false)?;
            let is_busy = |site: &Site| {
                site.journal.intents().next().is_some()
                    || !site.io.is_empty()
                    || !site.announcements.is_empty()
                    || site.journal.has_backlog()
            };
            if self.clients.iter().all(Option::is_none) && !self.sites.iter().any(is_busy) {
                return Ok(());
            }
        }
        Err("a transaction or a lock never ends")
    }

    fn inject_fault(&mut self) -> Verdict {
        let number = self.random.below(JOURNALS.into()) as u32;
        let site = &mut self.sites[number as usize];
        if self.random.below(10_000) < self.crashes / 4 {
            site.stalled_until = self.step + self.random.pick(&[30, 600]);
        }
        // A client's request times out.
        let late = self.random.below(300 * CLIENTS as u64) as usize;
        if site
            .journal
            .withdraw(|call| matches!(call, Call::Client { client, .. } if *client == late))
            && let Some(running) = &mut self.clients[late]
        {
            running.is_sent = false;
        }
        if self.random.below(10_000) < self.crashes {
            let site = &mut self.sites[number as usize];
            // The write in flight may have reached a quorum.
            if let Some((_, io)) = site.io.pop_front().filter(|_| self.random.percent(50)) {
                site.perform(io);
            }
            self.change_leader(number)?;
        }
        Ok(())
    }

    fn change_leader(&mut self, number: u32) -> Verdict {
        let successor = self.open(number);
        let site = &mut self.sites[number as usize];
        site.io.clear();
        site.announcements.clear();
        site.term += 1;
        for (call, reply) in std::mem::replace(&mut site.journal, successor).close() {
            self.on_reply(call, reply, true)?;
        }
        Ok(())
    }

    fn advance(&mut self, is_faulty: bool) -> Verdict {
        self.step += 1;
        self.submit();
        let step = self.step;
        let arrived: Vec<_> = self.network.extract_if(.., |(due, _)| *due <= step).collect();
        for (_, packet) in arrived {
            self.deliver(packet, is_faulty)?;
        }
        for number in 0..JOURNALS {
            self.complete_io(number)?;
            for effect in self.sites[number as usize].advance(number, step) {
                let site = &mut self.sites[number as usize];
                match effect {
                    Effect::Io(ticket, Io::Send { journal, request, .. }) => {
                        let sender = Sender { journal: number, term: site.term, ticket };
                        self.send(journal, sender, request, is_faulty);
                    }
                    Effect::Io(ticket, Io::Announce { notices, .. }) => {
                        site.announcements.push_back((ticket, notices));
                    }
                    Effect::Io(ticket, io) => site.io.push_back((ticket, io)),
                    Effect::Reply(call, reply) => self.on_reply(call, reply, is_faulty)?,
                    other => unreachable!("{other:?}"),
                }
            }
            let has_loss = self.sites[number as usize].journal.has_loss();
            check(!has_loss || self.rollbacks.is_some(), FALSE_ALARM)?;
        }
        Ok(())
    }

    fn submit(&mut self) {
        for (client, running) in self.clients.iter_mut().enumerate() {
            let Some(running) = running.as_mut().filter(|running| !running.is_sent) else {
                continue;
            };
            running.is_sent = true;
            running.attempt += 1;
            let Running { id, attempt, anchor, ref operation, .. } = *running;
            let observed = Observed::default();
            let call = Call::Client { client, id, attempt, operation: operation.clone(), observed };
            let mut request = Request::new(call);
            if operation.may_write() {
                let mut sent = Attempt::new(id.into(), Some(anchor));
                sent.is_retry = attempt > 1;
                request.attempt = Some(sent);
            }
            request.home = Some(operation.first_key());
            request.has_priority = matches!(operation, Operation::Cut { .. });
            let journal = match running.route {
                Route::ByMap => self.ranges.owner(&operation.first_key()),
                Route::Redirected(journal) => journal,
                Route::Searching(journal) => {
                    request.home = None;
                    request.attempt.as_mut().expect("only an attempt is unknown").anchor = None;
                    journal
                }
            };
            if let Route::Redirected(_) = running.route {
                running.route = Route::ByMap;
            }
            self.sites[journal as usize].journal.submit(request);
        }
    }

    fn complete_io(&mut self, number: u32) -> Verdict {
        let site = &mut self.sites[number as usize];
        if self.step >= site.stalled_until
            && self.random.percent(70)
            && let Some((ticket, io)) = site.io.pop_front()
        {
            let found = site.perform(io);
            site.journal.complete(ticket, found).map_err(|_| "a register is corrupt")?;
        }
        if self.random.percent(15)
            && let Some((ticket, notices)) = site.announcements.pop_front()
        {
            site.journal.complete(ticket, Found::default()).expect("there is nothing to decode");
            for notice in notices {
                self.on_notice(&notice)?;
            }
        }
        Ok(())
    }

    fn on_notice(&mut self, notice: &Notice) -> Verdict {
        if notice.is_expiry {
            self.is_lease_expired |= notice.bytes == LEASE;
            return Ok(());
        }
        let Counted { range, value, .. } = decode(&notice.bytes)?;
        let last = &mut self.announced[range as usize];
        check(value <= *last + 1, "a message overtakes an earlier one")?;
        *last = value.max(*last);
        Ok(())
    }

    fn send(&mut self, to: u32, sender: Sender, request: PeerRequest, is_faulty: bool) {
        let is_part = request.clone().into_repetition() != request;
        let loss = if self.stresses_parts && is_part { 20 } else { self.loss };
        if is_faulty && self.random.percent(loss) {
            self.post(Packet::Response { sender, response: None }, is_faulty);
            // The sender has given up, but the request may only be late.
            if self.random.percent(50) {
                return;
            }
        }
        if is_faulty && self.random.percent(loss) {
            let mut request = request.clone();
            if self.random.percent(30) {
                request = request.into_repetition();
            }
            let longest = self.random.pick(&[60, 60, 700]);
            let repeated = Packet::Request { to, sender, request };
            self.network.push((self.step + self.random.below(longest), repeated));
        }
        self.post(Packet::Request { to, sender, request }, is_faulty);
    }

    fn post(&mut self, packet: Packet, is_faulty: bool) {
        let is_late = is_faulty && self.random.below(400) < self.loss;
        let mut delay = self.random.below(if is_late { 700 } else { 3 });
        if self.stresses_parts && is_faulty && self.random.percent(2) {
            delay += 300;
        }
        self.network.push((self.step + delay, packet));
    }

    fn deliver(&mut self, packet: Packet, is_faulty: bool) -> Verdict {
        match packet {
            Packet::Request { to, sender, request } => {
                self.sites[to as usize].journal.receive(Call::Peer(sender), request);
            }
            Packet::Response { sender, response } => {
                let site = &mut self.sites[sender.journal as usize];
                if site.term == sender.term
                    && let Some(call) = site.journal.complete_send(sender.ticket, response)
                {
                    self.on_reply(call, Reply::NotRun, is_faulty)?;
                }
            }
        }
        Ok(())
    }

    fn on_reply(&mut self, call: Call, reply: Reply, is_faulty: bool) -> Verdict {
        let (client, observed) = match (call, reply) {
            (Call::Peer(sender), reply) => {
                let response = reply.into_response();
                self.post(Packet::Response { sender, response }, is_faulty);
                return Ok(());
            }
            (Call::Watch, Reply::Changes(changes)) => {
                self.changes = Some(changes);
                return Ok(());
            }
            (Call::Count(journal), reply) => {
                self.counts.push((journal, reply));
                return Ok(());
            }
            (Call::Follower { index, journal, is_question }, reply) => {
                return self.on_follower_reply(index, journal, is_question, reply);
            }
            (Call::Report, reply) => return self.on_report(reply),
            (Call::Follow(journal), reply) => return self.on_feed(journal, reply),
            (Call::Client { client, .. }, Reply::Moved(journal)) => {
                let running = self.clients[client].as_mut().expect("it waits for this reply");
                running.attempt -= 1;
                running.is_sent = false;
                running.route = Route::Redirected(journal);
                return Ok(());
            }
            (Call::Client { client, observed, .. }, reply)
                if self.rollbacks.is_some() && !matches!(reply, Reply::StaleAnchor(_)) =>
            {
                return self.on_reply_beside_rollbacks(client, &observed, &reply);
            }
            (_, Reply::Incomplete) => return Err(FALSE_ALARM),
            (Call::Client { client, .. }, Reply::Unknown) if self.moves.is_some() => {
                let running = self.clients[client].as_mut().expect("it waits for this reply");
                running.is_sent = false;
                running.route = match running.route {
                    Route::Searching(last) if last + 1 == JOURNALS => {
                        running.attempt = 0;
                        Route::ByMap
                    }
                    Route::Searching(last) => Route::Searching(last + 1),
                    _ => Route::Searching(0),
                };
                return Ok(());
            }
            (Call::Client { client, observed, .. }, Reply::Done) => (client, observed),
            (Call::Client { client, .. }, Reply::Repeated { output, .. }) => {
                (client, decode(&output)?)
            }
            (Call::Client { client, attempt, .. }, Reply::NotRun | Reply::InDoubt) => {
                let running = self.clients[client].as_mut().expect("it waits for this reply");
                assert_eq!(running.attempt, attempt);
                running.is_sent = false;
                return Ok(());
            }
            (Call::Client { client, .. }, Reply::StaleAnchor(anchor)) => {
                let running = self.clients[client].as_mut().expect("it waits for this reply");
                (running.anchor, running.attempt, running.is_sent) = (anchor, 0, false);
                return Ok(());
            }
            (call, reply) => panic!("{call:?} has ended with {reply:?}"),
        };
        let running = self.clients[client].take().expect("it waits for this reply");
        check(!observed.has_old_version, "a key's version falls")?;
        check(!observed.has_broken_value, "a moved value is lost, doubled or incomplete")?;
        check(!observed.has_wrong_count, "a count sees half a transaction")?;
        check(!(observed.has_lease && running.follows_expiry), "an expired key has returned")?;
        self.history.push(Finished { began: running.began, ended: self.step, observed });
        Ok(())
    }

    fn read_feeds(&mut self) -> Result<Places, &'static str> {
        let mut places = Places::new();
        for number in 0..JOURNALS {
            let mut watch = Watch::default();
            watch.from = Some(Cursor::new(1, 0));
            loop {
                self.sites[number as usize].journal.watch(Call::Watch, watch.clone());
                let changes = loop {
                    self.advance(false)?;
                    if let Some(changes) = self.changes.take() {
                        break changes;
                    }
                };
                for event in changes.events.into_iter().filter(|event| event.key.len() == 1) {
                    let row = event.row.expect("no counter is deleted");
                    let Counted { writer, .. } = decode(&row.value)?;
                    places.entry(writer).or_default().push((number, event.cursor));
                }
                if watch.from.replace(changes.next) == Some(changes.next) {
                    break;
                }
            }
        }
        Ok(places)
    }
}

impl Site {
    fn advance(&mut self, number: u32, step: u64) -> Vec<Effect<Call>> {
        let mut conditions = Conditions::new(Duration::from_millis(step), step);
        // The leaders' clocks differ.
        conditions.min_version = (step + 500 * u64::from(number)) << 8;
        conditions.announces_expiry = true;
        conditions.peers_are_current = step >= self.upgrade_step;
        conditions.move_rows = [u32::MAX, 3, u32::from(step % 16 < 4)][number as usize];
        // The sizes are counted, and have to move with their ranges.
        conditions.capacity.max_bytes = Some(u64::MAX);
        let evaluate = |call: &mut Call, rows: &mut Transaction<'_>| {
            if let Call::Client { id, operation, observed, .. } = call {
                *observed = operation.evaluate(*id, step, rows)?;
                if operation.may_write() {
                    rows.set_output(observed.encode_to_vec().into());
                }
            }
            Ok(())
        };
        let mut effects = Vec::new();
        self.journal.advance(conditions, evaluate, &mut effects);
        effects
    }

    fn perform(&mut self, io: Io) -> Found {
        let mut found = Found::default();
        match io {
            Io::Get(keys) => {
                let stored = |key: Bytes| Some(key.clone()).zip(self.registers.get(&key).cloned());
                found.records = keys.into_iter().filter_map(stored).collect();
            }
            Io::Scan(range) | Io::ScanEntries(range) => found = self.scan(&range),
            Io::Write { records, .. } => {
                for (key, value) in records {
                    self.registers.remove(&key);
                    self.registers.extend(Some(key).zip(value));
                }
            }
            _ => {}
        }
        found
    }

    fn scan(&self, range: &Range) -> Found {
        let later = self.registers.range(range.start.clone()..);
        let within = later.take_while(|(key, _)| range.contains(key));
        let mut found = Found::default();
        found.records.extend(within.map(|(key, value)| (key.clone(), value.clone())));
        if range.reverse {
            found.records.reverse();
        }
        found
    }
}

fn decode<M: Message + Default>(encoded: &[u8]) -> Result<M, &'static str> {
    M::decode(encoded).map_err(|_| "a value, a message or a receipt is malformed")
}
