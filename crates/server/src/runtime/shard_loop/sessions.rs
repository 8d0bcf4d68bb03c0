//! The sessions of a shard thread's clients: what they have asked, what of it is taken on, and what
//! their answers may weigh.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_node::{
    ClientRef, Failure, FailureKind, Input, Request, RequestPhase, Response, ShardIndex, View,
    partition_of_request,
};
use kvorum_wire::v1;
use slab::Slab;
use tokio::sync::oneshot;
use v1::request::Operation;

use super::ShardLoop;
use super::unread::{Answered, Unread};
use crate::codec;
use crate::frontend::grpc::admin::trace::Followed;
use crate::frontend::grpc::call_time::CallTime;
use crate::net::outbox::{MESSAGE_BYTES, Outbox};
use crate::net::transit::Transit;
use crate::runtime::mailbox::Mail;

/// What the answers to one session's requests may hold: 1024 pairs of 10 KiB. What comes beyond it
/// is refused at once: a request that has to wait for so many others is better made elsewhere, or
/// later.
pub(crate) const SESSION_BYTES: usize = 10 << 20;
const STOPPING: &str = "this node is stopping; ask another";
/// What a page of a scan holds, apart from its last pair.
const SCAN_BYTES: usize = 256 << 10;

/// What the clients of a thread together may hold in answers that they do not read. Beyond it a
/// session, or the calls of one connection, that hold more than their share are told this instead
/// of what they asked for, so that those who read are served all the same.
pub(super) const UNREAD_BYTES: usize = 32 << 20;

pub(crate) struct Sessions {
    thread: ShardIndex,
    open: BTreeMap<u64, Session>,
    /// How many there were.
    begun: u64,
    /// What they and the callers have not read, see [`UNREAD_BYTES`].
    pub(super) unread: usize,
    /// What the single calls of each connection have not read.
    pub(super) callers: BTreeMap<Option<SocketAddr>, usize>,
}

struct Session {
    client: Client,
    /// The requests that have not been answered, by the number the shard knows them by.
    unanswered: Slab<Unanswered>,
    /// Those of them that have been taken on and not begun.
    waiting: VecDeque<Waiting>,
    transit: Transit,
    /// The bytes that their answers may hold.
    load: usize,
    /// The weight of the answers that the client has not read.
    unread: usize,
}

/// Where a session's answers go.
enum Client {
    /// A stream; its outbox.
    Stream(Arc<Outbox<v1::Response>>),
    /// A unary call: a batch of one. Who made it, if that is known.
    Unary(Option<oneshot::Sender<Answered>>, Option<SocketAddr>),
    /// A request of the node's own services, which understand the shard's answer.
    Service(Option<oneshot::Sender<Response>>),
    /// Somebody who wants to know each step of it, too.
    Followed(Option<oneshot::Sender<Followed>>),
}

/// A request that was taken on.
struct Waiting {
    from: ClientRef,
    operation: Operation,
    /// Since when its client waits, by this node's time.
    since: Duration,
    /// When it came.
    came: Duration,
    /// When the call that brought it ends, however long it may try.
    ends: Duration,
}

/// What is needed to answer a request.
#[derive(Clone, Copy)]
struct Unanswered {
    /// As the client numbered it.
    id: u64,
    kind: AnswerKind,
    load: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AnswerKind {
    /// Of a get or put.
    Plain,
    /// Like that of a put, but with a message of its own.
    Delete,
    /// A whole page.
    Scan,
}

impl AnswerKind {
    fn to(operation: Option<&Operation>) -> Self {
        match operation {
            Some(Operation::Delete(_)) => Self::Delete,
            Some(Operation::Scan(_)) => Self::Scan,
            _ => Self::Plain,
        }
    }

    /// The bytes it may hold, in a cluster with such pairs.
    fn load(self, pair_bytes: usize) -> usize {
        if self == Self::Scan { SCAN_BYTES + pair_bytes } else { pair_bytes }
    }
}

impl Sessions {
    pub(super) fn new(thread: ShardIndex) -> Self {
        Self { thread, open: BTreeMap::new(), begun: 0, unread: 0, callers: BTreeMap::new() }
    }

