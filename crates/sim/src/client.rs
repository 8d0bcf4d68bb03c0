//! Simulated clients: they issue requests, time out, retry, and record the history. They see nodes
//! only through responses, which the checkers validate later.

pub(crate) mod churn;
mod outcome;
mod range;
mod retry;
mod scan;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{Consistency, Mode};
use kvorum_history::{Action, Expiry, History, Moment, OpId, Outcome};
use kvorum_node::request::Scan;
use kvorum_node::{
    ClientOperation, ClientRef, ClientRequest, ClientResponse, Copied, FailureKind, Issue,
    RangeRead,
};
use kvorum_quorum::Level;
use kvorum_record::KeyspaceId;
use kvorum_ring::{Partitions, Placement};

use crate::config::retries::Retries;
use crate::config::sabotage::Sabotage;
use crate::config::scenario::Scenario;
use crate::config::{Levels, SimConfig};
use crate::environment::Environment;
use crate::environment::clock::{exact_unix_ms, virtual_time_of};
use crate::environment::event::{Event, HostIndex};
use crate::random::{Purpose, Random};
use crate::verdict::watch::moment;
use crate::workload::{KeyIndex, Keys, Mix, Task, value_of};
use churn::{Churn, MAX_THINK_MICROS};
pub(crate) use outcome::{knows, refused};
use outcome::{outcome_of_read, outcome_of_write};
use retry::RetryState;

/// Delay until a client notices that its node has died. Responses that the node had already sent
/// arrive first.
pub(crate) const DISCONNECT_DELAY: Duration = Duration::from_millis(1);
/// How long a client waits for a response beyond the request's timeout.
pub(crate) const RESPONSE_GRACE: Duration = Duration::from_millis(100);

pub(crate) struct Clients {
    random: Random,
    sessions: Vec<Session>,
    history: History<Arc<str>>,
    /// The node that each operation in the history was first sent to.
    asked: Vec<HostIndex>,
    /// The number of nodes. First attempts go to the first `asked_first` of them.
    hosts: usize,
    asked_first: usize,
    keys: Keys,
    partitions: Partitions,
    keyspace: KeyspaceId,
    /// The keyspace's newest placement, in the scenarios of placements.
    pub(crate) placement: Option<Placement>,
    mode: Mode,
    /// For each key, the last read at level `all` and the context that it returned.
    last_reads: BTreeMap<KeyIndex, (OpId, Bytes)>,
    mix: Mix,
    /// If set, writes carry a write id and are retried when indeterminate.
    retries: Option<Retries>,
    /// Whether puts are idempotent copies, which are retried without a write id.
    copies: bool,
    /// If nodes issue the write ids: the origin of each, and the time of its first attempt.
    issues: Option<BTreeMap<u64, (Issue, Duration)>>,
    /// If set, the workload of the garbage collection scenarios replaces the general one.
    churn: Option<Churn>,
    names: Random,
    /// The reads in the history that come from scan pages.
    scanned: BTreeSet<OpId>,
    /// The writes that may be retried.
    retryable: BTreeSet<OpId>,
    levels: Levels,
    consistency: Consistency,
    /// Whether the workload's requests name neither their level nor their kind of quorum.
    uses_defaults: bool,
    /// The minimum number of replicas in each data centre.
    replicas: Vec<u8>,
    /// Whether writes acknowledged by fallback nodes may be lost in this run.
    may_lose_fallback_writes: bool,
    /// Whether some values are long.
    padded: bool,
    /// Above zero where a checker demands that requests succeed.
    least_timeout: Duration,
    /// The maximum clock offset.
    max_offset: Duration,
    running: bool,
}

/// One client, with at most one request in flight.
#[derive(Default)]
struct Session {
    /// The number of requests sent.
    requests: u64,
    waiting: Option<Waiting>,
    /// Whether this is a workload client that loops, as opposed to a one-shot client.
    loops: bool,
    /// Whether the last scan succeeded, once it has ended.
    scanned: Option<bool>,
    /// The last read of each key, and the context that it returned.
    contexts: BTreeMap<KeyIndex, (OpId, Bytes)>,
}

struct Waiting {
    request: u64,
    host: HostIndex,
    timeout: Duration,
    asked: Query,
}

