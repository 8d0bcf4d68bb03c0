//! Accepts a bounded number of connections. A gRPC port takes only those that promptly send the
//! HTTP/2 preface or its raw TCP preface, inside TLS or not, or that belong to a [`Guest`]. There,
//! a client that sends nothing, or another protocol, costs only a socket for a few seconds.

mod connection;
mod protocol;
mod rejections;
mod unauthenticated;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant};

use kvorum_frontend::Sharing;
use kvorum_frontend::arrival::StallWatch;
use kvorum_frontend::memory::{Allowance, ConnectionCharge};
use kvorum_frontend::socket::Socket;
use kvorum_wire::plain::Preface;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::host::descriptors::Bound;
use crate::net::handshake::{Opened, Opener};
use crate::net::input::AdjustedInput;
use protocol::{Opening, PREFACE, keep_alive, read_opening};
use unauthenticated::Unauthenticated;

pub(crate) use crate::net::handshake::Acceptor;
pub(crate) use connection::{ConnectionInfo, for_grpc};
pub(crate) use protocol::Speaks;
pub(crate) use rejections::Rejections;

/// How long a new connection waits for the permit or descriptor of one that was closed for it.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(2);
/// How long another thread gets to close an evicted connection before one more is evicted.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);
/// A connection that needs no preface, and sends nothing for this long, does not start with a
/// handshake, unless its port has TLS.
const SILENCE: Duration = Duration::from_millis(250);
/// The memory of a connection between its requests, with the buffers that it keeps: to a protocol's
/// own port, and to the client port for a raw TCP session, for HTTP/1.1 and for HTTP/2.
const OWN_PORT_BYTES: usize = 5 << 10;
const SESSION_BYTES: usize = 24 << 10;
const GUEST_BYTES: usize = 40 << 10;
const HTTP2_BYTES: usize = 64 << 10;
/// What TLS adds to each of these.
const TLS_BYTES: usize = 12 << 10;
/// A port may always have this many connections, so that another port's cannot lock it out.
const GUARANTEED_CONNECTIONS: usize = 256;

/// A connection that is being handed to a shard thread.
pub(crate) struct Accepted {
    opened: Opened,
    permit: Permit,
    /// The preface that the client sent, if its protocol has one.
    preface: Option<&'static Preface>,
    handed_over: Instant,
    /// The index of the socket that has accepted it, on the ports of a protocol's own.
    pub(crate) listener: Option<usize>,
    /// The index of its protocol among the guests.
    guest: Option<usize>,
}

/// A connection's place within the limits, until this is dropped.
struct Permit {
    _place: OwnedSemaphorePermit,
    _memory: Option<ConnectionCharge>,
}

/// The threads that serve a port's connections.
pub(crate) struct Threads {
    /// For everything but HTTP/2 and guests.
    pub(crate) plain: Vec<mpsc::Sender<Accepted>>,
    pub(crate) grpc: Vec<mpsc::Sender<Accepted>>,
    pub(crate) guests: Vec<Guest>,
}

/// A protocol that shares a gRPC port.
pub(crate) struct Guest {
    pub(crate) sharing: Sharing,
    /// What a client over the port's limit is sent.
    pub(crate) rejection: &'static [u8],
    pub(crate) threads: Vec<mpsc::Sender<Accepted>>,
}

impl FromIterator<mpsc::Sender<Accepted>> for Threads {
    /// Threads that serve both kinds.
    fn from_iter<I: IntoIterator<Item = mpsc::Sender<Accepted>>>(threads: I) -> Self {
        let plain = Vec::from_iter(threads);
        Self { grpc: plain.clone(), plain, guests: Vec::new() }
    }
}

/// Limits on the number and age of connections.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    connections: usize,
    /// The memory that the connections share with those of other ports.
    allowance: Option<Arc<Allowance>>,
    descriptors: Bound,
    /// The time that a client has to finish its handshake and send its preface.
    preface_timeout: Duration,
    /// This and the next apply while [`Acceptor::must_authenticate`].
    unauthenticated: usize,
    authentication_timeout: Duration,
}

