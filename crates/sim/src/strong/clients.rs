//! The clients of a strong keyspace: they send requests, time out and retry. `results` interprets
//! the responses.

mod responses;
mod results;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{PoolId, View};
use kvorum_journal::{PeerRequest, Range, RangeMap, RangeReport, Sizes};
use kvorum_node::request::Scan;
use kvorum_node::strong::{ClientAnchor, Transaction};
use kvorum_node::{ClientOperation, ClientRef, ClientRequest, RangeRead};
use kvorum_record::KeyspaceId;
use kvorum_ring::{PartitionId, Partitions, Placement};

use super::Habits;
use super::bank::{self, Bank};
use super::cache::{Shares, Visit};
use super::history::History;
use super::pages::Edit;
use super::pairs::{Meeting, Tallies};
use super::procedure::publish;
use super::recency::Access;
use super::redis::{RedisClients, RedisRequest};
use super::script::step::Action;
use super::violation::StrongViolationKind;
use super::workload::{Task, Workload, name};
use crate::client::{DISCONNECT_DELAY, RESPONSE_GRACE, refused};
use crate::config::SimConfig;
use crate::config::retries::Retries;
use crate::environment::Environment;
use crate::environment::event::{Event, HostIndex};
use crate::random::{Purpose, Random};
use crate::workload::{KeyIndex, attempt_of};

/// How often a node offers a new anchor to its clients.
const OFFER_INTERVAL: Duration = Duration::from_secs(1);
/// How far an anchor follows the acknowledged versions ahead of the offered one: 20 s.
const MAX_LEAD: u64 = 20_000 << 16;
/// One client in this many sends no anchors, like one that is generated from the `.proto` files.
const STOCK_ONE_IN: usize = 4;
/// Per-mille share of a patient client's retries that wait seconds for a new connection.
const SLOW_RECONNECTS: u16 = 300;
const TRANSFER_RETRIES: u8 = 4;
/// Per-mille share of procedures among the requests of the bank's clients.
const PROCEDURES: u16 = 150;
/// The same for edits of values with pages.
const EDITS: u16 = 200;
/// Per-mille share of Redis calls among the requests of the other clients, if they use Redis.
const REDIS_CALLS: u16 = 800;
/// The same for visits to a cache, and for the quotas of its journals.
const VISITS: u16 = 700;
const QUOTAS: u16 = 50;
/// The same for transactions on pairs of ranges, and for messages beside them.
const MEETINGS: u16 = 800;
const SHARED_MESSAGES: u16 = 400;
/// The permille of those transactions whose reply is lost, with slow pairs.
const LOST_REPLIES: u16 = 150;

pub(crate) struct StrongClients {
    pub(crate) history: History,
    pub(crate) keyspace: KeyspaceId,
    /// The keyspace's newest placement.
    pub(crate) placement: Placement,
    /// Its newest pool.
    pub(crate) pool: PoolId,
    /// Its ranges, if its placement is `range`.
    pub(crate) ranges: Option<Arc<RangeMap>>,
    /// The number of keys that each journal has last reported.
    pub(crate) counts: BTreeMap<PartitionId, u64>,
    /// What each has last reported about its ranges, by storage id.
    pub(crate) reports: BTreeMap<(KeyspaceId, PartitionId), RangeReport>,
    /// The sizes that a journal has answered, by the session that has asked.
    pub(crate) sizes: BTreeMap<usize, Sizes>,
    /// The number of rows that a successful [transaction](Self::transact) has found, by session.
    pub(crate) found_rows: BTreeMap<usize, usize>,
    /// Its clients are the last of those that loop.
    pub(crate) bank: Option<Bank>,
    pub(crate) shares: Shares,
    redis: RedisClients,
    tallies: Tallies,
    workload: Workload,
    random: Random,
    sessions: Vec<Session>,
    /// The first sessions run the workload, and each of the others sends one request.
    looping: usize,
    hosts: usize,
    partitions: Partitions,
    /// How often a rejected request is sent to another node.
    redirects: u8,
    retries: Option<Retries>,
    /// The largest error of any wall clock.
    max_offset: Duration,
    habits: Habits,
    /// The last offer of each node.
    offers: Vec<Offer>,
    /// The highest version that an update has got.
    newest_version: u64,
    edits: u64,
    is_running: bool,
}

