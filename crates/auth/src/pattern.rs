//! Keyspace patterns: a name, or a prefix followed by `*`.

use core::fmt;
use core::str::FromStr;
use std::sync::Arc;

use crate::error::quotable;
use crate::{MAX_NAME_BYTES, SecurityError};

/// A set of keyspace names: `carts`, `app-*` or `*`. It also matches keyspaces created later.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Pattern(Arc<str>);

impl Pattern {
    /// Whether the keyspace name is in the set.
    #[must_use]
    pub fn matches(&self, keyspace: &str) -> bool {
        match self.0.strip_suffix('*') {
            Some(prefix) => keyspace.starts_with(prefix),
            None => *self.0 == *keyspace,
        }
    }

    /// Whether this pattern matches every name that `other` matches.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        // No prefix contains `*`, so the other pattern can be treated as a name.
        self.matches(&other.0)
    }

    /// The pattern as it was written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Pattern {
    type Err = SecurityError;

    fn from_str(text: &str) -> Result<Self, SecurityError> {
        let name = text.strip_suffix('*').unwrap_or(text);
        let is_name = name.len() <= MAX_NAME_BYTES
            && name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        if is_name || text == "*" {
            Ok(Self(text.into()))
        } else {
            Err(SecurityError::BadPattern { pattern: quotable(text) })
        }
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Pattern {
        text.parse().unwrap()
    }

    #[test]
    fn a_name_matches_only_itself_and_a_prefix_matches_what_starts_with_it() {
        let matched = |text| {
            let names = ["app", "app-", "app-1", "apps", "my-app-1"];
            names.into_iter().filter(|name| pattern(text).matches(name)).collect::<Vec<_>>()
        };
        assert_eq!(matched("app"), ["app"]);
        assert_eq!(matched("app-*"), ["app-", "app-1"]);
        assert_eq!(matched("*").len(), 5);
    }

    #[test]
    fn a_pattern_covers_narrower_ones() {
        assert!(pattern("app*").covers(&pattern("app-*")) && pattern("*").covers(&pattern("*")));
        assert!(!pattern("app-*").covers(&pattern("app*")));
        assert!(!pattern("app").covers(&pattern("app*")));
    }

    #[test]
    fn the_star_is_allowed_only_at_the_end() {
        for text in ["", "**", "*-app", "a*b", "a,b", "a b", "-a", "a?", &"a".repeat(65)] {
            assert!(text.parse::<Pattern>().is_err(), "{text}");
        }
    }
}