impl Limits {
    pub(crate) fn new(connections: usize, descriptors: Bound) -> Self {
        Self {
            connections,
            allowance: None,
            descriptors,
            preface_timeout: Duration::from_secs(10),
            unauthenticated: 1024,
            authentication_timeout: Duration::from_secs(30),
        }
    }

    pub(crate) fn drawing_on(self, allowance: &Arc<Allowance>) -> Self {
        Self { allowance: Some(Arc::clone(allowance)), ..self }
    }
}

/// Accepts connections and distributes them round-robin to their threads, rejecting those over
/// the limits. The same limit applies separately to connections that have yet to send a preface.
/// There, a new one evicts the oldest, so that idle connections cannot lock others out.
pub(crate) async fn accept(
    (listeners, opener): (Vec<TcpListener>, Opener),
    speaks: Speaks,
    threads: Threads,
    limits: Limits,
    rejections: Arc<Rejections>,
    stalls: Arc<StallWatch>,
) {
    let port = Arc::new(Port {
        opener,
        speaks,
        threads,
        turns: Default::default(),
        permits: Arc::new(Semaphore::new(limits.connections)),
        limits,
        unauthenticated: Mutex::default(),
        rejections,
        stalls,
    });
    tokio::join!(port.listen(listeners), port.expire_unauthenticated());
}

struct Port {
    opener: Opener,
    speaks: Speaks,
    threads: Threads,
    /// A client opens one connection of each kind. With a shared counter, all the busy ones would
    /// land on the same threads.
    turns: [AtomicUsize; 2],
    limits: Limits,
    permits: Arc<Semaphore>,
    unauthenticated: Mutex<Unauthenticated>,
    rejections: Arc<Rejections>,
    stalls: Arc<StallWatch>,
}

/// The tasks of the connections that have yet to send a preface, oldest first.
type Arriving = VecDeque<(Instant, JoinHandle<()>)>;

