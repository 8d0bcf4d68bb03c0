//! Reads and writes. Everything here runs on the shard thread of the client's connection, without
//! a task or channel between the front end and the shard.
//!
//! A front end opens a [`Session`] with a sink for its replies. For each request it *reserves*
//! memory, which is cheap and comes before decoding, so that overload is rejected quickly. It then
//! decodes the request and *submits* it. Every reservation gets exactly one reply.

mod revocation;

use std::cell::Cell;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use kvorum_cluster::{Now, View};
use kvorum_frontend::coverage::Coverage;
use kvorum_frontend::memory::Allowance;
use kvorum_frontend::{
    ApiRequest, KeySample, KeyWrite, Operation, Outcome, Part, Refusal, ReplySink, RequestKind,
    Right,
};
use kvorum_node::strong::ClientAnchor;
use kvorum_node::{ClientOperation, ClientRequest, ClientResponse, FailureKind, RequestError};
use kvorum_record::KeyspaceId;
use tokio::sync::oneshot;

use super::{Action, Principal};
use crate::api::request::resolve;
use crate::api::watch::positions;
use crate::net::meter::Meter;
use crate::runtime::shard_loop::{self, Destination, SessionId, ShardLoop};
use crate::runtime::usage::{Client, Port, Started};

pub(super) use super::keyspaces::keyspace;
pub(crate) use crate::runtime::shard_loop::{CallReply, Ticket};

/// Opening a session needs no particular right, because each of its requests is authorised.
pub(crate) const SESSION: Action<'static> = Action::new("session", Right::Connect);

/// How a request appears in the request metrics.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Counted {
    /// Under its kind and `keyspace`, which is `None` if it names none that exists. Its latency
    /// counts from `arrived`, so that it includes a stall of this thread.
    In { keyspace: Option<KeyspaceId>, arrived: Instant },
    /// It is an operator's inspection, or a part of a command that its front end counts.
    No,
}

impl Counted {
    pub(crate) fn in_keyspace(name: &str, arrived: Instant) -> Self {
        shard_loop::with(|shard| {
            shard.adopt_posted_view();
            Self::In { keyspace: shard.keyspace_id(name), arrived }
        })
    }
}

/// A stream of requests from one client. Dropping it discards the replies that are outstanding.
pub(crate) struct Session {
    id: SessionId,
    principal: Principal,
    refusal: Arc<OnceLock<Refusal>>,
    /// See [`kvorum_frontend::Session::take_over_keys`].
    pub(crate) are_keys_reported: bool,
    /// See [`kvorum_frontend::Session::count_delay`].
    pub(crate) delay: Cell<Duration>,
}

impl Session {
    pub(crate) fn open(principal: Principal, port: Port, sink: Box<dyn ReplySink>) -> Self {
        let sink = Destination::Stream(sink, port);
        let id = shard_loop::with(|shard| shard.sessions.open(sink, client(&principal)));
        let refusal = revocation::watch(id, principal.clone());
        let session =
            Self { id, principal, refusal, are_keys_reported: false, delay: Cell::default() };
        if session.refusal().is_some() {
            shard_loop::with(|shard| shard.sessions.wake_one(id));
        }
        session
    }

    /// Why the session must end, once the client's credentials are no longer accepted. The sink is
    /// woken when that happens.
    pub(crate) fn refusal(&self) -> Option<&Refusal> {
        self.refusal.get()
    }