/// A request that must succeed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Final {
    Read(KeyIndex),
    Write(KeyIndex),
    Scan(PartitionId),
    RedisLog,
    Fill(PartitionId),
    /// With the storage id.
    Cut(KeyspaceId, PartitionId),
    Count(KeyspaceId, PartitionId),
    Meeting(Meeting),
    Access(Access),
}

#[derive(Default)]
struct Session {
    requests: u64,
    pending: Option<Pending>,
    /// Whether the last operation succeeded.
    has_succeeded: bool,
}

#[derive(Clone, Copy, Default)]
struct Offer {
    anchor: Option<ClientAnchor>,
    next_at: Duration,
}

/// An operation in progress.
struct Pending {
    query: Query,
    host: HostIndex,
    invoked: Duration,
    timeout: Duration,
    /// The deadline of the latest attempt.
    deadline: Duration,
    redirects: u8,
    retries: u8,
    /// Whether an earlier attempt may take effect.
    is_in_doubt: bool,
    /// The anchor of the latest attempt. Retries of one that is in doubt repeat it.
    anchor: Option<ClientAnchor>,
    anchoring: Anchoring,
}

/// Where an update that is not in doubt gets its anchor.
#[derive(Clone, Copy, PartialEq)]
enum Anchoring {
    None,
    Offered,
    /// A leader found the offered one stale, and named this version instead.
    Renewed(u64),
}

enum Query {
    One(Task),
    /// With the placement that assigns keys to the partition.
    Page(Scan, Placement),
    Bank(bank::Request),
    /// A procedure, with the id of its message.
    Publish(u64),
    Edit(Edit),
    Redis(RedisRequest),
    Visit(Visit),
    Access(Access),
    Meeting(Meeting),
    /// A transaction that is sent once, and that no history checks.
    Unchecked(Transaction),
    Fill(PartitionId),
    Cut(KeyspaceId, PartitionId),
    Count(KeyspaceId, PartitionId),
    Report((KeyspaceId, PartitionId), PeerRequest),
    Measure((KeyspaceId, PartitionId), PeerRequest),
}

impl Query {
    fn is_writing_transaction(&self) -> bool {
        match self {
            Self::Redis(request) => request.is_write(),
            Self::Meeting(meeting) => meeting.is_write(),
            Self::Bank(request) => request.transfer.is_some(),
            Self::Publish(_) | Self::Edit(_) | Self::Visit(_) => true,
            _ => false,
        }
    }
}

impl StrongClients {
    pub(crate) fn new(
        config: &SimConfig,
        partitions: Partitions,
        is_churn: bool,
        habits: Habits,
        bank: Option<Bank>,
    ) -> Self {
        let looping = config.clients + bank.as_ref().map_or(0, |_| bank::CLIENTS);
        Self {
            history: History::new(config.keys),
            keyspace: config.keyspace(),
            placement: Placement::Key,
            pool: PoolId::SHARED,
            ranges: None,
            counts: BTreeMap::new(),
            reports: BTreeMap::new(),
            sizes: BTreeMap::new(),
            found_rows: BTreeMap::new(),
            bank,
            shares: Shares::default(),
            redis: RedisClients::new(config.seed, habits),
            tallies: Tallies::default(),
            workload: Workload::new(config, is_churn, habits),
            random: Random::stream(config.seed, Purpose::Client),
            sessions: (0..looping).map(|_| Session::default()).collect(),
            looping,
            hosts: config.nodes,
            partitions,
            redirects: config.mix.retries,
            retries: config.retries,
            max_offset: config.clocks.max_offset(),
            habits,
            newest_version: 0,
            edits: 0,
            offers: vec![Offer::default(); config.nodes],
            is_running: false,
        }
    }

