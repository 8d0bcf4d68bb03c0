//! The workload of a keyspace with journals: transfers between accounts, and clients that mirror
//! the accounts through snapshots, pages and the feed. `clients` sends and retries the requests.

mod auditor;
mod lease;
pub(crate) mod ledger;

use core::time::Duration;

use bytes::Bytes;
use kvorum_journal::{Changes, Cursor, Event, Range, Row, Watch};
use kvorum_node::strong::FeedPosition;
use kvorum_node::{Attempt, ClientOperation, ClientResponse, RangeRead};

use super::StrongConfig;
use crate::config::SimConfig;
use crate::environment::Environment;
use crate::gc::marks::value;
use crate::random::{Purpose, Random};
use auditor::Auditor;
use ledger::{ACCOUNTS, Ledger, PREFIX, Snapshot, Transfer};

/// The number of the bank's clients. The first keep mirrors, and the others transfer.
pub(super) const CLIENTS: usize = 4;
const MIRRORS: usize = 2;

pub(crate) struct Bank {
    pub(crate) ledger: Ledger,
    random: Random,
    last_id: i64,
    /// The largest error of any wall clock.
    max_offset: Duration,
    mirrors: [Option<Mirror>; MIRRORS],
    /// With ranges, these take the place of the mirrors.
    auditors: Vec<Auditor>,
}

pub(super) struct Request {
    client: usize,
    pub(super) operation: ClientOperation,
    pub(super) transfer: Option<Transfer>,
}

/// A client's copy of the rows.
struct Mirror {
    rows: Snapshot,
    /// Where its feed continues.
    position: FeedPosition,
    started: Duration,
    next_page: Option<RangeRead>,
    /// The cursor of a backup's last page. The rows are a snapshot once the feed has reached it.
    torn_until: Option<Cursor>,
    /// The last event of the lease.
    lease: Option<Event>,
}

impl Mirror {
    fn new(rows: Snapshot, position: FeedPosition, started: Duration) -> Self {
        Self { rows, position, started, next_page: None, torn_until: None, lease: None }
    }
}

impl Bank {
    pub(crate) fn new(config: &SimConfig, strong: StrongConfig) -> Self {
        let mut ledger = Ledger::default();
        ledger.is_converted = strong.converts();
        let random = Random::stream(config.seed, Purpose::Bank);
        let max_offset = config.clocks.max_offset();
        let mut auditors = Vec::new();
        if strong.has_ranges {
            auditors.resize_with(MIRRORS, || Auditor::new(max_offset));
        }
        Self { ledger, random, last_id: 0, max_offset, mirrors: Default::default(), auditors }
    }

    /// Draws a client's next request, or `None` if it pauses to fall behind its feed.
    pub(super) fn draw(&mut self, client: usize) -> Option<Request> {
        let random = &mut self.random;
        if let Some(auditor) = self.auditors.get_mut(client) {
            return Some(Request { client, operation: auditor.draw(random)?, transfer: None });
        }
        let Some(mirror) = self.mirrors.get_mut(client) else { return Some(self.transfer(client)) };
        if random.permille(50) {
            *mirror = None;
        }
        let operation = match mirror {
            None if random.permille(300) => ClientOperation::transaction(Snapshot::read(), None),
            None => ClientOperation::Range(Box::new(first_page(random))),
            Some(Mirror { next_page: Some(read), .. }) => {
                ClientOperation::Range(Box::new(read.clone()))
            }
            Some(_) if client == 0 && random.permille(100) => return None,
            Some(Mirror { position, .. }) => {
                let mut watch = Watch::default();
                watch.from = Some(position.cursor);
                watch.keys = Range::of_prefix(Bytes::from_static(PREFIX));
                watch.wait_ms = random.below(500) as u32;
                ClientOperation::watch(position.storage_id, position.partition, watch)
            }
        };
        Some(Request { client, operation, transfer: None })
    }

    fn transfer(&mut self, client: usize) -> Request {
        self.last_id += 1;
        let transfer = Transfer {
            id: self.last_id,
            from: self.random.index(ACCOUNTS),
            to: self.random.index(ACCOUNTS),
            amount: 1 + self.random.below(9) as i64,
        };
        self.ledger.transfers.insert(transfer.id, transfer);
        let attempt = Attempt { id: self.random.next(), retried_after_ms: None, first_asked: None };
        let operation = ClientOperation::transaction(transfer.transaction(), Some(attempt));
        Request { client, operation, transfer: Some(transfer) }
    }