    /// Reserves and submits a batch of requests. The sink may be called before this returns.
    pub(crate) fn turn<T>(&mut self, requests: impl FnOnce(&mut Turn<'_>) -> T) -> T {
        shard_loop::with(|shard| Turn::run(shard, self.id, &mut self.principal, requests))
    }

    /// See [`kvorum_frontend::Session::admit_part`].
    pub(crate) fn admit_part(&mut self, part: Part<'_>) -> bool {
        let now = refresh(&mut self.principal);
        let is_admitted = self.principal.admit_part(part, now);
        if is_admitted {
            shard_loop::with(|shard| shard.sample_part(part, self.are_keys_reported, now.elapsed));
        }
        is_admitted
    }

    /// Whether this node records the writes to a keyspace with their keys.
    pub(crate) fn audits_writes(&self, keyspace: &str) -> bool {
        self.principal.gate().observer.audit_log().is_some()
            && with_view(|view| view.catalog.security().policy().audits_writes(keyspace))
    }

    pub(crate) fn audit_write(&self, write: KeyWrite<'_>) {
        // A refusal has a line of its own, whose rate is limited. Otherwise a client without rights
        // could crowd out the lines of real writes.
        let action = Action::new("update", Right::Write).on_keyspace(write.keyspace);
        if write.outcome != Outcome::Rejected || self.principal.may(action) {
            self.principal.gate().observer.wrote(self.principal.caller(), write);
        }
    }

    /// Fails reserved requests that will not be submitted, because the client has gone.
    pub(crate) fn abandon(&self, tickets: impl Iterator<Item = Ticket>) {
        shard_loop::with(|shard| {
            for ticket in tickets {
                shard.fail(
                    ticket,
                    RequestError::new(FailureKind::Rejected, "the session has ended"),
                );
            }
        });
    }

    /// Notes commands that have run since `since`, as requests that were [`Counted::No`]. They are
    /// counted by the next turn, by [`flush_counts`], or when the session ends.
    pub(crate) fn count(
        &self,
        keyspace: &str,
        since: Duration,
        commands: impl Iterator<Item = (Operation, Outcome)>,
    ) {
        let delay = self.delay.take();
        shard_loop::with(|shard| shard.count(self.id, (keyspace, since), delay, commands));
    }

    /// Releases replies of this total weight, which have been sent to the client.
    pub(crate) fn mark_sent(&self, weight: usize) {
        shard_loop::with(|shard| shard.sessions.mark_sent(self.id, weight));
    }

    /// Whether every reserved request has had its reply.
    pub(crate) fn is_idle(&self) -> bool {
        shard_loop::with(|shard| shard.sessions.is_idle(self.id))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        revocation::forget(self.id);
        shard_loop::with(|shard| {
            shard.sessions.close(self.id);
            shard.flush_counts();
        });
    }
}

/// A session's access to its shard. The clock and the view are read once per turn.
pub(crate) struct Turn<'a> {
    shard: &'a mut ShardLoop,
    session: SessionId,
    principal: &'a Principal,
    view: Arc<View>,
    now: Now,
}

impl<'a> Turn<'a> {
    fn run<T>(
        shard: &'a mut ShardLoop,
        session: SessionId,
        principal: &'a mut Principal,
        requests: impl FnOnce(&mut Self) -> T,
    ) -> T {
        shard.adopt_posted_view();
        let (view, now) = (Arc::clone(shard.view()), shard.clock().now());
        if let Some(refreshed) = principal.refreshed(&view, now) {
            *principal = refreshed;
        }
        let mut turn = Self { shard, session, principal, view, now };
        let result = requests(&mut turn);
        turn.shard.end_turn();
        result
    }

    /// The current time, on the clock used for deadlines.
    pub(crate) fn now(&self) -> Duration {
        self.now.elapsed
    }

    /// Converts an instant to the clock used for deadlines.
    pub(crate) fn time_of(&self, instant: Instant) -> Duration {
        self.shard.clock().elapsed_at(instant)
    }

    /// Admits a request whose reply will carry `id`, and that writes an entry of `bytes`. If the
    /// session is overloaded or the node is stopping, sends a rejection to the sink and returns
    /// `None`.
    pub(crate) fn reserve(
        &mut self,
        id: u64,
        kind: RequestKind,
        bytes: usize,
        counted: Counted,
    ) -> Option<Ticket> {
        let at = self.now.elapsed;
        let counted = match counted {
            Counted::In { keyspace, arrived } => Some(Started {
                operation: kind.into(),
                keyspace,
                at: self.shard.arrival(self.time_of(arrived), at),
            }),
            Counted::No => None,
        };
        self.shard.reserve(self.session, id, kind, bytes, counted, at)
    }

    /// Whether the node serves data.
    pub(crate) fn is_ready(&self) -> bool {
        self.shard.is_ready()
    }

