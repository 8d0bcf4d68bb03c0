//! Compresses the messages of data connections to other data centres, with Zstandard. Each message
//! is compressed by itself, so a connection has no state, and any message may go uncompressed.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use kvorum_wire::limits::Limited;
use kvorum_wire::v1;
use prost::Message;
use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};
use zstd::bulk::{Compressor, Decompressor};

use crate::net::outbox::MESSAGE_BYTES;
use crate::peer::centres::RemoteCentre;
use crate::peer::lane::MAX_MESSAGE;

/// The response header by which the receiver of a data connection accepts compressed messages.
const HEADER: &str = "kvorum-compression";
const ZSTD: &str = "zstd";
/// The fastest level with entropy coding, on which the ratio for text such as JSON depends.
const LEVEL: i32 = 1;
/// A smaller message, such as an acknowledgement, would hardly shrink.
const MIN_BYTES: usize = 256;

thread_local! {
    // All connections of a shard share these, because they are expensive to create.
    static COMPRESSOR: RefCell<Compressor<'static>> =
        RefCell::new(Compressor::new(LEVEL).expect("the level is valid"));
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// Tells the sender of a data connection that it may compress.
pub(crate) fn offer(response: &mut MetadataMap) {
    response.insert(HEADER, MetadataValue::from_static(ZSTD));
}

/// Whether the receiver accepts compressed messages. One that does not would silently skip them.
pub(super) fn is_offered(response: &MetadataMap) -> bool {
    response.get(HEADER).is_some_and(|value| value == ZSTD)
}

/// The messages of one connection. While its peer is in another data centre, they are counted and,
/// if that is allowed, compressed.
pub(super) struct Compressing<S> {
    messages: S,
    centre: RemoteCentre,
    is_allowed: bool,
    turn: Turn,
}

impl<S> Compressing<S> {
    pub(super) fn new(messages: S, centre: RemoteCentre, is_allowed: bool) -> Self {
        Self { messages, centre, is_allowed, turn: Turn::default() }
    }
}

impl<S: Stream<Item = v1::Frames> + Unpin> Stream for Compressing<S> {
    type Item = v1::Frames;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<v1::Frames>> {
        let this = self.get_mut();
        ready!(this.turn.poll_continue(cx));
        let Some(mut message) = ready!(Pin::new(&mut this.messages).poll_next(cx)) else {
            return Poll::Ready(None);
        };
        if let Some(counters) = this.centre.get() {
            let uncompressed_bytes = message.encoded_len();
            // Only a huge Redis transaction exceeds the limit. Compressing it would stall the
            // shard, and the receiver would refuse to expand it.
            if this.is_allowed && (MIN_BYTES..=MAX_MESSAGE).contains(&uncompressed_bytes) {
                this.turn.bytes += uncompressed_bytes;
                message = compress(message);
            }
            counters.count(uncompressed_bytes, message.encoded_len());
        }
        Poll::Ready(Some(message))
    }
}

/// Returns the message unchanged unless compression makes it smaller.
fn compress(message: v1::Frames) -> v1::Frames {
    let encoded = message.encode_to_vec();
    let Ok(bytes) = COMPRESSOR.with_borrow_mut(|compressor| compressor.compress(&encoded)) else {
        return message;
    };
    let compressed = v1::Frames { frames: Vec::new(), compressed: bytes.into() };
    if compressed.encoded_len() < encoded.len() { compressed } else { message }
}

/// The frames of a received message, which may be compressed.
///
/// # Errors
/// The message is malformed, or its content exceeds the limits of an uncompressed one.
pub(crate) fn frames(message: v1::Frames, turn: &mut Turn) -> Result<Vec<v1::Frame>, Status> {
    if message.compressed.is_empty() {
        return Ok(message.frames);
    }
    let malformed =
        |why: &str| Status::invalid_argument(format!("cannot decompress a message: {why}"));
    let Ok(Some(size)) = zstd::zstd_safe::get_frame_content_size(&message.compressed) else {
        return Err(malformed("it does not state its size"));
    };
    let Some(size) = usize::try_from(size).ok().filter(|size| *size <= MAX_MESSAGE) else {
        return Err(malformed(&format!("it has {size} bytes, but the limit is {MAX_MESSAGE}")));
    };
    // The buffer never grows, so a message that understates its size fails here.
    let encoded = DECOMPRESSOR
        .with_borrow_mut(|decompressor| decompressor.decompress(&message.compressed, size))
        .map_err(|error| malformed(&error.to_string()))?;
    turn.bytes += encoded.len();
    let inner = v1::Frames::decode_limited(encoded.into())?;
    if !message.frames.is_empty() || !inner.compressed.is_empty() {
        return Err(malformed("its frames must all be compressed, and only once"));
    }
    Ok(inner.frames)
}

/// The uncompressed bytes that a connection has processed since it last yielded. The transports
/// yield by the bytes on the socket, which can stand for a thousand times as much work.
#[derive(Debug, Default)]
pub(crate) struct Turn {
    bytes: usize,
}

impl Turn {
    /// Lets the shard's other tasks run once after each full message's worth of bytes.
    pub(crate) fn poll_continue(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.bytes < MESSAGE_BYTES {
            return Poll::Ready(());
        }
        self.bytes = 0;
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests;
