//! What the tests of several modules share.

/// `text` with a byte-order mark, in UTF-8, UTF-16LE and UTF-16BE.
pub(crate) fn marked_encodings(text: &str) -> [Vec<u8>; 3] {
    let marked = format!("\u{feff}{text}");
    let little_endian = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big_endian = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
    [marked.into_bytes(), little_endian, big_endian]
}
