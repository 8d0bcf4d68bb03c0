//! The result of a causal comparison. See `VClock::compare`, `Context::compare` and
//! `Siblings::compare`.

use core::fmt;

/// How one version relates to another in the partial order of causality.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "lowercase"))]
pub enum Causality {
    /// Both have seen exactly the same events.
    Equal,
    /// The left side happened before the right: it is a strict ancestor.
    Before,
    /// The left side is a descendant of the right.
    After,
    /// Each side has events that the other has not seen: a conflict.
    Concurrent,
}

impl Causality {
    /// The result of comparing the two sides in the opposite order.
    ///
    /// ```
    /// use kvorum_vclock::Causality;
    /// assert_eq!(Causality::Before.reverse(), Causality::After);
    /// assert_eq!(Causality::Concurrent.reverse(), Causality::Concurrent);
    /// ```
    #[must_use]
    pub const fn reverse(self) -> Self {
        match self {
            Self::Before => Self::After,
            Self::After => Self::Before,
            Self::Equal => Self::Equal,
            Self::Concurrent => Self::Concurrent,
        }
    }

    /// Derives the result from whether each side has events that the other has not seen.
    pub(crate) const fn of(left_ahead: bool, right_ahead: bool) -> Self {
        match (left_ahead, right_ahead) {
            (false, false) => Self::Equal,
            (false, true) => Self::Before,
            (true, false) => Self::After,
            (true, true) => Self::Concurrent,
        }
    }
}

impl fmt::Display for Causality {
    /// `equal`, `before`, `after` or `concurrent`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Equal => "equal",
            Self::Before => "before",
            Self::After => "after",
            Self::Concurrent => "concurrent",
        })
    }
}