    pub(crate) fn start(&mut self, env: &mut Environment) {
        self.is_running = true;
        (0..self.looping).for_each(|session| self.schedule_next(session, env));
    }

    /// Stops issuing operations. Those in flight still complete.
    pub(crate) fn stop(&mut self) {
        self.is_running = false;
    }

    pub(crate) fn are_idle(&self) -> bool {
        self.sessions.iter().all(|session| session.pending.is_none())
    }

    /// Handles an event, or returns it if it is not for a client.
    pub(crate) fn handle(&mut self, event: Event, env: &mut Environment) -> Option<Event> {
        match event {
            Event::Think { session } => self.think(session, env),
            Event::Response { to, response } => self.on_response(to, Some(response), env),
            Event::Disconnected { to } | Event::GiveUp { to } => self.on_response(to, None, env),
            event => return Some(event),
        }
        None
    }

    /// Sends a request from a new client, and returns its session.
    pub(crate) fn ask(
        &mut self,
        host: HostIndex,
        what: Final,
        timeout: Duration,
        env: &mut Environment,
    ) -> usize {
        let query = match what {
            Final::Read(key) => Query::One(Workload::get(key)),
            Final::Write(key) => Query::One(self.workload.overwrite(key)),
            Final::Fill(partition) => Query::Fill(partition),
            Final::Cut(storage_id, partition) => Query::Cut(storage_id, partition),
            Final::Count(storage_id, partition) => Query::Count(storage_id, partition),
            Final::Meeting(meeting) => Query::Meeting(meeting),
            Final::Access(access) => Query::Access(access),
            Final::RedisLog => Query::Redis(self.redis.read_all()),
            Final::Scan(partition) => Query::Page(scan(partition, 4096), self.scanned_placement()),
        };
        self.sessions.push(Session::default());
        self.begin(self.sessions.len() - 1, host, query, timeout, env);
        self.sessions.len() - 1
    }

    /// The same for a request whose response is a [`RangeReport`].
    pub(crate) fn ask_journal(
        &mut self,
        host: HostIndex,
        journal: (KeyspaceId, PartitionId),
        request: PeerRequest,
        timeout: Duration,
        env: &mut Environment,
    ) -> usize {
        let session = self.sessions.len();
        self.sessions.push(Session::default());
        self.begin(session, host, Query::Report(journal, request), timeout, env);
        session
    }

    /// The same for the [`Sizes`] of a range.
    pub(crate) fn measure(
        &mut self,
        host: HostIndex,
        journal: (KeyspaceId, PartitionId),
        range: Range,
        timeout: Duration,
        env: &mut Environment,
    ) -> usize {
        let session = self.sessions.len();
        self.sessions.push(Session::default());
        let query = Query::Measure(journal, PeerRequest::measure(range));
        self.begin(session, host, query, timeout, env);
        session
    }

    /// The same for a transaction whose caller checks the result.
    pub(crate) fn transact(
        &mut self,
        host: HostIndex,
        transaction: Transaction,
        timeout: Duration,
        env: &mut Environment,
    ) -> usize {
        let session = self.sessions.len();
        self.sessions.push(Session::default());
        self.begin(session, host, Query::Unchecked(transaction), timeout, env);
        session
    }

    /// Sends a script's request from a new client, and returns its session.
    pub(crate) fn act(
        &mut self,
        host: HostIndex,
        action: Action,
        timeout: Duration,
        env: &mut Environment,
    ) -> usize {
        let query = match action {
            Action::Publish => Query::Publish(env.messages.next_id()),
            _ => Query::One(self.workload.scripted(action)),
        };
        let session = self.sessions.len();
        self.sessions.push(Session::default());
        let mut pending = self.pending(session, host, query, timeout, env.now);
        if matches!(action, Action::DeleteAhead) {
            pending.anchoring = Anchoring::Renewed((env.unix_ms(host) << 16) + MAX_LEAD);
        }
        self.send(session, pending, env);
        session
    }

