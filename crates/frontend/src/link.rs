//! Connects the jobs of a connection to its session. Jobs queue requests and await the replies; the
//! connection submits all that are queued in one turn. Both run in one task, so the locks are never
//! contended.

use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use futures_util::task::AtomicWaker;
use kvorum_node::ClientResponse;
use slab::Slab;

use crate::memory::{Account, Reservation};
use crate::{
    ApiRequest, Failure, Outcome, Principal, Reply, ReplySink, RequestKind, Session, Submission,
    lock,
};

pub struct Link {
    account: Account,
    exchange: Mutex<Exchange>,
    connection: AtomicWaker,
}

#[derive(Default)]
struct Exchange {
    queued: Vec<Submission>,
    /// Indexed by the ids of the requests.
    awaited: Slab<Awaited>,
    /// The latest failure among the replies that have arrived since the last submission.
    failure: Option<Outcome>,
}

enum Awaited {
    Pending {
        waker: Option<Waker>,
        permit_bytes: usize,
    },
    Arrived(Answered),
    /// The future was dropped, but the id is in use until the reply arrives.
    Abandoned,
}

type Answered = Result<Result<(ClientResponse, Reservation), Dropped>, Failure>;

/// The response to a read had this size, and there was no memory for it.
#[derive(Debug)]
pub struct Dropped {
    pub bytes: usize,
}

/// The future reply to a request.
pub struct Answer<'a> {
    link: &'a Link,
    id: Option<usize>,
}

struct Sink(Arc<Link>);

impl Link {
    pub fn open(principal: &dyn Principal, account: Account) -> (Arc<Self>, Box<dyn Session>) {
        let link =
            Arc::new(Self { account, exchange: Mutex::default(), connection: AtomicWaker::new() });
        let session = principal.open(Box::new(Sink(Arc::clone(&link))));
        (link, session)
    }

    /// Sets the task that is woken when the session may have to end.
    pub fn register(&self, connection: &Waker) {
        self.connection.register(connection);
    }

    /// Queues a request that carries `bytes`. A response of up to `permit_bytes` is never dropped.
    pub fn send(
        &self,
        kind: RequestKind,
        bytes: usize,
        permit_bytes: usize,
        request: ApiRequest,
    ) -> Answer<'_> {
        let mut exchange = lock(&self.exchange);
        let id = exchange.awaited.insert(Awaited::Pending { waker: None, permit_bytes });
        exchange.queued.push(Submission { id: id as u64, kind, bytes, request });
        Answer { link: self, id: Some(id) }
    }

    /// Why a job that has just ended found the cluster unavailable. A job gives up in the poll
    /// in which it sees its last failure, so this is exact unless requests of several jobs fail at
    /// once, for different reasons.
    pub fn unavailable(&self) -> Outcome {
        match lock(&self.exchange).failure {
            Some(outcome @ (Outcome::Overloaded | Outcome::TimedOut)) => outcome,
            _ => Outcome::Rejected,
        }
    }

    /// Frees the memory that answered requests have left unused.
    pub fn shrink(&self) {
        let mut exchange = lock(&self.exchange);
        exchange.queued.shrink_to_fit();
        exchange.awaited.shrink_to_fit();
    }

    /// Submits the queued requests, and returns whether there were any.
    pub fn submit(&self, session: &mut dyn Session) -> bool {
        let mut exchange = lock(&self.exchange);
        exchange.failure = None;
        let mut queued = Vec::new();
        if !exchange.queued.is_empty() {
            queued = std::mem::take(&mut exchange.queued);
        }
        // The session may call the sink, which takes the same lock.
        drop(exchange);
        if queued.is_empty() {
            return false;
        }
        session.submit(&mut queued);
        // Keep the allocation. Only jobs queue requests, and none has run meanwhile.
        lock(&self.exchange).queued = queued;
        true
    }
}

impl ReplySink for Sink {
    fn send(&mut self, reply: Reply) {
        let id = reply.id as usize;
        let exchange = &mut *lock(&self.0.exchange);
        let Awaited::Pending { waker, permit_bytes } = &mut exchange.awaited[id] else {
            exchange.awaited.remove(id);
            return self.wake();
        };
        let answered = match reply.response {
            ClientResponse::Failed(failure) => {
                exchange.failure = Some(failure.kind.into());
                Err(Failure::of_reply(failure, reply.refusal))
            }
            response => {
                let memory = self.0.account.receive(reply.weight, *permit_bytes);
                Ok(memory.map(|memory| (response, memory)).ok_or(Dropped { bytes: reply.weight }))
            }
        };
        if let Some(waker) = waker.take() {
            waker.wake();
        }
        exchange.awaited[id] = Awaited::Arrived(answered);
    }

    fn wake(&self) {
        self.0.connection.wake();
    }

    fn has_account(&self) -> bool {
        true
    }
}

impl Future for Answer<'_> {
    type Output = Answered;

    fn poll(mut self: std::pin::Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Answered> {
        let link = self.link;
        let id = self.id.expect("a future is not polled after its end");
        let mut exchange = lock(&link.exchange);
        if let Awaited::Pending { waker, .. } = &mut exchange.awaited[id] {
            *waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let Awaited::Arrived(reply) = exchange.awaited.remove(id) else {
            unreachable!("only a dropped answer is abandoned");
        };
        self.id = None;
        Poll::Ready(reply)
    }
}

impl Drop for Answer<'_> {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        let mut exchange = lock(&self.link.exchange);
        if let Awaited::Arrived(_) =
            std::mem::replace(&mut exchange.awaited[id], Awaited::Abandoned)
        {
            exchange.awaited.remove(id);
        }
    }
}