enum Query {
    One(One),
    Scan {
        scan: Scan,
        invoked: Moment,
        /// Whether to fetch all pages, or only one.
        to_the_end: bool,
    },
    Range {
        read: Box<RangeRead>,
        invoked: Moment,
    },
}

/// A single-key operation.
struct One {
    id: OpId,
    operation: ClientOperation,
    /// Remaining retries on another node after a rejection.
    retries: u8,
    retry_state: Option<RetryState>,
}

impl Clients {
    pub(crate) fn new(config: &SimConfig, partitions: Partitions) -> Self {
        Self {
            random: Random::stream(config.seed, Purpose::Client),
            sessions: (0..config.clients)
                .map(|_| Session { loops: true, ..Session::default() })
                .collect(),
            history: History::default(),
            asked: Vec::new(),
            hosts: config.nodes,
            asked_first: config.nodes
                - config.scenario.map_or(0, |scenario| scenario.victims(config.nodes)),
            least_timeout: match config.scenario {
                Some(Scenario::SickNode) => 2 * Scenario::READ_BOUND,
                _ => Duration::ZERO,
            },
            keys: Keys::new(config),
            partitions,
            keyspace: config.keyspace(),
            placement: None,
            mode: config.mode,
            last_reads: BTreeMap::new(),
            mix: config.mix,
            retries: config.retries,
            copies: config.scenario == Some(Scenario::Copies),
            issues: (config.scenario == Some(Scenario::IssuedIds)).then(BTreeMap::new),
            churn: None,
            names: Random::stream(config.seed, Purpose::Names),
            scanned: BTreeSet::new(),
            retryable: BTreeSet::new(),
            levels: config.levels,
            consistency: config.consistency,
            uses_defaults: config.scenario.is_some_and(Scenario::uses_defaults),
            replicas: config.fewest_replicas(),
            may_lose_fallback_writes: config.may_lose_fallback_writes(),
            padded: config.writes_long_values(),
            max_offset: config.clocks.max_offset(),
            running: false,
        }
    }

    pub(crate) fn history(&self) -> &History<Arc<str>> {
        &self.history
    }

    pub(crate) fn into_history(self) -> History<Arc<str>> {
        self.history
    }

    pub(crate) fn outcome(&self, id: OpId) -> &Outcome {
        &self.history.operations()[id.0].outcome
    }

    pub(crate) fn asked(&self) -> &[HostIndex] {
        &self.asked
    }

    /// Whether a write may be retried after an indeterminate outcome.
    pub(crate) fn is_retryable(&self, write: OpId) -> bool {
        self.retryable.contains(&write)
    }

    pub(crate) fn is_from_scan(&self, read: OpId) -> bool {
        self.scanned.contains(&read)
    }

    /// Whether no client is waiting for a response.
    pub(crate) fn are_idle(&self) -> bool {
        self.sessions.iter().all(|session| session.waiting.is_none())
    }

    pub(crate) fn keys(&self) -> &[Arc<str>] {
        self.keys.names()
    }

    /// Starts the workload.
    pub(crate) fn start(&mut self, env: &mut Environment) {
        self.running = true;
        for session in 0..self.sessions.len() {
            self.schedule_next(session, env);
        }
    }

    /// Stops issuing new operations. Those in flight still complete.
    pub(crate) fn stop(&mut self) {
        self.running = false;
    }

    /// Schedules a client's next operation after a random think time.
    fn schedule_next(&mut self, session: usize, env: &mut Environment) {
        if self.running && self.sessions[session].loops {
            let max = if self.churn.is_some() { MAX_THINK_MICROS } else { 30_000 };
            let thinks = self.random.micros(0, max);
            env.after(thinks, Event::Think { session });
        }
    }