    /// The version that the last successful request has found in a key, or given to it.
    pub(crate) fn last_version(&self, key: KeyIndex) -> Option<u64> {
        self.workload.seen[key].as_ref().map(|seen| seen.version)
    }

    pub(crate) fn partition_of(&self, key: &[u8]) -> PartitionId {
        match &self.ranges {
            Some(ranges) => PartitionId(ranges.owner(key) as u16),
            None => {
                let part = self.placement.partition_of(self.partitions, key);
                self.pool.counterpart(part, self.partitions)
            }
        }
    }

    /// The keys of a partition, each with the last version and value that a client saw.
    pub(crate) fn last_seen(
        &self,
        partition: PartitionId,
    ) -> impl Iterator<Item = (Bytes, Option<(u64, &Bytes)>)> {
        let keys = self.workload.seen.iter().enumerate();
        keys.map(|(key, seen)| (name(key), seen.as_ref().map(|seen| (seen.version, &seen.value))))
            .filter(move |(key, _)| self.partition_of(key) == partition)
    }

    /// Reports what the bank has found wrong.
    pub(crate) fn judge(&mut self, verdict: Result<(), String>) {
        if let Err(account) = verdict {
            self.history.report(StrongViolationKind::NotSerializable, 0, account);
        }
    }

    /// Scans go by hash, as those of old clients do, except under `tag` and `range`.
    fn scanned_placement(&self) -> Placement {
        match self.placement {
            Placement::Tag | Placement::Range(_) => self.placement,
            _ => Placement::Key,
        }
    }

    /// Whether a session's operation succeeded, or `None` while it is in progress.
    pub(crate) fn has_succeeded(&self, session: usize) -> Option<bool> {
        let session = &self.sessions[session];
        session.pending.is_none().then_some(session.has_succeeded)
    }

    /// Lets a node offer an anchor, if one is due.
    pub(crate) fn offer_anchor(&mut self, host: HostIndex, view: &View, env: &Environment) {
        if env.now >= self.offers[host].next_at {
            let anchor = ClientAnchor::issue(view, env.unix_ms(host));
            self.offers[host] = Offer { anchor, next_at: env.now + OFFER_INTERVAL };
        }
    }

    /// Breaks the connections to a node that has died.
    pub(crate) fn disconnect(&self, host: HostIndex, env: &mut Environment) {
        self.interrupt(|pending| pending.host == host, env);
    }

    /// Makes every client with an update in flight retry it now.
    pub(crate) fn start_retry_storm(&self, env: &mut Environment) {
        if self.retries.is_some_and(|retries| retries.storms) {
            self.interrupt(|pending| pending.retries > 0, env);
        }
    }

    fn interrupt(&self, is_affected: impl Fn(&Pending) -> bool, env: &mut Environment) {
        for (session, Session { requests, pending, .. }) in (0..).zip(&self.sessions) {
            if pending.as_ref().is_some_and(&is_affected) {
                let to = ClientRef { session, request: *requests };
                env.after(DISCONNECT_DELAY, Event::Disconnected { to });
            }
        }
    }

    fn schedule_next(&mut self, session: usize, env: &mut Environment) {
        if self.is_running && session < self.looping {
            env.after(self.workload.think_time(), Event::Think { session });
        }
    }

