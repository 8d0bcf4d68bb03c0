//! How long the text of an error may be. The text of a gRPC status travels as metadata, of which
//! clients take 8 KiB unless they are told otherwise: with more of it they report their own limit
//! instead of the error. Names that a client sends come back in such texts, so they may be of any
//! length.

/// A byte that is not a letter takes three in metadata: this is 6 KiB there at most, and the rest
/// is for other headers.
const LONGEST: usize = 2 << 10;
/// The end of a text says what to do, and stays.
const END: usize = 512;
const GAP: &str = " ... ";

/// The text, without its middle if it is too long.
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
