//! Keys, sizes, ages and paragraphs, as messages and tables show them.

use bytesize::ByteSize;
use textwrap::{Options, WordSplitter};

/// Quotes a key for a message. Invalid UTF-8 is escaped, and long keys are truncated.
pub fn quoted(key: &[u8]) -> String {
    const LONGEST: usize = 60;
    let text = match str::from_utf8(key) {
        Ok(text) => text.to_owned(),
        Err(_) => key.escape_ascii().to_string(),
    };
    let cut: String = text.chars().take(LONGEST).collect();
    let dots = if cut.len() < text.len() { "..." } else { "" };
    format!("`{cut}`{dots}")
}

/// Formats a size: `13.6 MB`.
pub fn size(bytes: u64) -> String {
    ByteSize(bytes).display().si().to_string()
}

/// Formats a duration: `3 ms`, `2.1 s`, `5 min`.
pub fn age(milliseconds: u64) -> String {
    match milliseconds {
        0..1000 => format!("{milliseconds} ms"),
        1000..120_000 => format!("{:.1} s", milliseconds as f64 / 1000.0),
        120_000..7_200_000 => format!("{} min", milliseconds / 60_000),
        _ => format!("{} h", milliseconds / 3_600_000),
    }
}

/// Escapes invalid UTF-8, control characters, and the characters that reorder or break a line.
pub fn escaped(bytes: impl AsRef<[u8]>) -> String {
    let mut text = String::new();
    for chunk in bytes.as_ref().utf8_chunks() {
        for c in chunk.valid().chars() {
            let affects_layout = matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}')
                || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
            if c.is_control() || affects_layout {
                text.extend(c.escape_default());
            } else {
                text.push(c);
            }
        }
        text += &chunk.invalid().escape_ascii().to_string();
    }
    text
}

/// Wraps text at `width`, and indents continuation lines. A longer word gets its own line.
pub fn wrapped(text: &str, width: usize) -> String {
    let options = Options::new(width)
        .subsequent_indent("  ")
        .break_words(false)
        .word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(text, options) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_human_readable() {
        let cases = [
            (0, "0 B"),
            (999, "999 B"),
            (1000, "1.0 kB"),
            (13_585_385, "13.6 MB"),
            (999_949, "999.9 kB"),
            (1_000_000, "1.0 MB"),
            (u64::MAX, "18.4 EB"),
        ];
        for (bytes, text) in cases {
            assert_eq!(size(bytes), text);
        }
    }

    #[test]
    fn quoted_keys_are_escaped_and_truncated() {
        assert_eq!(quoted(b"user:1"), "`user:1`");
        assert_eq!(quoted(b"\xff\x00a"), "`\\xff\\x00a`");
        assert_eq!(quoted(&[b'k'; 61]), format!("`{}`...", "k".repeat(60)));
    }
}
