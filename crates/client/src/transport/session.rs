//! One session with one node: a stream that multiplexes the requests of many tasks, batched into
//! messages. A session never retries or reconnects.
//!
//! A call puts its request in the outbox and waits on its slot. The outgoing stream drains the
//! outbox when polled. One lock guards the outbox and the slots, and is held only to move requests:
//! twice per call, and once per message.
//!
//! No request is sent before the node has accepted the session. So a request is definitely unsent
//! if the node does not exist, rejects the session, or is stopped while its kernel still accepts
//! connections.

mod calls;
mod connection;
mod failure;
mod outbox;
mod probe;

use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_core::Stream;
use kvorum_wire::MAX_REQUEST_BYTES;
use kvorum_wire::v1::error::Kind;
use kvorum_wire::v1::request::Operation;
use kvorum_wire::v1::response::Result as Answer;
use kvorum_wire::v1::{Anchor, Request, Response, SessionRequest, SessionResponse};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout_at};

use calls::Calls;
pub(crate) use connection::Transport;
use connection::{Connection, Handshake};
pub(crate) use failure::{Failure, Lost, wrong_port};
use outbox::Outbox;
use probe::Probe;
pub(crate) use probe::{OnStall, Watch};

use crate::routing::standing::Standing;
use crate::transport::dialer::Dialer;

/// Timeout for a node to accept a session, including name lookup and connecting. It is long enough
/// for a busy node. A call that has another node to try does not wait for it.
pub(crate) const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// A session. Dropping it ends the session.
#[derive(Debug)]
pub(crate) struct Session {
    shared: Arc<Shared>,
    reader: AbortHandle,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    /// Notified when the outbox may have capacity again, or the session ends.
    capacity: Notify,
    /// A copy of `state.over` that is read without the lock.
    over: AtomicBool,
    /// A copy of `state.open` that is read without the lock.
    open: AtomicBool,
    /// A copy of `state.handshake.is_provisional` that is read without the lock.
    provisional: AtomicBool,
    progress: watch::Sender<Progress>,
    /// Shared with the node's other sessions.
    standing: Arc<Standing>,
}

#[derive(Debug, Default)]
struct State {
    calls: Calls,
    outbox: Outbox,
    probe: Probe,
    /// When the session was requested. Requests carry their start time relative to this.
    asked: Option<Instant>,
    open: bool,
    handshake: Handshake,
    /// The last anchor that the node offered, and when it arrived.
    anchor: Option<(Anchor, Instant)>,
    over: Option<Failure>,
    /// The waker of the outgoing stream, if it found nothing to send.
    sender: Option<Waker>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Connecting,
    Open,
    Over,
}

impl Session {
    /// Starts connecting; requests may be queued immediately. `ended` is notified when the session
    /// ends.
    pub(crate) fn open(
        transport: Transport,
        dialer: Dialer,
        standing: Arc<Standing>,
        ended: Arc<Notify>,
    ) -> Session {
        let shared = Arc::new(Shared {
            state: Mutex::default(),
            capacity: Notify::new(),
            over: AtomicBool::new(false),
            open: AtomicBool::new(false),
            provisional: AtomicBool::new(false),
            progress: watch::Sender::new(Progress::Connecting),
            standing,
        });
        let task = {
            let shared = Arc::clone(&shared);
            async move {
                let failure = shared.run(transport, &dialer).await;
                shared.end(failure);
                ended.notify_one();
            }
        };
        Session { shared, reader: tokio::spawn(task).abort_handle() }
    }

