//! The preconditions `If-Match` and `If-None-Match` (RFC 9110, section 13.1).

use kvorum_node::strong::Condition;

use super::parameters::Parameters;
use crate::error::ApiError;
use crate::routes::parameter::{IF_MATCH, IF_NONE_MATCH};

const MAX_TAGS: usize = 64;
/// The version of a key that does not exist.
const MISSING: u64 = 0;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Preconditions {
    if_match: Option<Tags>,
    if_none_match: Option<Tags>,
}

#[derive(Debug, PartialEq, Eq)]
enum Tags {
    /// `*`, which matches any existing value.
    Any,
    /// The versions that the tags stand for. A tag that no node issues matches nothing.
    Versions(Vec<u64>),
}

/// RFC 9110, section 8.8.3.2.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Strong,
    Weak,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Send,
    NotModified,
    Failed,
}

impl Preconditions {
    pub(crate) fn parse(parameters: &Parameters) -> Result<Self, ApiError> {
        let tags = |parameter, comparison| {
            parameters.parse_with(parameter, |text| Tags::parse(text, comparison))
        };
        Ok(Self {
            if_match: tags(&IF_MATCH, Comparison::Strong)?,
            if_none_match: tags(&IF_NONE_MATCH, Comparison::Weak)?,
        })
    }

    /// For a get that has found a value. Only strong keyspaces have versions.
    pub(crate) fn for_read(&self, version: Option<u64>) -> Verdict {
        if self.if_match.as_ref().is_some_and(|tags| !tags.matches(version)) {
            Verdict::Failed
        } else if self.if_none_match.as_ref().is_some_and(|tags| tags.matches(version)) {
            Verdict::NotModified
        } else {
            Verdict::Send
        }
    }

    /// Both headers as one condition, which the key's leader checks together with the write.
    pub(crate) fn for_write(self) -> Option<Condition> {
        let (mut allowed, excluded) = match (self.if_match, self.if_none_match) {
            (None, None) => return None,
            (None, Some(Tags::Any)) => return Some(Condition::Absent),
            (None, Some(Tags::Versions(excluded))) => {
                return Some(Condition::VersionNotIn(excluded.into()));
            }
            (Some(_), Some(Tags::Any)) => (Vec::new(), Vec::new()),
            (Some(Tags::Any), None) => return Some(Condition::VersionNotIn([MISSING].into())),
            (Some(Tags::Any), Some(Tags::Versions(mut excluded))) => {
                excluded.push(MISSING);
                return Some(Condition::VersionNotIn(excluded.into()));
            }
            (Some(Tags::Versions(allowed)), None) => (allowed, Vec::new()),
            (Some(Tags::Versions(allowed)), Some(Tags::Versions(excluded))) => (allowed, excluded),
        };
        allowed.retain(|version| !excluded.contains(version));
        Some(match allowed[..] {
            [only] => Condition::Version(only),
            _ => Condition::VersionIn(allowed.into()),
        })
    }
}

impl Tags {
    fn parse(text: &str, comparison: Comparison) -> Result<Self, String> {
        if text.trim() == "*" {
            return Ok(Self::Any);
        }
        let malformed = || format!("expected `*`, or 1 to {MAX_TAGS} ETags with commas between");
        let mut versions = Vec::new();
        let mut count = 0;
        let mut rest = text.trim_start_matches([' ', '\t', ',']);
        while !rest.is_empty() {
            let is_weak = rest.starts_with("W/");
            rest = rest.strip_prefix("W/").unwrap_or(rest);
            // A tag can contain commas. A version is also taken without its quotes.
            let (tag, after) = if let Some(quoted) = rest.strip_prefix('"') {
                quoted.split_once('"').ok_or_else(malformed)?
            } else {
                let after = rest.trim_start_matches(|c: char| c.is_ascii_digit());
                (&rest[..rest.len() - after.len()], after)
            };
            let is_separated = after.is_empty() || after.trim_start().starts_with(',');
            count += 1;
            if !is_separated || after.len() == rest.len() || count > MAX_TAGS {
                return Err(malformed());
            }
            if !is_weak || comparison == Comparison::Weak {
                versions.extend(version_of(tag));
            }
            rest = after.trim_start_matches([' ', '\t', ',']);
        }
        if count == 0 { Err(malformed()) } else { Ok(Self::Versions(versions)) }
    }

    fn matches(&self, version: Option<u64>) -> bool {
        match self {
            Self::Any => true,
            Self::Versions(versions) => version.is_some_and(|version| versions.contains(&version)),
        }
    }
}

/// Tags are compared as text, so `07` is not the tag of version 7.
fn version_of(tag: &str) -> Option<u64> {
    tag.parse().ok().filter(|version: &u64| *version != MISSING && version.to_string() == tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_tag_of_a_version_matches() {
        let text = r#""a,1", W/"2",, "03", "0", 4 , "5""#;
        assert_eq!(Tags::parse(text, Comparison::Strong), Ok(Tags::Versions(vec![4, 5])));
        assert_eq!(Tags::parse(text, Comparison::Weak), Ok(Tags::Versions(vec![2, 4, 5])));
        for text in ["", ",", "W/", "\"1", "\"1\" \"2\"", "*, \"1\"", "one", &"1,".repeat(65)] {
            assert!(Tags::parse(text, Comparison::Strong).is_err(), "{text}");
        }
    }

    #[test]
    fn a_write_is_allowed_exactly_if_both_headers_allow_it() {
        let headers = [None, Some("*"), Some("1"), Some("1, 2"), Some("\"other\"")];
        let tags = |text: Option<&str>| text.map(|it| Tags::parse(it, Comparison::Weak).unwrap());
        for (if_match, if_none_match) in headers.iter().flat_map(|a| headers.map(|b| (*a, b))) {
            for version in 0..4 {
                let both =
                    Preconditions { if_match: tags(if_match), if_none_match: tags(if_none_match) };
                let expected = match version {
                    MISSING => if_match.is_none(),
                    _ => both.for_read(Some(version)) == Verdict::Send,
                };
                let holds = match both.for_write() {
                    None => true,
                    Some(Condition::Absent) => version == MISSING,
                    Some(Condition::Version(only)) => version == only,
                    Some(Condition::VersionIn(allowed)) => allowed.contains(&version),
                    Some(Condition::VersionNotIn(excluded)) => !excluded.contains(&version),
                    Some(other) => panic!("{other:?} is not about versions"),
                };
                assert_eq!(holds, expected, "{if_match:?} {if_none_match:?} {version}");
            }
        }
    }
}
