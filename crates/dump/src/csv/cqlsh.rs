//! Rewrites a line of cqlsh's `COPY TO` as ordinary CSV.
//!
//! cqlsh escapes text twice. It first writes backslashes and control characters as `\\`, `\n` or
//! `\x00`, so a row is always one line. Python's CSV writer then puts a backslash before each quote
//! and each backslash, and quotes the cells that contain the separator.

/// The backslashes of a line do not follow these rules. Before Python 3.10, the CSV writer quoted a
/// cell with a backslash instead of escaping it, so that `\\n` had another meaning.
#[derive(Debug, thiserror::Error)]
#[error(
    "has a backslash that is not escaped as cqlsh does on Python 3.10 or later; export the table \
     again with that, or use --format csv"
)]
pub(super) struct UnknownEscape;

pub(super) fn to_csv(line: &[u8], separator: u8) -> Result<Vec<u8>, UnknownEscape> {
    let mut row = Vec::with_capacity(line.len() + 16);
    let mut cell = Vec::new();
    let mut is_in_quotes = false;
    let mut was_quoted = false;
    let mut bytes = line.iter().copied().filter(|byte| !matches!(byte, b'\r' | b'\n'));
    loop {
        match bytes.next() {
            Some(b'\\') => match bytes.next() {
                Some(escaped @ (b'\\' | b'"')) => cell.push(escaped),
                _ => return Err(UnknownEscape),
            },
            Some(b'"') => {
                is_in_quotes = !is_in_quotes;
                was_quoted = true;
            }
            Some(byte) if is_in_quotes || byte != separator => cell.push(byte),
            end => {
                let is_of_old_python =
                    was_quoted && cell.contains(&b'\\') && !cell.contains(&separator);
                if is_of_old_python || is_in_quotes {
                    return Err(UnknownEscape);
                }
                write_cell(&cell, &mut row)?;
                let Some(separator) = end else { return Ok(row) };
                row.push(separator);
                cell.clear();
                was_quoted = false;
            }
        }
    }
}

/// Decodes cqlsh's own escapes, and appends the text as a quoted cell.
fn write_cell(cell: &[u8], row: &mut Vec<u8>) -> Result<(), UnknownEscape> {
    row.push(b'"');
    let mut rest = cell;
    while !rest.is_empty() {
        let mut buffer = [0; 4];
        let (text, length): (&[u8], usize) = match rest {
            [b'\\', b'\\', ..] => (b"\\", 2),
            [b'\\', b'n', ..] => (b"\n", 2),
            [b'\\', b'r', ..] => (b"\r", 2),
            [b'\\', b't', ..] => (b"\t", 2),
            [b'\\', b'x', _, _, ..] => {
                let digits = String::from_utf8_lossy(&rest[2..4]);
                let code = u8::from_str_radix(&digits, 16).map_err(|_| UnknownEscape)?;
                (char::from(code).encode_utf8(&mut buffer).as_bytes(), 4)
            }
            [b'\\', ..] => return Err(UnknownEscape),
            [b'"', ..] => (b"\"\"", 1),
            _ => (&rest[..1], 1),
        };
        row.extend_from_slice(text);
        rest = &rest[length..];
    }
    row.push(b'"');
    Ok(())
}
