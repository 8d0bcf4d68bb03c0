//! The messages of a session or peer connection, each with its earliest possible arrival time.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;

use futures_core::Stream;
use kvorum_frontend::arrival::{Backlog, SharedBacklog};
use kvorum_frontend::socket::Socket;
use kvorum_wire::plain::Incoming;
use prost::Message;
use tonic::{Status, Streaming};

pub(crate) struct Arrivals<M> {
    transport: Transport<M>,
    backlog: Backlog,
}

enum Transport<M> {
    /// Includes the backlog of the underlying connection.
    Grpc(Box<Streaming<M>>, SharedBacklog),
    Plain(Incoming<M, Socket>),
}

impl<M> Arrivals<M> {
    pub(crate) fn grpc(messages: Streaming<M>, connection: SharedBacklog) -> Self {
        let backlog = connection.for_stream();
        Self { transport: Transport::Grpc(Box::new(messages), connection), backlog }
    }

    pub(crate) fn plain(messages: Incoming<M, Socket>, backlog: Backlog) -> Self {
        Self { transport: Transport::Plain(messages), backlog }
    }

    /// Whether a stall has delayed the current input or the opening of the stream.
    pub(crate) fn is_delayed(&self) -> bool {
        self.backlog.delayed_since().is_some()
    }

    /// See [`Backlog::is_catching_up`].
    pub(crate) fn is_catching_up(&self) -> bool {
        self.backlog.is_catching_up()
            || matches!(&self.transport, Transport::Grpc(_, it) if it.lock().is_catching_up())
    }
}

impl<M: Message + Default> Stream for Arrivals<M> {
    type Item = Result<(M, Instant), Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { transport, backlog } = self.get_mut();
        let (polled, delayed_since) = match transport {
            Transport::Grpc(messages, connection) => {
                (Pin::new(messages).poll_next(cx), connection.lock().delayed_since())
            }
            Transport::Plain(messages) => (Pin::new(messages).poll_next(cx), None),
        };
        if let Poll::Ready(Some(Ok(message))) = polled {
            let arrived = backlog.record_read(delayed_since, || message.encoded_len());
            return Poll::Ready(Some(Ok((message, arrived))));
        }
        let arrived = backlog.record_read(delayed_since, || 0);
        backlog.check_drained(|| match transport {
            Transport::Plain(messages) if polled.is_pending() => {
                messages.buffered_bytes() == 0
                    && !messages.inspect_stream(|it| it.has_unread_bytes())
            }
            _ => true,
        });
        polled.map_ok(|message| (message, arrived))
    }
}