    /// Draws a session's next operation, or `None` for a long pause.
    fn draw(&mut self, session: usize, env: &mut Environment) -> Option<Query> {
        let now = env.now;
        if let Some(bank) = &mut self.bank
            && let Some(client) = session.checked_sub(self.looping - bank::CLIENTS)
        {
            // The nodes have the Redis interpreter instead of the probe.
            if self.habits.uses_redis {
                return bank.draw(client).map(Query::Bank);
            }
            // Under faults, messages have no order across the journals of a conversion or a move.
            let changes_journals =
                env.strong.is_some_and(|strong| strong.converts() || strong.has_moves);
            if !changes_journals && self.random.permille(PROCEDURES) {
                return Some(Query::Publish(env.messages.next_id()));
            }
            if self.random.permille(EDITS) {
                self.edits += 1;
                return Some(Query::Edit(Edit { serial: self.edits, seed: self.random.next() }));
            }
            return bank.draw(client).map(Query::Bank);
        }
        if self.habits.shares_announcements && self.random.permille(SHARED_MESSAGES) {
            return Some(Query::Publish(env.messages.next_id()));
        }
        if self.habits.uses_pairs && self.random.permille(MEETINGS) {
            let meeting = Meeting::draw(&mut self.random);
            let is_varied = self.habits.has_slow_pairs;
            return Some(Query::Meeting(if is_varied { meeting.varied() } else { meeting }));
        }
        if self.habits.uses_redis && self.random.permille(REDIS_CALLS) {
            return Some(Query::Redis(self.redis.draw()));
        }
        if self.habits.uses_cache && !self.habits.uses_redis && self.random.permille(VISITS) {
            let visit = Visit { seed: self.random.next() };
            let has_quotas = matches!(self.placement, Placement::Tag | Placement::Range(_));
            if has_quotas && self.random.permille(QUOTAS) {
                self.shares.divide(visit.seed);
                let key = if self.ranges.is_some() { visit.key() } else { visit.list() };
                return Some(Query::Fill(self.partition_of(&key)));
            }
            return Some(Query::Visit(visit));
        }
        let key = self.workload.key(now);
        if let Some(task) = self.workload.draw(key, now) {
            return Some(Query::One(task));
        }
        let after = self.random.permille(200).then(|| name(key));
        let placement = self.scanned_placement();
        let partition = placement.partition_of(self.partitions, &name(key));
        let limit_bytes = self.random.below(400) as u32;
        Some(Query::Page(Scan { after, ..scan(partition, limit_bytes) }, placement))
    }

    fn think(&mut self, session: usize, env: &mut Environment) {
        if !self.is_running {
            return;
        }
        let Some(query) = self.draw(session, env) else {
            return env.after(self.random.millis(100, 3000), Event::Think { session });
        };
        let mut host = self.random.index(self.hosts);
        let mut timeout = self.random.millis(50, 1500);
        if self.habits.is_patient {
            host = session % self.hosts;
            timeout += Duration::from_secs(5);
        }
        self.begin(session, host, query, timeout, env);
    }

    fn begin(
        &mut self,
        session: usize,
        host: HostIndex,
        query: Query,
        timeout: Duration,
        env: &mut Environment,
    ) {
        let pending = self.pending(session, host, query, timeout, env.now);
        self.send(session, pending, env);
    }

    fn pending(
        &self,
        session: usize,
        host: HostIndex,
        query: Query,
        timeout: Duration,
        now: Duration,
    ) -> Pending {
        let is_final = session >= self.looping;
        let is_transaction = query.is_writing_transaction();
        let has_id =
            is_transaction || matches!(&query, Query::One(task) if task.has_id() && !task.is_call);
        let retries =
            self.retries.filter(|_| has_id && !is_final).map_or(0, |retries| retries.most);
        let is_stock = is_final || session.is_multiple_of(STOCK_ONE_IN) && !self.habits.is_patient;
        Pending {
            query,
            host,
            invoked: now,
            timeout,
            deadline: now,
            redirects: if is_final { 0 } else { self.redirects },
            retries: if is_transaction { TRANSFER_RETRIES } else { retries },
            is_in_doubt: false,
            anchor: None,
            anchoring: if has_id && !is_stock { Anchoring::Offered } else { Anchoring::None },
        }
    }

