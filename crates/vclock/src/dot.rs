//! The dot, which identifies one write.

use core::fmt;

use crate::Timestamp;

/// Identifies one event: the write that `actor` made at `time`. An actor never reuses a time.
///
/// Dots are totally ordered by time, then actor. This is the last-writer-wins order.
///
/// ```
/// use kvorum_vclock::{Dot, Timestamp};
///
/// let early = Dot { time: Timestamp::from_parts(1, 0), actor: "z" };
/// let late = Dot { time: Timestamp::from_parts(2, 0), actor: "a" };
/// assert!(early < late);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Dot<A> {
    // The derived order compares fields top to bottom, so `time` must come first.
    /// The time of the write, from the actor's strictly increasing clock.
    pub time: Timestamp,
    /// The actor that made the write.
    pub actor: A,
}

impl<A: fmt::Display> fmt::Display for Dot<A> {
    /// `millis.counter@actor`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.time, self.actor)
    }
}
