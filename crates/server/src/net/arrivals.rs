//! The messages of a session or peer connection, each with its earliest possible arrival time.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_core::Stream;
use kvorum_frontend::arrival::{Backlog, STALL, SharedBacklog};
use kvorum_frontend::memory::{Allowance, Charge, MEMORY_TIMEOUT, Upload};
use kvorum_frontend::socket::Socket;
use kvorum_wire::limits::Limited;
use kvorum_wire::plain::{Incoming, Need};
use tonic::{Status, Streaming};

use super::grpc_messages::{GrpcMessages, status_of};

pub(crate) struct Arrivals<M> {
    transport: Transport<M>,
    /// The backlog of the underlying connection, with gRPC.
    connection: Option<SharedBacklog>,
    backlog: Backlog,
    /// The memory of a client's last message, and how long that has waited for it.
    charge: Option<Charge>,
    waited: Duration,
}

enum Transport<M> {
    PeerGrpc(Box<Streaming<M>>),
    ClientGrpc(Box<GrpcMessages>),
    /// A client's messages reserve their memory.
    Plain(Incoming<M, Socket>, Option<Box<Upload>>),
}

impl<M> Arrivals<M> {
    pub(crate) fn grpc(messages: Streaming<M>, connection: SharedBacklog) -> Self {
        let backlog = connection.for_stream();
        Self::new(Transport::PeerGrpc(Box::new(messages)), Some(connection), backlog)
    }

    pub(crate) fn plain(messages: Incoming<M, Socket>, backlog: Backlog) -> Self {
        Self::new(Transport::Plain(messages, None), None, backlog)
    }

    pub(crate) fn client_grpc(messages: GrpcMessages, connection: SharedBacklog) -> Self {
        let backlog = connection.for_stream();
        Self::new(Transport::ClientGrpc(Box::new(messages)), Some(connection), backlog)
    }

    pub(crate) fn client_plain(
        messages: Incoming<M, Socket>,
        backlog: Backlog,
        allowance: &Arc<Allowance>,
    ) -> Self {
        let upload = Upload::on_connection(allowance, MEMORY_TIMEOUT);
        Self::new(Transport::Plain(messages, Some(Box::new(upload))), None, backlog)
    }

    fn new(transport: Transport<M>, connection: Option<SharedBacklog>, backlog: Backlog) -> Self {
        Self { transport, connection, backlog, charge: None, waited: Duration::ZERO }
    }

    /// The memory of the last message, which must be kept until its requests are answered.
    pub(crate) fn take_charge(&mut self) -> Option<Charge> {
        self.charge.take()
    }

    /// Whether a stall has delayed the current input or the opening of the stream.
    pub(crate) fn is_delayed(&self) -> bool {
        self.backlog.delayed_since().is_some()
    }

    /// See [`Backlog::is_catching_up`].
    pub(crate) fn is_catching_up(&self) -> bool {
        self.backlog.is_catching_up()
            || self.connection.as_ref().is_some_and(|connection| connection.lock().is_catching_up())
    }
}

impl<M: Limited> Arrivals<M> {
    fn poll_transport(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<M, Status>>> {
        match &mut self.transport {
            Transport::PeerGrpc(messages) => Pin::new(messages).poll_next(cx),
            Transport::Plain(messages, None) => Pin::new(messages).poll_next(cx),
            Transport::ClientGrpc(messages) => {
                let Some(received) = ready!(messages.poll_next(cx))? else {
                    return Poll::Ready(None);
                };
                let message = received.content().and_then(M::decode_limited);
                self.charge = received.charge;
                self.waited = received.waited;
                Poll::Ready(Some(message))
            }
            Transport::Plain(messages, Some(upload)) => messages.poll_admitted(cx, |cx, need| {
                let admitted = match need {
                    Need::Buffer { bytes, length } => upload.poll_buffer(cx, bytes, length),
                    Need::Decode { length } => {
                        upload.poll_finish(cx, length).map_ok(|(charge, waited)| {
                            self.charge = charge;
                            self.waited = waited;
                        })
                    }
                };
                admitted.map_err(status_of)
            }),
        }
    }
}

impl<M: Limited> Stream for Arrivals<M> {
    type Item = Result<(M, Instant), Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        let polled = this.poll_transport(cx);
        let Self { transport, connection, backlog, waited, .. } = this;
        let mut delayed_since = connection.as_ref().and_then(|it| it.lock().delayed_since());
        if let Poll::Ready(Some(Ok(message))) = polled {
            // A wait for memory delays this message and those behind it, as a stall does. Their
            // timeouts must count it, or a write could start after its client has given up.
            let waited = std::mem::take(waited);
            if waited >= STALL {
                let since = Instant::now() - waited;
                delayed_since = Some(delayed_since.map_or(since, |earlier| earlier.min(since)));
            }
            let arrived = backlog.record_read(delayed_since, || message.encoded_len());
            return Poll::Ready(Some(Ok((message, arrived))));
        }
        let arrived = backlog.record_read(delayed_since, || 0);
        backlog.check_drained(|| match transport {
            Transport::Plain(messages, _) if polled.is_pending() => {
                messages.buffered_bytes() == 0
                    && !messages.inspect_stream(|it| it.has_unread_bytes())
            }
            _ => true,
        });
        polled.map_ok(|message| (message, arrived))
    }
}