    fn send(&mut self, session: usize, mut pending: Pending, env: &mut Environment) {
        let mut operation = match &pending.query {
            Query::One(task) => task.operation.clone(),
            Query::Page(scan, placement) if self.bank.is_some() => {
                scan_beside_bank(scan, *placement)
            }
            Query::Page(scan, _) => ClientOperation::Scan(scan.clone()),
            Query::Bank(request) => request.operation.clone(),
            Query::Publish(id) => publish(*id, self.habits),
            Query::Edit(edit) => edit.operation(),
            Query::Visit(visit) => visit.operation(),
            Query::Access(access) => access.operation(),
            Query::Meeting(meeting) => meeting.operation(),
            Query::Unchecked(steps) => ClientOperation::transaction(steps.clone(), None),
            Query::Fill(partition) => self.shares.operation(self.keyspace, *partition),
            Query::Cut(storage_id, partition) => ClientOperation::cut(*storage_id, *partition),
            Query::Count(storage_id, partition) => ClientOperation::count(*storage_id, *partition),
            Query::Report((storage_id, partition), request)
            | Query::Measure((storage_id, partition), request) => {
                ClientOperation::ask_journal(*storage_id, *partition, request.clone())
            }
            Query::Redis(request) => request.operation(),
        };
        if let Some(Some(attempt)) = attempt_of(&mut operation) {
            let age_ms = (env.now - pending.invoked).as_millis() as u64;
            attempt.retried_after_ms = pending.is_in_doubt.then_some(age_ms);
        }
        if !pending.is_in_doubt {
            pending.anchor = self.offers[pending.host].anchor.and_then(|mut anchor| {
                if let Anchoring::Renewed(version) = pending.anchoring {
                    anchor.version = version;
                } else if self.newest_version <= anchor.version + MAX_LEAD {
                    anchor.version = anchor.version.max(self.newest_version);
                }
                (pending.anchoring != Anchoring::None).then_some(anchor)
            });
        }
        env.coverage.anchored_retries += u64::from(pending.is_in_doubt && pending.anchor.is_some());
        let Pending { host, timeout, anchor, is_in_doubt, .. } = pending;
        pending.deadline = env.now + timeout;
        let client = &mut self.sessions[session];
        (client.requests, client.pending) = (client.requests + 1, Some(pending));
        let to = ClientRef { session: session as u64, request: client.requests };
        let delay = env.network.client_delay();
        if !env.is_up(host) {
            env.after(delay, Event::Response { to, response: refused() });
        } else if env.network.loses_client() {
            env.stats.lost_clients += 1;
            env.after(delay, Event::Disconnected { to });
        } else {
            let mut request = ClientRequest::new(self.keyspace, timeout, operation);
            request.is_bulk = env.marks_as_bulk();
            let mut delay = delay + env.gray.request_delay(host, env.now);
            if is_in_doubt && self.habits.is_patient && self.random.permille(SLOW_RECONNECTS) {
                delay += self.random.millis(1000, 4000);
            }
            if is_in_doubt && self.habits.has_slow_pairs {
                delay += self.random.millis(100, 1000);
            }
            env.after(delay, Event::Request { host, from: to, at: env.now, request, anchor });
            env.after(timeout + RESPONSE_GRACE, Event::GiveUp { to });
        }
    }

    fn finish(&mut self, session: usize, has_succeeded: bool, env: &mut Environment) {
        self.sessions[session].has_succeeded = has_succeeded;
        self.schedule_next(session, env);
    }
}

/// A scan that leaves out the bank's keys.
fn scan_beside_bank(scan: &Scan, placement: Placement) -> ClientOperation {
    let prefix = Bytes::from_static(b"key-");
    if placement == Placement::Key {
        return ClientOperation::Scan(Scan { prefix, ..scan.clone() });
    }
    let mut read = RangeRead { prefix, ..RangeRead::default() };
    read.after.clone_from(&scan.after);
    read.limit_rows = Some(1 + scan.limit_bytes / 100);
    read.partition = Some((placement, scan.partition));
    ClientOperation::Range(Box::new(read))
}

fn scan(partition: PartitionId, limit_bytes: u32) -> Scan {
    let (prefix, after, limit_rows, level) = (Bytes::new(), None, None, None);
    Scan { partition, prefix, after, limit_bytes, limit_rows, keys_only: false, level }
}