impl Port {
    async fn listen(self: &Arc<Self>, listeners: Vec<TcpListener>) {
        let mut listeners: Vec<_> = listeners.into_iter().enumerate().collect();
        let mut arriving = Arriving::new();
        let mut delayed_since = None;
        loop {
            // A flood on one socket must not starve another.
            listeners.rotate_left(1);
            match next_connection(&listeners, &self.stalls, &mut delayed_since).await {
                Ok((listener, stream)) => match self.make_room(stream, &mut arriving).await {
                    Ok(stream) => {
                        // A handle keeps its task's memory, even once that has finished. The box
                        // is freed with the future.
                        let handing = Arc::clone(self).hand_over(stream, listener, delayed_since);
                        let task = tokio::spawn(Box::pin(handing));
                        while arriving.pop_front_if(|(_, task)| task.is_finished()).is_some() {}
                        arriving.push_back((Instant::now(), task));
                    }
                    Err(stream) => self.rejections.reject(&stream),
                },
                Err(error) => {
                    self.rejections.cannot_accept(&error);
                    // Most likely out of memory or descriptors, which should be temporary.
                    sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    /// Evicts connections if a new one needs a place or a descriptor. Returns the new one as the
    /// error if there is still no descriptor for it.
    async fn make_room(
        &self,
        stream: TcpStream,
        arriving: &mut Arriving,
    ) -> Result<TcpStream, TcpStream> {
        let Limits { connections, descriptors, .. } = self.limits;
        if arriving.len() >= connections {
            arriving.retain(|(_, task)| !task.is_finished());
        }
        if arriving.len() >= connections {
            abort_oldest(arriving).await;
        }
        let mut fitted = descriptors.fit(stream);
        let until = Instant::now() + EVICTION_TIMEOUT;
        // Something else may take the descriptor that becomes free, so one may not be enough.
        while fitted.is_err() && Instant::now() < until && self.evict_oldest(arriving).await {
            let patience = Instant::now() + CLOSE_TIMEOUT;
            loop {
                fitted = fitted.or_else(|stream| descriptors.fit(stream));
                if fitted.is_ok() || Instant::now() >= patience {
                    break;
                }
                sleep(Duration::from_millis(1)).await;
            }
        }
        fitted
    }

    /// Closes the oldest connection that is not entitled to stay. Returns whether there was one.
    async fn evict_oldest(&self, arriving: &mut Arriving) -> bool {
        arriving.retain(|(_, task)| !task.is_finished());
        let is_older = |since| arriving.front().is_none_or(|(first, _)| since < *first);
        if self.evictable().and_then(|mut it| it.oldest()).is_some_and(is_older) {
            return self.unauthenticated().close_oldest();
        }
        abort_oldest(arriving).await
    }

    /// `delayed_since` is the start of a stall that may have delayed the connection.
    async fn hand_over(
        self: Arc<Self>,
        stream: TcpStream,
        listener: usize,
        mut delayed_since: Option<Instant>,
    ) {
        let mut is_plaintext = false;
        if self.speaks == Speaks::Only {
            // Fails only if the connection has ended, which the next read reports.
            let _ = keep_alive(&stream);
            if timeout(SILENCE, stream.peek(&mut [0])).await.is_err() {
                // Nothing was waiting, so nothing has been delayed.
                delayed_since = None;
                is_plaintext = self.opener.acceptor.tls().is_none();
                if !is_plaintext && !self.wait_for_input(&stream).await {
                    return;
                }
            }
        }
        let admitted = timeout(self.limits.preface_timeout, self.admit(stream, is_plaintext));
        let Ok(Some(mut accepted)) = admitted.await else { return };
        if self.speaks == Speaks::Only {
            accepted.listener = Some(listener);
        }
        let opened = &mut accepted.opened;
        opened.socket.detach();
        let stalls = [delayed_since, opened.delayed_since, self.stalls.moment().stalled_since];
        opened.delayed_since = stalls.into_iter().flatten().min();
        self.unauthenticated().add(opened.remote.clone(), accepted.handed_over);
        if let Some(mut unauthenticated) = self.evictable() {
            unauthenticated.close_beyond(self.limits.unauthenticated);
        }
        let is_grpc = accepted.preface == Some(PREFACE);
        let threads = match accepted.guest {
            Some(index) => &self.threads.guests[index].threads,
            None if is_grpc => &self.threads.grpc,
            None => &self.threads.plain,
        };
        let turn = self.turns[usize::from(is_grpc)].fetch_add(1, Ordering::Relaxed);
        let thread = &threads[turn % threads.len()];
        // Sending fails only when the node is stopping.
        let _ = thread.send(accepted).await;
    }

    /// Returns `false` if the client stays silent for longer than it may be unauthenticated.
    async fn wait_for_input(&self, stream: &TcpStream) -> bool {
        while timeout(self.limits.authentication_timeout, stream.peek(&mut [0])).await.is_err() {
            if self.opener.acceptor.must_authenticate() {
                return false;
            }
        }
        true
    }

    async fn admit(&self, stream: TcpStream, is_plaintext: bool) -> Option<Accepted> {
        let mut opened = match is_plaintext {
            true => Opened::plaintext(stream)?,
            false => self.opener.open(stream).await?,
        };
        let mut preface = None;
        let mut guest = None;
        if let Speaks::Grpc(plain) = self.speaks {
            match read_opening(&mut opened, plain, &self.threads.guests).await? {
                Opening::Preface(found) => preface = Some(found),
                Opening::Guest(index, start) => {
                    opened.socket = AdjustedInput::starting_with(start, opened.socket);
                    guest = Some(index);
                }
            }
        }
        let plain_bytes = match preface {
            Some(PREFACE) => HTTP2_BYTES,
            Some(_) => SESSION_BYTES,
            None if guest.is_some() => GUEST_BYTES,
            None => OWN_PORT_BYTES,
        };
        let tls_bytes = if opened.remote.is_encrypted() { TLS_BYTES } else { 0 };
        let Some(permit) = self.permit(plain_bytes + tls_bytes).await else {
            let usual = self.rejections.record();
            let notice = guest.map_or(usual, |index| self.threads.guests[index].rejection);
            say_last(&mut opened.socket, notice).await;
            return None;
        };
        Some(Accepted {
            opened,
            permit,
            preface,
            handed_over: Instant::now(),
            listener: None,
            guest,
        })
    }

    /// Returns `None` if there is no place or no memory for another connection.
    async fn permit(&self, bytes: usize) -> Option<Permit> {
        let place = self.place().await?;
        let Some(allowance) = &self.limits.allowance else {
            return Some(Permit { _place: place, _memory: None });
        };
        let memory = ConnectionCharge::new(allowance, bytes);
        let open = self.limits.connections - self.permits.available_permits();
        // As at the limit on their number, a connection that should have authenticated gives way.
        if open > GUARANTEED_CONNECTIONS && !memory.fits() && !self.evictable()?.close_oldest() {
            return None;
        }
        Some(Permit { _place: place, _memory: Some(memory) })
    }

    /// At the limit, takes the place of the oldest connection that should have authenticated.
    async fn place(&self) -> Option<OwnedSemaphorePermit> {
        if let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() {
            return Some(permit);
        }
        if !self.evictable()?.close_oldest() {
            return None;
        }
        timeout(EVICTION_TIMEOUT, Arc::clone(&self.permits).acquire_owned()).await.ok()?.ok()
    }

    async fn expire_unauthenticated(&self) {
        let age = self.limits.authentication_timeout;
        loop {
            sleep(age / 30).await;
            if let Some(mut unauthenticated) = self.evictable() {
                unauthenticated.close_older_than(age, Instant::now());
            }
        }
    }

    /// The unauthenticated connections, unless they are entitled to stay.
    fn evictable(&self) -> Option<MutexGuard<'_, Unauthenticated>> {
        self.opener.acceptor.must_authenticate().then(|| self.unauthenticated())
    }

    fn unauthenticated(&self) -> MutexGuard<'_, Unauthenticated> {
        self.unauthenticated.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether there was one.
async fn abort_oldest(arriving: &mut Arriving) -> bool {
    let Some((_, oldest)) = arriving.pop_front() else { return false };
    oldest.abort();
    // The task holds the descriptor until it ends, unless the handshake thread does.
    let _ = oldest.await;
    true
}

/// Accepts a connection. After a stall, `delayed_since` holds its start until the listen backlog is
/// empty.
async fn next_connection(
    listeners: &[(usize, TcpListener)],
    stalls: &StallWatch,
    delayed_since: &mut Option<Instant>,
) -> io::Result<(usize, TcpStream)> {
    poll_fn(|cx| {
        let has_budget = tokio::task::coop::has_budget_remaining();
        let mut polls = listeners.iter().map(|(index, listener)| {
            listener.poll_accept(cx).map_ok(|(stream, _)| (*index, stream))
        });
        let accepted = polls.find(Poll::is_ready).unwrap_or(Poll::Pending);
        *delayed_since = match accepted {
            Poll::Pending if has_budget => None,
            _ => delayed_since.or(stalls.moment().stalled_since),
        };
        accepted
    })
    .await
}

/// Best effort: the connection is dropped either way.
async fn say_last(socket: &mut Socket, message: &[u8]) {
    if socket.write_all(message).await.is_ok() {
        let _ = socket.shutdown().await;
    }
}

#[cfg(test)]
mod tests;
