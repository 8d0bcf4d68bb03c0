//! Encodes and decodes the frames of a raw TCP stream, without I/O.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tonic::metadata::{AsciiMetadataKey, KeyAndValueRef, MetadataMap};
use tonic::{Code, Status};

pub(super) const MESSAGE: u8 = 0;
pub(super) const METADATA: u8 = 1;
pub(super) const HEARTBEAT: u8 = 2;
pub(super) const END: u8 = 3;

/// Kind and length.
const HEADER: usize = 5;
/// The maximum length of a frame other than a message.
pub(super) const SHORT_BYTES: usize = 16 << 10;

/// Appends a frame whose body is written by `content`.
pub(super) fn put(buffer: &mut Vec<u8>, kind: u8, content: impl FnOnce(&mut Vec<u8>)) {
    buffer.extend_from_slice(&[kind, 0, 0, 0, 0]);
    let start = buffer.len();
    content(buffer);
    let length = u32::try_from(buffer.len() - start).expect("a frame is smaller than 4 GiB");
    buffer[start - 4..start].copy_from_slice(&length.to_be_bytes());
}

/// Removes the first frame from the buffer if it is complete, and returns its kind and body.
pub(super) fn take(
    buffer: &mut BytesMut,
    limit_bytes: usize,
) -> Result<Option<(u8, Bytes)>, Status> {
    let Some(&[kind, length @ ..]) = buffer.first_chunk::<HEADER>() else { return Ok(None) };
    let length = u32::from_be_bytes(length) as usize;
    let limit = if kind == MESSAGE { limit_bytes } else { SHORT_BYTES };
    if length > limit {
        return Err(Status::out_of_range(format!(
            "a message has {length} bytes, but the limit is {limit}; send less at a time"
        )));
    }
    if buffer.len() - HEADER < length {
        return Ok(None);
    }
    buffer.advance(HEADER);
    Ok(Some((kind, buffer.split_to(length).freeze())))
}

/// The length of the buffer's first frame, if that is a message whose header has arrived.
pub(super) fn message_bytes(buffer: &[u8]) -> Option<usize> {
    let &[kind, length @ ..] = buffer.first_chunk::<HEADER>()?;
    (kind == MESSAGE).then(|| u32::from_be_bytes(length) as usize)
}

/// The number of bytes that the buffer's first frame still needs, if its header has arrived.
pub(super) fn missing_bytes(buffer: &[u8]) -> usize {
    let Some((&[_, length @ ..], body)) = buffer.split_first_chunk::<HEADER>() else { return 0 };
    (u32::from_be_bytes(length) as usize).saturating_sub(body.len())
}

/// Binary metadata is skipped.
pub(super) fn put_metadata(buffer: &mut Vec<u8>, metadata: &MetadataMap) {
    for entry in metadata.iter() {
        if let KeyAndValueRef::Ascii(name, value) = entry {
            buffer.extend([name.as_str().as_bytes(), b":", value.as_bytes(), b"\n"].concat());
        }
    }
}

pub(super) fn metadata(content: &[u8]) -> Option<MetadataMap> {
    let mut metadata = MetadataMap::new();
    for line in str::from_utf8(content).ok()?.lines() {
        let (name, value) = line.split_once(':')?;
        metadata.insert(name.parse::<AsciiMetadataKey>().ok()?, value.parse().ok()?);
    }
    Some(metadata)
}

pub(super) fn put_status(buffer: &mut Vec<u8>, status: &Status) {
    buffer.put_u8(status.code() as u8);
    buffer.extend(status.message().bytes().take(SHORT_BYTES - 1));
}

pub(super) fn status(content: &[u8]) -> Status {
    let Some((code, message)) = content.split_first() else { return malformed() };
    Status::new(Code::from_i32(i32::from(*code)), String::from_utf8_lossy(message))
}

pub(super) fn malformed() -> Status {
    Status::internal("the stream has a malformed frame")
}