    /// Issues a client's next operation once its think time has passed.
    pub(crate) fn think(&mut self, session: usize, env: &mut Environment) {
        if !self.running {
            return;
        }
        if self.churn.is_some() {
            return self.churn(session, env);
        }
        let host = self.random.index(self.asked_first);
        let timeout = self.random.millis(50, 1500).max(self.least_timeout);
        let Levels { read, write } = self.levels;
        let consistency = self.consistency;
        match self.keys.draw(&self.mix, &mut self.random) {
            Task::Get(key) => drop(self.get(session, host, key, read, consistency, timeout, env)),
            Task::Put { key, ttl } => {
                let seen = self.seen(session, key);
                self.put(session, host, key, ttl, seen, write, consistency, timeout, env);
            }
            Task::Delete(key) => match (self.mode, self.seen(session, key)) {
                // A blind delete removes the versions on its coordinator, which the checker cannot
                // know.
                (Mode::Causal, None) => {
                    self.get(session, host, key, read, consistency, timeout, env);
                }
                (_, seen) => {
                    self.delete(session, host, key, seen, write, consistency, timeout, env);
                }
            },
            Task::Scan(key) if self.placement.is_some() => {
                self.range(session, host, key, timeout, env);
            }
            Task::Scan(key) => self.scan(session, host, key, timeout, env),
            Task::List { set } => self.list(session, host, set, timeout, env),
        }
    }

    /// Reads a key through `host` with a one-shot client. The outcome is recorded in the history.
    pub(crate) fn read_once(
        &mut self,
        host: HostIndex,
        key: KeyIndex,
        level: Level,
        consistency: Consistency,
        timeout: Duration,
        env: &mut Environment,
    ) -> OpId {
        let session = self.one_shot_session();
        self.get(session, host, key, level, consistency, timeout, env)
    }

    /// Overwrites a key through `host` with a one-shot client, without a sloppy quorum.
    pub(crate) fn write_once(
        &mut self,
        host: HostIndex,
        key: KeyIndex,
        level: Level,
        timeout: Duration,
        env: &mut Environment,
    ) -> OpId {
        let session = self.one_shot_session();
        // In a causal keyspace, only a context that covers all siblings supersedes them.
        let seen = self.last_reads.get(&key).filter(|_| self.mode == Mode::Causal).cloned();
        if self.random.permille(200) && (self.mode == Mode::Lww || seen.is_some()) {
            self.delete(session, host, key, seen, level, Consistency::Strict, timeout, env)
        } else {
            self.put(session, host, key, None, seen, level, Consistency::Strict, timeout, env)
        }
    }

    fn one_shot_session(&mut self) -> usize {
        self.sessions.push(Session::default());
        self.sessions.len() - 1
    }

    fn begin(
        &mut self,
        session: usize,
        host: HostIndex,
        key: KeyIndex,
        action: Action,
        context: Option<OpId>,
        invoked: Moment,
    ) -> OpId {
        self.asked.push(host);
        self.history.begin(
            session as u64,
            Arc::clone(self.keys.name(key)),
            action,
            context,
            invoked,
        )
    }

    /// Picks the context of a client's next write: its last read of the key, or none. Causal
    /// keyspaces mostly use the read.
    fn seen(&mut self, session: usize, key: KeyIndex) -> Option<(OpId, Bytes)> {
        let blind = if self.mode == Mode::Lww { 700 } else { 200 };
        if self.random.permille(blind) {
            return None;
        }
        self.sessions[session].contexts.get(&key).cloned()
    }

    #[expect(clippy::too_many_arguments, reason = "the parameters of one request")]
    fn get(
        &mut self,
        session: usize,
        host: HostIndex,
        key: KeyIndex,
        level: Level,
        consistency: Consistency,
        timeout: Duration,
        env: &mut Environment,
    ) -> OpId {
        let id = self.begin(session, host, key, Action::Get, None, moment(env.now));
        let operation = ClientOperation::Get {
            key: self.name(key),
            level: Some(level),
            consistency: Some(consistency),
        };
        self.send_one(session, host, id, operation, timeout, env)
    }

