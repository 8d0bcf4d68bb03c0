//! The limits on the shape of an imported file. Each is checked before anything is built from the
//! input. The limits on the length of a line are in `lines.rs`.

use crate::BadLine;

/// Levels of JSON arrays and objects: as many as the parser accepts.
pub(crate) const MAX_DEPTH: usize = 127;
/// Fields and array elements of one JSON object, at all levels together.
const MAX_ELEMENTS: usize = 65_536;
/// Concurrent values of one key; ten times what a node accepts.
pub(crate) const MAX_VALUES: usize = 1000;
/// Cells of a CSV row: as many as a spreadsheet has columns.
pub(crate) const MAX_COLUMNS: usize = 16_384;
/// Bytes of a CSV header.
pub(crate) const MAX_HEADER: usize = 1024 * 1024;
/// Bytes that are kept of each end of a message that quotes the file.
const MESSAGE_END: usize = 400;

/// Refuses JSON that would take far more memory as a tree than as text.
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
            return Err(BadLine(format!("it is nested more than {MAX_DEPTH} levels deep")));
        }
        if elements > MAX_ELEMENTS {
            return Err(BadLine(format!(
                "it has more than {MAX_ELEMENTS} fields and elements; remove those that an import \
                 does not use"
            )));
        }
    }
    Ok(())
}

/// A message without its middle, if it quotes too much. Its end says what to do.
pub(crate) fn shortened(message: String) -> String {
    if message.len() <= 2 * MESSAGE_END {
        return message;
    }
    let head = message.floor_char_boundary(MESSAGE_END);
    let tail = message.ceil_char_boundary(message.len() - MESSAGE_END);
    format!("{} ... {}", &message[..head], &message[tail..])
}
