//! Keys and values in JSON: as text if they are readable, and otherwise in hexadecimal.

use bytes::Bytes;
use serde_json::{Value, json};

/// A key. The hexadecimal form addresses it in further requests.
pub(super) fn key(key: &[u8]) -> Value {
    json!({ "text": text(key, key.len()), "hex": to_hex(key) })
}

/// The size of a value, and at most `limit` of its bytes.
pub(super) fn blob(value: &[u8], limit: usize) -> Value {
    let text = text(value, limit);
    let hex = text.is_none().then(|| to_hex(&value[..limit.min(value.len())]));
    json!({ "bytes": value.len(), "cut": value.len() > limit, "text": text, "hex": hex })
}

/// `null` instead of an empty string.
pub(super) fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

pub(super) fn to_hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

pub(super) fn from_hex(hex: &[u8]) -> Option<Bytes> {
    let digit = |digit: u8| char::from(digit).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair[0])? << 4 | digit(*pair.get(1)?)?).ok();
    hex.chunks(2).map(byte).collect()
}

/// At most `limit` bytes, if they are UTF-8 without control characters other than white space.
fn text(bytes: &[u8], limit: usize) -> Option<&str> {
    let start = &bytes[..limit.min(bytes.len())];
    let text = match str::from_utf8(start) {
        Ok(text) => text,
        // The cut is inside a character.
        Err(error) if error.error_len().is_none() && start.len() < bytes.len() => {
            str::from_utf8(&start[..error.valid_up_to()]).ok()?
        }
        Err(_) => return None,
    };
    let is_readable = |c: char| !c.is_control() || matches!(c, '\t' | '\n' | '\r');
    text.chars().all(is_readable).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_cut_between_characters_and_anything_else_is_hexadecimal() {
        let shown = |value: &[u8]| {
            let blob = blob(value, 3);
            json!([blob["text"], blob["hex"], blob["cut"]])
        };
        assert_eq!(shown(b"a\nb"), json!(["a\nb", null, false]));
        assert_eq!(shown("ab\u{e9}".as_bytes()), json!(["ab", null, true]));
        assert_eq!(shown(b"ab\xc3"), json!([null, "6162c3", false]));
        assert_eq!(shown(b"\0abc"), json!([null, "006162", true]));
        assert_eq!(shown(b""), json!(["", null, false]));
    }
}