    /// Sends one request, and waits for its response until the deadline. If another node could be
    /// tried, `accepted_by` limits how long this one may take to accept the session. Before that
    /// the request is definitely unsent, and can go elsewhere. Its timeout counts from `started`.
    pub(crate) async fn call(
        &self,
        operation: Operation,
        started: Instant,
        accepted_by: Option<Instant>,
        deadline: Instant,
        watch: Watch<'_>,
    ) -> Result<Answer, Lost> {
        let bytes = outbox::weight(&operation);
        if bytes > MAX_REQUEST_BYTES {
            return Err(Lost::TooLong(bytes));
        }
        if watch.on_stall != OnStall::Wait && self.shared.is_stalled(started) {
            return Err(Lost::Unsent(Failure::Stalled));
        }
        let mut call = match self.shared.push(operation, started)? {
            Ok(call) => call,
            Err(operation) => {
                // Box the rarely awaited futures, so that their state does not enlarge every call.
                match Box::pin(timeout_at(deadline, self.push_when_ready(operation, started))).await
                {
                    Ok(call) => call?,
                    Err(_) => return Err(Lost::Unsent(self.shared.unsent_reason())),
                }
            }
        };
        if let Some(by) = accepted_by.filter(|_| !self.is_accepted())
            && Box::pin(timeout_at(by.min(deadline), self.opened())).await.is_err()
            && call.withdraw()
        {
            return Err(Lost::Unsent(Failure::Unaccepted));
        }
        let mut now = started;
        let mut is_overdue = false;
        loop {
            let pause = watch.pause(now - started);
            let is_watched = watch.on_stall != OnStall::Wait;
            let until = if is_watched { deadline.min(now + pause) } else { deadline };
            if let Ok(result) = timeout_at(until, &mut call).await {
                return result;
            }
            if until == deadline {
                let unsent = || Lost::Unsent(self.shared.unsent_reason());
                return Err(if call.cancel() { Lost::TimedOut } else { unsent() });
            }
            now = Instant::now();
            // If the timer is late, this process was paused, and the response may only be unread.
            let patience = watch.patience.filter(|patience| now <= until + *patience / 2);
            if let Some(patience) = patience
                && now >= started + patience
                && !core::mem::replace(&mut is_overdue, true)
            {
                self.shared.standing.on_overdue(started, patience);
            }
            let silent_since = self.shared.probe(now, pause);
            let is_silent = silent_since.zip(patience).is_some_and(|(at, limit)| now >= at + limit);
            if self.shared.is_stalled(now) || is_silent && (watch.has_alternative)() {
                if call.withdraw() {
                    return Err(Lost::Unsent(Failure::Stalled));
                }
                if watch.on_stall == OnStall::Leave {
                    return Err(Lost::Broken(Failure::Stalled));
                }
            }
        }
    }

    /// Whether the node has left a probe unanswered for so long that it has probably stopped.
    pub(crate) fn is_stalled(&self) -> bool {
        self.shared.is_stalled(Instant::now())
    }

    /// Probes a node that requests avoid. It stays late while the probes are overdue or rejected.
    pub(crate) fn probe_late_node(&self, patience: Duration) {
        let now = Instant::now();
        if let Some(sent) = self.shared.probe(now, probe::INTERVAL)
            && now >= sent + patience
        {
            self.shared.standing.on_overdue(sent, patience);
        }
    }

    /// Waits until the node has accepted the session, or the session has ended.
    pub(crate) async fn opened(&self) -> Result<(), Failure> {
        let mut progress = self.shared.progress.subscribe();
        let decided = progress.wait_for(|&progress| progress != Progress::Connecting).await;
        let open = decided.is_ok_and(|progress| *progress == Progress::Open);
        if open { Ok(()) } else { Err(self.failure().map_or(Failure::Ended, |over| over.0)) }
    }

    /// If the session has ended, returns the cause, and whether the node had accepted it.
    pub(crate) fn failure(&self) -> Option<(Failure, bool)> {
        if !self.shared.over.load(Ordering::Acquire) {
            return None;
        }
        let state = self.shared.lock();
        state.over.clone().map(|failure| (failure, state.open))
    }

    /// The id of the node's process; unknown until the node has accepted the session.
    pub(crate) fn process(&self) -> Option<u64> {
        self.shared.lock().handshake.process
    }