    /// Like [`Counted::in_keyspace`], within a turn.
    pub(crate) fn counted_in(&self, keyspace: &str, arrived: Instant) -> Counted {
        Counted::In { keyspace: self.shard.keyspace_id(keyspace), arrived }
    }

    /// The bytes to reserve for the reply to a compare-and-set, which can carry the current value
    /// and is never discarded. Few replies are that large, so this is a part of the entry limit.
    pub(crate) fn comparison_bytes(&self, keyspace: &str) -> usize {
        const PART: usize = 8;
        pair_bytes(self.shard, self.principal, keyspace) / PART
    }

    /// See [`Coverage::attach`].
    pub(crate) fn attach_coverage(&self, request: &mut ApiRequest) -> Option<Coverage> {
        Coverage::attach(request, &self.view)
    }

    /// Authorises a request and routes it to the shard that owns its key.
    pub(crate) fn submit(
        &mut self,
        mut ticket: Ticket,
        mut request: ApiRequest,
        deadline: Duration,
    ) {
        ticket.are_keys_reported = request.are_keys_reported;
        match self.principal.admit(&request, self.now) {
            Ok(None) => {}
            Ok(Some(observer)) => self.shard.observe(&ticket, observer),
            Err(refusal) => return self.shard.refuse(ticket, refusal.kind, refusal.into()),
        }
        let coverage = request.coverage.take();
        match (resolve(request, &self.view), coverage) {
            (Ok(request), None) => {
                self.shard.start(ticket, request, deadline, &self.view, self.now);
            }
            (Ok(request), Some(coverage)) => {
                tokio::spawn(start_after_positions(ticket, request, deadline, coverage));
            }
            (Err(failure), _) => self.fail(ticket, failure),
        }
    }

    /// Replies to a request that could not be decoded.
    pub(crate) fn fail(&mut self, ticket: Ticket, failure: RequestError) {
        self.shard.fail(ticket, failure);
    }
}

/// Starts a request once the journals that its cursor covers have told their positions.
async fn start_after_positions(
    ticket: Ticket,
    request: ClientRequest,
    deadline: Duration,
    coverage: Coverage,
) {
    // The request may not need a journal that is unavailable, so it keeps most of its time.
    let patience = deadline.saturating_sub(now()) / 4;
    coverage.set_positions(positions::current(coverage.feeds(), patience).await);
    shard_loop::with(|shard| {
        shard.adopt_posted_view();
        let view = Arc::clone(shard.view());
        let now = shard.clock().now();
        shard.start(ticket, request, deadline, &view, now);
        shard.end_turn();
    });
}

