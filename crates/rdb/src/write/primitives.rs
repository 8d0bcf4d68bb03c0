//! Writes the numbers and strings of the format.

use crate::StreamId;

/// Writes a length, or any other unsigned number.
pub(super) fn put_length(out: &mut Vec<u8>, length: u64) {
    if length < 1 << 6 {
        out.push(length as u8);
    } else if length < 1 << 14 {
        out.extend_from_slice(&(0x4000 | length as u16).to_be_bytes());
    } else if let Ok(length) = u32::try_from(length) {
        out.push(0x80);
        out.extend_from_slice(&length.to_be_bytes());
    } else {
        out.push(0x81);
        out.extend_from_slice(&length.to_be_bytes());
    }
}

pub(super) fn put_string(out: &mut Vec<u8>, bytes: &[u8]) {
    put_length(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Times are signed, so a later one than they can hold must not turn into the past.
pub(super) fn put_time(out: &mut Vec<u8>, unix_ms: u64) {
    out.extend_from_slice(&i64::try_from(unix_ms).unwrap_or(i64::MAX).to_le_bytes());
}

pub(super) fn put_id(out: &mut Vec<u8>, id: StreamId) {
    put_length(out, id.ms);
    put_length(out, id.sequence);
}
