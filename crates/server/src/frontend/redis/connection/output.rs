//! Encoded replies, until they are written. An idle connection has no buffer.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::resp::{Protocol, encode};
use kvorum_redis::{Error, Reply};
use tokio::io::AsyncWrite;

use crate::net::socket::Socket;

/// A chunk of this size takes no more replies, so that a large backlog is never moved.
const CHUNK_BYTES: usize = 128 << 10;
/// The initial capacity of a chunk, which holds the short replies of a typical pipeline.
const FIRST_BYTES: usize = 512;
/// How much one poll writes before other tasks get their turn.
const BYTES_PER_POLL: usize = 1 << 20;
/// The maximum size of a reply. Its elements can share memory, which encoding would multiply.
const MAX_REPLY_BYTES: usize = 256 << 20;

#[derive(Default)]
pub(super) struct Output {
    chunks: VecDeque<Vec<u8>>,
    /// How much of the first chunk has been written.
    written: usize,
    len: usize,
    /// Whether TLS may still hold back some of what was written.
    needs_flush: bool,
    /// The socket takes no more. Commands still run, since a client may send them and close.
    is_closed: bool,
}

impl Output {
    pub(super) fn push(&mut self, reply: &Reply, protocol: Protocol) {
        if self.is_closed {
            return;
        }
        let bytes = reply_bytes(reply);
        if bytes > MAX_REPLY_BYTES {
            let error = Error::new(format!(
                "ERR the command has run, but its reply exceeds the limit of {MAX_REPLY_BYTES} \
                 bytes; ask for less at a time"
            ));
            return self.push(&error.into(), protocol);
        }
        if self.chunks.back().is_none_or(|chunk| chunk.len() >= CHUNK_BYTES) {
            self.chunks.push_back(Vec::with_capacity(bytes.max(FIRST_BYTES)));
        }
        let chunk = self.chunks.back_mut().expect("there is a chunk with room");
        let before = chunk.len();
        encode(reply, protocol, chunk);
        self.len += chunk.len() - before;
    }

    /// Writes what the socket takes, and returns whether the output has shrunk.
    pub(super) fn write(&mut self, socket: &mut Socket, cx: &mut Context<'_>) -> bool {
        let before = self.len;
        if let Poll::Ready(Err(_)) = self.poll_write(socket, cx) {
            *self = Self { is_closed: true, ..Self::default() };
        }
        self.len < before
    }

    /// Tells the client that no more replies follow.
    pub(super) fn poll_shutdown(&mut self, socket: &mut Socket, cx: &mut Context<'_>) -> Poll<()> {
        if !self.is_closed {
            let _ = ready!(Pin::new(socket).poll_shutdown(cx));
            self.is_closed = true;
        }
        Poll::Ready(())
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.len == 0 && !self.needs_flush
    }

    fn poll_write(
        &mut self,
        socket: &mut Socket,
        cx: &mut Context<'_>,
    ) -> Poll<std::io::Result<()>> {
        let before = self.len;
        while let Some(chunk) = self.chunks.front() {
            if before - self.len >= BYTES_PER_POLL {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let bytes = ready!(Pin::new(&mut *socket).poll_write(cx, &chunk[self.written..]))?;
            if bytes == 0 {
                return Poll::Ready(Err(std::io::ErrorKind::WriteZero.into()));
            }
            self.needs_flush = true;
            self.written += bytes;
            self.len -= bytes;
            if self.written == chunk.len() {
                self.chunks.pop_front();
                self.written = 0;
            }
        }
        if self.needs_flush {
            self.chunks.shrink_to(4);
            ready!(Pin::new(socket).poll_flush(cx))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_that_repeats_a_value_beyond_the_limit_becomes_an_error() {
        let value = Reply::bulk(vec![0; 1 << 20]);
        let mut output = Output::default();
        output.push(&Reply::Array(vec![value; MAX_REPLY_BYTES >> 20]), Protocol::Resp2);
        assert!(output.chunks[0].starts_with(b"-ERR the command has run"));
    }
}
