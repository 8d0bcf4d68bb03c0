//! The crate's error type.

use crate::Timestamp;

/// Why an operation was rejected. An operation that returns an error leaves its receiver unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A counter or timestamp has reached its maximum, or the wall clock is past
    /// [`Timestamp::MAX_MILLIS`].
    ///
    /// This cannot happen in normal operation: look for forged input or a broken wall clock.
    /// Replace an exhausted actor with a new one.
    #[error("the counter or clock has reached its largest value")]
    Overflow,

    /// The dot is not above the actor's newest time in the record or the context.
    ///
    /// Typical causes are a clock that went backwards, an actor shared by two writers, or a context
    /// from another history.
    #[error("the dot's time {time} is not above {covered}, which its actor has already reached")]
    DotCovered {
        /// The time of the rejected dot.
        time: Timestamp,
        /// The newest time of the same actor that the record or the context covers.
        covered: Timestamp,
    },

    /// The next timestamp would exceed the clock's high-water mark (its ceiling).
    ///
    /// This is routine: persist a higher ceiling, call
    /// [`Hlc::raise_ceiling`](crate::Hlc::raise_ceiling), and retry.
    #[error("the clock needs {needed}, which is above its high-water mark")]
    CeilingReached {
        /// The timestamp that would have been issued, and so the lowest ceiling that lets the call
        /// succeed.
        needed: Timestamp,
    },

    /// A remote timestamp is further ahead of the wall clock than the drift bound allows.
    ///
    /// Either the remote or the local clock is wrong.
    #[error(
        "the timestamp is {ahead_ms} ms ahead of the wall clock; at most {max_ms} ms are accepted"
    )]
    ClockDrift {
        /// How far ahead of the wall clock the timestamp is, in milliseconds.
        ahead_ms: u64,
        /// The bound, in milliseconds.
        max_ms: u64,
    },

    /// The input is longer, or has more entries, than the caller's [`Limits`](crate::Limits) allow.
    ///
    /// Either the sender is faulty or the limit is too low.
    #[error("the encoding has more than {limit} {what}")]
    LimitExceeded {
        /// The limit that was exceeded: `bytes` or `entries`.
        what: &'static str,
        /// The limit's value.
        limit: usize,
    },

    /// The input is not a canonical encoding.
    ///
    /// This indicates a faulty sender or corrupt storage.
    #[error("malformed encoding at byte {offset}: {what}")]
    Malformed {
        /// Where decoding stopped, in bytes from the start of the input.
        offset: usize,
        /// A description of the problem.
        what: &'static str,
    },
}
