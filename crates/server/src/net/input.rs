//! A socket whose input begins with bytes that have been read already, or ends with the node.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use kvorum_frontend::socket::{ByteStream, Socket};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;

pub(crate) struct AdjustedInput {
    socket: Socket,
    start: Bytes,
    end: MaybeDone<BoxFuture<'static, ()>>,
}

impl AdjustedInput {
    pub(super) fn starting_with(start: Bytes, socket: Socket) -> Socket {
        Box::new(Self { socket, start, end: maybe_done(Box::pin(std::future::pending())) })
    }

    pub(crate) fn until_stopped(socket: Socket, mut stopped: watch::Receiver<bool>) -> Socket {
        let end = async move { drop(stopped.wait_for(|stopped| *stopped).await) };
        Box::new(Self { socket, start: Bytes::new(), end: maybe_done(Box::pin(end)) })
    }
}

impl ByteStream for AdjustedInput {
    fn has_unread_bytes(&self) -> bool {
        !self.start.is_empty() || self.socket.has_unread_bytes()
    }

    fn is_closed_by_peer(&self) -> bool {
        self.socket.is_closed_by_peer()
    }

    fn detach(&mut self) {
        self.socket.detach();
    }
}

impl AsyncRead for AdjustedInput {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if Pin::new(&mut self.end).poll(cx).is_ready() {
            return Poll::Ready(Ok(()));
        }
        if self.start.is_empty() {
            return Pin::new(&mut self.socket).poll_read(cx, buf);
        }
        let bytes = self.start.len().min(buf.remaining());
        buf.put_slice(&self.start.split_to(bytes));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for AdjustedInput {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
