//! Keys, sizes, ages and paragraphs, as messages and tables show them.

use std::time::Duration;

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

/// Formats a size that a user has set, without rounding: `20MiB`, `500MB`. The unit is the largest
/// that divides it, which is usually the one that was given.
pub fn exact_size(bytes: u64) -> String {
    const UNITS: [(&str, u64); 8] = [
        ("TiB", bytesize::TIB),
        ("TB", bytesize::TB),
        ("GiB", bytesize::GIB),
        ("GB", bytesize::GB),
        ("MiB", bytesize::MIB),
        ("MB", bytesize::MB),
        ("KiB", bytesize::KIB),
        ("kB", bytesize::KB),
    ];
    match UNITS.iter().find(|(_, unit)| bytes > 0 && bytes.is_multiple_of(*unit)) {
        Some((name, unit)) => format!("{}{name}", bytes / unit),
        None => format!("{bytes}B"),
    }
}

/// Formats a duration that a user has set, without rounding: `1h 30m`, `3650d`. Months and years
/// are avoided, because they are no whole number of days.
pub fn exact_duration(duration: Duration) -> String {
    const DAY: Duration = Duration::from_hours(24);
    let days = duration.as_secs() / DAY.as_secs();
    let rest = duration - Duration::from_secs(days * DAY.as_secs());
    match (days, rest.is_zero()) {
        (0, _) => humantime::format_duration(rest).to_string(),
        (_, true) => format!("{days}d"),
        (_, false) => format!("{days}d {}", humantime::format_duration(rest)),
    }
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
    fn settings_are_shown_as_they_were_given() {
        for given in ["20MiB", "500MB", "1GB", "1000MiB", "64KiB", "100kB", "1234B", "0B"] {
            assert_eq!(exact_size(given.parse::<ByteSize>().unwrap().as_u64()), given);
        }
        for given in ["3650d", "1h 30m", "2d 12h", "500ms", "0s"] {
            assert_eq!(exact_duration(humantime::parse_duration(given).unwrap()), given);
        }
    }

    #[test]
    fn quoted_keys_are_escaped_and_truncated() {
        assert_eq!(quoted(b"user:1"), "`user:1`");
        assert_eq!(quoted(b"\xff\x00a"), "`\\xff\\x00a`");
        assert_eq!(quoted(&[b'k'; 61]), format!("`{}`...", "k".repeat(60)));
    }
}