    /// The anchor for a write that starts at `now`, if the node has offered one.
    pub(crate) fn anchor(&self, now: Instant) -> Option<Anchor> {
        let (anchor, offered) = self.shared.lock().anchor?;
        let elapsed = crate::convert::millis(now.saturating_duration_since(offered)) << 16;
        Some(Anchor { version: anchor.version.saturating_add(elapsed), ..anchor })
    }

    /// Whether the node has accepted the session. It may have ended since.
    pub(crate) fn is_accepted(&self) -> bool {
        self.shared.open.load(Ordering::Acquire)
    }

    /// Whether the node accepted the session before it knew its cluster. Such a session gets no
    /// further calls, because the node may end up in another cluster.
    pub(crate) fn is_provisional(&self) -> bool {
        self.shared.provisional.load(Ordering::Acquire)
    }

    /// Whether this is a gRPC session with a node that offers the raw TCP transport.
    pub(crate) fn offers_plain(&self) -> bool {
        self.shared.lock().handshake.offers_plain
    }

    async fn push_when_ready(
        &self,
        mut operation: Operation,
        started: Instant,
    ) -> Result<Call<'_>, Lost> {
        loop {
            let mut capacity = core::pin::pin!(self.shared.capacity.notified());
            // Register before checking, so that no notification is missed.
            capacity.as_mut().enable();
            match self.shared.push(operation, started)? {
                Ok(call) => return Ok(call),
                Err(back) => operation = back,
            }
            capacity.await;
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.reader.abort();
        // End the stream too, because the connection lives as long as its streams.
        self.shared.end(Failure::Ended);
    }
}

impl Shared {
    /// Runs the session, and returns the reason why it ended.
    async fn run(self: &Arc<Self>, transport: Transport, dialer: &Dialer) -> Failure {
        let (mut connection, handshake) = match Connection::open(self, transport, dialer).await {
            Ok(accepted) => accepted,
            Err(failure) => return failure,
        };
        self.accepted(handshake);
        let mut wakers = Vec::new();
        loop {
            match connection.answers().await {
                Ok(Some(message)) => self.receive(message, &mut wakers),
                Ok(None) => return Failure::Ended,
                Err(status) => return Failure::from(status),
            }
        }
    }

    /// Records the time of the session request, and returns the outgoing stream.
    fn ask(self: &Arc<Self>) -> Outgoing {
        self.lock().asked = Some(Instant::now());
        Outgoing { shared: Arc::clone(self), greeted: false }
    }

    fn accepted(&self, handshake: Handshake) {
        let sender = {
            let mut state = self.lock();
            (state.open, state.handshake) = (true, handshake);
            state.anchor = handshake.anchor.map(|anchor| (anchor, Instant::now()));
            state.probe.handshake = state.asked.map_or_default(|asked| asked.elapsed());
            state.sender.take()
        };
        self.provisional.store(handshake.is_provisional, Ordering::Release);
        self.open.store(true, Ordering::Release);
        self.progress.send_replace(Progress::Open);
        sender.into_iter().for_each(Waker::wake);
    }

    fn receive(&self, message: SessionResponse, wakers: &mut Vec<Waker>) {
        let is_refusal = |response: &Response| {
            matches!(&response.result, Some(Answer::Error(error))
                if response.id == probe::ID && error.kind() == Kind::Rejected)
        };
        if message.responses.iter().any(is_refusal) {
            self.standing.on_refusal();
        } else {
            self.standing.on_answer();
        }
        {
            let mut state = self.lock();
            state.probe.hear();
            if let Some(anchor) = message.anchor {
                state.anchor = Some((anchor, Instant::now()));
            }
            for response in message.responses {
                if let Some(answer) = response.result {
                    wakers.extend(state.calls.complete(response.id, answer));
                }
            }
        }
        wakers.drain(..).for_each(Waker::wake);
    }

    fn end(&self, failure: Failure) {
        let (wakers, sender) = {
            let mut state = self.lock();
            if state.over.is_some() {
                return;
            }
            let wakers = state.calls.fail_all(&failure);
            state.outbox = Outbox::default();
            state.over = Some(failure);
            self.over.store(true, Ordering::Release);
            (wakers, state.sender.take())
        };
        self.progress.send_replace(Progress::Over);
        self.capacity.notify_waiters();
        wakers.into_iter().chain(sender).for_each(Waker::wake);
    }