    /// Requests of this thread's clients that have not been answered.
    pub(crate) fn in_flight(&self) -> usize {
        self.open.values().map(|session| session.unanswered.len()).sum()
    }

    fn begin(&mut self, client: Client, transit: Transit) -> u64 {
        let id = u64::from(self.thread.0) << 48 | self.begun;
        self.begun += 1;
        let session = Session {
            client,
            unanswered: Slab::new(),
            waiting: VecDeque::new(),
            transit,
            load: 0,
            unread: 0,
        };
        self.open.insert(id, session);
        id
    }

    /// Begins a session whose replies go to `outbox`.
    pub(crate) fn open(&mut self, outbox: Arc<Outbox<v1::Response>>, transit: Transit) -> u64 {
        self.begin(Client::Stream(outbox), transit)
    }

    /// The session's stream is gone; what is still under way for it is not answered.
    pub(crate) fn close(&mut self, id: u64) {
        if let Some(session) = self.open.remove(&id) {
            self.unread -= session.unread;
        }
    }

    /// So much of a session's answers is on its way.
    pub(crate) fn has_read(&mut self, id: u64, weight: usize) {
        if let Some(session) = self.open.get_mut(&id) {
            session.unread -= weight;
            self.unread -= weight;
        }
    }

    /// What a session has under way, against [`SESSION_BYTES`].
    pub(crate) fn load(&self, id: u64) -> usize {
        self.open.get(&id).map_or(0, |session| session.load)
    }

    /// Whether a session has to end, and its client to open another: see
    /// [`Transit::is_always_late`].
    pub(crate) fn is_late(&self, id: u64) -> bool {
        self.open.get(&id).is_some_and(|session| session.transit.is_always_late())
    }

    /// Whether a session has requests that were taken on and not begun.
    pub(crate) fn waits(&self, id: u64) -> bool {
        self.open.get(&id).is_some_and(|session| !session.waiting.is_empty())
    }

    /// Has each stream look whether it should end.
    pub(super) fn wake(&mut self) {
        for session in self.open.values() {
            if let Client::Stream(outbox) = &session.client {
                outbox.wake();
            }
        }
    }

    /// Answers a request that was followed.
    fn answer_followed(&mut self, to: ClientRef, told: Followed) {
        if let Some(Session { client: Client::Followed(Some(reply)), .. }) =
            self.open.remove(&to.session)
        {
            // Who asked may have gone away.
            drop(reply.send(told));
        }
    }

