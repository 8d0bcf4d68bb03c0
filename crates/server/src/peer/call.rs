//! A streaming call to a peer that outlives changes of credentials. After a change, a second call
//! is opened. It takes over the outbox only once the peer has accepted it, and the first then ends
//! in order, so no frame is lost. By the time an old key or CA is removed, nothing depends on it.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use kvorum_wire::v1;
use tokio::sync::oneshot;
use tonic::{Status, Streaming};

use crate::peer::credentials::PeerCredentials;
use crate::peer::dial::{DialError, Link};
use crate::peer::task::Task;

/// The delay before another attempt to replace a call.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A call that the peer has accepted, and that has not touched the outbox yet.
pub(super) struct Opened {
    link: Link,
    send: Pin<Box<dyn Future<Output = Result<(), Status>> + Send>>,
}

impl Opened {
    /// `send` takes over the outbox when it is first polled, and completes when the call ends.
    pub(super) fn new(
        link: Link,
        send: impl Future<Output = Result<(), Status>> + Send + 'static,
    ) -> Self {
        Self { link, send: Box::pin(send) }
    }

    /// Runs this call and the successors that `reopen` provides, until the latest ends or its peer
    /// is no longer trusted. A call that fell back to plaintext is also replaced when the peer has
    /// `returned`: the failed handshake may predate its process, and the call would be cut off once
    /// the cluster requires TLS.
    pub(super) async fn run<R: Future<Output = ()>, F: Future<Output = Result<Self, DialError>>>(
        self,
        credentials: &PeerCredentials,
        returned: impl Fn() -> R,
        reopen: impl Fn() -> F,
    ) -> Result<(), Status> {
        // Sending has its own task, so that the futures below are not polled for every message.
        let (mut link, mut sending) = (self.link, Task::spawn(self.send));
        let mut _finishing = None;
        loop {
            let successor = async {
                tokio::select! {
                    () = credentials.wait_until(|trust| link.is_outdated(trust)) => {}
                    () = returned(), if link.chain().is_none() && credentials.offers_tls() => {}
                }
                loop {
                    match reopen().await {
                        Ok(opened) => return opened,
                        Err(error) => tracing::debug!(?error, "cannot replace a connection yet"),
                    }
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            };
            let distrusted = async {
                match link.chain() {
                    Some(chain) => credentials.distrusted(chain).await,
                    None => credentials.wait_until(|trust| !trust.is_open()).await,
                }
            };
            let next = tokio::select! {
                ended = sending.join() => {
                    return ended.unwrap_or_else(|| Err(Status::unknown("sending has stopped")));
                }
                () = distrusted => return Err(Status::unknown("the peer is no longer trusted")),
                next = successor => next,
            };
            link = next.link;
            _finishing = Some(std::mem::replace(&mut sending, Task::spawn(next.send)));
        }
    }
}

/// Waits for the end of a gRPC call whose peer sends no messages.
pub(super) async fn ended(mut responses: Streaming<v1::Nothing>) -> Result<(), Status> {
    while responses.message().await?.is_some() {}
    Ok(())
}

/// The requests of a gRPC call, which are supplied only after the peer has accepted it.
pub(super) enum Deferred<S> {
    Waiting(oneshot::Receiver<S>),
    Supplied(S),
    Abandoned,
}

impl<S> Deferred<S> {
    pub(super) fn new() -> (oneshot::Sender<S>, Self) {
        let (supply, waiting) = oneshot::channel();
        (supply, Self::Waiting(waiting))
    }
}

impl<S: Stream + Unpin> Stream for Deferred<S> {
    type Item = S::Item;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<S::Item>> {
        loop {
            *self = match &mut *self {
                Self::Waiting(waiting) => {
                    ready!(Pin::new(waiting).poll(cx)).map_or(Self::Abandoned, Self::Supplied)
                }
                Self::Supplied(stream) => return Pin::new(stream).poll_next(cx),
                Self::Abandoned => return Poll::Ready(None),
            };
        }
    }
}