    /// Queues a request that started at `since`, or returns it if the outbox is full.
    fn push(
        &self,
        operation: Operation,
        since: Instant,
    ) -> Result<Result<Call<'_>, Operation>, Lost> {
        let (id, sender) = {
            let mut state = self.lock();
            if let Some(failure) = &state.over {
                return Err(Lost::Unsent(failure.clone()));
            }
            if state.outbox.is_full() {
                return Ok(Err(operation));
            }
            let id = state.calls.insert();
            state.outbox.push(id, operation, since);
            (id, state.sender.take())
        };
        sender.into_iter().for_each(Waker::wake);
        Ok(Ok(Call { shared: self, id: Some(id) }))
    }

    /// Sends a probe, unless one is unanswered or younger than `interval`. Returns since when the
    /// node has been silent despite a probe.
    fn probe(&self, now: Instant, interval: Duration) -> Option<Instant> {
        let (sender, silent_since) = {
            let mut state = self.lock();
            let is_due = state.open && state.probe.start(now, interval);
            (state.sender.take_if(|_| is_due), state.probe.unanswered_since())
        };
        sender.into_iter().for_each(Waker::wake);
        silent_since
    }

    fn is_stalled(&self, now: Instant) -> bool {
        self.lock().probe.is_stalled(now)
    }

    /// Returns the reason why a request is still unsent at its deadline.
    fn unsent_reason(&self) -> Failure {
        if self.lock().open { Failure::OutboxFull } else { Failure::Unaccepted }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // The lock is poisoned only if an invariant of this file is broken.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One call in flight. Dropping it cancels the call.
struct Call<'a> {
    shared: &'a Shared,
    /// `None` once the slot is released.
    id: Option<u64>,
}

impl Call<'_> {
    /// Cancels the call, and returns whether the node may have seen the request.
    fn cancel(&mut self) -> bool {
        self.id.take().is_some_and(|id| self.shared.lock().calls.abandon(id))
    }

    /// Cancels the call only if it is still unsent, and returns whether it was.
    fn withdraw(&mut self) -> bool {
        let withdrawn = self.id.is_some_and(|id| self.shared.lock().calls.withdraw(id));
        if withdrawn {
            self.id = None;
        }
        withdrawn
    }
}

impl Future for Call<'_> {
    type Output = Result<Answer, Lost>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let id = self.id.expect("a call is not polled after completion");
        let result = self.shared.lock().calls.poll(id, context);
        if result.is_ready() {
            self.id = None;
        }
        result
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// The session's outgoing stream.
struct Outgoing {
    shared: Arc<Shared>,
    /// Whether the empty message that opens a session has been sent.
    greeted: bool,
}

impl Stream for Outgoing {
    type Item = SessionRequest;

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<SessionRequest>> {
        if !core::mem::replace(&mut self.greeted, true) {
            return Poll::Ready(Some(SessionRequest::default()));
        }
        let mut state = self.shared.lock();
        if state.over.is_some() {
            return Poll::Ready(None);
        }
        let was_full = state.outbox.is_full();
        let requests = if state.open { state.take() } else { Vec::new() };
        if requests.is_empty() {
            state.sender = Some(context.waker().clone());
        }
        let has_capacity = !state.outbox.is_full();
        drop(state);
        if was_full && has_capacity {
            self.shared.capacity.notify_waiters();
        }
        if requests.is_empty() {
            Poll::Pending
        } else {
            Poll::Ready(Some(SessionRequest { requests }))
        }
    }
}

impl State {
    fn take(&mut self) -> Vec<Request> {
        let opened = self.asked.unwrap_or_else(Instant::now);
        let mut requests = self.outbox.take(&mut self.calls, opened..opened + self.probe.handshake);
        requests.extend(self.probe.take());
        requests
    }
}

#[cfg(test)]
mod tests;
