//! The receiving side of a raw TCP stream, with its idle timeout.

use core::future::poll_fn;
use core::marker::PhantomData;
use core::pin::Pin;
use core::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use futures_core::Stream;
use prost::Message;
use tokio::io::AsyncRead;
use tokio::net::TcpStream;
use tokio::time::Interval;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use super::{HEARTBEAT, Preface, Shared, broken, frame, heartbeats};
use crate::limits::{Limited, Limits};

/// With less than `MIN_SPARE_BYTES` free, the buffer reserves `RESERVE_BYTES` and the rest of the
/// current frame. A frame may claim any length, so it gets at most `MAX_GROWTH` times the bytes
/// received.
const MIN_SPARE_BYTES: usize = 2 << 10;
const RESERVE_BYTES: usize = 8 << 10;
const MAX_GROWTH: usize = 7;
/// The buffer of a larger frame is not kept for the next one. Otherwise each connection would hold
/// the largest frame that it has ever received.
const REUSED_BYTES: usize = 512 << 10;
/// Yield to other tasks after reading this many bytes in a row.
const TURN_BYTES: usize = 256 << 10;

/// The memory that the next step with a message of this `length` needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// More of it is about to be read.
    Buffer {
        /// What the buffer then has on top of its usual size.
        bytes: usize,
        /// The size of the whole message.
        length: usize,
    },
    /// It is complete, and about to be decoded.
    Decode {
        /// The size of the message.
        length: usize,
    },
}

/// The messages from the other side. The stream ends without an error only after an end frame with
/// status OK.
#[derive(Debug)]
pub struct Incoming<M, S = TcpStream> {
    socket: Shared<S>,
    buffer: BytesMut,
    limit_bytes: usize,
    limits: Limits,
    /// Bytes read since the last yield.
    turn_bytes: usize,
    ticks: Interval,
    /// Ticks since data was last received, and the limit on them.
    silence: u32,
    timeout_ticks: u32,
    has_ended: bool,
    message: PhantomData<fn() -> M>,
}

impl<M, S: AsyncRead + Unpin> Incoming<M, S> {
    pub(super) fn new(socket: Shared<S>, limit_bytes: usize, timeout_ticks: u32) -> Self {
        Self {
            socket,
            buffer: BytesMut::new(),
            limit_bytes,
            limits: Limits::NONE,
            turn_bytes: 0,
            ticks: heartbeats(),
            silence: 0,
            timeout_ticks,
            has_ended: false,
            message: PhantomData,
        }
    }

    /// Checks each message against the limits of its fields before it is decoded.
    #[must_use]
    pub fn limited(self) -> Self
    where
        M: Limited,
    {
        Self { limits: M::LIMITS, ..self }
    }

    /// Calls `inspect` with the underlying byte stream.
    pub fn inspect_stream<T>(&self, inspect: impl FnOnce(&S) -> T) -> T {
        inspect(&self.socket.lock())
    }

    /// The number of bytes that were read from the connection and not yet returned as messages.
    #[must_use]
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Consumes the preface. Returns `false` at the first byte that differs, or if the other side
    /// closes. A timeout is an error, because it does not show which protocol the other side uses.
    pub(super) async fn read_preface(&mut self, preface: &Preface) -> Result<bool, Status> {
        while !self.buffer.starts_with(preface) {
            match poll_fn(|cx| self.poll_read(cx)).await {
                Ok(()) if self.buffer.iter().zip(preface).all(|(a, b)| a == b) => {}
                Err(silence) if self.silence > self.timeout_ticks => return Err(silence),
                _ => return Ok(false),
            }
        }
        self.buffer.advance(preface.len());
        Ok(true)
    }

    /// Reads the metadata, which is the first frame. The other side has not authenticated yet, so a
    /// large message in its place is not buffered.
    pub(super) async fn metadata(&mut self) -> Result<MetadataMap, Status> {
        match poll_fn(|cx| self.poll_frame(cx, frame::SHORT_BYTES, admit_all)).await? {
            (frame::METADATA, content) => frame::metadata(&content).ok_or_else(frame::malformed),
            (frame::END, content) => Err(frame::status(&content)),
            _ => Err(frame::malformed()),
        }
    }

    fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
        limit_bytes: usize,
        mut admit: impl FnMut(&mut Context<'_>, Need) -> Poll<Result<(), Status>>,
    ) -> Poll<Result<(u8, Bytes), Status>> {
        loop {
            if let Some(length) = frame::message_bytes(&self.buffer).filter(|it| *it <= limit_bytes)
            {
                ready!(admit(cx, self.need(length)))?;
            }
            match frame::take(&mut self.buffer, limit_bytes)? {
                Some((frame::HEARTBEAT, _)) => {}
                Some(frame) => return Poll::Ready(Ok(frame)),
                None => ready!(self.poll_read(cx))?,
            }
        }
    }

    fn need(&self, length: usize) -> Need {
        if frame::missing_bytes(&self.buffer) == 0 {
            return Need::Decode { length };
        }
        let capacity =
            self.growth().map_or(self.buffer.capacity(), |more| self.buffer.len() + more);
        Need::Buffer { bytes: capacity.saturating_sub(2 * RESERVE_BYTES).min(length), length }
    }

    /// What the next read reserves first, if anything.
    fn growth(&self) -> Option<usize> {
        let rest = frame::missing_bytes(&self.buffer).min(MAX_GROWTH * self.buffer.len());
        let spare = self.buffer.capacity() - self.buffer.len();
        (spare < MIN_SPARE_BYTES).then_some(rest + RESERVE_BYTES)
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let before = core::mem::take(&mut self.turn_bytes);
        if before >= TURN_BYTES {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if let Some(more) = self.growth() {
            self.buffer.reserve(more);
        }
        let read = tokio_util::io::poll_read_buf(Pin::new(&mut self.socket), cx, &mut self.buffer);
        if let Poll::Ready(read) = read {
            let bytes = read.map_err(broken)?;
            (self.silence, self.turn_bytes) = (0, before + bytes);
            return Poll::Ready(match bytes {
                0 => Err(Status::unknown("the connection was closed")),
                _ => Ok(()),
            });
        }
        while self.silence <= self.timeout_ticks {
            ready!(self.ticks.poll_tick(cx));
            self.silence += 1;
        }
        let silence = HEARTBEAT * self.timeout_ticks;
        Poll::Ready(Err(Status::unknown(format!("no data received for {silence:?}"))))
    }
}

impl<M: Message + Default, S: AsyncRead + Unpin> Incoming<M, S> {
    /// Takes the next message as the [`Stream`] does, for a server that has many connections. It
    /// asks `admit` before each use of memory, and keeps none between messages. An error of `admit`
    /// ends the stream.
    pub fn poll_admitted(
        &mut self,
        cx: &mut Context<'_>,
        admit: impl FnMut(&mut Context<'_>, Need) -> Poll<Result<(), Status>>,
    ) -> Poll<Option<Result<M, Status>>> {
        self.poll_message(cx, RESERVE_BYTES, admit)
    }

    fn poll_message(
        &mut self,
        cx: &mut Context<'_>,
        reused_bytes: usize,
        admit: impl FnMut(&mut Context<'_>, Need) -> Poll<Result<(), Status>>,
    ) -> Poll<Option<Result<M, Status>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let end = match ready!(self.poll_frame(cx, self.limit_bytes, admit)) {
            Ok((frame::MESSAGE, content)) => {
                if content.len() > reused_bytes {
                    self.buffer = BytesMut::from(&self.buffer[..]);
                }
                match self.limits.decode(content) {
                    Ok(message) => return Poll::Ready(Some(Ok(message))),
                    Err(status) => status,
                }
            }
            Ok((frame::END, content)) => frame::status(&content),
            Ok(_) => frame::malformed(),
            Err(status) => status,
        };
        self.has_ended = true;
        self.buffer = BytesMut::new();
        Poll::Ready((end.code() != Code::Ok).then_some(Err(end)))
    }
}

impl<M: Message + Default, S: AsyncRead + Unpin> Stream for Incoming<M, S> {
    type Item = Result<M, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_message(cx, REUSED_BYTES, admit_all)
    }
}

fn admit_all(_: &mut Context<'_>, _: Need) -> Poll<Result<(), Status>> {
    Poll::Ready(Ok(()))
}
