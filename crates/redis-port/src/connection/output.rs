//! Encoded replies, until they are written. An idle connection has no buffer.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use kvorum_frontend::socket::Socket;
use kvorum_redis::Reply;
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::resp::{Protocol, encode};
use tokio::io::AsyncWrite;

use crate::channels::Queue;
use crate::shared::client::Piece;

/// A chunk of this size takes no more replies, so that a large backlog is never moved.
const CHUNK_BYTES: usize = 128 << 10;
/// The initial capacity of a chunk, which holds the short replies of a typical pipeline.
const FIRST_BYTES: usize = 512;
/// How much one poll writes before other tasks get their turn.
const BYTES_PER_POLL: usize = 1 << 20;

enum Chunk {
    Replies(Vec<u8>),
    /// This many bytes of the queue of messages, which has its own limits.
    Messages(usize),
}

#[derive(Default)]
pub(super) struct Output {
    chunks: VecDeque<Chunk>,
    pub(super) messages: Option<Arc<Queue>>,
    /// Whether an array awaits its last element, so that no message may follow.
    is_in_array: bool,
    /// How much of the first chunk has been written.
    written: usize,
    len: usize,
    /// The bytes of replies and messages that were written and are not counted yet.
    sent_bytes: usize,
    /// Whether TLS may still hold back some of what was written.
    needs_flush: bool,
    /// The socket takes no more. Commands still run, since a client may send them and close.
    is_closed: bool,
}

impl Output {
    pub(super) fn push(&mut self, reply: Reply, protocol: Protocol) {
        self.claim_messages();
        self.encode(reply, protocol);
        self.is_in_array = false;
    }

    fn encode(&mut self, reply: Reply, protocol: Protocol) {
        let bytes = reply_bytes(&reply);
        match reply {
            // Each element is freed once it is encoded, so the reply is not held twice.
            Reply::Array(elements) if bytes > CHUNK_BYTES => {
                self.push_piece(Piece { header: Some(elements.len()), elements }, protocol);
            }
            reply => self.append(bytes, |chunk| encode(&reply, protocol, chunk)),
        }
    }

    pub(super) fn push_piece(&mut self, Piece { header, elements }: Piece, protocol: Protocol) {
        self.claim_messages();
        self.is_in_array = true;
        if let Some(length) = header {
            self.append(0, |chunk| chunk.extend(format!("*{length}\r\n").bytes()));
        }
        for element in elements {
            self.encode(element, protocol);
        }
    }

    /// Puts the messages that have arrived before all later replies.
    fn claim_messages(&mut self) {
        let queue = self.messages.as_ref().filter(|_| !self.is_in_array && !self.is_closed);
        match (queue.map_or(0, |queue| queue.claim()), self.chunks.back_mut()) {
            (0, _) => {}
            (bytes, Some(Chunk::Messages(earlier))) => *earlier += bytes,
            (bytes, _) => self.chunks.push_back(Chunk::Messages(bytes)),
        }
    }

    fn append(&mut self, bytes: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.is_closed {
            return;
        }
        if !matches!(self.chunks.back(), Some(Chunk::Replies(chunk)) if chunk.len() < CHUNK_BYTES) {
            self.chunks.push_back(Chunk::Replies(Vec::with_capacity(bytes.max(FIRST_BYTES))));
        }
        let Some(Chunk::Replies(chunk)) = self.chunks.back_mut() else {
            unreachable!("there is a chunk with room")
        };
        let before = chunk.len();
        encode(chunk);
        self.len += chunk.len() - before;
    }

    /// Writes what the socket takes, and returns whether the output has shrunk.
    pub(super) fn write(&mut self, socket: &mut Socket, cx: &mut Context<'_>) -> bool {
        if let Some(queue) = &self.messages {
            queue.register(cx.waker());
        }
        self.claim_messages();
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

    pub(super) fn take_sent_bytes(&mut self) -> usize {
        std::mem::take(&mut self.sent_bytes)
    }

    pub(super) fn chunks(&self) -> usize {
        self.chunks.len()
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.chunks.is_empty() && !self.needs_flush
    }

    fn poll_write(
        &mut self,
        socket: &mut Socket,
        cx: &mut Context<'_>,
    ) -> Poll<std::io::Result<()>> {
        let mut total = 0;
        while let Some(chunk) = self.chunks.front() {
            if total >= BYTES_PER_POLL {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let bytes = match chunk {
                Chunk::Replies(replies) => {
                    let bytes =
                        ready!(Pin::new(&mut *socket).poll_write(cx, &replies[self.written..]))?;
                    self.len -= bytes;
                    bytes
                }
                Chunk::Messages(claimed) => {
                    let queue = self.messages.as_ref().expect("they were claimed from a queue");
                    ready!(queue.poll_write(socket, cx, claimed - self.written))?
                }
            };
            if bytes == 0 {
                return Poll::Ready(Err(std::io::ErrorKind::WriteZero.into()));
            }
            self.needs_flush = true;
            self.written += bytes;
            self.sent_bytes += bytes;
            total += bytes;
            let end = match chunk {
                Chunk::Replies(replies) => replies.len(),
                Chunk::Messages(claimed) => *claimed,
            };
            if self.written == end {
                self.chunks.pop_front();
                self.written = 0;
            }
        }
        if self.needs_flush {
            self.chunks.shrink_to_fit();
            ready!(Pin::new(socket).poll_flush(cx))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }
}