    /// Answers a request, in a cluster of so many partitions.
    fn answer(&mut self, to: ClientRef, mut response: Response, partitions: u32) {
        let share = MESSAGE_BYTES.min(UNREAD_BYTES / self.open.len().max(1));
        let Some(session) = self.open.get_mut(&to.session) else { return };
        let Some(asked) = session.unanswered.try_remove(to.request as usize) else { return };
        let Unanswered { id, kind, load } = asked;
        session.load -= load;
        let to_wire = |response| {
            codec::client::response_to_wire(id, partitions, kind == AnswerKind::Delete, response)
        };
        // Who made a single call may have gone away.
        match &mut session.client {
            Client::Stream(outbox) => {
                let mut weight = response_weight(&response);
                let is_too_much = self.unread + weight > UNREAD_BYTES && session.unread > share;
                if is_too_much && matches!(response, Response::Value { .. } | Response::Page { .. })
                {
                    response = Response::Failed(too_much_unread());
                    weight = response_weight(&response);
                }
                session.unread += weight;
                self.unread += weight;
                outbox.push(weight, to_wire(response));
                return;
            }
            Client::Unary(reply, caller) => {
                let (reply, caller) = (reply.take(), *caller);
                let weight = match &response {
                    Response::Value { .. } => response_weight(&response),
                    _ => 0,
                };
                let unread = self.keep(caller, weight).unwrap_or_else(|| {
                    response = Response::Failed(too_much_unread());
                    Unread::default()
                });
                let answered = Answered { response: to_wire(response), unread };
                if let Some(reply) = reply
                    && let Err(mut unheard) = reply.send(answered)
                {
                    self.caller_has_read(&mut unheard.unread);
                }
            }
            Client::Service(reply) => drop(reply.take().map(|reply| reply.send(response))),
            Client::Followed(_) => unreachable!("it is told more than the answer"),
        }
        self.open.remove(&to.session);
    }
}

impl ShardLoop {
    /// Requests of a session, as many as came in one message: refuses what cannot be taken on,
    /// which costs next to nothing. A unary call is a batch of one. The message has not arrived
    /// before `arrived`.
    pub(crate) fn session_requests(
        &mut self,
        session: u64,
        requests: Vec<v1::Request>,
        arrived: Instant,
    ) {
        let (pair_bytes, now) = (self.pair_bytes(), self.elapsed());
        let arrived = self.shared.clock.elapsed_at(arrived);
        for v1::Request { id, operation } in requests {
            let Some(asking) = self.sessions.open.get_mut(&session) else { return };
            let kind = AnswerKind::to(operation.as_ref());
            let load = kind.load(pair_bytes);
            let is_overloaded = asking.load > 0 && asking.load + load > SESSION_BYTES;
            asking.load += load;
            let request = asking.unanswered.insert(Unanswered { id, kind, load }) as u64;
            let from = ClientRef { session, request };
            let refused = match operation {
                _ if self.draining => Failure::new(FailureKind::Rejected, STOPPING),
                _ if is_overloaded => Failure::new(
                    FailureKind::Overloaded,
                    "this session has too many requests under way; wait for answers",
                ),
                None => Failure::new(FailureKind::Invalid, "the request has no operation"),
                Some(operation) => {
                    let since = match (codec::client::asked_ms(&operation), &operation) {
                        (Some(told), _) => asking.transit.moment(told, arrived, now),
                        (None, Operation::Put(_) | Operation::Delete(_)) => arrived,
                        // A late read does no harm, and its client may still be waiting.
                        (None, Operation::Get(_) | Operation::Scan(_)) => now,
                    };
                    let ends = Duration::MAX;
                    let came = now;
                    asking.waiting.push_back(Waiting { from, operation, since, came, ends });
                    continue;
                }
            };
            self.reply(from, Response::Failed(refused));
        }
    }

    /// Begins up to so many of the requests that a session waits for.
    pub(crate) fn session_proceed(&mut self, id: u64, count: usize) {
        let (view, turn) = (Arc::clone(self.shard.view()), self.shared.clock.now());
        let now = turn.elapsed;
        for _ in 0..count {
            let Some(session) = self.sessions.open.get_mut(&id) else { break };
            let Some(Waiting { from, operation, since, came, ends }) = session.waiting.pop_front()
            else {
                break;
            };
            let is_timed_by_client = codec::client::asked_ms(&operation).is_some();
            match codec::client::request_from_wire(&view, operation) {
                Ok(request) => {
                    let until = since.saturating_add(request.timeout).min(ends);
                    if is_timed_by_client {
                        session.transit.note(until, now);
                    }
                    self.shard.phases().add(RequestPhase::Begin, now.saturating_sub(came));
                    self.client_request(&view, from, request, until, now);
                    self.work(turn);
                }
                Err(failure) => self.reply(from, Response::Failed(failure)),
            }
        }
        self.leave();
    }

    fn client_request(
        &mut self,
        view: &View,
        from: ClientRef,
        request: Request,
        until: Duration,
        now: Duration,
    ) {
        let owner = self.owner(partition_of_request(&request, view));
        if owner == self.index {
            self.begin_request(from, request, until, now);
        } else {
            self.mail.entry(owner).or_default().push(Mail::Request(from, request, until));
        }
    }

    /// Hands the shard a request that its client waits for until then.
    pub(super) fn begin_request(
        &mut self,
        from: ClientRef,
        request: Request,
        until: Duration,
        now: Duration,
    ) {
        let timeout = until.saturating_sub(now);
        self.inputs.push_back(Input::Client { from, request: Request { timeout, ..request } });
    }

