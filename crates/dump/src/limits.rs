//! Limits on the structure of an imported file. Each is checked before the input is parsed into
//! memory. The limits on line length are in `lines.rs`.

use crate::BadLine;

/// Maximum nesting of JSON arrays and objects; the same as the parser's limit.
pub(crate) const MAX_DEPTH: usize = 127;
/// Maximum number of fields and array elements in one JSON object, across all levels.
const MAX_ELEMENTS: usize = 65_536;
/// Maximum number of elements of a collection. Each takes at least a byte of the largest entry.
pub(crate) const MAX_COLLECTION: usize = 1 << 20;
/// Maximum number of siblings of one key; ten times the limit of a node.
pub(crate) const MAX_VALUES: usize = 1000;
/// Maximum number of cells in a CSV row; the column limit of a spreadsheet.
pub(crate) const MAX_COLUMNS: usize = 16_384;
/// Maximum size of a CSV header, and of the JSON around the entries of etcd, in bytes.
pub(crate) const MAX_HEADER: usize = 1024 * 1024;
/// Bytes kept at each end of a long message that quotes the file.
const MESSAGE_END: usize = 400;

/// Rejects JSON that would take far more memory as a tree than as text.
pub(crate) fn check_json(text: &[u8]) -> Result<(), BadLine> {
    let (mut depth, mut elements, mut is_in_string) = (0_usize, 0, false);
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' if is_in_string => _ = bytes.next(),
            _ if is_in_string => {}
            b'[' | b'{' => (depth, elements) = (depth + 1, elements + 1),
            b']' | b'}' => depth = depth.saturating_sub(1),
            b',' => elements += 1,
            _ => {}
        }
        if depth > MAX_DEPTH {
            return Err(BadLine(format!("the JSON is nested more than {MAX_DEPTH} levels deep")));
        }
        if elements > MAX_ELEMENTS {
            return Err(BadLine(format!(
                "the JSON has more than {MAX_ELEMENTS} fields and elements; remove those that an \
                 import does not use"
            )));
        }
    }
    Ok(())
}

/// Elides the middle of a long message. The end is kept, because it contains the advice.
pub(crate) fn shortened(message: String) -> String {
    if message.len() <= 2 * MESSAGE_END {
        return message;
    }
    let head = message.floor_char_boundary(MESSAGE_END);
    let tail = message.ceil_char_boundary(message.len() - MESSAGE_END);
    format!("{} ... {}", &message[..head], &message[tail..])
}
