//! Connects the jobs of a connection to its session. Jobs queue requests and await the replies; the
//! connection submits all that are queued in one turn. Both run in one task, so the locks are never
//! contended.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::{Context, Poll, Waker};

use futures_util::task::AtomicWaker;
use kvorum_node::ClientResponse;
use kvorum_redis::Error;
use slab::Slab;
use tokio::sync::{Notify, oneshot};

use super::fault::Fault;
use super::group::transaction::Watched;
use super::transaction::Watch;
use super::{Piece, Shared, lock};
use crate::api::Principal;
use crate::api::data::{ApiRequest, Counted, Reply, ReplySink, RequestKind, Session};
use crate::api::watch::feed::Feed;
use crate::frontend::redis::discovery::Discovery;
use crate::frontend::redis::memory::{Account, Reservation};
use crate::runtime::usage::{Outcome, Port};

pub(super) struct Link {
    pub(super) shared: Arc<Shared>,
    pub(super) account: Account,
    /// Set on the Cluster port, whose clients add up the replies of all nodes.
    pub(super) cluster: Option<Arc<Discovery>>,
    /// Held by a program that may need a worker, and all the memory of a command.
    pub(super) slow_program: tokio::sync::Mutex<()>,
    /// The watched keys, if their database has journals.
    pub(super) watched: Mutex<Option<Watched>>,
    /// The journals that may not have delivered this connection's messages yet.
    pub(super) unannounced: Mutex<BTreeSet<Feed>>,
    /// Wakes a blocked command, and is its reply once the connection is ending.
    pub(super) wake: Arc<Notify>,
    pub(super) ending: OnceLock<Error>,
    principal: Mutex<Principal>,
    watch: Mutex<Option<Watch>>,
    /// Its sender waits until the second field is dropped.
    piece: Mutex<Option<(Piece, oneshot::Sender<()>)>>,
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
    request: ApiRequest,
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

type Answered = Result<Result<(ClientResponse, Reservation), Dropped>, Fault>;

/// The response to a read had this size, and there was no memory for it.
#[derive(Debug)]
pub(super) struct Dropped {
    pub(super) bytes: usize,
}

/// The future reply to a request.
pub(super) struct Answer<'a> {
    link: &'a Link,
    id: Option<usize>,
}

struct Sink(Arc<Link>);

impl Link {
    pub(super) fn open(
        principal: Principal,
        shared: Arc<Shared>,
        account: Account,
        cluster: Option<Arc<Discovery>>,
    ) -> (Arc<Self>, Session) {
        let link = Arc::new(Self {
            shared,
            account,
            cluster,
            slow_program: tokio::sync::Mutex::default(),
            principal: Mutex::new(principal.clone()),
            watch: Mutex::default(),
            watched: Mutex::default(),
            unannounced: Mutex::default(),
            wake: Arc::default(),
            ending: OnceLock::new(),
            piece: Mutex::default(),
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

    /// Waits until the connection has taken a part of a reply.
    pub(super) async fn send_piece(&self, piece: Piece) {
        let (sender, taken) = oneshot::channel();
        *lock(&self.piece) = Some((piece, sender));
        let _ = taken.await;
    }

    pub(super) fn take_piece(&self) -> Option<Piece> {
        lock(&self.piece).take().map(|(piece, _)| piece)
    }

    pub(super) fn register(&self, connection: &Waker) {
        self.connection.register(connection);
    }

    /// Queues a request that carries `bytes`. A response of up to `permit_bytes` is never dropped.
    pub(super) fn send(
        &self,
        kind: RequestKind,
        bytes: usize,
        permit_bytes: usize,
        request: ApiRequest,
    ) -> Answer<'_> {
        let mut exchange = lock(&self.exchange);
        let id = exchange.awaited.insert(Awaited::Pending { waker: None, permit_bytes });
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
        let id = reply.id as usize;
        let exchange = &mut *lock(&self.0.exchange);
        exchange.taken_bytes += reply.weight;
        let Awaited::Pending { waker, permit_bytes } = &mut exchange.awaited[id] else {
            exchange.awaited.remove(id);
            return self.wake();
        };
        let answered = match reply.response {
            ClientResponse::Failed(failure) => {
                exchange.failure = Some(failure.kind.into());
                Err(Fault::of_reply(failure, reply.refusal))
            }
            response => {
                let memory = self.0.account.receive(reply.weight, *permit_bytes);
                Ok(memory.map(|memory| (response, memory)).ok_or(Dropped { bytes: reply.weight }))
            }
        };
        waker.take().into_iter().for_each(Waker::wake);
        exchange.awaited[id] = Awaited::Arrived(answered);
    }

    fn wake(&self) {
        self.0.connection.wake();
    }
}

impl Future for Answer<'_> {
    type Output = Answered;

    fn poll(mut self: std::pin::Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Answered> {
        let (link, id) = (self.link, self.id.expect("a future is not polled after its end"));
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
