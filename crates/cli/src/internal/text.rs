//! Keys and sizes, as messages and tables show them.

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
    const UNITS: [&str; 6] = ["kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 1000 {
        return format!("{bytes} B");
    }
    let mut value = bytes as f64 / 1000.0;
    let mut unit = 0;
    // A value that would round to 1000.0 moves to the next unit.
    while value >= 999.95 && unit + 1 < UNITS.len() {
        value /= 1000.0;
        unit += 1;
    }
    format!("{value:.1} {}", UNITS[unit])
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
            (999_950, "1.0 MB"),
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