/// Starts a session of one request. `decode` returns the request and its deadline. The channel is
/// closed without a reply if the node stops first.
pub(crate) fn call(
    principal: &mut Principal,
    kind: RequestKind,
    counted: Counted,
    decode: impl FnOnce(&Turn<'_>) -> Result<(ApiRequest, Duration), RequestError>,
) -> oneshot::Receiver<CallReply> {
    let (sender, receiver) = oneshot::channel();
    shard_loop::with(|shard| {
        let session = shard.sessions.open(Destination::Call(sender), client(principal));
        Turn::run(shard, session, principal, |turn| {
            let Some(ticket) = turn.reserve(0, kind, 0, counted) else { return };
            match decode(turn) {
                Ok((request, deadline)) => turn.submit(ticket, request, deadline),
                Err(failure) => turn.fail(ticket, failure),
            }
        });
    });
    receiver
}

/// Runs a request of this node's own, which is not authorised, charged or counted.
pub(crate) async fn call_internal(
    keyspace: KeyspaceId,
    timeout: Duration,
    operation: ClientOperation,
) -> ClientResponse {
    let request = ClientRequest::new(keyspace, timeout, operation);
    call_as_node(request, RequestKind::Internal, ShardLoop::start).await
}

/// Runs a request whose parts have been admitted and sampled one by one.
pub(crate) async fn call_combined(request: ClientRequest) -> ClientResponse {
    call_as_node(request, RequestKind::Transact, ShardLoop::start_unsampled).await
}

async fn call_as_node(
    request: ClientRequest,
    kind: RequestKind,
    start: fn(&mut ShardLoop, Ticket, ClientRequest, Duration, &View, Now),
) -> ClientResponse {
    let (sender, receiver) = oneshot::channel();
    let if_stopped = if request.operation.is_write() {
        FailureKind::Indeterminate
    } else {
        FailureKind::Rejected
    };
    shard_loop::with(|shard| {
        shard.adopt_posted_view();
        let view = Arc::clone(shard.view());
        let now = shard.clock().now();
        let session = shard.sessions.open(Destination::Call(sender), Client::default());
        if let Some(ticket) = shard.reserve(session, 0, kind, 0, None, now.elapsed) {
            let deadline = now.elapsed + request.timeout;
            start(shard, ticket, request, deadline, &view, now);
        }
        shard.end_turn();
    });
    match receiver.await {
        Ok(called) => called.reply.response,
        Err(_) => ClientResponse::Failed(RequestError::new(if_stopped, "the node has stopped")),
    }
}

/// Counts requests that are turned away before they are reserved, each with the keyspace that it
/// names, if that is known.
pub(crate) fn count_unstarted<'a>(
    requests: impl IntoIterator<Item = (Operation, Option<&'a str>)>,
    outcome: Outcome,
) {
    shard_loop::with(|shard| shard.count_unstarted(requests, outcome));
}

/// Publishes what [`Session::count`] has noted.
pub(crate) fn flush_counts() {
    shard_loop::with(ShardLoop::flush_counts);
}

/// Counts a key that a protocol has sampled.
pub(crate) fn count_key(sample: KeySample<'_>) {
    shard_loop::with(|shard| shard.count_key(sample));
}

/// The meter for this thread's connections to a port.
pub(crate) fn meter(port: Port) -> Arc<Meter> {
    shard_loop::with(|shard| shard.meter(port))
}

/// The memory of the node's clients.
pub(crate) fn allowance() -> Arc<Allowance> {
    shard_loop::with(|shard| Arc::clone(&shard.sessions.allowance))
}

fn client(principal: &Principal) -> Client {
    Client { remote: principal.remote().cloned(), user: principal.user_name().cloned() }
}

/// The current time, on the clock used for deadlines.
pub(crate) fn now() -> Duration {
    shard_loop::with(|shard| shard.clock().elapsed())
}

/// Runs `f` with the newest view of this thread's shard.
pub(crate) fn with_view<T>(f: impl FnOnce(&View) -> T) -> T {
    shard_loop::with(|shard| {
        shard.adopt_posted_view();
        f(shard.view())
    })
}

/// The anchor for a client's next writes, once this node has a layout.
pub(crate) fn anchor() -> Option<ClientAnchor> {
    shard_loop::with(|shard| ClientAnchor::issue(shard.view(), shard.clock().now().unix_ms))
}

/// Whether the node is shutting down. Sessions end once they are idle.
pub(crate) fn is_draining() -> bool {
    shard_loop::with(|shard| shard.is_draining())
}

/// The maximum entry size of a keyspace: key plus value. It is the cluster's limit for a keyspace
/// that the client may not see.
pub(crate) fn max_pair_bytes(principal: &Principal, keyspace: &str) -> usize {
    shard_loop::with(|shard| pair_bytes(shard, principal, keyspace))
}

fn pair_bytes(shard: &ShardLoop, principal: &Principal, keyspace: &str) -> usize {
    let catalog = &shard.view().catalog;
    let keyspace = catalog.by_name(keyspace).filter(|it| principal.may_see(&it.name));
    let own = keyspace.and_then(|keyspace| catalog.pair_bytes(keyspace.id));
    own.map_or_else(|| shard.pair_bytes(), |bytes| bytes as usize)
}

/// Brings a client's rights up to date, and returns the time.
pub(super) fn refresh(principal: &mut Principal) -> Now {
    shard_loop::with(|shard| {
        shard.adopt_posted_view();
        let now = shard.clock().now();
        if let Some(refreshed) = principal.refreshed(shard.view(), now) {
            *principal = refreshed;
        }
        now
    })
}
