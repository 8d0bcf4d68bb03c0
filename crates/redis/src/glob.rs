//! The patterns of `KEYS` and `SCAN`: `*`, `?`, classes such as `[^a-c]`, and `\` to escape.
//!
//! Matching backtracks only to the latest `*`, so it takes at most the product of the two lengths
//! in steps, and no memory.

use crate::{Budget, Exhausted};

/// Whether the whole text matches.
#[must_use]
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    matches_within(pattern, text, &mut Budget::new(u64::MAX)) == Ok(true)
}

/// Whether the whole text matches, if ASCII letters of either case count as equal.
#[must_use]
pub fn matches_ignoring_case(pattern: &[u8], text: &[u8]) -> bool {
    matches(&pattern.to_ascii_lowercase(), &text.to_ascii_lowercase())
}

/// Whether the whole text matches, for a pattern and a text that may both be long.
///
/// # Errors
/// The budget does not suffice.
pub fn matches_within(pattern: &[u8], text: &[u8], budget: &mut Budget) -> Result<bool, Exhausted> {
    let (mut pattern, mut text) = (pattern, text);
    // The pattern after the latest star, and the text after what that star has consumed.
    let mut retry = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            budget.spend(1)?;
            if rest.is_empty() {
                return Ok(true);
            }
            (pattern, retry) = (rest, Some((rest, text)));
            continue;
        }
        let [byte, later @ ..] = text else { return Ok(pattern.is_empty()) };
        let (is_match, rest) = match_one(pattern, *byte);
        budget.spend(1 + (pattern.len() - rest.len()) as u64 / 2)?;
        match retry {
            _ if is_match => (pattern, text) = (rest, later),
            Some((after_star, [_, unconsumed @ ..])) => {
                (pattern, text) = (after_star, unconsumed);
                retry = Some((pattern, text));
            }
            _ => return Ok(false),
        }
    }
}

/// The bytes that every matching text starts with.
#[must_use]
pub fn literal_prefix(mut pattern: &[u8]) -> Vec<u8> {
    let mut prefix = Vec::new();
    loop {
        match pattern {
            [] | [b'*' | b'?' | b'[', ..] => return prefix,
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => {
                prefix.push(*byte);
                pattern = rest;
            }
        }
    }
}

/// Compares a byte with the pattern's first element, and returns the pattern after that.
fn match_one(pattern: &[u8], byte: u8) -> (bool, &[u8]) {
    match pattern {
        [] => (false, pattern),
        [b'?', rest @ ..] => (true, rest),
        [b'[', b'^', class @ ..] => {
            let (is_member, rest) = match_class(class, byte);
            (!is_member, rest)
        }
        [b'[', class @ ..] => match_class(class, byte),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte, rest),
    }
}

/// As in Redis, a range may be reversed or end in `]`, and the pattern's end closes a class.
fn match_class(mut class: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut is_member = false;
    loop {
        let (first, last, rest) = match class {
            [] => return (is_member, class),
            [b']', rest @ ..] => return (is_member, rest),
            [b'\\', only, rest @ ..] => (only, only, rest),
            [first, b'-', last, rest @ ..] => (first, last, rest),
            [only, rest @ ..] => (only, only, rest),
        };
        is_member |= (first.min(last)..=first.max(last)).contains(&&byte);
        class = rest;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn each_kind_of_element_matches() {
        for (pattern, matching, other) in [
            ("", "", "a"),
            ("h?llo", "hello", "hllo"),
            ("h*l*o", "heeelllo", "hellos"),
            ("a**", "a", "b"),
            ("[ae]x", "ex", "bx"),
            ("[^ae]x", "bx", "ex"),
            ("[z-a]", "m", "A"),
            (r"[\]]", "]", r"\"),
            ("[ab", "b", "["),
            (r"\*a\", r"*a\", r"ba\"),
        ] {
            assert!(matches(pattern.as_bytes(), matching.as_bytes()), "{pattern}");
            assert!(!matches(pattern.as_bytes(), other.as_bytes()), "{pattern}");
        }
        assert!(matches_ignoring_case(b"MAX*y", b"maxMemorY"));
    }

    #[test]
    fn many_stars_take_few_steps_and_long_inputs_stop_at_the_budget() {
        let text = [b'a'; 1000];
        let stars = format!("{}b", "a*".repeat(100));
        assert_eq!(matches_within(stars.as_bytes(), &text, &mut Budget::new(2000)), Ok(false));
        let long = format!("*{}b", "a".repeat(100));
        assert_eq!(matches_within(long.as_bytes(), &text, &mut Budget::new(2000)), Err(Exhausted));
    }

    #[test]
    fn the_prefix_ends_at_the_first_wildcard() {
        assert_eq!(literal_prefix(br"user:\*:?x"), b"user:*:");
        assert_eq!(literal_prefix(b"[a]b"), b"");
    }

    fn matches_naively(pattern: &[u8], text: &[u8]) -> bool {
        match (pattern, text) {
            ([b'*', rest @ ..], _) => (0..=text.len()).any(|at| matches_naively(rest, &text[at..])),
            (_, []) => pattern.is_empty(),
            (_, [byte, later @ ..]) => {
                let (is_match, rest) = match_one(pattern, *byte);
                is_match && matches_naively(rest, later)
            }
        }
    }

    fn strings_of(alphabet: &'static [u8]) -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop::sample::select(alphabet), 0..7)
    }

    proptest! {
        #[test]
        fn backtracking_to_the_latest_star_suffices(
            pattern in strings_of(br"aab***?[]\"),
            text in strings_of(b"aab"),
        ) {
            let is_match = matches(&pattern, &text);
            prop_assert_eq!(is_match, matches_naively(&pattern, &text));
            prop_assert!(!is_match || text.starts_with(&literal_prefix(&pattern)));
        }
    }
}
