//! The other end of an accepted connection: what the transport knows about it, and a handle by
//! which the layers above vouch for it or close it.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Instant;

use kvorum_tls::ServerStream;
use kvorum_tls::rustls::pki_types::CertificateDer;
use tokio::sync::oneshot;

use crate::{LogLimit, lock};

/// The disconnections that are logged in ten seconds, for each reason.
const LOG_LINES_PER_WINDOW: u32 = 100;

/// Clones refer to the same connection, and do not keep it open.
#[derive(Clone, Debug)]
pub struct Remote(Arc<State>);

#[derive(Debug)]
struct State {
    address: Option<SocketAddr>,
    transport: Transport,
    is_authenticated: AtomicBool,
    labels: Mutex<Labels>,
    requests: AtomicU64,
    unread_bytes: AtomicUsize,
    is_disconnect_logged: AtomicBool,
    /// Dropping the sender closes the connection.
    open: Mutex<Option<oneshot::Sender<()>>>,
}

/// Who a client is, for logs and lists.
#[derive(Clone, Debug, Default)]
pub struct Labels {
    /// As of its last login; `None` before the first.
    pub user: Option<Arc<str>>,
    /// The name that it has given itself, or empty.
    pub name: String,
}

#[derive(Debug)]
pub enum Transport {
    Plaintext,
    Tls { chain: Vec<CertificateDer<'static>>, certificate_user: Option<String> },
}

impl Transport {
    pub fn tls<S>(stream: &ServerStream<S>) -> Self {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        Self::Tls { chain, certificate_user: kvorum_tls::client_name(stream) }
    }
}

/// Completes when [`Remote::close`] is called. It lives as long as the connection.
#[derive(Debug)]
pub struct Closed {
    signal: Option<oneshot::Receiver<()>>,
    /// Keeps the sender, so that dropping every other handle does not close the connection.
    _remote: Remote,
}

impl Remote {
    pub fn new(address: Option<SocketAddr>, transport: Transport) -> (Self, Closed) {
        let (open, closed) = oneshot::channel();
        let is_authenticated = AtomicBool::new(false);
        let open = Mutex::new(Some(open));
        let remote = Self(Arc::new(State {
            address,
            transport,
            is_authenticated,
            labels: Mutex::default(),
            requests: AtomicU64::new(0),
            unread_bytes: AtomicUsize::new(0),
            is_disconnect_logged: AtomicBool::new(false),
            open,
        }));
        (remote.clone(), Closed { signal: Some(closed), _remote: remote })
    }

    /// A remote without a connection, for tests.
    pub fn detached(
        address: Option<SocketAddr>,
        is_encrypted: bool,
        certificate_user: Option<&str>,
    ) -> Self {
        let tls = Transport::Tls {
            chain: Vec::new(),
            certificate_user: certificate_user.map(str::to_owned),
        };
        Self::new(address, if is_encrypted { tls } else { Transport::Plaintext }).0
    }

    pub fn address(&self) -> Option<SocketAddr> {
        self.0.address
    }

    pub fn is_encrypted(&self) -> bool {
        matches!(self.0.transport, Transport::Tls { .. })
    }

    /// The name in the certificate that the other end presented, which the handshake has verified.
    pub fn certificate_user(&self) -> Option<&str> {
        match &self.0.transport {
            Transport::Plaintext => None,
            Transport::Tls { certificate_user, .. } => certificate_user.as_deref(),
        }
    }

    /// The verified chain that the other end presented, leaf first. Empty if there was none.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        match &self.0.transport {
            Transport::Plaintext => &[],
            Transport::Tls { chain, .. } => chain,
        }
    }

    /// Exempts the connection from the limits on unauthenticated connections.
    pub fn mark_authenticated(&self) {
        self.0.is_authenticated.store(true, Ordering::Relaxed);
    }

    pub fn labels(&self) -> MutexGuard<'_, Labels> {
        lock(&self.0.labels)
    }

    /// Only the connection's own thread may call this.
    #[inline]
    pub fn count_request(&self) {
        self.0.requests.store(self.requests() + 1, Ordering::Relaxed);
    }

    #[inline]
    pub fn requests(&self) -> u64 {
        self.0.requests.load(Ordering::Relaxed)
    }

    /// The total of its [downloads](crate::memory::Download).
    pub fn unread_bytes(&self) -> usize {
        self.0.unread_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn unread(&self) -> &AtomicUsize {
        &self.0.unread_bytes
    }

    /// [Closes](Self::close) a client's connection, and logs why.
    pub fn disconnect(&self, reason: &'static str) {
        self.log_disconnect(reason);
        self.close();
    }

    /// Logs the first reason for which this node ends the connection. It is static, so that it
    /// cannot quote a request.
    pub fn log_disconnect(&self, reason: &'static str) {
        static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);
        static LIMITS: Mutex<BTreeMap<&str, LogLimit>> = Mutex::new(BTreeMap::new());

        if self.0.is_disconnect_logged.swap(true, Ordering::Relaxed) {
            return;
        }
        let new_limit = || LogLimit::new(LOG_LINES_PER_WINDOW);
        let admitted =
            lock(&LIMITS).entry(reason).or_insert_with(new_limit).admit(STARTED.elapsed());
        let Some(suppressed) = admitted else { return };
        let Labels { user, name } = self.labels().clone();
        tracing::info!(
            client = self.address().map(tracing::field::display),
            client_name = name,
            user = user.as_deref(),
            reason,
            suppressed,
            "disconnecting a client"
        );
    }

    /// Closes the connection without sending pending output.
    pub fn close(&self) {
        self.open().take();
    }

    /// Whether the connection is still open, and has yet to authenticate.
    pub fn awaits_authentication(&self) -> bool {
        !self.0.is_authenticated.load(Ordering::Relaxed)
            && self.open().as_ref().is_some_and(|open| !open.is_closed())
    }

    fn open(&self) -> MutexGuard<'_, Option<oneshot::Sender<()>>> {
        self.0.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Closed {
    /// # Errors
    /// The connection has been closed. Otherwise the task is woken when it is.
    pub fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match Pin::new(self).poll(cx) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl Future for Closed {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // A channel must not be polled again once it has completed.
        if self.signal.as_mut().is_some_and(|closed| Pin::new(closed).poll(cx).is_pending()) {
            return Poll::Pending;
        }
        self.signal = None;
        Poll::Ready(())
    }
}
