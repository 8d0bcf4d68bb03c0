//! Connects the jobs of a connection to its session. Jobs queue requests and await the replies; the
//! connection submits all that are queued in one turn. Both run in one task, so the locks are never
//! contended.

use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use futures_util::task::AtomicWaker;
use kvorum_node::Response;
use slab::Slab;
use tokio::sync::Semaphore;

use super::transaction::Watch;
use super::{Room, Shared, lock};
use crate::api::Principal;
use crate::api::data::{ClientRequest, Counted, Reply, ReplySink, RequestKind, Session};
use crate::runtime::usage::{Outcome, Port};

/// The programs of one connection that workers evaluate at a time.
const WORKER_TASKS: usize = 2;

pub(super) struct Link {
    pub(super) shared: Arc<Shared>,
    /// Keeps one pipeline from filling the queue of the workers.
    pub(super) worker_permits: Semaphore,
    principal: Mutex<Principal>,
    watch: Mutex<Option<Watch>>,
    room: Mutex<Room>,
    exchange: Mutex<Exchange>,
    connection: AtomicWaker,
}

#[derive(Default)]
struct Exchange {
    queued: Vec<Queued>,
    /// Indexed by the ids of the requests.
    awaited: Slab<Awaited>,
    /// The weight of the replies that the session still counts as unread.
    taken_bytes: usize,
    /// The latest failure among the replies that have arrived since the last submission.
    failure: Option<Outcome>,
}

struct Queued {
    id: usize,
    kind: RequestKind,
    bytes: usize,
    request: ClientRequest,
}

enum Awaited {
    Pending(Option<Waker>),
    Arrived(Reply),
    /// The future was dropped, but the id is in use until the reply arrives.
    Abandoned,
}

/// The future reply to a request.
pub(super) struct Answer<'a> {
    link: &'a Link,
    id: Option<usize>,
}

struct Sink(Arc<Link>);

impl Link {
    pub(super) fn open(principal: Principal, shared: Arc<Shared>) -> (Arc<Self>, Session) {
        let link = Arc::new(Self {
            shared,
            worker_permits: Semaphore::new(WORKER_TASKS),
            principal: Mutex::new(principal.clone()),
            watch: Mutex::default(),
            room: Mutex::default(),
            exchange: Mutex::default(),
            connection: AtomicWaker::new(),
        });
        let session = Session::open(principal, Port::Redis, Sink(Arc::clone(&link)));
        (link, session)
    }

    pub(super) fn principal(&self) -> MutexGuard<'_, Principal> {
        lock(&self.principal)
    }

    pub(super) fn watch(&self) -> MutexGuard<'_, Option<Watch>> {
        lock(&self.watch)
    }

    pub(super) fn room(&self) -> MutexGuard<'_, Room> {
        lock(&self.room)
    }

    pub(super) fn register(&self, connection: &Waker) {
        self.connection.register(connection);
    }

    /// Queues a request that carries `bytes`.
    pub(super) fn send(
        &self,
        kind: RequestKind,
        bytes: usize,
        request: ClientRequest,
    ) -> Answer<'_> {
        let mut exchange = lock(&self.exchange);
        let id = exchange.awaited.insert(Awaited::Pending(None));
        exchange.queued.push(Queued { id, kind, bytes, request });
        Answer { link: self, id: Some(id) }
    }

    /// Why a job that has just ended with `TRYAGAIN` was unavailable. A job gives up in the poll
    /// in which it sees its last failure, so this is exact unless requests of several jobs fail at
    /// once, for different reasons.
    pub(super) fn unavailable(&self) -> Outcome {
        match lock(&self.exchange).failure {
            Some(outcome @ (Outcome::Overloaded | Outcome::TimedOut)) => outcome,
            _ => Outcome::Rejected,
        }
    }

    /// Submits the queued requests, and returns whether there were any.
    pub(super) fn submit(&self, session: &mut Session) -> bool {
        let (mut queued, taken_bytes) = {
            let mut exchange = lock(&self.exchange);
            exchange.failure = None;
            let queued =
                (!exchange.queued.is_empty()).then(|| std::mem::take(&mut exchange.queued));
            (queued.unwrap_or_default(), std::mem::take(&mut exchange.taken_bytes))
        };
        if taken_bytes > 0 {
            session.mark_sent(taken_bytes);
        }
        if queued.is_empty() {
            return false;
        }
        session.turn(|turn| {
            for Queued { id, kind, bytes, request } in queued.drain(..) {
                if let Some(ticket) = turn.reserve(id as u64, kind, bytes, Counted::No) {
                    let deadline = turn.now() + request.timeout;
                    turn.submit(ticket, request, deadline);
                }
            }
        });
        // Keep the allocation. Only jobs queue requests, and none has run meanwhile.
        lock(&self.exchange).queued = queued;
        true
    }
}

impl ReplySink for Sink {
    fn send(&mut self, reply: Reply) {
        let (id, weight) = (reply.id as usize, reply.weight);
        let mut exchange = lock(&self.0.exchange);
        if let Response::Failed(failure) = &reply.response {
            exchange.failure = Some(failure.kind.into());
        }
        match std::mem::replace(&mut exchange.awaited[id], Awaited::Arrived(reply)) {
            Awaited::Pending(waker) => {
                drop(exchange);
                waker.into_iter().for_each(Waker::wake);
            }
            Awaited::Abandoned => {
                exchange.awaited.remove(id);
                exchange.taken_bytes += weight;
                self.wake();
            }
            Awaited::Arrived(_) => unreachable!("a request has one reply"),
        }
    }

    fn wake(&self) {
        self.0.connection.wake();
    }
}

impl Future for Answer<'_> {
    type Output = Reply;

    fn poll(mut self: std::pin::Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Reply> {
        let (link, id) = (self.link, self.id.expect("a future is not polled after its end"));
        let mut exchange = lock(&link.exchange);
        if let Awaited::Pending(waker) = &mut exchange.awaited[id] {
            *waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let Awaited::Arrived(reply) = exchange.awaited.remove(id) else {
            unreachable!("only a dropped answer is abandoned");
        };
        exchange.taken_bytes += reply.weight;
        self.id = None;
        Poll::Ready(reply)
    }
}

impl Drop for Answer<'_> {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        let mut exchange = lock(&self.link.exchange);
        if let Awaited::Arrived(reply) =
            std::mem::replace(&mut exchange.awaited[id], Awaited::Abandoned)
        {
            exchange.awaited.remove(id);
            exchange.taken_bytes += reply.weight;
        }
    }
}
