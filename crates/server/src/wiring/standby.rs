//! Keeps the HTTP port answering between two runs of a node. Otherwise a liveness probe would kill
//! a node that reopens a large store, and no alert could tell why a store stays closed. It has a
//! thread of its own, because opening the store blocks the control thread.

use std::io;
use std::thread::JoinHandle;

use kvorum_tls::Protocol;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};

use crate::frontend::http::standby;
use crate::host::descriptors::{self, Bounds};
use crate::net::certificate::ServerCertificate;
use crate::net::handshake::{HandshakeThread, Opener};
use crate::wiring::client_tls;

pub(super) struct Standby {
    failure: watch::Sender<Option<String>>,
    /// Dropping it ends the thread.
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl Standby {
    /// Serves a duplicate of the HTTP port's socket.
    pub(super) fn start(
        port: &std::net::TcpListener,
        certificate: Option<&ServerCertificate>,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let entered = runtime.enter();
        let listener = TcpListener::from_std(port.try_clone()?)?;
        let handshakes = certificate.map(|_| HandshakeThread::start()).transpose()?;
        let acceptor = client_tls::acceptor(Protocol::Http1, Vec::new(), certificate, None);
        let descriptors = Bounds::of(descriptors::limit()).http;
        let (failure, failures) = watch::channel(None);
        let opener = Opener::new(acceptor, handshakes);
        tokio::spawn(standby::serve(listener, opener, descriptors, failures));
        drop(entered);
        let (stop, stopping) = oneshot::channel();
        let thread = std::thread::Builder::new()
            .name("kvorum-standby".to_owned())
            .spawn(move || drop(runtime.block_on(stopping)))?;
        Ok(Self { failure, stop, thread })
    }

    /// Reports why the store could not be opened.
    pub(super) fn report(&self, error: String) {
        self.failure.send_replace(Some(error));
    }

    /// No connection is accepted after this has returned.
    pub(super) fn stop(self) {
        drop(self.stop);
        let _ = self.thread.join();
    }
}