    #[expect(clippy::too_many_arguments, reason = "the parameters of one request")]
    fn put(
        &mut self,
        session: usize,
        host: HostIndex,
        key: KeyIndex,
        ttl: Option<Duration>,
        seen: Option<(OpId, Bytes)>,
        level: Level,
        consistency: Consistency,
        timeout: Duration,
        env: &mut Environment,
    ) -> OpId {
        // Until the node reports the expiry time, only a lower bound is known.
        let ttl = ttl.map(|ttl| Duration::from_millis(ttl.as_millis() as u64));
        // Nodes work in milliseconds and round down.
        let most_early = 2 * self.max_offset + Duration::from_millis(1);
        let earliest = ttl.map(|ttl| moment((env.now + ttl).saturating_sub(most_early)));
        let expiry = earliest.map(|earliest| Expiry { earliest, latest: Moment(u64::MAX) });
        let (read, context) = seen.unzip();
        let context = context.unwrap_or_default();
        let id = self.begin(session, host, key, Action::Put { expiry }, read, moment(env.now));
        let value = value_of(id.0, self.padded, &mut self.random).into();
        let ttl_ms = ttl.map(|ttl| ttl.as_millis() as u64);
        let loops = self.sessions[session].loops;
        let import = if loops && ttl.is_none() { self.import(env.now) } else { None };
        let operation = ClientOperation::Put {
            key: self.name(key),
            value,
            ttl_ms,
            expires_at_ms: None,
            level: Some(level),
            context,
            consistency: Some(consistency),
            attempt: self.attempt(session).filter(|_| import.is_none()),
            copy: (self.copies && loops)
                .then(|| Copied { number: 0, at_ms: exact_unix_ms(env.now) })
                .or(import),
        };
        self.send_one(session, host, id, operation, timeout, env)
    }

    #[expect(clippy::too_many_arguments, reason = "the parameters of one request")]
    fn delete(
        &mut self,
        session: usize,
        host: HostIndex,
        key: KeyIndex,
        seen: Option<(OpId, Bytes)>,
        level: Level,
        consistency: Consistency,
        timeout: Duration,
        env: &mut Environment,
    ) -> OpId {
        let (read, context) = seen.unzip();
        let id = self.begin(session, host, key, Action::Delete, read, moment(env.now));
        let context = context.unwrap_or_default();
        let operation = ClientOperation::Delete {
            key: self.name(key),
            level: Some(level),
            context,
            consistency: Some(consistency),
            attempt: self.attempt(session),
        };
        self.send_one(session, host, id, operation, timeout, env)
    }

    fn send_one(
        &mut self,
        session: usize,
        host: HostIndex,
        id: OpId,
        mut operation: ClientOperation,
        timeout: Duration,
        env: &mut Environment,
    ) -> OpId {
        if self.uses_defaults
            && self.sessions[session].loops
            && let ClientOperation::Get { level, consistency, .. }
            | ClientOperation::Put { level, consistency, .. }
            | ClientOperation::Delete { level, consistency, .. } = &mut operation
        {
            *level = None;
            *consistency = None;
        }
        let retry_state = self.retry_state(&operation, host, env);
        if retry_state.is_some() {
            self.retryable.insert(id);
        }
        let asked = Query::One(One {
            id,
            operation: operation.clone(),
            retries: self.mix.retries,
            retry_state,
        });
        self.send(session, host, asked, operation, timeout, env);
        id
    }

    fn name(&self, key: KeyIndex) -> Bytes {
        Bytes::copy_from_slice(self.keys.name(key).as_bytes())
    }

    fn send(
        &mut self,
        session: usize,
        host: HostIndex,
        asked: Query,
        operation: ClientOperation,
        timeout: Duration,
        env: &mut Environment,
    ) {
        let client = &mut self.sessions[session];
        assert!(client.waiting.is_none(), "a client has one request in flight at a time");
        client.requests += 1;
        client.waiting = Some(Waiting { request: client.requests, host, timeout, asked });
        if let Some(Waiting { asked: Query::One(One { id, .. }), .. }) = &client.waiting {
            env.watch.waits(id.0, env.now + timeout);
        }
        let to = ClientRef { session: session as u64, request: client.requests };
        let delay = env.network.client_delay();
        if !env.is_up(host) {
            return env.after(delay, Event::Response { to, response: refused() });
        }
        if env.network.loses_client() {
            env.stats.lost_clients += 1;
            return env.after(delay, Event::Disconnected { to });
        }
        let mut request = ClientRequest::new(self.keyspace, timeout, operation);
        request.is_bulk = env.marks_as_bulk();
        self.name_issuer(&mut request, env);
        let delay = delay + env.gray.request_delay(host, env.now);
        env.after(delay, Event::Request { host, from: to, at: env.now, request, anchor: None });
        env.after(timeout + RESPONSE_GRACE, Event::GiveUp { to });
    }

