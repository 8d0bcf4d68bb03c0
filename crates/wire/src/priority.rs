//! The header that marks requests as bulk work.

use core::fmt;
use core::str::FromStr;

/// The header with the [`Priority`] of a call, or of all requests of a session.
pub const PRIORITY_HEADER: &str = "kvorum-priority";

/// Whether requests run at once, or wait for spare capacity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Priority {
    /// `normal`, as without the header.
    #[default]
    Normal,
    /// `bulk`: background work, which yields to normal requests.
    Bulk,
}

/// A value of [`PRIORITY_HEADER`] that names no priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnknownPriority;

impl FromStr for Priority {
    type Err = UnknownPriority;

    /// Accepts any letter case.
    fn from_str(value: &str) -> Result<Self, UnknownPriority> {
        if value.eq_ignore_ascii_case("bulk") {
            Ok(Self::Bulk)
        } else if value.eq_ignore_ascii_case("normal") {
            Ok(Self::Normal)
        } else {
            Err(UnknownPriority)
        }
    }
}

impl fmt::Display for UnknownPriority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("expected `bulk` or `normal`")
    }
}

impl core::error::Error for UnknownPriority {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_priorities_parse_in_any_case() {
        assert_eq!(["bulk", "BULK"].map(str::parse), [Ok(Priority::Bulk); 2]);
        assert_eq!("Normal".parse(), Ok(Priority::Normal));
        for unknown in ["", "low", "bulk, normal"] {
            assert_eq!(unknown.parse::<Priority>(), Err(UnknownPriority), "{unknown}");
        }
    }
}
