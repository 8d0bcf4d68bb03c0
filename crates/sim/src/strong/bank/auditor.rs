//! The mirror of a bank whose rows are in several journals. No single feed shows a whole transfer,
//! so it follows all feeds from one cut to the next, as a backup does.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_journal::{Changes, Cursor, Event, Range, Watch};
use kvorum_node::strong::FeedPosition;
use kvorum_node::{ClientOperation, ClientResponse, RangeRead};
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;

use super::ledger::{Ledger, PREFIX, Snapshot};
use super::{first_page, lease, take_page};
use crate::environment::Environment;
use crate::random::Random;

/// One client, which has one request in flight.
pub(super) struct Auditor {
    /// The largest error of any wall clock.
    max_offset: Duration,
    asked: Asked,
    audit: Option<Audit>,
}

enum Asked {
    Snapshot,
    Page(Box<RangeRead>),
    Cut,
    Changes(PartitionId),
}

struct Audit {
    storage_id: KeyspaceId,
    /// The rows at the last cut. Before the first, they are those of the pages, and may be torn.
    rows: Snapshot,
    next_page: Option<RangeRead>,
    feeds: BTreeMap<PartitionId, Feed>,
    /// The events since `rows`, each feed's in order.
    events: Vec<Event>,
    /// When the cut of `rows` was asked for, and the one that the feeds are approaching.
    last_cut_at: Option<Duration>,
    next_cut_at: Duration,
}

struct Feed {
    next: Cursor,
    /// The cut that it has yet to reach.
    until: Option<Cursor>,
    /// The version of its last transfer.
    version: u64,
    /// Its last event of the lease. If that moves between two pages, two feeds have such events,
    /// and the old owner's may be read last.
    lease: Option<Event>,
}

impl Auditor {
    pub(super) fn new(max_offset: Duration) -> Self {
        Self { max_offset, asked: Asked::Snapshot, audit: None }
    }

    /// Draws the next request, or `None` for a pause.
    pub(super) fn draw(&mut self, random: &mut Random) -> Option<ClientOperation> {
        // This also ends an audit whose storage id is retired.
        if random.permille(20) {
            self.audit = None;
        }
        let Some(audit) = &self.audit else { return Some(self.ask_page(first_page(random))) };
        if let Some(read) = &audit.next_page {
            return Some(self.ask_page(read.clone()));
        }
        if let Some((partition, feed)) = audit.feeds.iter().find(|(_, feed)| feed.until.is_some()) {
            let mut watch = Watch::default();
            watch.from = Some(feed.next);
            watch.keys = Range::of_prefix(Bytes::from_static(PREFIX));
            self.asked = Asked::Changes(*partition);
            return Some(ClientOperation::watch(audit.storage_id, *partition, watch));
        }
        // Each cut holds up all writes, so most requests are plain snapshots.
        match random.below(20) {
            0 => None,
            1..6 => {
                let partition = audit.feeds.keys().nth(random.index(audit.feeds.len()));
                self.asked = Asked::Cut;
                Some(ClientOperation::cut(audit.storage_id, *partition.expect("it is in range")))
            }
            _ => {
                self.asked = Asked::Snapshot;
                Some(ClientOperation::transaction(Snapshot::read(), None))
            }
        }
    }

    /// Checks a successful response. An error describes a violation.
    pub(super) fn record(
        &mut self,
        invoked: Duration,
        response: ClientResponse,
        ledger: &mut Ledger,
        env: &mut Environment,
    ) -> Result<(), String> {
        let audit = self.audit.take();
        let mut audit = match (&self.asked, audit) {
            (Asked::Snapshot, audit) => {
                self.audit = audit;
                let result = response.into_transacted().map_err(|error| error.message)?;
                let rows = Snapshot::of(&result.rows);
                return ledger.observe(result.position.storage_id, rows, invoked, env.now);
            }
            (Asked::Page(read), audit) => {
                let mut page = Snapshot::default();
                let (position, next_page) = take_page(&mut page, read, response);
                let mut audit = audit.unwrap_or_else(|| Audit::new(position.storage_id));
                if audit.storage_id == position.storage_id {
                    audit.add_page(page, position, next_page);
                    self.audit = Some(audit);
                }
                return ledger.check_page(position.storage_id, page, invoked);
            }
            (Asked::Cut, Some(mut audit)) => {
                let positions = response.into_cut().map_err(|error| error.message)?;
                if positions.iter().any(|position| position.storage_id != audit.storage_id) {
                    return Ok(());
                }
                // A journal that has given all its ranges away is in no cut.
                let is_cut = |feed| positions.iter().any(|position| position.partition == feed);
                if env.strong.is_some_and(|strong| strong.has_moves)
                    && !audit.feeds.keys().copied().all(is_cut)
                {
                    return Ok(());
                }
                audit.approach(&positions, invoked)?;
                audit
            }
            (Asked::Changes(partition), Some(mut audit)) => {
                let Some(changes) = response.into_changes().map_err(|error| error.message)? else {
                    env.coverage.expired_feeds += 1;
                    return Ok(());
                };
                audit.follow(*partition, changes, env.now + self.max_offset, env)?;
                audit
            }
            (_, None) => unreachable!("only an audit asks for cuts and changes"),
        };
        if audit.feeds.values().all(|feed| feed.until.is_none()) {
            audit.reach_cut(ledger, env).map_err(|why| format!("up to a cut, {why}"))?;
        }
        self.audit = Some(audit);
        Ok(())
    }