    /// Handles a request that found no process. The connection breaks, and the client cannot know
    /// whether the request was read. Only a refused connection is a definite failure.
    pub(crate) fn on_bounce(&mut self, to: ClientRef, env: &mut Environment) {
        env.after(DISCONNECT_DELAY, Event::Disconnected { to });
    }

    /// Breaks the connections of the clients that are waiting for a node that has died.
    pub(crate) fn disconnect(&mut self, host: HostIndex, env: &mut Environment) {
        for (session, client) in (0..).zip(&self.sessions) {
            if let Some(waiting) = client.waiting.as_ref().filter(|waiting| waiting.host == host) {
                let to = ClientRef { session, request: waiting.request };
                env.after(DISCONNECT_DELAY, Event::Disconnected { to });
            }
        }
    }

    fn take_waiting(&mut self, to: ClientRef) -> Option<Waiting> {
        self.sessions[to.session as usize].waiting.take_if(|waiting| waiting.request == to.request)
    }

    /// Stops waiting for a response.
    pub(crate) fn give_up(&mut self, to: ClientRef, env: &mut Environment) {
        let Some(waiting) = self.take_waiting(to) else { return };
        let Some(waiting) = self.retry_write(to.session as usize, waiting, env) else { return };
        match waiting.asked {
            Query::One(One { id, .. }) if self.reads(id) => self.end(id, Outcome::Failed, env),
            Query::One(One { id, .. }) => self.end(id, Outcome::Indeterminate, env),
            Query::Scan { .. } | Query::Range { .. } => {
                self.scan_ended(to.session as usize, false, env);
            }
        }
        self.schedule_next(to.session as usize, env);
    }

    fn reads(&self, id: OpId) -> bool {
        !self.history.operations()[id.0].is_write()
    }

    /// Handles a response.
    pub(crate) fn on_response(
        &mut self,
        to: ClientRef,
        response: ClientResponse,
        env: &mut Environment,
    ) {
        let Some(Waiting { request, host, timeout, asked }) = self.take_waiting(to) else { return };
        let session = to.session as usize;
        match asked {
            Query::One(one) => {
                let One { id, retries, .. } = one;
                // Each attempt may have set a different expiry time.
                if one.is_indeterminate() {
                    env.stats.confirmed +=
                        u64::from(matches!(response, ClientResponse::Written { .. }));
                } else {
                    self.narrow_expiry(id, &response);
                }
                let wanted = self.wanted(&one.operation, env);
                let (outcome, saw) = match self.reads(id) {
                    true => outcome_of_read(&response, wanted, self.mode),
                    false => (one.known(outcome_of_write(&response, wanted)), None),
                };
                self.expect_newer_than_seen(id, &outcome);
                // A causal context from before a conversion must stay valid.
                if self.placement.is_some()
                    && !matches!(one.operation, ClientOperation::Put { copy: Some(_), .. })
                    && let ClientResponse::Failed(failure) = &response
                    && failure.kind == FailureKind::Invalid
                {
                    env.report_placement(format!("n{host} finds #{} invalid: {failure}", id.0));
                }
                if let (ClientResponse::Value { context, .. }, ClientOperation::Get { level, .. }) =
                    (&response, &one.operation)
                {
                    self.remember(session, id, context.clone(), *level == Some(Level::All));
                }
                if let Some(saw) = saw {
                    self.history.saw(id, saw);
                }
                if retries > 0 && matches!(outcome, Outcome::Rejected | Outcome::Failed) {
                    // An operation that definitely had no effect can be retried on another node.
                    let another = (host + 1 + self.random.index(self.hosts)) % self.hosts;
                    let operation = one.operation.clone();
                    let asked = Query::One(one.redirect(another, env));
                    env.stats.retried += 1;
                    return self.send(session, another, asked, operation, timeout, env);
                }
                if outcome == Outcome::Indeterminate {
                    let waiting = Waiting { request, host, timeout, asked: Query::One(one) };
                    if self.retry_write(session, waiting, env).is_none() {
                        return;
                    }
                }
                let is_sloppy = match &response {
                    ClientResponse::Written { replicas, .. } => replicas.sloppy,
                    _ => false,
                };
                let promises_nothing = self.may_lose_fallback_writes && is_sloppy;
                self.end(id, if promises_nothing { Outcome::Indeterminate } else { outcome }, env);
            }
            Query::Range { mut read, invoked } => {
                read.after = self.on_range_page(session, host, &read, invoked, &response, env);
                if read.after.is_some() {
                    return self.send_range(session, host, read, timeout, env);
                }
            }
            Query::Scan { scan, invoked, to_the_end } => {
                if let Some(next) = self
                    .scanned(session, host, &scan, invoked, &response, env)
                    .filter(|_| to_the_end)
                {
                    let scan = Scan { after: Some(next), ..scan };
                    return self.send_scan(session, host, scan, true, timeout, env);
                }
            }
        }
        self.schedule_next(session, env);
    }