    /// One operation of a unary call.
    pub(crate) fn call(
        &mut self,
        operation: Operation,
        time: CallTime,
        caller: Option<SocketAddr>,
    ) -> oneshot::Receiver<Answered> {
        let (reply, receiver) = oneshot::channel();
        // One request has no quicker one to be compared with.
        let transit = Transit::accepted(self.elapsed(), true);
        let session = self.sessions.begin(Client::Unary(Some(reply), caller), transit);
        let since = time.timeout_starts(&operation);
        let request = v1::Request { id: 0, operation: Some(operation) };
        self.session_requests(session, vec![request], since);
        let open = self.sessions.open.get_mut(&session);
        if let Some(waiting) = open.and_then(|session| session.waiting.back_mut()) {
            waiting.ends =
                time.ends.map_or(Duration::MAX, |ends| self.shared.clock.elapsed_at(ends));
        }
        self.session_proceed(session, 1);
        receiver
    }

    /// One request of the node's own services.
    pub(crate) fn inquire(&mut self, request: Request) -> oneshot::Receiver<Response> {
        let (reply, receiver) = oneshot::channel();
        let now = self.elapsed();
        let session =
            self.sessions.begin(Client::Service(Some(reply)), Transit::accepted(now, false));
        if let Some(asking) = self.sessions.open.get_mut(&session) {
            let asked = Unanswered { id: 0, kind: AnswerKind::Plain, load: 0 };
            let from = ClientRef { session, request: asking.unanswered.insert(asked) as u64 };
            let until = now.saturating_add(request.timeout);
            let view = Arc::clone(self.shard.view());
            self.client_request(&view, from, request, until, now);
        }
        self.run();
        receiver
    }

    /// One request of the node's own services, on the thread that owns its key, with what happens
    /// to it.
    pub(crate) fn follow(&mut self, request: Request) -> oneshot::Receiver<Followed> {
        let (reply, receiver) = oneshot::channel();
        let owner = self.owner(partition_of_request(&request, self.shard.view()));
        let until = self.elapsed().saturating_add(request.timeout);
        if self.draining {
            let failure = Failure::new(FailureKind::Rejected, STOPPING);
            let told = Followed { response: Response::Failed(failure), steps: Vec::new() };
            drop(reply.send(told));
        } else if owner == self.index {
            self.begin_followed(request, until, reply);
        } else {
            self.mail.entry(owner).or_default().push(Mail::Followed(request, until, reply));
        }
        self.run();
        receiver
    }

    pub(super) fn begin_followed(
        &mut self,
        request: Request,
        until: Duration,
        reply: oneshot::Sender<Followed>,
    ) {
        let now = self.elapsed();
        let session =
            self.sessions.begin(Client::Followed(Some(reply)), Transit::accepted(now, false));
        if let Some(asking) = self.sessions.open.get_mut(&session) {
            let asked = Unanswered { id: 0, kind: AnswerKind::Plain, load: 0 };
            let from = ClientRef { session, request: asking.unanswered.insert(asked) as u64 };
            self.shard.follow(from);
            self.begin_request(from, request, until, now);
        }
    }

    /// Answers a client, on whichever thread its session lives.
    pub(super) fn reply(&mut self, to: ClientRef, response: Response) {
        let thread = ShardIndex((to.session >> 48) as u16);
        if thread != self.index {
            self.mail.entry(thread).or_default().push(Mail::Reply(to, response));
        } else if let Some(steps) = self.shard.followed(to) {
            self.sessions.answer_followed(to, Followed { response, steps });
        } else {
            let layout = self.shard.view().layout.as_ref();
            let partitions = layout.map_or(0, |layout| layout.partitions().count());
            self.sessions.answer(to, response, partitions);
        }
    }
}

fn too_much_unread() -> Failure {
    let why = "too many answers wait to be read; read them, or ask for less at a time";
    Failure::new(FailureKind::Overloaded, why)
}

/// What a response counts against the limits of its session's outbox.
fn response_weight(response: &Response) -> usize {
    const FRAME: usize = 64;
    FRAME
        + match response {
            Response::Value { record, context, .. } => {
                record.as_ref().map_or(0, |record| record.as_bytes().len()) + context.len()
            }
            Response::Written { .. } | Response::Why(_) => 0,
            Response::Page { rows, .. } => {
                rows.iter().map(|(key, record)| key.len() + record.as_bytes().len() + FRAME).sum()
            }
            Response::Failed(failure) => failure.message.len(),
        }
}
