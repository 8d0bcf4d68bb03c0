//! The bytes that a client has sent, until they are parsed. An idle connection has no buffer.

use std::collections::VecDeque;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::BytesMut;
use kvorum_frontend::socket::Socket;
use kvorum_redis::resp::{Limits, ParseError, Parser, Request};
use tokio::io::{AsyncRead, ReadBuf};

/// The size of one read.
const CHUNK_BYTES: usize = 32 << 10;
/// How much one poll reads before other tasks get their turn.
const BYTES_PER_POLL: usize = 256 << 10;

#[derive(Default)]
pub(super) struct Input {
    parser: Parser,
    /// What the parser is working on. Arguments share its memory.
    current: BytesMut,
    /// How much has been appended to `current` since it was allocated.
    appended: usize,
    /// Whether `current` may hold a complete request.
    is_fresh: bool,
    /// What the parser has not seen. It is kept in chunks, so that a large backlog is never moved.
    ahead: VecDeque<BytesMut>,
    ahead_bytes: usize,
    is_closed: bool,
    is_at_end: bool,
    is_paused: bool,
}

impl Input {
    /// Reads until the socket is empty or `wanted` bytes have arrived, and returns their number.
    /// Once the input is closed they are discarded, so that a client that is still writing gets to
    /// read its replies.
    pub(super) fn read(
        &mut self,
        socket: &mut Socket,
        cx: &mut Context<'_>,
        wanted: usize,
    ) -> usize {
        let wanted = if self.is_closed { usize::MAX } else { wanted };
        let mut chunk = [MaybeUninit::uninit(); CHUNK_BYTES];
        let mut total = 0;
        self.is_paused = false;
        while !self.is_at_end {
            if total >= wanted {
                self.is_paused = true;
                break;
            }
            if total >= BYTES_PER_POLL {
                cx.waker().wake_by_ref();
                break;
            }
            let mut chunk = ReadBuf::uninit(&mut chunk[..CHUNK_BYTES.min(wanted - total)]);
            match Pin::new(&mut *socket).poll_read(cx, &mut chunk) {
                Poll::Pending => break,
                Poll::Ready(Ok(())) if !chunk.filled().is_empty() => {
                    total += chunk.filled().len();
                    self.append(chunk.filled());
                }
                Poll::Ready(_) => (self.is_at_end, self.is_closed) = (true, true),
            }
        }
        total
    }

    /// Takes the next request, if all of it has arrived.
    pub(super) fn next(&mut self, limits: &Limits) -> Result<Option<Request>, ParseError> {
        loop {
            if self.is_fresh
                && let Some(request) = self.parser.next(&mut self.current, limits)?
            {
                // A few remaining bytes must not keep the memory of earlier requests.
                if self.current.is_empty() || self.appended > CHUNK_BYTES {
                    self.current = BytesMut::from(&self.current[..]);
                    self.appended = 0;
                    self.is_fresh = !self.current.is_empty();
                }
                return Ok(Some(request));
            }
            self.is_fresh = false;
            if self.current.is_empty() {
                self.current = BytesMut::new();
            }
            let Some(chunk) = self.ahead.pop_front() else { return Ok(None) };
            if self.ahead.is_empty() {
                self.ahead.shrink_to_fit();
            }
            self.ahead_bytes -= chunk.len();
            self.appended += chunk.len();
            self.is_fresh = true;
            if self.current.is_empty() {
                self.current = chunk;
            } else {
                self.current.extend_from_slice(&chunk);
            }
        }
    }

    /// Accepts no more input. The requests that have arrived remain.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
    }

    /// Accepts no more input, and drops what has not been parsed.
    pub(super) fn discard(&mut self) {
        let Self { is_at_end, is_paused, .. } = *self;
        *self = Self { is_closed: true, is_at_end, is_paused, ..Self::default() };
    }

    /// The size of the input that the parser has not seen.
    pub(super) fn ahead_bytes(&self) -> usize {
        self.ahead_bytes
    }

    /// The memory that the parser holds, mostly for an incomplete request.
    pub(super) fn request_bytes(&self) -> usize {
        self.current.len() + self.parser.held_bytes()
    }

    /// Whether there is no request without more input.
    pub(super) fn is_starved(&self) -> bool {
        !self.is_fresh && self.ahead.is_empty()
    }

    /// Whether there will never be another request.
    pub(super) fn is_exhausted(&self) -> bool {
        self.is_closed && self.is_starved()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Whether the client has closed its side, or the connection has broken.
    pub(super) fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    /// Whether the last read stopped at its limit, so that new input does not wake the task.
    pub(super) fn is_paused(&self) -> bool {
        self.is_paused
    }

    fn append(&mut self, bytes: &[u8]) {
        if self.is_closed {
            return;
        }
        self.ahead_bytes += bytes.len();
        match self.ahead.back_mut() {
            Some(last) if last.len() + bytes.len() <= CHUNK_BYTES => last.extend_from_slice(bytes),
            _ => self.ahead.push_back(bytes.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_may_span_chunks_and_leave_no_memory_behind() {
        let value = "v".repeat(3 * CHUNK_BYTES);
        let text = format!("PING\r\n*2\r\n$4\r\nECHO\r\n${}\r\n{value}\r\nPING\r\n", value.len());
        for size in [1, 7, CHUNK_BYTES] {
            let mut input = Input::default();
            let mut sizes = Vec::new();
            for chunk in text.as_bytes().chunks(size) {
                input.append(chunk);
                while let Some(Request::Command(args)) = input.next(&Limits::DEFAULT).unwrap() {
                    sizes.push(args.last().unwrap().len());
                }
            }
            assert_eq!(sizes, [4, value.len(), 4]);
            assert!(input.is_starved() && !input.is_exhausted());
            assert_eq!(input.ahead_bytes() + input.request_bytes() + input.current.capacity(), 0);
        }
    }
}
