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
/// Yield to other tasks after reading this many bytes in a row.
const TURN_BYTES: usize = 256 << 10;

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
        match poll_fn(|cx| self.poll_frame(cx, frame::SHORT_BYTES)).await? {
            (frame::METADATA, content) => frame::metadata(&content).ok_or_else(frame::malformed),
            (frame::END, content) => Err(frame::status(&content)),
            _ => Err(frame::malformed()),
        }
    }

    fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
        limit_bytes: usize,
    ) -> Poll<Result<(u8, Bytes), Status>> {
        loop {
            match frame::take(&mut self.buffer, limit_bytes)? {
                Some((frame::HEARTBEAT, _)) => {}
                Some(frame) => return Poll::Ready(Ok(frame)),
                None => ready!(self.poll_read(cx))?,
            }
        }
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let before = core::mem::take(&mut self.turn_bytes);
        if before >= TURN_BYTES {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if self.buffer.capacity() - self.buffer.len() < MIN_SPARE_BYTES {
            let rest = frame::missing_bytes(&self.buffer).min(MAX_GROWTH * self.buffer.len());
            self.buffer.reserve(rest + RESERVE_BYTES);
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

impl<M: Message + Default, S: AsyncRead + Unpin> Stream for Incoming<M, S> {
    type Item = Result<M, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let limit_bytes = self.limit_bytes;
        let end = match ready!(self.poll_frame(cx, limit_bytes)) {
            Ok((frame::MESSAGE, content)) => match self.limits.decode(content) {
                Ok(message) => return Poll::Ready(Some(Ok(message))),
                Err(status) => status,
            },
            Ok((frame::END, content)) => frame::status(&content),
            Ok(_) => frame::malformed(),
            Err(status) => status,
        };
        self.has_ended = true;
        Poll::Ready((end.code() != Code::Ok).then_some(Err(end)))
    }
}