    /// Checks a successful response. An error describes a violation.
    pub(super) fn record(
        &mut self,
        request: &Request,
        invoked: Duration,
        response: ClientResponse,
        env: &mut Environment,
    ) -> Result<(), String> {
        if let Some(auditor) = self.auditors.get_mut(request.client) {
            return auditor.record(invoked, response, &mut self.ledger, env);
        }
        let mirror = self.mirrors.get_mut(request.client).and_then(Option::take);
        let mirror = match (&request.operation, mirror) {
            (ClientOperation::Range(read), mirror) => add_page(mirror, read, invoked, response),
            (_, Some(mirror)) => {
                let changes = response.into_changes().map_err(|error| error.message)?;
                env.coverage.expired_feeds += u64::from(changes.is_none());
                changes.map(|changes| self.follow(mirror, &changes, env)).transpose()?
            }
            (_, None) => {
                let result = response.into_transacted().map_err(|error| error.message)?;
                let storage_id = result.position.storage_id;
                let before = Snapshot::of(&result.rows);
                self.ledger.observe(storage_id, before, invoked, env.now)?;
                if let Some(transfer) = request.transfer {
                    if result.succeeded != transfer.is_covered(before) {
                        return Err(format!("{transfer:?} took the wrong branch in {before:?}"));
                    }
                    env.coverage.transfers += 1;
                    let after = transfer.apply(before, result.version);
                    return self.ledger.observe(storage_id, after, invoked, env.now);
                }
                Some(Mirror::new(before, result.position, invoked))
            }
        };
        let Some(mut mirror) = mirror else { return Ok(()) };
        let FeedPosition { storage_id, cursor, .. } = mirror.position;
        if mirror.next_page.is_none() && mirror.torn_until.take_if(|end| *end <= cursor).is_some() {
            env.coverage.backups += 1;
            self.ledger.observe(storage_id, mirror.rows, mirror.started, env.now)?;
        }
        self.mirrors[request.client] = Some(mirror);
        Ok(())
    }

    fn follow(
        &mut self,
        mut mirror: Mirror,
        changes: &Changes,
        env: &mut Environment,
    ) -> Result<Mirror, String> {
        for events in changes.events.chunk_by(|a, b| a.version == b.version) {
            if !events.is_sorted_by(|a, b| a.key < b.key) {
                return Err(format!("a feed has {events:?} out of order"));
            }
            if let Some(event) = events.iter().find(|event| event.key == lease::KEY) {
                if let Some(last) = mirror.lease.replace(event.clone()) {
                    lease::check_step(&last, event, env.now + self.max_offset)?;
                    env.coverage.expiries_watched += u64::from(event.is_expiry);
                }
                if (event.is_expiry || event.is_eviction) && events.len() == 1 {
                    continue;
                }
            }
            let before = mirror.rows;
            for event in events {
                mirror.rows.set(&event.key, event.row.as_ref());
            }
            if mirror.torn_until.is_none() {
                let Mirror { rows, position, started, .. } = mirror;
                env.coverage.transfers_watched += 1;
                self.ledger.check_step(before, rows).map_err(|why| format!("in a feed, {why}"))?;
                self.ledger.observe(position.storage_id, rows, started, env.now)?;
            }
        }
        mirror.position.cursor = changes.next;
        Ok(mirror)
    }
}

fn first_page(random: &mut Random) -> RangeRead {
    let mut read = RangeRead {
        prefix: Bytes::from_static(PREFIX),
        reverse: random.permille(500),
        ..RangeRead::default()
    };
    if random.permille(600) {
        read.limit_rows = Some(1 + random.below(3) as u32);
    }
    read
}

/// Begins or continues a backup. Returns `None` if the storage id has changed meanwhile.
fn add_page(
    mirror: Option<Mirror>,
    read: &RangeRead,
    invoked: Duration,
    response: ClientResponse,
) -> Option<Mirror> {
    let mut rows = mirror.as_ref().map_or_else(Snapshot::default, |mirror| mirror.rows);
    let (position, next_page) = take_page(&mut rows, read, response);
    let mut mirror = mirror.unwrap_or_else(|| Mirror::new(rows, position, invoked));
    mirror.rows = rows;
    mirror.torn_until = Some(position.cursor);
    mirror.next_page = next_page;
    (mirror.position.storage_id == position.storage_id).then_some(mirror)
}

/// Copies the rows of a page. Returns its position, and the read of the next page.
fn take_page(
    snapshot: &mut Snapshot,
    read: &RangeRead,
    response: ClientResponse,
) -> (FeedPosition, Option<RangeRead>) {
    let ClientResponse::Page { rows, next, position: Some(position), .. } = response else {
        panic!("unexpected response to a range: {response:?}");
    };
    for (key, record) in rows {
        let mut row = Row::new(value(&record).expect("a page has only values"));
        row.version = record.time().to_bits();
        snapshot.set(&key, Some(&row));
    }
    let next_page = next.map(|after| {
        let mut read = read.clone();
        read.after = Some(after);
        read
    });
    (*position, next_page)
}