    /// Asserts that a write supersedes the version in its context, regardless of clocks and of the
    /// replicas involved.
    fn expect_newer_than_seen(&self, id: OpId, outcome: &Outcome) {
        let seen = self.history.operations()[id.0]
            .context
            .and_then(|read| self.history.operations()[read.0].saw);
        if let (Some(seen), Outcome::Written { version: Some(version) }) = (seen, outcome) {
            assert!(
                *version > seen,
                "write {id:?} has seen {seen:?} and was acknowledged as {version:?}"
            );
        }
    }

    /// Stores the context that a read returned.
    fn remember(&mut self, session: usize, id: OpId, context: Bytes, in_all: bool) {
        let name = &self.history.operations()[id.0].key;
        let Some(key) = self.keys.names().iter().position(|known| known == name) else { return };
        if in_all {
            self.last_reads.insert(key, (id, context.clone()));
        }
        match &mut self.churn {
            Some(churn) => churn.contexts.insert(key, (id, context)),
            None => self.sessions[session].contexts.insert(key, (id, context)),
        };
    }

    /// The number of replicas that a request requires. Sabotages that shrink quorums lower it to 1.
    fn wanted(&self, operation: &ClientOperation, env: &Environment) -> u8 {
        match operation {
            ClientOperation::Put { .. } | ClientOperation::Delete { .. }
                if env.sabotage == Some(Sabotage::AckAfterOne) =>
            {
                1
            }
            ClientOperation::Get { .. } if env.sabotage == Some(Sabotage::SurvivorsCounted) => 1,
            _ if env.sabotage == Some(Sabotage::LevelsLocal) => 1,
            ClientOperation::Get { level, .. }
            | ClientOperation::Put { level, .. }
            | ClientOperation::Delete { level, .. } => {
                Levels::count(level.unwrap_or(Level::Quorum), &self.replicas) as u8
            }
            ClientOperation::Scan(_) => Levels::count(self.levels.read, &self.replicas) as u8,
            _ => unreachable!("these clients do not send {operation:?}"),
        }
    }

    /// Narrows a put's expiry interval to the reported time, plus or minus the maximum clock
    /// offset, since readers evaluate it with other clocks.
    fn narrow_expiry(&mut self, id: OpId, response: &ClientResponse) {
        let ClientResponse::Written { expires_at_ms: Some(at), .. } = response else { return };
        let at = virtual_time_of(*at);
        let earliest = moment(at.saturating_sub(self.max_offset));
        let latest = moment(at + self.max_offset + Duration::from_millis(1));
        self.history.narrow_expiry(id, Expiry { earliest, latest });
    }

    fn end(&mut self, id: OpId, outcome: Outcome, env: &mut Environment) {
        let count = match outcome {
            Outcome::Written { .. } => &mut env.stats.acknowledged,
            Outcome::Indeterminate => &mut env.stats.indeterminate,
            Outcome::Rejected => &mut env.stats.rejected,
            Outcome::Read(_) | Outcome::ReadUnknown => &mut env.stats.reads,
            Outcome::Failed => &mut env.stats.failed_reads,
            Outcome::Pending => unreachable!("an outcome is known"),
        };
        *count += 1;
        self.history.end(id, outcome, moment(env.now));
    }
}
