//! Limits the length of error messages. A gRPC status message travels as metadata, which clients
//! limit to 8 KiB by default; beyond that they report the limit instead of the error. Messages
//! quote names sent by the client, so their length is otherwise unbounded.

/// Percent-encoding can triple the size, so this takes at most 6 KiB of metadata and leaves the
/// rest for other headers.
const LONGEST: usize = 2 << 10;
/// Bytes kept from the end of a message, where the suggested remedy is.
const END: usize = 512;
const GAP: &str = " ... ";

/// Elides the middle of a message that is too long.
pub(crate) fn bounded(mut text: String) -> String {
    if text.len() > LONGEST {
        let gap = text.floor_char_boundary(LONGEST - END - GAP.len())
            ..text.ceil_char_boundary(text.len() - END);
        text.replace_range(gap, GAP);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_keeps_its_begin_and_its_end() {
        for name in ["k", "é", "日", "🔑"] {
            let text = format!("there is no keyspace `{}`; see the list", name.repeat(3000));
            let short = bounded(text);
            assert!((LONGEST - 8..=LONGEST).contains(&short.len()), "{name}: {}", short.len());
            assert!(
                short.starts_with("there is no keyspace `") && short.ends_with("`; see the list"),
                "{short}"
            );
        }
        let longest = "k".repeat(LONGEST);
        assert_eq!(bounded(longest.clone()), longest);
    }
}
