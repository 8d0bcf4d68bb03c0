//! The sending side of a raw TCP stream: one message at a time, heartbeats, and the end frame.

use core::future::poll_fn;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::io;

use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::Interval;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::{
    CALLER_TIMEOUT_TICKS, HEARTBEAT, Preface, SERVER_TIMEOUT_TICKS, Shared, frame, heartbeats,
};

/// A larger buffer is freed after its message, because a server has thousands of connections.
const RETAINED_CAPACITY: usize = 4 << 10;

#[derive(Debug)]
pub(super) struct Outgoing<S> {
    socket: Shared<S>,
    /// The bytes to send, of which `written` have been sent.
    buffer: Vec<u8>,
    written: usize,
    /// The size of the last message, which spares the next one from growing the buffer in steps.
    last_bytes: usize,
    ticks: Interval,
    /// Ticks since the socket last accepted data.
    stalled: u32,
    has_ended: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Outgoing<S> {
    pub(super) fn new(socket: Shared<S>, preface: &Preface) -> Self {
        let (buffer, ticks) = (preface.to_vec(), heartbeats());
        Self { socket, buffer, written: 0, last_bytes: 0, ticks, stalled: 0, has_ended: false }
    }

    pub(super) fn send_headers(&mut self, metadata: &MetadataMap) {
        frame::put(&mut self.buffer, frame::METADATA, |to| frame::put_metadata(to, metadata));
    }

    pub(super) fn end(&mut self, status: &Status) {
        frame::put(&mut self.buffer, frame::END, |to| frame::put_status(to, status));
        self.has_ended = true;
    }

    /// Sends all messages from `next`, then the end frame.
    pub(super) fn poll_send<M: Message>(
        &mut self,
        cx: &mut Context<'_>,
        mut next: impl FnMut(&mut Context<'_>) -> Poll<Option<Result<M, Status>>>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_flush(cx))?;
        while !self.has_ended && self.ticks.poll_tick(cx).is_ready() {
            frame::put(&mut self.buffer, frame::HEARTBEAT, |_| {});
            ready!(self.poll_flush(cx))?;
        }
        while !self.has_ended {
            match ready!(next(cx)) {
                Some(Ok(message)) => {
                    self.buffer.reserve(self.last_bytes);
                    frame::put(&mut self.buffer, frame::MESSAGE, |to| message.encode_raw(to));
                    self.last_bytes = self.buffer.len();
                }
                Some(Err(status)) => self.end(&status),
                None => self.end(&Status::ok("")),
            }
            ready!(self.poll_flush(cx))?;
        }
        Poll::Ready(Ok(()))
    }

    pub(super) async fn flush(&mut self) -> io::Result<()> {
        poll_fn(|cx| self.poll_flush(cx)).await
    }

    /// Waits briefly for the other side to close. Closing a socket that still receives data resets
    /// the connection, which discards data that the other side has not read.
    pub(super) async fn linger(mut self) {
        let closed = async {
            self.socket.shutdown().await?;
            tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await
        };
        // Ignore the outcome: there is nothing left to do either way.
        drop(tokio::time::timeout(HEARTBEAT * CALLER_TIMEOUT_TICKS, closed).await);
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.buffer.is_empty() {
            let socket = Pin::new(&mut self.socket);
            let progress = match &self.buffer[self.written..] {
                // A stream such as TLS has a buffer of its own.
                [] => socket.poll_flush(cx)?.map(|()| None),
                rest => socket.poll_write(cx, rest)?.map(Some),
            };
            match progress {
                Poll::Ready(None) => break,
                Poll::Ready(Some(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Some(bytes)) => {
                    self.written += bytes;
                    self.stalled = 0;
                }
                Poll::Pending if self.stalled > SERVER_TIMEOUT_TICKS => {
                    return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                }
                Poll::Pending => {
                    ready!(self.ticks.poll_tick(cx));
                    self.stalled += 1;
                }
            }
        }
        self.written = 0;
        self.stalled = 0;
        self.buffer.clear();
        if self.buffer.capacity() > RETAINED_CAPACITY {
            self.buffer = Vec::new();
        }
        Poll::Ready(Ok(()))
    }
}
