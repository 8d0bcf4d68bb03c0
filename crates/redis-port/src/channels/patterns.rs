//! Compares a channel with a pattern, in a time that is linear in both. Each message is compared
//! with all patterns on a shard thread, which must not stall.

use kvorum_redis::{Budget, Exhausted, glob};
use memchr::memmem;

/// What it counts to search a channel for one element of a pattern.
const SEARCH_COST: usize = 64;

/// The work for a channel of ordinary length.
pub(super) fn cost(pattern: &[u8]) -> usize {
    let searches = if has_only_stars(pattern) {
        pattern.split(|byte| *byte == b'*').count().saturating_sub(2)
    } else {
        pattern.iter().skip_while(|byte| **byte != b'*').skip(1).count()
    };
    32 + pattern.len() + SEARCH_COST * searches
}

/// Fails only for a pattern with `?`, a class or an escape, which nearly matches at most positions
/// of a long channel.
pub(super) fn matches(pattern: &[u8], channel: &[u8]) -> Result<bool, Exhausted> {
    if has_only_stars(pattern) {
        return Ok(match_stars(pattern, channel).is_some());
    }
    let steps = 4 * cost(pattern) + 16 * channel.len();
    glob::matches_within(pattern, channel, &mut Budget::new(steps as u64))
}

fn has_only_stars(pattern: &[u8]) -> bool {
    memchr::memchr3(b'?', b'[', b'\\', pattern).is_none()
}

fn match_stars(pattern: &[u8], channel: &[u8]) -> Option<()> {
    let mut parts = pattern.split(|byte| *byte == b'*');
    let mut rest = channel.strip_prefix(parts.next()?)?;
    match parts.next_back() {
        Some(last) => rest = rest.strip_suffix(last)?,
        None if !rest.is_empty() => return None,
        None => {}
    }
    for part in parts {
        rest = &rest[memmem::find(rest, part)? + part.len()..];
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(letters: &str, max_len: usize) -> Vec<Vec<u8>> {
        let mut all = vec![Vec::new()];
        if max_len > 0 {
            for word in words(letters, max_len - 1) {
                all.extend(letters.bytes().map(|letter| [&word[..], &[letter]].concat()));
            }
        }
        all
    }

    #[test]
    fn short_patterns_match_as_those_of_keys() {
        for pattern in words("ab*?", 5) {
            for channel in words("ab", 4) {
                assert_eq!(matches(&pattern, &channel), Ok(glob::matches(&pattern, &channel)));
            }
        }
    }

    #[test]
    fn a_long_channel_does_not_multiply_the_work() {
        let channel = [b'a'; 2048];
        let pattern = |element: &str| format!("*{}b*", element.repeat(150));
        assert_eq!(matches(pattern("a").as_bytes(), &channel), Ok(false));
        assert_eq!(matches(pattern("?").as_bytes(), &channel), Err(Exhausted));
        assert!(cost(b"__keyspace@*__:session:0123456789abcdef0123456789abcdef") < 100);
    }
}