    fn ask_page(&mut self, read: RangeRead) -> ClientOperation {
        self.asked = Asked::Page(Box::new(read.clone()));
        ClientOperation::Range(Box::new(read))
    }
}

impl Audit {
    fn new(storage_id: KeyspaceId) -> Self {
        Self {
            storage_id,
            rows: Snapshot::default(),
            next_page: None,
            feeds: BTreeMap::new(),
            events: Vec::new(),
            last_cut_at: None,
            next_cut_at: Duration::ZERO,
        }
    }

    fn add_page(&mut self, page: Snapshot, position: FeedPosition, next_page: Option<RangeRead>) {
        self.rows.add_page(page);
        self.next_page = next_page;
        // A journal may serve several pages. Its feed must begin at the first.
        let feed = Feed { next: position.cursor, until: None, version: 0, lease: None };
        self.feeds.entry(position.partition).or_insert(feed);
    }

    fn approach(&mut self, cut: &[FeedPosition], invoked: Duration) -> Result<(), String> {
        self.next_cut_at = invoked;
        for (partition, feed) in &mut self.feeds {
            let Some(position) = cut.iter().find(|position| position.partition == *partition)
            else {
                return Err(format!("the cut {cut:?} lacks partition {partition}"));
            };
            if feed.next < position.cursor {
                feed.until = Some(position.cursor);
            }
        }
        Ok(())
    }

    /// Takes a feed's events up to the cut. No clock is past `latest`.
    fn follow(
        &mut self,
        partition: PartitionId,
        changes: Changes,
        latest: Duration,
        env: &mut Environment,
    ) -> Result<(), String> {
        let feed = self.feeds.get_mut(&partition).expect("it has asked for this feed");
        let until = feed.until.expect("a feed is followed only up to a cut");
        for event in changes.events.into_iter().filter(|event| event.cursor <= until) {
            if event.key == lease::KEY {
                if let Some(last) = feed.lease.replace(event.clone()) {
                    lease::check_step(&last, &event, latest)?;
                    env.coverage.expiries_watched += u64::from(event.is_expiry);
                }
                continue;
            }
            // All transfers conflict, so each journal has its parts of them in their order.
            if event.version < feed.version {
                return Err(format!("a feed has {event:?} after version {}", feed.version));
            }
            feed.version = event.version;
            self.events.push(event);
        }
        feed.next = changes.next.min(until);
        if feed.next == until {
            feed.until = None;
        }
        Ok(())
    }

    /// Merges the feeds. The parts of a transfer have one version, and the cut must divide none.
    fn reach_cut(&mut self, ledger: &mut Ledger, env: &mut Environment) -> Result<(), String> {
        let mut events = core::mem::take(&mut self.events);
        events.sort_by_key(|event| event.version);
        for transfer in events.chunk_by(|left, right| left.version == right.version) {
            let before = self.rows;
            for event in transfer {
                self.rows.set(&event.key, event.row.as_ref());
            }
            if let Some(last_cut_at) = self.last_cut_at {
                env.coverage.transfers_watched += 1;
                ledger.check_step(before, self.rows)?;
                ledger.observe(self.storage_id, self.rows, last_cut_at, env.now)?;
            }
        }
        env.coverage.backups += u64::from(self.last_cut_at.is_none());
        env.coverage.cuts += 1;
        self.last_cut_at = Some(self.next_cut_at);
        ledger.observe(self.storage_id, self.rows, self.next_cut_at, env.now)
    }
}
