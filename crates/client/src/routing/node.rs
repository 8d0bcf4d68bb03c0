//! The client's view of one node: its address, its sessions, and when to avoid it. `route.rs`
//! decides which node a request goes to.

use core::time::Duration;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use kvorum_wire::Priority;
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::transport::{Endpoint, Uri};

use crate::Error;
use crate::retry::backoff::Backoff;
use crate::routing::standing::{Standing, Tolerance};
use crate::transport::dialer::{Dialer, host};
use crate::transport::session::{Failure, Session, Transport};
use crate::transport::upgrade::Upgrade;

const STREAM_WINDOW: u32 = 1024 * 1024;
const CONNECTION_WINDOW: u32 = 4 * 1024 * 1024;
/// An idle connection is pinged after this interval, and closed if the ping times out.
const KEEPALIVE: Duration = Duration::from_secs(5);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Backoff bounds between connection attempts.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// A node. Its sessions are opened on demand, and replaced when they end.
#[derive(Debug)]
pub(crate) struct Node {
    address: String,
    endpoint: Endpoint,
    links: Box<[Mutex<Link>]>,
    /// A node limits the requests in flight of each session. Bulk requests have their own sessions,
    /// so that those which wait there leave the others their room.
    bulk_links: Box<[Mutex<Link>]>,
    turn: AtomicUsize,
    standing: Arc<Standing>,
    ended: Arc<Notify>,
    dialer: Dialer,
}

/// One connection to the node.
#[derive(Debug)]
struct Link {
    session: Option<(Arc<Session>, Upgrade)>,
    /// After a failed connection attempt: the earliest time to retry, and the failure.
    closed: Option<(Instant, Failure)>,
    backoff: Backoff,
}

impl Node {
    /// `ended` is notified whenever a session with the node ends.
    pub(crate) fn new(
        address: &str,
        connections: usize,
        ended: Arc<Notify>,
        dialer: Dialer,
    ) -> Result<Node, Error> {
        let uri = |scheme: &str| {
            let uri = format!("{scheme}://{address}").parse::<Uri>();
            uri.map_err(|_| Error::Config(format!("`{address}` is not HOST:PORT")))
        };
        let scheme = if dialer.credentials.is_encrypted() { "https" } else { "http" };
        // The dialer does TLS itself, so only the requests name the real scheme.
        let (target, origin) = (uri("http")?, uri(scheme)?);
        dialer.credentials.check_host(host(address))?;
        let endpoint = Endpoint::from(target)
            .origin(origin)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .http2_keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        let link = || {
            let backoff = Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
            Mutex::new(Link { session: None, closed: None, backoff })
        };
        Ok(Node {
            address: address.into(),
            endpoint,
            links: (0..connections).map(|_| link()).collect(),
            bulk_links: (0..connections).map(|_| link()).collect(),
            turn: AtomicUsize::new(0),
            standing: Arc::new(Standing::new()),
            ended,
            dialer,
        })
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub(crate) fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// Returns a new or existing session, which may still be connecting. While backing off from a
    /// failed connection attempt, returns that failure.
    pub(crate) fn session(&self, priority: Priority) -> Result<Arc<Session>, Failure> {
        let links = match priority {
            Priority::Normal => &self.links,
            Priority::Bulk => &self.bulk_links,
        };
        let turn = if links.len() == 1 { 0 } else { self.turn.fetch_add(1, Ordering::Relaxed) };
        let mut link = links[turn % links.len()].lock().unwrap_or_else(PoisonError::into_inner);
        link.session.take_if(|(session, _)| session.is_provisional());
        if let Some((session, upgrade)) = &mut link.session {
            let Some((failure, was_open)) = session.failure() else {
                let open = || self.open(Transport::Plain(self.address.clone()), priority);
                if let Some(successor) = upgrade.count(session, open) {
                    *session = Arc::new(successor);
                }
                return Ok(Arc::clone(session));
            };
            link.session = None;
            if was_open {
                // The node may be back already, so reconnect immediately.
                link.backoff = Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
            } else {
                let pause = link.backoff.pause();
                link.closed = Some((Instant::now() + pause, failure));
            }
        }
        if let Some((until, failure)) = &link.closed {
            if Instant::now() < *until {
                return Err(failure.clone());
            }
            link.closed = None;
        }
        let session =
            Arc::new(self.open(Transport::Grpc(Box::new(self.endpoint.clone())), priority));
        link.session = Some((Arc::clone(&session), Upgrade::new()));
        Ok(session)
    }

    fn open(&self, transport: Transport, priority: Priority) -> Session {
        let (standing, ended) = (Arc::clone(&self.standing), Arc::clone(&self.ended));
        Session::open(transport, self.dialer.with_priority(priority), standing, ended)
    }

    /// Tries the node last for a while, after it has turned a request away or failed to respond.
    pub(crate) fn avoid(&self) {
        self.standing.on_refusal();
    }

    pub(crate) fn is_avoided(&self) -> bool {
        self.is_later_than(Tolerance::Any)
    }

    pub(crate) fn is_later_than(&self, tolerance: Tolerance) -> bool {
        self.standing.exceeds(tolerance)
    }

    /// Finds out whether a late node has recovered, without risking a caller's request.
    pub(crate) fn probe(&self, patience: Duration) {
        match self.session(Priority::Normal) {
            Ok(session) => session.probe_late_node(patience),
            Err(_) => self.avoid(),
        }
    }
}
