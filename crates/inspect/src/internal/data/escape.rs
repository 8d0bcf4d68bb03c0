//! Escapes control characters in keys and values that are printed to a terminal, where they could
//! move the cursor, hide output or inject input.

use std::borrow::Cow;

/// Escapes the control characters in JSON, other than newline, which keeps its meaning.
pub fn escape_json(json: &str) -> String {
    let escape = |c: char| {
        if c.is_control() && c != '\n' { format!("\\u{:04x}", c as u32) } else { c.to_string() }
    };
    json.chars().map(escape).collect()
}

/// Escapes invalid UTF-8, and control characters other than newline and tab.
pub fn escape_controls(bytes: &[u8]) -> Cow<'_, [u8]> {
    let is_printable = |c: char| !c.is_control() || matches!(c, '\n' | '\t');
    if str::from_utf8(bytes).is_ok_and(|text| text.chars().all(is_printable)) {
        return bytes.into();
    }
    let mut shown = String::with_capacity(bytes.len() + 16);
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if is_printable(c) { shown.push(c) } else { shown.extend(c.escape_unicode()) }
        }
        shown += &chunk.invalid().escape_ascii().to_string();
    }
    shown.into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let cases: [(&[u8], &str); 5] = [
            (b"a\tb\n", "a\tb\n"),
            ("größe\n".as_bytes(), "größe\n"),
            (b"\x1b]0;title\x07\r", "\\u{1b}]0;title\\u{7}\\u{d}"),
            ("\u{9b}31m\u{7f}".as_bytes(), "\\u{9b}31m\\u{7f}"),
            // Some terminals treat this lone byte as a control character.
            (b"\x9b31m", "\\x9b31m"),
        ];
        for (bytes, shown) in cases {
            assert_eq!(escape_controls(bytes), shown.as_bytes(), "{bytes:?}");
        }
    }
    #[test]
    fn json_means_the_same_without_control_characters() {
        let value = serde_json::json!({"value": "\u{9b}31m\u{7f}ü\n"});
        let shown = escape_json(&value.to_string());
        assert_eq!(shown, r#"{"value":"\u009b31m\u007fü\n"}"#);
        assert_eq!(serde_json::from_str::<serde_json::Value>(&shown).unwrap(), value);
    }
}
