//! Limits the length of error messages. A gRPC status message travels as metadata, which clients
//! limit to 8 KiB by default; beyond that they report the limit instead of the error. Messages
//! quote names sent by the client, so their length is otherwise unbounded.

/// Percent-encoding can triple the size, so this takes at most 6 KiB of metadata and leaves the
/// rest for other headers.
const MAX_BYTES: usize = 2 << 10;
/// Bytes kept from the end of a message, where the suggested remedy is.
const TAIL_BYTES: usize = 512;
const GAP: &str = " ... ";

/// Elides the middle of a message that is too long.
pub fn bounded(mut text: String) -> String {
    if text.len() > MAX_BYTES {
        let gap = text.floor_char_boundary(MAX_BYTES - TAIL_BYTES - GAP.len())
            ..text.ceil_char_boundary(text.len() - TAIL_BYTES);
        text.replace_range(gap, GAP);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_keeps_its_start_and_end() {
        for name in ["k", "é", "日", "🔑"] {
            let text = format!("there is no keyspace `{}`; see the list", name.repeat(3000));
            let short = bounded(text);
            assert!((MAX_BYTES - 8..=MAX_BYTES).contains(&short.len()), "{name}: {}", short.len());
            assert!(
                short.starts_with("there is no keyspace `") && short.ends_with("`; see the list"),
                "{short}"
            );
        }
        let longest = "k".repeat(MAX_BYTES);
        assert_eq!(bounded(longest.clone()), longest);
    }
}
