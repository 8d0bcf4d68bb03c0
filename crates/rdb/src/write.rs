//! Frames encoded values as a file or as a payload. `write/encoder.rs` encodes them.

mod encoder;
mod listpack;
mod primitives;
mod stream;

use std::fmt;

use crate::format::{CRC, Digest, opcode};
pub use encoder::{Encoder, Head};
use primitives::{put_length, put_string, put_time};

/// The header precedes the values, so it cannot depend on them. Servers decide by the code of each
/// value, and so Redis 7 loads its own streams from a file of this version.
const HEADER: &[u8] = b"REDIS0009";

/// Builds a file or a payload in a buffer, which the caller may [`take`](Self::take) at any time.
pub struct Writer {
    buffer: Vec<u8>,
    /// Covers the bytes that were taken.
    digest: Digest,
    /// The bytes before the checksum.
    ending: Vec<u8>,
}

impl Writer {
    /// Starts a file. Call [`select`](Self::select) for each database, and then [`key`](Self::key)
    /// and [`body`](Self::body) for each of its keys. A server refuses a key that occurs twice.
    #[must_use]
    pub fn file() -> Self {
        let mut buffer = HEADER.to_vec();
        buffer.push(opcode::AUX);
        put_string(&mut buffer, b"redis-bits");
        put_string(&mut buffer, b"64");
        Self { buffer, digest: CRC.digest(), ending: vec![opcode::END] }
    }

    /// Starts a payload for `RESTORE`. Only the value's [`body`](Self::body) may follow.
    #[must_use]
    pub fn payload(head: Head) -> Self {
        let mut buffer = vec![head.code];
        put_length(&mut buffer, head.count);
        let version: u16 = if head.needs_redis_7() { 10 } else { 9 };
        Self { buffer, digest: CRC.digest(), ending: version.to_le_bytes().to_vec() }
    }

    /// Starts the keys of a database.
    pub fn select(&mut self, database: u32) {
        self.buffer.push(opcode::SELECT);
        put_length(&mut self.buffer, database.into());
    }

    /// Starts a key. Its expiry is in milliseconds since the Unix epoch.
    pub fn key(&mut self, name: &[u8], expires_at_ms: Option<u64>, head: Head) {
        if let Some(unix_ms) = expires_at_ms {
            self.buffer.push(opcode::EXPIRY_MS);
            put_time(&mut self.buffer, unix_ms);
        }
        self.buffer.push(head.code);
        put_string(&mut self.buffer, name);
        put_length(&mut self.buffer, head.count);
    }

    /// Adds the next bytes that an [`Encoder`] has written.
    pub fn body(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The number of bytes that [`finish`](Self::finish) would return now.
    #[must_use]
    pub fn unwritten_bytes(&self) -> usize {
        self.buffer.len() + self.ending.len() + size_of::<u64>()
    }

    /// Returns the output so far, and empties the buffer.
    pub fn take(&mut self) -> Vec<u8> {
        self.digest.update(&self.buffer);
        std::mem::take(&mut self.buffer)
    }

    /// Returns the rest of the output, with the checksum.
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        self.buffer.append(&mut self.ending);
        let mut rest = self.take();
        rest.extend_from_slice(&self.digest.finalize().to_le_bytes());
        rest
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer").field("buffered", &self.buffer.len()).finish_non_exhaustive()
    }
}
